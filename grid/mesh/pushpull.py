"""Encrypted push/pull state exchange over TCP, for data that does not fit a datagram.

Each side sends one frame with a 4-byte length prefix, the client first. Size, time and connection limits
restrict an unauthenticated client to one slot and 1 MiB for a few seconds. A frame that fails to decrypt is
counted, and the connection closes without a response.
"""

import asyncio
import struct
from collections import Counter
from collections.abc import Callable
from typing import Final

from grid.dial import dial_any
from grid.mesh.addresses import HostPort
from grid.seal.aead import OVERHEAD
from grid.swim.tuning import MAX_EXCHANGE, MAX_OFFER

MAX_REQUEST: Final = MAX_OFFER + OVERHEAD
MAX_FRAME: Final = MAX_EXCHANGE + OVERHEAD
TIMEOUT_S: Final = 10.0
"""The timeout in seconds for one TCP exchange of gossip state: enough for 8 MB at 10 Mbit/s."""
MAX_CONNECTIONS: Final = 16
"""The most gossip TCP connections served at once. Exchanges are rare even with a thousand members."""

_SIZE = struct.Struct(">I")

type FrameHandler = Callable[[bytes], bytes | None]
"""Maps an encrypted request frame to the response frame, or to None to drop it."""


class FrameTooLarge(Exception):
    """A frame's length prefix exceeds the limit. The body was not read."""


async def push_pull(destination: HostPort, frame: bytes, *alternatives: HostPort) -> bytes:
    """Send an encrypted gossip frame to a peer over a new TCP connection, and return its response frame.

    *alternatives* are the peer's other addresses. Raises OSError, TimeoutError, EOFError or FrameTooLarge.
    """
    async with asyncio.timeout(TIMEOUT_S):
        reader, writer = await asyncio.open_connection(**await dial_any((destination, *alternatives)))
        try:
            await _write(writer, frame)
            return await _read(reader, MAX_FRAME)
        finally:
            # The exchange has finished or failed, so skip the graceful close.
            writer.transport.abort()


class PushPullServer:
    """The TCP server with which other sites exchange their full gossip state (push/pull).

    `answer` turns a request frame into the response, and must never raise. `counts` records failed
    connections.
    """

    def __init__(self, answer: FrameHandler, counts: Counter[str]) -> None:
        self._answer = answer
        self._counts = counts
        self._writers: set[asyncio.StreamWriter] = set()
        self._closed = False
        self._idle = asyncio.Event()
        self._idle.set()

    @property
    def connections(self) -> int:
        return len(self._writers)

    async def close(self) -> None:
        """Abort all connections, and refuse new ones."""
        self._closed = True
        for writer in self._writers:
            writer.transport.abort()
        await self._idle.wait()

    async def serve(self, reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        """Serve one connection: read a request frame, and write the response, if any.

        The connection is closed at once if the server is full or closed.
        """
        if self._closed or self.connections >= MAX_CONNECTIONS:
            self._counts["exchange_no_place"] += 1
            writer.close()
            return
        self._writers.add(writer)
        self._idle.clear()
        try:
            async with asyncio.timeout(TIMEOUT_S):
                answer = self._answer(await _read(reader, MAX_REQUEST))
                if answer is not None:
                    await _write(writer, answer)
                writer.close()
                await writer.wait_closed()
        except OSError, TimeoutError, EOFError, FrameTooLarge:
            self._counts["exchange_broken"] += 1
        finally:
            writer.transport.abort()
            self._writers.discard(writer)
            if not self._writers:
                self._idle.set()


async def _write(writer: asyncio.StreamWriter, frame: bytes) -> None:
    writer.write(_SIZE.pack(len(frame)))
    writer.write(frame)
    await writer.drain()


async def _read(reader: asyncio.StreamReader, limit: int) -> bytes:
    (size,) = _SIZE.unpack(await reader.readexactly(_SIZE.size))
    if size > limit:
        raise FrameTooLarge
    return await reader.readexactly(size)
