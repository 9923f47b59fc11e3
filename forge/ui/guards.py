"""Access checks and security headers for the web server of `praxis-forge ui`.

They protect the lab from other users of this machine, and from other sites in the user's browser. The token
stops both. The check of the Host header also stops a site that resolves its own name to 127.0.0.1 (DNS
rebinding). The check of the Origin header stops a site that has learnt the token. The page's own files hold
nothing of the lab, and need no token.
"""

import hmac
import logging

from aiohttp import web
from aiohttp.http import HttpProcessingError
from aiohttp.typedefs import Handler, Middleware

ADDRESS = "127.0.0.1"
_POLICY = (
    "default-src 'none'; script-src 'self'; style-src 'self'; img-src 'self'; connect-src 'self'; "
    "base-uri 'none'; form-action 'none'; frame-ancestors 'none'; "
    "require-trusted-types-for 'script'; trusted-types 'none'"
)
_HEADERS = {
    "Content-Security-Policy": _POLICY,
    "Cache-Control": "no-store",
    "Cross-Origin-Opener-Policy": "same-origin",
    "Cross-Origin-Resource-Policy": "same-origin",
    "Referrer-Policy": "same-origin",
    "X-Content-Type-Options": "nosniff",
}

server_log = logging.getLogger("forge.ui")
# aiohttp logs a malformed request with an error that quotes the request, which may include the token.
server_log.addFilter(lambda r: not (r.exc_info and isinstance(r.exc_info[1], HttpProcessingError)))


def guard(token: str, port: int, public: frozenset[str]) -> Middleware:
    """Return the middleware that refuses unauthorized requests to the page.

    Args:
        public: The paths that need no token.
    """
    names = (ADDRESS, "localhost")
    hosts = {f"{name}:{port}" for name in names} | set(names if port == 80 else ())
    expected = f"Bearer {token}".encode()

    @web.middleware
    async def check(request: web.Request, handler: Handler) -> web.StreamResponse:
        host, origin = request.headers.get("Host", "").lower(), request.headers.get("Origin")
        if host not in hosts:
            raise web.HTTPForbidden(text=f"This server answers only as {ADDRESS}:{port} or localhost:{port}.")
        if origin != f"http://{host}" and (origin is not None or request.method not in ("GET", "HEAD")):
            raise web.HTTPForbidden(text="This server answers only its own page.")
        given = request.headers.get("Authorization", "").encode("utf-8", "replace")
        if request.path not in public and not hmac.compare_digest(given, expected):
            text = "Open the whole address that `praxis-forge ui` printed."
            raise web.HTTPUnauthorized(text=text, headers={"WWW-Authenticate": "Bearer"})
        return await handler(request)

    return check


async def add_headers(_: web.Request, response: web.StreamResponse) -> None:
    response.headers.update(_HEADERS)
