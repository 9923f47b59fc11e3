"""Network I/O and timers for SWIM nodes, on one UDP and one TCP socket.

Networks share the sockets. Each has its own node and keyring, and a datagram belongs to the network whose key
decrypts it. Datagrams go to each address of a name, since nothing tells which ones work, and the receiver
drops the copies. `grid.mesh.senders` chooses the socket that they leave from.
"""

import asyncio
import socket
from collections import Counter, deque
from collections.abc import AsyncIterator, Callable, Coroutine, Iterable
from contextlib import asynccontextmanager, suppress
from dataclasses import dataclass, field
from typing import Final, assert_never

from grid.mesh.addresses import AddressResolver, HostPort
from grid.mesh.listener import accepting
from grid.mesh.pushpull import MAX_FRAME, FrameTooLarge, PushPullServer, push_pull
from grid.mesh.senders import Senders
from grid.mesh.tcp_failures import TcpFailures
from grid.seal.aead import MAX_DATAGRAM, DecryptedMessage, DropReason, Keyring
from grid.swim.codec import decode_exchange, is_join
from grid.swim.messages import DecodeFailure, Event, Lane, Notify, Output, SendTo, StartPushPull, WakeAt
from grid.swim.node import SwimNode
from grid.swim.tuning import MAX_INLINE

MAX_NETWORKS: Final = 16
"""The most networks that one transport hosts. Each adds a decryption attempt per datagram."""
MAX_TASKS: Final = 64
"""The most DNS lookups and TCP exchanges of gossip state that may run at once.

Excess work is dropped, and the protocol retries it.
"""
MAX_COPIES: Final = 8
"""The most addresses of one host name that a datagram is sent to.

It is enough for a dual-stack load balancer in four zones.
"""
RECENT_DATAGRAMS: Final = 64
BIND_TRIES: Final = 20
RECEIVE_BUFFER: Final = 4 * 1024 * 1024
"""The UDP receive buffer size in bytes. The kernel caps it at `net.core.rmem_max`.

It holds the datagrams that arrive during a long reconcile.
"""
READS_AT_ONCE: Final = 64

type Report = Callable[[str, Event], None]
"""A callback that receives a network's name and one of its SWIM events."""


class TooManyNetworks(ValueError):
    """The transport already hosts MAX_NETWORKS networks."""


@dataclass(slots=True, eq=False)
class HostedNetwork:
    """One network's SWIM node, keyring and pending timer.

    Attributes:
        was_called: True once a peer has connected to this site over TCP. Until then this site may be behind
            NAT, where peers cannot fetch values too large for a datagram, so it pushes each over TCP itself.
    """

    network: str
    node: SwimNode
    keyring: Keyring
    timer: asyncio.TimerHandle | None = None
    tcp: TcpFailures = field(default_factory=TcpFailures)
    was_called: bool = False

    @property
    def without_tcp(self) -> tuple[str, ...]:
        """The live members that cannot be reached over TCP."""
        return self.tcp.unreachable(self.node.view.table)

    @property
    def agreed_s(self) -> float | None:
        """Seconds since a probed member's state digest matched ours, or None if none has."""
        agreed_at = self.node.view.agreed_at
        return None if agreed_at is None else asyncio.get_running_loop().time() - agreed_at


class MeshTransport(asyncio.DatagramProtocol):
    """Runs the SWIM nodes of several networks on shared sockets.

    counts: datagrams and exchanges by outcome.
    cut: advertised addresses blocked in both directions, for partition tests.
    closed: set once the UDP socket has closed.
    """

    def __init__(
        self, group: asyncio.TaskGroup, port: int, report: Report, sender: socket.socket | None = None
    ) -> None:
        self.counts: Counter[str] = Counter()
        self.cut: frozenset[str] = frozenset()
        self.port = port
        self.hosted: dict[str, HostedNetwork] = {}
        self.closed = asyncio.Event()
        self._group = group
        self._report = report
        self._loop = asyncio.get_running_loop()
        self._addresses = AddressResolver(self._loop.time)
        self._tasks: set[asyncio.Task[None]] = set()
        self._senders = Senders(sender)
        self._recent: deque[bytes] = deque(maxlen=RECENT_DATAGRAMS)

    # Networks

    def host(self, network: str, node: SwimNode, keyring: Keyring, seeds: Iterable[str]) -> None:
        """Start running a network's SWIM node, and contact its seeds. Raises TooManyNetworks."""
        if network not in self.hosted and len(self.hosted) >= MAX_NETWORKS:
            raise TooManyNetworks(f"cannot host {network}: the limit is {MAX_NETWORKS} networks")
        self.drop(network)
        hosted = self.hosted[network] = HostedNetwork(network, node, keyring)
        self._perform(hosted, node.join(seeds, self._loop.time()))

    def drop(self, network: str) -> None:
        """Remove a network without announcing a leave, so that another replica can take over."""
        hosted = self.hosted.pop(network, None)
        if hosted is not None and hosted.timer is not None:
            hosted.timer.cancel()

    def leave(self, network: str) -> None:
        """Announce that this site leaves the network, then remove it."""
        if (hosted := self.hosted.get(network)) is not None:
            self._perform(hosted, hosted.node.leave(self._loop.time()))
            self.drop(network)

    def rekey(self, network: str, keyring: Keyring) -> None:
        """Replace a network's keyring."""
        hosted = self.hosted[network]
        hosted.keyring = keyring
        hosted.node.view.counts["rekeyed"] += 1

    def publish(self, network: str, lane: Lane, payload: bytes) -> None:
        """Gossip *payload* as this site's new value of the kind *lane*.

        Raises EncodeError, changing nothing, if it is too large.
        """
        hosted = self.hosted[network]
        view = hosted.node.view
        before = view.facts.get(lane, view.me.site)
        self._perform(hosted, hosted.node.publish(lane, payload, self._loop.time()))
        is_new = before is None or before.payload != payload
        # Peers normally fetch a value that is too large for a datagram over TCP. If no peer has connected
        # yet, this site may be behind NAT, so it pushes the value itself.
        if is_new and len(payload) > MAX_INLINE and not hosted.was_called:
            self._perform(hosted, hosted.node.push(self._loop.time()))

    def reseed(self, network: str, seeds: Iterable[str]) -> None:
        """Replace a network's seeds, which are the peer addresses through which its SWIM node joins."""
        hosted = self.hosted[network]
        self._perform(hosted, hosted.node.join(seeds, self._loop.time()))

    def readvertise(self, network: str, address: str) -> None:
        """Change the address that this site tells a network's peers to reach it at.

        Raises EncodeError, changing nothing, if the address is empty or too long.
        """
        hosted = self.hosted[network]
        self._perform(hosted, hosted.node.readvertise(address, self._loop.time()))

    def age_s(self, network: str, lane: Lane, origin: str) -> float | None:
        """Return the estimated seconds since the site *origin* published its latest gossip on *lane*.

        A lane is one kind of gossiped value, such as state or metadata. Returns None if no such value is
        stored.
        """
        held = self.hosted[network].node.view.facts.get(lane, origin)
        return None if held is None else max(0.0, self._loop.time() - held.published_at)

    # Inbound

    def datagram_received(self, data: bytes, _addr: object) -> None:
        # A peer sends each datagram to every address of this site's host name, so several copies may arrive.
        if data in self._recent:
            self.counts["duplicate"] += 1
            return
        opened = self._open(data, MAX_DATAGRAM)
        if opened is None:
            return
        self._recent.append(data)
        hosted, text = opened
        if self.cut and self._is_cut(text):
            self.counts["cut"] += 1
            return
        self.counts["received"] += 1
        self._perform(hosted, hosted.node.receive(text, self._loop.time()))

    def connection_lost(self, _exc: Exception | None) -> None:
        self.closed.set()

    def error_received(self, _exc: Exception) -> None:
        self.counts["receive_error"] += 1

    def answer(self, frame: bytes) -> bytes | None:
        """Return the encrypted response to a peer's push/pull request, or None to drop the request."""
        opened = self._open(frame, MAX_FRAME)
        if opened is None:
            return None
        hosted, text = opened
        if self.cut and self._is_cut(text):
            self.counts["cut"] += 1
            return None
        hosted.was_called = True
        reply, outputs = hosted.node.answer(text, self._loop.time())
        self._perform(hosted, outputs)
        return hosted.keyring.seal_frame(reply)

    def _open(self, sealed: bytes, limit: int) -> tuple[HostedNetwork, bytes] | None:
        reason = DropReason.NOT_AUTHENTIC
        for hosted in self.hosted.values():
            opened = hosted.keyring.open(sealed, limit=limit)
            if isinstance(opened, DecryptedMessage):
                return hosted, opened.text
            reason = opened
            if reason is not DropReason.NOT_AUTHENTIC:
                break
        self.counts[reason] += 1
        return None

    def _is_cut(self, text: bytes) -> bool:
        message = decode_exchange(text)
        return not isinstance(message, DecodeFailure) and message.sender.address in self.cut

    # Outbound

    def _perform(self, hosted: HostedNetwork, outputs: list[Output]) -> None:
        for output in outputs:
            match output:
                case SendTo():
                    self._send(hosted, output)
                case WakeAt():
                    self._set_timer(hosted, output.instant)
                case Notify():
                    self._report(hosted.network, output.event)
                case StartPushPull():
                    self._spawn(self._exchange(hosted, output.address))
                case _:
                    assert_never(output)

    def _set_timer(self, hosted: HostedNetwork, instant: float) -> None:
        if hosted.timer is not None:
            hosted.timer.cancel()
        hosted.timer = self._loop.call_at(instant, self._tick, hosted)

    def _tick(self, hosted: HostedNetwork) -> None:
        hosted.timer = None
        self._perform(hosted, hosted.node.tick(self._loop.time()))
        for address in hosted.tcp.due(hosted.node.view.table, self._loop.time()):
            self._spawn(self._exchange(hosted, address))

    def _send(self, hosted: HostedNetwork, output: SendTo) -> None:
        if output.address in self.cut:
            self.counts["cut"] += 1
            return
        sealed = hosted.keyring.seal(output.text)
        # A seed may be a headless Service, so a join goes to all of its addresses.
        limit = None if is_join(output.text) else MAX_COPIES
        if destinations := self._addresses.cached(output.address):
            for destination in destinations[:limit]:
                self._send_sealed(sealed, destination)
        else:
            self._spawn(self._resolve_and_send(sealed, output.address, limit))

    async def _resolve_and_send(self, sealed: bytes, address: str, limit: int | None) -> None:
        destinations = await self._addresses.resolve_all(address)
        if not destinations:
            self.counts["unknown_address"] += 1
        for destination in destinations[:limit]:
            self._send_sealed(sealed, destination)

    def _send_sealed(self, sealed: bytes, destination: HostPort) -> None:
        """Send a datagram without blocking. Errors are counted and treated as packet loss."""
        try:
            self._senders.send(sealed, destination)
        except OSError:
            self.counts["send_error"] += 1
        else:
            self.counts["sent"] += 1

    async def _exchange(self, hosted: HostedNetwork, address: str) -> None:
        destinations = await self._addresses.resolve_all(address)
        if not destinations or address in self.cut:
            self.counts["exchange_unreachable"] += 1
            return
        request = hosted.keyring.seal_frame(hosted.node.offer(self._loop.time(), whole=not hosted.was_called))
        try:
            frame = await push_pull(destinations[0], request, *destinations[1:])
        except OSError, TimeoutError, EOFError, FrameTooLarge:
            self.counts["exchange_broken"] += 1
            hosted.tcp.record(address, self._loop.time(), succeeded=False)
            return
        hosted.tcp.record(address, self._loop.time(), succeeded=True)
        opened = self._open(frame, MAX_FRAME)
        if opened is not None and opened[0] is hosted is self.hosted.get(hosted.network):
            self.counts["exchanged"] += 1
            self._perform(hosted, hosted.node.merge(opened[1], self._loop.time()))

    def _spawn(self, work: Coroutine[None, None, None]) -> None:
        if len(self._tasks) >= MAX_TASKS:
            work.close()
            self.counts["too_busy"] += 1
            return
        task = self._group.create_task(work)
        self._tasks.add(task)
        task.add_done_callback(self._tasks.discard)

    def close(self) -> None:
        """Stop all SWIM nodes and cancel pending I/O, without telling peers that this site leaves."""
        for network in list(self.hosted):
            self.drop(network)
        for task in self._tasks:
            task.cancel()
        self._senders.close()


class _BatchReader(asyncio.DatagramProtocol):
    """Reads several datagrams in each turn of the event loop, and passes them to the transport.

    asyncio reads only one per turn, which starves gossip while many probes run.
    """

    def __init__(self, mesh: MeshTransport, udp: socket.socket) -> None:
        self._mesh, self._udp = mesh, udp

    def datagram_received(self, data: bytes, addr: object) -> None:
        for left in reversed(range(READS_AT_ONCE)):
            self._mesh.datagram_received(data, addr)
            try:
                if left:
                    data, addr = self._udp.recvfrom(65_535)
            except OSError:
                return

    def error_received(self, exc: Exception) -> None:
        self._mesh.error_received(exc)

    def connection_lost(self, exc: Exception | None) -> None:
        self._mesh.connection_lost(exc)


@asynccontextmanager
async def open_mesh(
    group: asyncio.TaskGroup, host: str, port: int, report: Report, *, in_pod: bool = False
) -> AsyncIterator[MeshTransport]:
    """Open the gossip transport on one port for UDP and TCP, and close it when the block ends.

    Port 0 picks a free port. *group* runs the transport's tasks and must outlive it. Raises OSError if
    binding fails.
    """
    tcp, udp = _bind(host, port)
    with suppress(OSError):
        udp.setsockopt(socket.SOL_SOCKET, socket.SO_RCVBUF, RECEIVE_BUFFER)
    mesh = MeshTransport(group, udp.getsockname()[1], report, None if in_pod else udp)
    transport, _ = await asyncio.get_running_loop().create_datagram_endpoint(
        lambda: _BatchReader(mesh, udp), sock=udp
    )
    served = PushPullServer(mesh.answer, mesh.counts)
    async with accepting(group, tcp, served.serve):
        try:
            yield mesh
        finally:
            mesh.close()
            transport.close()
            await served.close()
            await mesh.closed.wait()  # free the port for a restart


def _bind(host: str, port: int) -> tuple[socket.socket, socket.socket]:
    family = socket.AF_INET6 if ":" in host else socket.AF_INET
    for tries_left in reversed(range(BIND_TRIES)):
        tcp = socket.create_server((host, port), family=family)
        udp = socket.socket(family, socket.SOCK_DGRAM)
        try:
            udp.bind(tcp.getsockname())
        except OSError:
            tcp.close()
            udp.close()
            # With port 0, the kernel picks a free TCP port, whose UDP twin may be in use. Another port is
            # then tried.
            if port or not tries_left:
                raise
        else:
            return tcp, udp
    raise AssertionError  # the last try returned or raised
