"""Relay TCP connections to a Service. Each connection picks a ready pod, so pods may come and go."""

import asyncio
import errno
import logging
import random
import socket
import struct
import threading
import time
from collections.abc import Iterator
from contextlib import AsyncExitStack, closing, contextmanager, suppress
from functools import partial

from forge import borrowed_ports
from forge.errors import ForgeError, OperationFailed
from forge.host.forwards.endpoints import Endpoint, find_endpoints, is_embedded
from forge.host.forwards.tunnel import Stream, TcpStream, connect_directly, connect_through_api
from forge.host.kube.session import ApiSession
from forge.host.system.host_network import port_holder
from forge.plan.interfaces.clusters import ClusterAccess
from forge.plan.resources import ServiceTarget

log = logging.getLogger(__name__)

_ATTEMPTS = 3
"""How many pods are tried for one connection. An EndpointSlice lists a deleted pod for a moment longer."""
_ACCEPT_AGAIN_S = 1.0
_SHARE_LOOKUP_S = 1.0
"""For how many seconds new connections share an unfinished API request for the Service's ready pods.

An older request may hang on a dead connection, so it must not hold up new clients.
"""


@contextmanager
def forwarding(
    access: ClusterAccess, target: ServiceTarget, bind: str = "127.0.0.1", port: int = 0
) -> Iterator[tuple[str, int]]:
    """Yield a local address that leads to the Service while the block runs. Raises OperationFailed."""
    with closing(
        ServiceRelay(ApiSession(target.cluster, access.kubeconfig, access.context), target)
    ) as relay:
        relay.find_pod()  # fails early for a wrong Service or port; having no ready pod yet is fine
        with listen(bind, port) as listener, relay.serving(listener):
            yield bind, listener.getsockname()[1]


def listen(bind: str, port: int) -> socket.socket:
    """Open a listening socket for a forward. Raises OperationFailed FG0871 if that fails."""
    borrowed_ports.reclaim(port)
    try:
        return socket.create_server((bind, port), family=socket.AF_INET6 if ":" in bind else socket.AF_INET)
    except OSError as error:
        taken = port_holder(bind, port) if error.errno == errno.EADDRINUSE else None
        raise OperationFailed(
            "FG0871",
            f"cannot listen on port {port} of {bind}",
            why=f"it is held by {taken.holder}" if taken else str(error.strerror).partition(" (while")[0],
            hint="free the port, or change the forward's localPort or bindAddress",
        ) from None


class ServiceRelay:
    """Relays TCP connections to the ready pods behind one port of a Service.

    Closing it closes the API session too.
    """

    def __init__(self, session: ApiSession, target: ServiceTarget) -> None:
        self._session = session
        self._target = target
        self._lookup: asyncio.Future[list[Endpoint]] | None = None
        self._lookup_started_at = 0.0

    def close(self) -> None:
        self._session.close()

    def find_pod(self) -> bool:
        """Return whether the Service has a ready pod.

        Raises OperationFailed if the Service or its port is missing, or the API fails.
        """
        return bool(find_endpoints(self._session, self._target))

    def try_connection(self) -> None:
        """Open and close one connection to a ready pod of the Service, as a test.

        Raises OperationFailed or OSError.
        """
        found = find_endpoints(self._session, self._target)

        async def connect() -> None:
            async with AsyncExitStack() as stack:
                await self._connect(found, stack)

        asyncio.run(connect())

    @contextmanager
    def serving(self, listener: socket.socket) -> Iterator[None]:
        """Relay the listener's connections in a thread, and close them when the block ends."""
        done = asyncio.Event()

        async def serve() -> None:
            async with asyncio.TaskGroup() as group:
                accepting = group.create_task(self._serve_clients(listener))
                await done.wait()
                accepting.cancel()

        def run() -> None:
            with asyncio.Runner(loop_factory=lambda: loop) as runner:
                runner.run(serve())

        loop = asyncio.new_event_loop()
        thread = threading.Thread(target=run, name=f"forward {self._target}", daemon=True)
        thread.start()
        try:
            yield
        finally:
            loop.call_soon_threadsafe(done.set)
            thread.join()

    async def _ready_pods(self) -> list[Endpoint]:
        """Return the Service's ready pods, sharing one API lookup among concurrent connections.

        With a lookup for each connection, a slow API server would build up a queue that retries keep growing.
        """
        now = time.monotonic()
        if self._lookup is None or self._lookup.done() or now - self._lookup_started_at > _SHARE_LOOKUP_S:
            self._lookup_started_at = now
            loop = asyncio.get_running_loop()
            self._lookup = loop.run_in_executor(None, find_endpoints, self._session, self._target)
        return await self._lookup  # needs no shield: connections are only ever cancelled all at once

    async def _connect(self, found: list[Endpoint], stack: AsyncExitStack) -> Stream:
        failure: Exception = ConnectionError("the Service has no ready pod")
        for endpoint in random.sample(found, min(len(found), _ATTEMPTS)):
            try:
                if self._target.direct or await asyncio.to_thread(self._is_embedded, endpoint):
                    return await stack.enter_async_context(connect_directly(endpoint))
                return await stack.enter_async_context(connect_through_api(self._session, endpoint))
            except (OperationFailed, OSError) as error:
                failure = error
        raise failure

    def _is_embedded(self, endpoint: Endpoint) -> bool:
        """Whether a pod is a process of an embedded cluster on this machine, and so can be dialed directly.

        This recognizes another lab's embedded cluster, which this lab uses with `driver: existing`.
        """
        return is_embedded(endpoint, self._session.client().client.configuration.host)

    async def _serve_clients(self, listener: socket.socket) -> None:
        """Accept connections and relay each one, until cancelled.

        This avoids `asyncio.Server`, because closing one would leak the connections just accepted.
        """
        listener.setblocking(False)  # noqa: FBT003 - it takes no keyword
        with listener:
            async with asyncio.TaskGroup() as clients:
                while True:
                    connection = await _accept(listener)
                    client = clients.create_task(self._serve_client(connection))
                    client.add_done_callback(partial(_close, connection))  # also if it never starts

    async def _serve_client(self, connection: socket.socket) -> None:
        try:
            await self._relay(connection)
        except Exception:
            log.exception("a connection failed")  # the others go on

    async def _relay(self, connection: socket.socket) -> None:
        reader, writer = await asyncio.open_connection(sock=connection)
        # Each write waits until the buffer is empty, so the abort below discards nothing.
        writer.transport.set_write_buffer_limits(0)
        try:
            async with AsyncExitStack() as stack:
                pod = await self._connect(await self._ready_pods(), stack)
                await _exchange(TcpStream(reader, writer), pod)
        except (ForgeError, OSError) as error:
            log.warning("%s", error)
            # A linger time of zero makes the close a TCP reset, so that the client does not mistake a
            # truncated response for a complete one.
            with suppress(OSError):
                linger = struct.pack("ii", 1, 0)
                connection.setsockopt(socket.SOL_SOCKET, socket.SO_LINGER, linger)
        finally:
            writer.transport.abort()  # closing would wait for a client that does not read


async def _accept(listener: socket.socket) -> socket.socket:
    """Wait for a connection and return its socket.

    This replaces `loop.sock_accept`, which would leak a connection that arrives as it is cancelled.
    """
    loop = asyncio.get_running_loop()
    while True:
        readable = asyncio.Event()
        loop.add_reader(listener, readable.set)
        try:
            await readable.wait()
        finally:
            loop.remove_reader(listener)
        try:
            connection, _ = listener.accept()
        except BlockingIOError, ConnectionError:  # the client has left
            continue
        except OSError as error:  # such as too many open files
            log.warning("cannot accept a connection: %s", error)
            await asyncio.sleep(_ACCEPT_AGAIN_S)
        else:
            return connection


def _close(connection: socket.socket, _: object) -> None:
    connection.close()


async def _exchange(client: Stream, pod: Stream) -> None:
    """Copy bytes between a client and a pod, until the pod has finished sending or a side fails.

    Raises OSError for a failure.
    """

    async def upload() -> None:
        while data := await client.read():
            # A write fails if the pod has already answered and closed. Its answer must still reach the
            # client, and reading from the pod reports any real error.
            with suppress(OSError):
                await pod.write(data)
        with suppress(OSError):
            pod.write_eof()

    try:
        async with asyncio.TaskGroup() as group:
            uploading = group.create_task(upload())
            while data := await pod.read():
                await client.write(data)
            uploading.cancel()
    except ExceptionGroup as failed:
        raise failed.exceptions[0] from None
