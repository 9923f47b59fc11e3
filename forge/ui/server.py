"""The HTTP server of `praxis-forge ui`: static files, four JSON views and a route for faults.

The page polls these routes, so the server does no work while no browser has it open. The routes are not a
stable API.
"""

import asyncio
import secrets
import shlex
import socket
from collections.abc import AsyncIterator, Callable, Mapping
from contextlib import asynccontextmanager
from dataclasses import replace
from pathlib import Path

import msgspec
from aiohttp import web

from forge.api import Lab, Snapshot
from forge.errors import ForgeError, OperationFailed
from forge.render.problems import error_text
from forge.threads import in_background
from forge.ui import guards
from forge.ui.offers import FaultButton, offers

_STATIC = Path(__file__).parent / "static"
_MEDIA_TYPES = {".html": "text/html", ".css": "text/css", ".js": "text/javascript", ".svg": "image/svg+xml"}
_MAX_SEARCH = 200
_MAX_BODY = 16 * 1024


class _FaultRequest(msgspec.Struct):
    id: str
    command: str
    choices: dict[str, str] = {}


@asynccontextmanager
async def serving(lab: Lab, port: int = 0, hint: Callable[[str], str] = str) -> AsyncIterator[str]:
    """Serve the web UI on 127.0.0.1 during the block, and yield its URL with a new access token.

    *hint* adds options to the `praxis-forge` commands in a text, so that they select this lab. Raises
    OperationFailed FG0950 if the port cannot be bound.
    """
    try:
        listener = socket.create_server((guards.ADDRESS, port))
    except OSError as error:
        what, advice = f"cannot listen on {guards.ADDRESS}:{port}", "leave out --port, or choose another"
        raise OperationFailed("FG0950", what, why=error.strerror or "", hint=advice) from error
    token, port = secrets.token_urlsafe(32), listener.getsockname()[1]
    page = _Page(lab, hint)
    guard = guards.guard(token, port, frozenset(page.files))
    app = web.Application(middlewares=[guard], client_max_size=_MAX_BODY)
    app.on_response_prepare.append(guards.add_headers)
    app.add_routes(page.routes())
    runner = web.AppRunner(app, access_log=None, logger=guards.server_log, shutdown_timeout=0.5)
    await runner.setup()
    try:
        await web.SockSite(runner, listener).start()
        yield f"http://{guards.ADDRESS}:{port}/#token={token}"
    finally:
        lab.interrupt()
        await runner.cleanup()
        listener.close()


class _Page:
    def __init__(self, lab: Lab, hint: Callable[[str], str]) -> None:
        self._lab = lab
        self._monitor = lab.monitor()
        self._hint = hint
        self.files = {f"/{path.name}": path for path in _STATIC.iterdir() if path.suffix in _MEDIA_TYPES}
        self.files["/"] = self.files.pop("/index.html")

    def routes(self) -> list[web.RouteDef]:
        monitor = self._monitor
        return [
            *(web.get(path, self._file) for path in self.files),
            _view("/api/lab", lambda _: self._snapshot()),
            _view("/api/details", lambda query: monitor.details(query.get("id", ""))),
            _view("/api/log", self._log),
            _view("/api/offers", self._offers),
            web.post("/api/fault", self._fault),
        ]

    async def _file(self, request: web.Request) -> web.Response:
        path = self.files[request.path]
        return web.Response(body=path.read_bytes(), content_type=_MEDIA_TYPES[path.suffix], charset="utf-8")

    def _snapshot(self) -> Snapshot:
        found = self._monitor.snapshot()
        notices = tuple(replace(notice, text=self._hint(notice.text)) for notice in found.notices)
        items = tuple(replace(item, reason=self._hint(item.reason)) for item in found.items)
        return replace(found, notices=notices, items=items)

    def _log(self, query: Mapping[str, str]) -> object:
        search = query.get("search", "")[:_MAX_SEARCH]
        if "merged" in query:
            return self._monitor.merged_log(search)
        return self._monitor.log(query.get("id", ""), query.get("source", ""), search)

    def _offers(self, query: Mapping[str, str]) -> object:
        return [
            {
                "title": group.title,
                "choices": group.choices,
                "offers": [
                    {"action": o.action, "label": o.label, "command": self._command(o)} for o in group.offers
                ],
            }
            for group in offers(self._monitor.snapshot(0), query.get("id", ""), query)
        ]

    def _command(self, offer: FaultButton) -> str:
        return self._hint(shlex.join(("praxis-forge", "fault", *offer.arguments)))

    async def _fault(self, request: web.Request) -> web.Response:
        try:
            wanted = msgspec.json.decode(await request.read(), type=_FaultRequest)
        except msgspec.DecodeError, UnicodeError, RecursionError:
            raise web.HTTPBadRequest(text="Send JSON with `id`, `command` and any `choices`.") from None
        # The process waits for this thread, so an interrupted change still saves the state.
        if problem := await asyncio.to_thread(self._run, wanted):
            raise web.HTTPConflict(text=problem)
        return web.Response(status=204)

    def _run(self, wanted: _FaultRequest) -> str:
        """Inject or restore the fault of the button that the user clicked, and return an error or "".

        The button is found by comparing its command line with the requested one, which is never parsed or
        executed.
        """
        groups = offers(self._monitor.snapshot(), wanted.id, wanted.choices)
        offer = next(
            (one for group in groups for one in group.offers if self._command(one) == wanted.command), None
        )
        if offer is None:
            return "The lab has changed, and this command no longer applies."
        try:
            offer.run(self._lab.fault)
        except ForgeError as error:
            return self._hint(self._monitor.mask(error_text(error)))
        return ""


def _view(path: str, read: Callable[[Mapping[str, str]], object]) -> web.RouteDef:
    async def handle(request: web.Request) -> web.Response:
        # With `asyncio.to_thread`, a cluster that hangs would fill the pool and delay the exit.
        reading = in_background(lambda: msgspec.json.encode(read(request.query)))
        body = await asyncio.wrap_future(reading)
        return web.Response(body=body, content_type="application/json")

    return web.get(path, handle)
