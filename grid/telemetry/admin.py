"""Serve admin endpoints such as /livez, /readyz, /metrics and /status with aiohttp.

Handlers are synchronous and respond from memory. `may_bind` restricts listeners to loopback and private
addresses, because they also expose /drain and /config. A Pod's own address may be public, as IPv6 ones
are on the large clouds. A listener there is `confined`: other hosts get only the probes and /metrics.
"""

import ipaddress
import json
import ssl
from collections.abc import Awaitable, Callable, Iterable
from dataclasses import dataclass, field

from aiohttp import web

from grid.telemetry.metrics import CONTENT_TYPE, Metrics
from praxis_frozen import Frozen

_JSON = "application/json"
_TEXT = "text/plain; charset=utf-8"
_CLOSE_S = 2.0  # keeps an open scraper connection from delaying shutdown
_INDEX = web.AppKey("index", str)
_OPEN_PATHS = frozenset({"/livez", "/readyz", "/metrics"})


class AdminResponse(Frozen):
    """An admin endpoint's response, sent with `Cache-Control: no-store`."""

    status: int = 200
    body: bytes = b""
    content_type: str = _TEXT


class AdminRoute(Frozen):
    """An admin endpoint. `answer` receives the request body, and must do no I/O.

    refresh: awaited before each answer, to fetch state from another process.
    takes_query: if True, `answer` receives the query string instead of the body.
    """

    path: str
    answer: Callable[[bytes], AdminResponse]
    method: str = "GET"
    refresh: Callable[[], Awaitable[None]] | None = None
    takes_query: bool = False


def text(body: str, status: int = 200) -> AdminResponse:
    return AdminResponse(status, f"{body}\n".encode())


def as_json(value: object, status: int = 200) -> AdminResponse:
    return AdminResponse(
        status, json.dumps(value, separators=(",", ":"), default=str).encode() + b"\n", _JSON
    )


def livez() -> AdminRoute:
    """Build /livez, which returns 200 while the event loop is responsive."""
    return AdminRoute("/livez", lambda _: text("ok"))


def readyz(reasons: Callable[[], Iterable[str]]) -> AdminRoute:
    """Build /readyz, which returns 200, or 503 with one reason per line."""

    def answer(_: bytes) -> AdminResponse:
        problems = tuple(reasons())
        return text("\n".join(problems), 503) if problems else text("ready")

    return AdminRoute("/readyz", answer)


def scrape(metrics: Metrics) -> AdminRoute:
    return AdminRoute("/metrics", lambda _: AdminResponse(200, metrics.scrape(), CONTENT_TYPE))


def status(read: Callable[[], object]) -> AdminRoute:
    return AdminRoute("/status", lambda _: as_json(read()))


@dataclass(slots=True)
class AdminServer:
    """A running admin server and the port that it actually bound."""

    port: int
    _runner: web.AppRunner = field(repr=False)

    async def close(self) -> None:
        await self._runner.cleanup()


async def serve(
    routes: Iterable[AdminRoute],
    host: str,
    port: int,
    tls: ssl.SSLContext | None = None,
    *,
    confined: bool = False,
) -> AdminServer:
    """Start the admin server. The caller checks `may_bind`. Raises OSError if binding fails.

    GET routes also accept HEAD. Unknown paths get 404 with a list of routes, wrong methods 405, and
    requests that a web page may have sent 421. If *confined*, other hosts get 403 for all but the probes and
    /metrics.
    """
    app = web.Application(client_max_size=64 * 1024, middlewares=[_confine, _guard] if confined else [_guard])
    known = tuple(routes)
    app[_INDEX] = "".join(f"{route.method} {route.path}\n" for route in known)
    for route in known:
        for method in ("GET", "HEAD") if route.method == "GET" else (route.method,):
            app.router.add_route(method, route.path, _handler(route))
    runner = web.AppRunner(app, access_log=None, shutdown_timeout=_CLOSE_S)
    await runner.setup()
    site = web.TCPSite(runner, host, port, ssl_context=tls)
    try:
        await site.start()
    except OSError:
        await runner.cleanup()
        raise
    return AdminServer(int(runner.addresses[0][1]), runner)


def _handler(route: AdminRoute) -> Callable[[web.Request], Awaitable[web.StreamResponse]]:
    async def handle(request: web.Request) -> web.StreamResponse:
        body = await request.read() if request.can_read_body else b""
        if route.refresh is not None:
            await route.refresh()
        response = route.answer(request.rel_url.raw_query_string.encode() if route.takes_query else body)
        headers = {"Content-Type": response.content_type, "Cache-Control": "no-store"}
        return web.Response(status=response.status, body=response.body, headers=headers)

    return handle


@web.middleware
async def _confine(
    request: web.Request, handler: Callable[[web.Request], Awaitable[web.StreamResponse]]
) -> web.StreamResponse:
    local = request.get_extra_info("sockname")
    if request.path not in _OPEN_PATHS and not (local and request.remote == local[0]):
        return web.Response(status=403, text="this address is public, so only its own Pod may ask\n")
    return await handler(request)


@web.middleware
async def _guard(
    request: web.Request, handler: Callable[[web.Request], Awaitable[web.StreamResponse]]
) -> web.StreamResponse:
    """Block CSRF and DNS rebinding: Host must be a literal address, and a write must have no Origin header.

    The probes and /metrics answer under any name. So does a TLS address, since no rebound name fits its
    certificate.
    """
    changes = request.method not in {"GET", "HEAD"}
    is_open = not changes and (request.path in _OPEN_PATHS or request.secure)
    if (changes and "Origin" in request.headers) or not (is_open or _is_literal(request.host)):
        return web.Response(status=421, text="misdirected request: use this port's IP address or localhost\n")
    try:
        return await handler(request)
    except web.HTTPNotFound:
        return web.Response(status=404, text=f"not found; available endpoints:\n{request.app[_INDEX]}")


def _is_literal(authority: str) -> bool:
    """Check whether a Host header is an IP address or localhost, ignoring the port."""
    host = authority.partition("]")[0][1:] if authority.startswith("[") else authority.partition(":")[0]
    if host == "localhost":
        return True
    try:
        ipaddress.ip_address(host)
    except ValueError:
        return False
    return True
