"""The connection between the supervisor and a worker: numbered messages, and listening sockets."""

import asyncio
import socket
from collections.abc import AsyncIterator
from contextlib import suppress
from typing import Any

import msgspec

from praxis_frozen import Frozen

_LENGTH = 4  # bytes before each message
_SOCKETS_AT_ONCE = 200  # Linux allows 253 per message


class ChannelEnd(Frozen):
    """One process's end of the channel between the supervisor and a worker.

    It has one socket for messages and one for file descriptors, which asyncio streams cannot carry.
    """

    messages: socket.socket
    descriptors: socket.socket

    def send_sockets(self, sockets: list[socket.socket]) -> None:
        """Pass *sockets* to the other process. Raises OSError if it has exited."""
        for at in range(0, len(sockets), _SOCKETS_AT_ONCE):
            socket.send_fds(self.descriptors, [b"s"], [s.fileno() for s in sockets[at:][:_SOCKETS_AT_ONCE]])

    def receive_sockets(self, count: int) -> list[socket.socket]:
        """Receive sockets that have already been sent. Raises OSError if some are missing."""
        found: list[socket.socket] = []
        for _ in range(0, count, _SOCKETS_AT_ONCE):
            _, fds, _, _ = socket.recv_fds(self.descriptors, 1, _SOCKETS_AT_ONCE)
            found += [socket.socket(fileno=fd) for fd in fds]
        if len(found) != count:
            raise OSError("out of file descriptors")
        return found

    def close(self) -> None:
        self.messages.close()
        self.descriptors.close()


def channel_pair() -> tuple[ChannelEnd, ChannelEnd]:
    messages, descriptors = socket.socketpair(), socket.socketpair()
    return ChannelEnd(messages[0], descriptors[0]), ChannelEnd(messages[1], descriptors[1])


def send(writer: asyncio.StreamWriter, number: int, message: object) -> None:
    """Queue a numbered command or result for the other process; drop it if that process has exited."""
    if not writer.is_closing():
        encoded = msgspec.msgpack.encode((number, message))
        writer.write(len(encoded).to_bytes(_LENGTH) + encoded)


async def receive(reader: asyncio.StreamReader, kind: Any) -> AsyncIterator[tuple[int, Any]]:
    """Yield each message from the other process as (its number, a value of type *kind*), until that exits."""
    decoder = msgspec.msgpack.Decoder(tuple[int, kind])
    with suppress(asyncio.IncompleteReadError, ConnectionError):
        while True:
            size = int.from_bytes(await reader.readexactly(_LENGTH))
            yield decoder.decode(await reader.readexactly(size))
