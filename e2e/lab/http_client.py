"""Send HTTP requests exactly once, on a bare httpx transport: no retries, redirects, cookies or proxies.

relay.py runs this file's source inside a container, so it must not import the rest of the verifier.
"""

from __future__ import annotations

import json
import ssl
import sys
import tempfile
import threading
import time
from collections.abc import Mapping
from contextlib import closing
from dataclasses import asdict, dataclass, field
from typing import Any

import httpx


@dataclass(frozen=True, slots=True)
class HttpResponse:
    """An HTTP response, or a failed request with status 0 and the part of the body that arrived.

    Attributes:
        error: The transport error of a failed request.
        took_s: The seconds until the last byte.
    """

    status: int
    headers: Mapping[str, str] = field(default_factory=dict)
    body: bytes = b""
    error: str = ""
    took_s: float = 0.0

    @property
    def request_id(self) -> str:
        return self.headers.get("x-request-id", "")

    def json(self) -> Any:
        return json.loads(self.body)

    @property
    def code(self) -> str:
        """The code of an OpenAI-style error; empty for any other response."""
        try:
            return str(self.json()["error"]["code"])
        except (ValueError, KeyError, TypeError):
            return ""


@dataclass(frozen=True, slots=True)
class Endpoint:
    """A server's address. *name* is used for Host, SNI and certificate checks, and is never resolved.

    ca: PEM, or None for plain HTTP. client_pem: the client's certificate and key.
    """

    address: str
    port: int
    name: str
    ca: str | None
    client_pem: str | None = field(default=None, repr=False)

    def tls_context(self) -> ssl.SSLContext:
        if self.ca is None:
            return ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
        context = ssl.create_default_context(cadata=self.ca)
        if self.client_pem is not None:
            with tempfile.NamedTemporaryFile(buffering=0) as file:
                file.write(self.client_pem.encode())
                context.load_cert_chain(file.name)
        return context


class HttpConnection:
    """One keep-alive connection. Not thread-safe."""

    def __init__(self, endpoint: Endpoint, timeout_s: float = 10.0) -> None:
        self._endpoint = endpoint
        self._timeout = httpx.Timeout(timeout_s).as_dict()
        limits = httpx.Limits(max_connections=1, keepalive_expiry=None)
        self._transport = httpx.HTTPTransport(verify=endpoint.tls_context(), limits=limits, retries=0)
        self._kept_alive = False

    @property
    def is_open(self) -> bool:
        """Whether the last response left the keep-alive connection open for the next request.

        The server may have closed it since. The next request then fails instead of reconnecting.
        """
        return self._kept_alive

    def send(
        self, method: str, path: str, body: bytes | None = None, headers: Mapping[str, str] | None = None
    ) -> HttpResponse:
        endpoint, started = self._endpoint, time.monotonic()
        request = httpx.Request(
            method,
            f"{'http' if endpoint.ca is None else 'https'}://{endpoint.address}:{endpoint.port}{path}",
            headers={"Host": endpoint.name, **(headers or {})},
            content=body,
            extensions={"sni_hostname": endpoint.name, "timeout": self._timeout, "trace": self._on_event},
        )
        data = bytearray()
        try:
            with closing(self._transport.handle_request(request)) as response:
                for piece in response.iter_bytes():
                    data += piece
        except (httpx.HTTPError, OSError) as error:
            self.close()
            return HttpResponse(0, {}, bytes(data), _describe(error), took_s=time.monotonic() - started)
        announces_close = "close" in response.headers.get("connection", "").lower()
        self._kept_alive = response.http_version == "HTTP/1.1" and not announces_close
        return HttpResponse(
            response.status_code, dict(response.headers), bytes(data), took_s=time.monotonic() - started
        )

    def _on_event(self, event: str, _details: object) -> None:
        """An httpx trace hook that fails the request if a keep-alive connection has to be reopened.

        httpx would reconnect silently, but a dropped connection can mean that an edge restarted.
        """
        if event == "connection.connect_tcp.started" and self._kept_alive:
            raise ConnectionAbortedError("the server closed the keep-alive connection")

    def close(self) -> None:
        self._kept_alive = False
        self._transport.close()


def send(endpoint: Endpoint, method: str, path: str, body: str = "", timeout_s: float = 5.0) -> HttpResponse:
    """Send one request on a new connection."""
    with closing(HttpConnection(endpoint, timeout_s)) as connection:
        return connection.send(method, path, body.encode())


def _describe(error: BaseException) -> str:
    """Describe the socket or TLS error behind an httpx error.

    httpx has the same class for a closed port and a TLS alert.
    """
    while not isinstance(error, OSError) and (cause := error.__cause__ or error.__context__):
        error = cause
    reason = getattr(error, "reason", None) or getattr(error, "strerror", None) or error
    return f"{type(error).__name__}: {reason}"


def _serve_relay() -> None:
    """Send the requests on stdin concurrently and print their responses, one JSON line each."""
    lock = threading.Lock()

    def handle(number: int, endpoint: dict[str, Any], *arguments: Any) -> None:
        try:
            response = send(Endpoint(**endpoint), *arguments)
        except OSError as error:
            response = HttpResponse(0, error=f"the relay cannot load the certificates: {error}")
        with lock:
            sys.stdout.write(json.dumps([number, {**asdict(response), "body": response.body.hex()}]) + "\n")
            sys.stdout.flush()

    for line in sys.stdin:
        threading.Thread(target=handle, args=json.loads(line)).start()


if __name__ == "__main__":
    _serve_relay()
