"""The HTTPS listener, which converts aiohttp requests and passes them to the dispatcher.

It uses aiohttp's low-level server and caches parsed paths, because aiohttp's router would double the cost of
a GET.
"""

import asyncio
import logging
import ssl
import time
from collections.abc import Mapping
from functools import lru_cache
from typing import Any
from urllib.parse import parse_qsl
from weakref import WeakKeyDictionary

from aiohttp import HttpVersion11, web
from aiohttp.http_exceptions import HttpProcessingError

from forge.embedded.api import status
from forge.embedded.api.auth import authn
from forge.embedded.api.cluster import User
from forge.embedded.api.handlers import bodies, messages, paths, watch
from forge.embedded.api.handlers.dispatch import Dispatcher
from forge.embedded.api.handlers.messages import ApiRequest, ApiResponse, StreamingResponse
from forge.embedded.api.storage.watch import Sink

log = logging.getLogger(__name__)
http_log = logging.getLogger("forge.embedded.http")
_BOOKMARK_S = 60.0
# How long to wait for a future resource version, as kube-apiserver's watch cache does.
_FUTURE_WAIT_S = 3.0


@lru_cache(maxsize=4096)
def _query(text: str) -> Mapping[str, str]:
    """Parse a query string, keeping blank values. The last value of a repeated name wins."""
    return dict(parse_qsl(text, keep_blank_values=True))


class ApiServer:
    """The HTTPS server of one cluster."""

    def __init__(self, dispatcher: Dispatcher, host: str, port: int, context: ssl.SSLContext | None) -> None:
        self._dispatcher = dispatcher
        self._host = host
        self._port = port
        self._context = context
        self._runner: web.ServerRunner | None = None
        self._users: WeakKeyDictionary[Any, User | None] = WeakKeyDictionary()

    async def start(self) -> tuple[str, int]:
        """Start listening and return the bound host and port."""
        http_log.addFilter(_is_server_error)
        server = web.Server(
            self._handle, access_log=None, logger=http_log, max_line_size=65536, max_field_size=65536
        )
        self._runner = web.ServerRunner(server, shutdown_timeout=1.0)
        await self._runner.setup()
        site = web.TCPSite(self._runner, self._host, self._port, ssl_context=self._context, backlog=1024)
        await site.start()
        chosen_host, chosen_port, *_ = self._runner.addresses[0]
        return str(chosen_host), int(chosen_port)

    async def close(self) -> None:
        """Close open watches, then the listener."""
        self._dispatcher.cluster.hub.close()
        if self._runner is not None:
            await self._runner.cleanup()

    async def _handle(self, request: web.BaseRequest) -> web.StreamResponse:
        try:
            response = await self._dispatch(request)
        except status.ApiError as error:
            response = messages.error_response(error, request.headers.get("Accept", ""))
        except ConnectionResetError, asyncio.CancelledError:
            raise
        except Exception:
            log.exception("request failed")
            fault = status.internal("Internal error occurred: see the server's log")
            response = messages.error_response(fault, request.headers.get("Accept", ""))
        if isinstance(response, ApiResponse):
            return _response(response)
        return await self._stream(request, response)

    async def _dispatch(self, request: web.BaseRequest) -> ApiResponse | StreamingResponse:
        raw_path, _, raw_query = request.raw_path.partition("?")
        target = paths.parse(request.method, raw_path)
        headers = request.headers
        groups = headers.getall("Impersonate-Group", []) if "Impersonate-Group" in headers else []
        user = self._dispatcher.user(self._certificate_user(request), headers, groups, target.path)
        body = await _body(request)
        api_request = ApiRequest(request.method, target, _query(raw_query), headers, user, body)
        await self._await_version(api_request)
        return self._dispatcher.handle(api_request)

    def _certificate_user(self, request: web.BaseRequest) -> User | None:
        """Return the client certificate's user, cached per connection."""
        tls = request.get_extra_info("ssl_object")
        if tls is None:
            return None
        if tls in self._users:
            return self._users[tls]
        subject = tls.getpeercert()
        user = None
        if subject:
            user = authn.user_from_certificate(subject["subject"], tls.getpeercert(binary_form=True))
        self._users[tls] = user
        return user

    async def _await_version(self, api_request: ApiRequest) -> None:
        """Wait up to 3 s if a get or list asks for a resource version that does not exist yet.

        Watches and requests for an exact version do not wait. Raises 504 if the version does not arrive in
        time.
        """
        value = api_request.query.get("resourceVersion", "")
        store = self._dispatcher.cluster.store
        if (
            not value.isdigit()
            or int(value) <= store.version
            or api_request.target.verb not in ("get", "list")
        ):
            return
        if api_request.query.get("watch") or api_request.query.get("resourceVersionMatch") == "Exact":
            return
        end = time.monotonic() + _FUTURE_WAIT_S
        while time.monotonic() < end and int(value) > store.version:  # noqa: ASYNC110 - rare, and signalling would slow every write
            await asyncio.sleep(0.05)
        if int(value) > store.version:
            raise status.version_too_large(int(value), store.version)

    async def _stream(self, request: web.BaseRequest, stream: StreamingResponse) -> web.StreamResponse:
        hub, resource = self._dispatcher.cluster.hub, stream.resource
        response = web.StreamResponse(
            headers={"Content-Type": stream.media, "Cache-Control": "no-cache, private"}
        )
        for warning in stream.warnings:
            response.headers.add("Warning", _warning(warning))
        try:
            if request.version >= HttpVersion11:
                response.enable_chunked_encoding()
            await response.prepare(request)
            if response.chunked:
                stream.watcher.sink = _sink(request)
            await self._pump(request, response, stream)
            await response.write_eof()
        except ConnectionError:
            log.debug("watch left", extra={"resource": resource.storage})
        finally:
            hub.remove(resource.storage, stream.namespace, stream.watcher)
        return response

    async def _pump(
        self, request: web.BaseRequest, response: web.StreamResponse, stream: StreamingResponse
    ) -> None:
        watcher = stream.watcher
        end = time.monotonic() + stream.timeout_s
        while True:
            wait_s = min(end - time.monotonic(), _BOOKMARK_S)
            if wait_s <= 0:
                return
            try:
                async with asyncio.timeout(wait_s):
                    frames = await watcher.take()
            except TimeoutError:
                if request.transport is None or request.transport.is_closing():
                    # On an idle watch, no failed write reveals the disconnect.
                    return
                if stream.bookmarks:
                    await response.write(
                        watch.bookmark(stream.resource, self._dispatcher.cluster.store.version)
                    )
                continue
            if frames:
                await response.write(frames)
            elif watcher.dropped:
                await response.write(watch.overflow_event())
                return
            elif watcher.closed:
                return


def _is_server_error(record: logging.LogRecord) -> bool:
    """Return False for a log record about a malformed HTTP request, and True for any other.

    As a logging filter, this keeps the tracebacks of client errors out of the server's log.
    """
    error = record.exc_info[1] if record.exc_info else None
    return not isinstance(error, HttpProcessingError)


async def _body(request: web.BaseRequest) -> bytes:
    """Read the request body. Raises 413 over the size limit, before reading if the length is declared."""
    if not request.body_exists:
        return b""
    if request.content_length is not None and request.content_length > bodies.MAX_BYTES:
        raise status.too_large()
    parts, size = [], 0
    async for chunk in request.content.iter_any():
        size += len(chunk)
        if size > bodies.MAX_BYTES:
            raise status.too_large()
        parts.append(chunk)
    return b"".join(parts)


def _sink(request: web.BaseRequest) -> Sink:
    """Return a function that writes a watch event straight to the client's connection as an HTTP chunk.

    The function writes nothing and returns False if the connection is closing or its buffer is full.
    """
    protocol = request.protocol

    def write(frame: bytes) -> bool:
        transport = protocol.transport
        if transport is None or transport.is_closing() or protocol.writing_paused:
            return False
        transport.write(b"%x\r\n%b\r\n" % (len(frame), frame))
        return True

    return write


def _response(reply: ApiResponse) -> web.Response:
    response = web.Response(body=reply.body, status=reply.code)
    headers = response.headers
    if reply.media:
        headers["Content-Type"] = reply.media
    elif "Content-Type" in headers:
        del headers["Content-Type"]
    headers["Cache-Control"] = "no-cache, private"
    for name, value in reply.headers.items():
        headers[name] = value
    for warning in dict.fromkeys(reply.warnings):
        headers.add("Warning", _warning(warning))
    return response


def _warning(text: str) -> str:
    escaped = text.replace("\\", "\\\\").replace('"', '\\"').replace("\n", "\\n")
    return f'299 - "{escaped}"'
