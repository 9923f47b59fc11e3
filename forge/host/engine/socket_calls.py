"""Make the frequent engine calls on Docker's local socket, which costs a fiftieth of a `docker` process.

Each call has a connection of its own. That takes microseconds, and leaves none to go stale when Docker
restarts. Failures are worded as the docker command words them, so that `errors.py` classifies both.
"""

import json
import socket
import struct
import time
from collections.abc import Iterator, Mapping, Sequence
from contextlib import closing, contextmanager, suppress
from http import HTTPStatus
from http.client import HTTPConnection, HTTPException, HTTPResponse
from typing import Any
from urllib.parse import quote, urlencode

from forge import ctrl_c
from forge.host.command import CommandOutput
from forge.host.engine import errors
from forge.host.engine.calls import Filters, ObjectKind
from forge.host.engine.errors import EngineError

_DELETED = 2
"""The `Kind` of a change that has deleted a path."""
_EXIT_POLL_S = 0.005
_MAX_OUTPUT = 64 * 1024
_FRAME = struct.Struct(">B3xI")  # the stream, 1 or 2, and the length of the data that follows


class SocketCalls:
    """Implements `Calls` on the Docker API at a Unix socket. Thread-safe."""

    def __init__(self, path: str) -> None:
        self._path = path
        self._prefix: str | None = None
        """The API version of Docker's last response, as in `/v1.51`. Paths without one are deprecated."""

    def names(self, kind: ObjectKind, filters: Filters, timeout_s: float) -> list[str]:
        by_key: dict[str, list[str]] = {}
        for key, value in filters:
            by_key.setdefault(key, []).append(value)
        query = urlencode({"all": 1, "filters": json.dumps(by_key)})
        path = "/containers/json" if kind == "container" else f"/{kind}s"
        listed = self._call("GET", f"{path}?{query}", timeout_s)
        if kind == "volume":
            return [one["Name"] for one in listed["Volumes"] or ()]
        return [one["Id"] for one in listed or ()]

    def inspect(self, kind: ObjectKind, references: Sequence[str], timeout_s: float) -> list[dict[str, Any]]:
        ending = "/json" if kind in ("container", "image") else ""
        found = []
        for reference in filter(None, references):
            try:
                found.append(self._call("GET", f"/{kind}s/{quote(reference)}{ending}", timeout_s))
            except EngineError as error:
                if not error.not_found:
                    raise
        return found

    def changed_paths(self, container: str, timeout_s: float) -> list[str]:
        changes = self._call("GET", f"/containers/{container}/changes", timeout_s)
        return [one["Path"] for one in changes or () if one["Kind"] != _DELETED]

    def start(self, container: str, timeout_s: float) -> None:
        self._call("POST", f"/containers/{container}/start", timeout_s)

    def stop(self, container: str, grace_s: int, timeout_s: float) -> None:
        self._call("POST", f"/containers/{container}/stop?t={grace_s}", timeout_s)

    def set_restart_policy(self, container: str, policy: str, timeout_s: float) -> None:
        name, _, limit = policy.partition(":")
        body = {"RestartPolicy": {"Name": name, "MaximumRetryCount": int(limit or 0)}}
        self._call("POST", f"/containers/{container}/update", timeout_s, body)

    def remove_container(self, container: str, timeout_s: float, *, with_volumes: bool) -> None:
        self._call("DELETE", f"/containers/{container}?force=1&v={int(with_volumes)}", timeout_s)

    def remove_network(self, network: str, timeout_s: float) -> None:
        self._call("DELETE", f"/networks/{quote(network)}", timeout_s)

    def run_check(self, container: str, argv: Sequence[str], timeout_s: float) -> CommandOutput:
        deadline = time.monotonic() + timeout_s
        settings = {"Cmd": list(argv), "AttachStdout": True, "AttachStderr": True}
        received = bytearray()
        try:
            run = self._call("POST", f"/containers/{container}/exec", timeout_s, settings)["Id"]
            with self._request("POST", f"/exec/{run}/start", _left_until(deadline), {}) as (
                output,
                connection,
            ):
                while chunk := output.read1():
                    received += chunk[: _MAX_OUTPUT - len(received)]
                    connection.settimeout(_left_until(deadline))
            # The output ends early if the command closes it, or if Docker shuts down.
            while (ended := self._call("GET", f"/exec/{run}/json", _left_until(deadline)))[
                "ExitCode"
            ] is None:
                time.sleep(_EXIT_POLL_S)
            return CommandOutput(int(ended["ExitCode"]), *_split_streams(bytes(received)))
        except TimeoutError:
            return CommandOutput(None, "", "")
        except EngineError as error:
            if error.unreachable or error.connection_lost:
                raise
            return CommandOutput(1, "", "")

    def _call(self, method: str, path: str, timeout_s: float, body: Mapping[str, Any] | None = None) -> Any:
        with self._request(method, path, timeout_s, body) as (response, _):
            return json.loads(response.read() or "null")

    @contextmanager
    def _request(
        self, method: str, path: str, timeout_s: float, body: Mapping[str, Any] | None
    ) -> Iterator[tuple[HTTPResponse, socket.socket]]:
        """Send a request, and yield its successful response with the socket from which that is read."""
        if self._prefix is None:
            with self._send("GET", "/_ping", timeout_s, None):
                pass
        with self._send(method, f"{self._prefix}{path}", timeout_s, body) as sent:
            yield sent

    @contextmanager
    def _send(
        self, method: str, path: str, timeout_s: float, body: Mapping[str, Any] | None
    ) -> Iterator[tuple[HTTPResponse, socket.socket]]:
        is_interrupted = False

        def interrupt() -> None:
            nonlocal is_interrupted
            is_interrupted = True
            with suppress(OSError):
                connection.shutdown(socket.SHUT_RDWR)

        with self._connect(timeout_s) as connection, ctrl_c.calling(interrupt):
            client = HTTPConnection("docker")
            client.sock = connection.dup()  # the client closes its own once the headers say so
            client.sock.settimeout(timeout_s)
            try:
                with closing(client):
                    payload = None if body is None else json.dumps(body)
                    client.request(method, path, payload, {"Content-Type": "application/json"})
                    reading = client.sock
                    with client.getresponse() as response:
                        version = response.getheader("Api-Version")
                        self._prefix = f"/v{version}" if version else ""
                        _require_success(response)
                        yield response, reading
            except TimeoutError:
                raise
            except (OSError, HTTPException, ValueError) as error:
                if not is_interrupted:
                    raise EngineError(f"error during connect: {error}") from None
        if is_interrupted:
            raise errors.interrupted("docker")

    def _connect(self, timeout_s: float) -> socket.socket:
        connection = socket.socket(socket.AF_UNIX)
        try:
            connection.settimeout(timeout_s)
            connection.connect(self._path)
        except OSError as error:
            connection.close()
            why = error.strerror or error
            raise EngineError(f"Cannot connect to the Docker daemon at unix://{self._path}: {why}") from None
        return connection


def _require_success(response: HTTPResponse) -> None:
    """Raise EngineError for a refusal. 304 is none: the container has already started or stopped."""
    if response.status < HTTPStatus.MULTIPLE_CHOICES or response.status == HTTPStatus.NOT_MODIFIED:
        return
    message = response.read().decode(errors="replace").strip() or response.reason
    with suppress(ValueError, LookupError, TypeError):  # a proxy's error is plain text
        message = json.loads(message)["message"]
    raise EngineError(f"Error response from daemon: {message}")


def _split_streams(frames: bytes) -> tuple[str, str]:
    """Return a command's stdout and stderr. Both are "" if they were cut, perhaps within a secret."""
    out, err = b"", b""
    at = 0
    while at + _FRAME.size <= len(frames) < _MAX_OUTPUT:
        stream, size = _FRAME.unpack_from(frames, at)
        at += _FRAME.size + size
        if stream == 1:
            out += frames[at - size : at]
        else:
            err += frames[at - size : at]
    return out.decode(errors="replace"), err.decode(errors="replace")


def _left_until(deadline: float) -> float:
    left_s = deadline - time.monotonic()
    if left_s <= 0:
        raise TimeoutError
    return left_s
