"""A TCP accept loop that closes every accepted connection when it shuts down.

Closing an `asyncio.Server` leaks the connections that it has accepted but not yet handed to its callback.
"""

import asyncio
import socket
from collections.abc import AsyncIterator, Awaitable, Callable
from contextlib import asynccontextmanager, suppress
from functools import partial

type Handler = Callable[[asyncio.StreamReader, asyncio.StreamWriter], Awaitable[None]]

_ACCEPT_AGAIN_S = 1.0


@asynccontextmanager
async def accepting(
    group: asyncio.TaskGroup, listener: socket.socket, handler: Handler
) -> AsyncIterator[None]:
    """Run *handler* for each connection while the block runs, and then close the listener."""
    with listener:
        listener.setblocking(False)  # noqa: FBT003 - it takes no keyword
        task = group.create_task(_serve_all(listener, handler))
        try:
            yield
        finally:
            task.cancel()
            await asyncio.wait([task])


async def _serve_all(listener: socket.socket, handler: Handler) -> None:
    async with asyncio.TaskGroup() as connections:
        while True:
            connection = await _accept(listener)
            task = connections.create_task(_serve(connection, handler))
            # A task that is cancelled before its first step runs none of its code, so a callback closes the
            # socket.
            task.add_done_callback(partial(_close, connection))


async def _accept(listener: socket.socket) -> socket.socket:
    """Wait for a connection and return its socket.

    This replaces `loop.sock_accept`, which would leak a connection that arrives as it is cancelled.
    """
    loop = asyncio.get_running_loop()
    while True:
        readable = asyncio.Event()
        loop.add_reader(listener.fileno(), readable.set)
        try:
            await readable.wait()
        finally:
            loop.remove_reader(listener.fileno())
        try:
            connection, _ = listener.accept()
        except BlockingIOError, ConnectionError:  # the client has left
            continue
        # With an error such as too many open files, the listener stays readable. Without a pause, this loop
        # would spin.
        except OSError:
            await asyncio.sleep(_ACCEPT_AGAIN_S)
        else:
            return connection


async def _serve(connection: socket.socket, handler: Handler) -> None:
    with suppress(OSError):  # the client has left
        reader, writer = await asyncio.open_connection(sock=connection)
        try:
            await handler(reader, writer)
        finally:
            writer.transport.abort()


def _close(connection: socket.socket, _: object) -> None:
    connection.close()
