"""Request and response types that do not depend on aiohttp."""

from collections.abc import Mapping
from dataclasses import dataclass, field
from typing import Any

from forge.embedded.api import status
from forge.embedded.api.cluster import User
from forge.embedded.api.encoding import goyaml, negotiate
from forge.embedded.api.encoding.negotiate import YAML
from forge.embedded.api.handlers.paths import RequestInfo
from forge.embedded.api.machinery.values import Json, encode
from forge.embedded.api.resources import Resource
from forge.embedded.api.storage.watch import Watcher

TEXT = "text/plain; charset=utf-8"


@dataclass(slots=True)
class ApiRequest:
    """An authenticated request with its complete body. `query` holds the last value of each parameter."""

    method: str
    target: RequestInfo
    query: Mapping[str, str]
    headers: Mapping[str, str]
    user: User
    body: bytes = b""

    @property
    def accept(self) -> str:
        return self.headers.get("Accept", "")

    @property
    def agent(self) -> str:
        return self.headers.get("User-Agent", "")


@dataclass(slots=True)
class ApiResponse:
    """A buffered response. Each entry of `warnings` becomes a Warning header."""

    body: bytes
    code: int = 200
    media: str = negotiate.JSON
    warnings: list[str] = field(default_factory=list)
    headers: dict[str, str] = field(default_factory=dict)


@dataclass(slots=True)
class StreamingResponse:
    """The response to a watch or to a followed pod log, which streams what `watcher` queues.

    It ends when the timeout passes, the client disconnects or the watcher is closed.
    """

    watcher: Watcher
    resource: Resource
    namespace: str
    timeout_s: float
    bookmarks: bool
    media: str = negotiate.JSON
    warnings: list[str] = field(default_factory=list)


def serialize(document: Any, media: str) -> bytes:
    """Serialize *document* as JSON or YAML."""
    if media != YAML:
        return encode(document)
    return goyaml.write(document)


def reply(document: Json, accept: str, code: int = 200) -> ApiResponse:
    """Build a response in the negotiated format. Raises 406."""
    media = negotiate.response_format(accept).media
    return ApiResponse(serialize(document, media), code, media)


def error_response(error: status.ApiError, accept: str) -> ApiResponse:
    headers = {"Retry-After": str(error.retry_after)} if error.retry_after else {}
    if error.text:
        headers["X-Content-Type-Options"] = "nosniff"
        return ApiResponse(error.message.encode(), error.code, TEXT, headers=headers)
    media = negotiate.error_media(accept)
    body = serialize(error.status(), media).removesuffix(b"\n") + b"\n"  # as Go's JSON encoder ends it
    return ApiResponse(body, error.code, media, headers=headers)


def text(body: str, code: int = 200) -> ApiResponse:
    return ApiResponse(body.encode(), code, TEXT)
