"""Open a byte stream to a pod: through the API server's port-forward, or directly in an embedded cluster.

The Kubernetes library's own port-forward is not used, because it buffers without limit and needs the client
key in a file.
"""

import asyncio
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager, suppress
from socket import SHUT_RDWR
from typing import Final, Protocol

import aiohttp

from forge.errors import OperationFailed
from forge.host.forwards.endpoints import Endpoint
from forge.host.kube import errors
from forge.host.kube.retry import ApiFailure
from forge.host.kube.session import ApiSession

CHUNK: Final = 64 * 1024
_CONNECT_S: Final = 10.0
_LINGER_S: Final = 2.0
"""How many seconds of silence end a connection after the client has finished sending.

The port-forward protocol cannot close only one direction.
"""
_DATA, _ERROR = b"\0", b"\1"


class Stream(Protocol):
    """A connection to a pod. Its methods raise OSError."""

    async def read(self) -> bytes:
        """Return the next bytes; empty at the end."""
        ...

    async def write(self, data: bytes) -> None: ...

    def write_eof(self) -> None: ...


class TcpStream:
    def __init__(self, reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        self._reader = reader
        self._writer = writer

    async def read(self) -> bytes:
        return await self._reader.read(CHUNK)

    async def write(self, data: bytes) -> None:
        self._writer.write(data)
        await self._writer.drain()

    def write_eof(self) -> None:
        self._writer.write_eof()


class _PortForwardStream:
    """A stream to a pod over the API server's port-forward WebSocket.

    Each message starts with its channel's number. The first message on each channel only repeats the port.
    """

    def __init__(self, socket: aiohttp.ClientWebSocketResponse[bool]) -> None:
        self._socket = socket
        self._opened: set[bytes] = set()
        self._has_sent_all = False

    async def read(self) -> bytes:
        while True:
            was_done = self._has_sent_all
            try:
                message = await self._socket.receive(_LINGER_S)
            except TimeoutError:
                if was_done:
                    return b""
                continue
            if message.type is aiohttp.WSMsgType.ERROR:
                raise ConnectionError(str(message.data))
            if message.type is not aiohttp.WSMsgType.BINARY:
                return b""
            channel, data = bytes(message.data[:1]), bytes(message.data[1:])
            if channel not in self._opened:
                self._opened.add(channel)
            elif data and channel == _ERROR:
                raise ConnectionError(data.decode(errors="replace"))
            elif data:
                return data

    async def write(self, data: bytes) -> None:
        await self._socket.send_bytes(_DATA + data)

    def write_eof(self) -> None:
        self._has_sent_all = True


@asynccontextmanager
async def connect_directly(endpoint: Endpoint) -> AsyncIterator[Stream]:
    """Open a plain TCP connection to a pod's address. Raises OSError."""
    async with asyncio.timeout(_CONNECT_S):
        reader, writer = await asyncio.open_connection(endpoint.address, endpoint.port)
    try:
        yield TcpStream(reader, writer)
    except BaseException:
        writer.transport.abort()  # closing would wait for a pod that does not read
        raise
    finally:
        writer.close()


@asynccontextmanager
async def connect_through_api(session: ApiSession, endpoint: Endpoint) -> AsyncIterator[Stream]:
    """Open a connection to a pod through the API server's port-forward. Raises OperationFailed.

    If the pod refuses the connection, the first read fails instead.
    """
    server, options = (await asyncio.to_thread(session.client)).client.websocket_options()
    if (options["proxy"] or "").startswith("socks"):
        raise OperationFailed(
            "FG0872",
            f"cannot forward to cluster {session.cluster}",
            why="its API is behind a SOCKS proxy",
            hint="use an HTTP proxy, or `kubectl port-forward`",
        )
    url = f"{server}/api/v1/namespaces/{endpoint.namespace}/pods/{endpoint.pod}/portforward"
    async with aiohttp.ClientSession() as http:
        try:
            async with asyncio.timeout(_CONNECT_S):
                socket = await http.ws_connect(
                    url, params={"ports": endpoint.port}, protocols=("v4.channel.k8s.io",), **options
                )
        except aiohttp.WSServerHandshakeError as error:
            failure = ApiFailure(error.status, f"the API server answered {error.status} to pods/portforward")
            action = f"reach Pod {endpoint.namespace}/{endpoint.pod}"
            raise errors.request_failed(session.cluster, action, failure) from None
        # The error's text is left out, because it holds the proxy's URL, which may include a password.
        except aiohttp.ClientResponseError as error:
            raise errors.unreachable(session.cluster, f"the proxy answered {error.status}") from None
        except (aiohttp.ClientError, OSError) as error:
            raise errors.unreachable(session.cluster, str(error) or "no response") from None
        raw = socket.get_extra_info("socket")
        try:
            yield _PortForwardStream(socket)
            await socket.close()
        finally:
            # TLS would wait for the server's goodbye, which may come after the relay's loop has ended.
            with suppress(OSError):
                if raw is not None:
                    raw.shutdown(SHUT_RDWR)
            await socket.close()
