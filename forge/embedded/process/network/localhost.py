"""Emulate a separate `localhost` and separate ports for each service or pod, as containers have.

This module redirects their `bind` and `connect` calls to the addresses that listeners.py chooses.
"""

import asyncio
import contextlib
import errno
import os
import socket
from collections import deque
from collections.abc import Callable, Collection, Mapping
from dataclasses import replace

from forge import borrowed_ports
from forge.embedded.process.faults.host_link import HostLink
from forge.embedded.process.hosts import LOCALHOST, Host
from forge.embedded.process.kernel import sockaddr
from forge.embedded.process.kernel.sockaddr import Address
from forge.embedded.process.listeners import LOCALHOST_6, Listener, Listeners, Port, Target, loopback_of
from forge.embedded.process.relays.peer_relay import in_family
from forge.embedded.process.relays.relay import TcpRelay
from forge.embedded.process.relays.udp_relay import PublishedUdpPort

_MIN_PORTS_TO_PRUNE = 64
_RECENT_FREE_PORTS = 256


class Localhost:
    """Gives each service or pod its own view of localhost and its ports.

    Args:
        hosts: The service or pod of each process, by process name.
        running: The names of the running processes. The caller keeps this and *hosts* current.
        host_link: Returns a process's `HostLink`, which relays ports of this machine to it.
    """

    def __init__(
        self, hosts: Mapping[str, Host], running: Collection[str], host_link: Callable[[str], HostLink]
    ) -> None:
        self._host_link = host_link
        self._hosts = hosts
        self._running = running
        self._listeners = Listeners()
        self._loans: dict[Port, _BorrowedPort] = {}
        self._prune_at = _MIN_PORTS_TO_PRUNE
        self._bound: dict[str, dict[int, int]] = {}  # by process and inode, the TCP port that it asked for
        self._refused: dict[str, set[int]] = {}  # by process, the TCP ports that it found taken
        # The listeners of ended runs. Another program may have bound their ports on localhost since.
        self._ended: set[tuple[Port, Listener]] = set()
        self._on_free_ports: deque[tuple[Port, Listener, int]] = deque(maxlen=_RECENT_FREE_PORTS)

    def report(self, process: str) -> dict[str, object]:
        """Return the data from which Forge tells on which TCP ports a process listens.

        `ports` holds (inode, requested port) for each socket that the process bound, and `refused` the ports
        that it found in use. `inodes` lists the bound sockets of the whole lab, and `loans` the addresses of
        the machine's localhost that are relayed to the lab.
        """
        inodes: list[int] = []
        for sockets in self._bound.values():
            inodes += sockets
        loans: list[Address] = []
        for loan in self._loans.values():
            loans += loan.listening
        ports = list(self._bound.get(process, {}).items())
        refused = sorted(self._refused.get(process, ()))
        return {"ports": ports, "inodes": inodes, "loans": loans, "refused": refused}

    def note_socket(self, process: str, own: socket.socket, port: int) -> None:
        """Record that a process binds the socket *own* to the fixed *port*. UDP sockets are ignored."""
        if own.type == socket.SOCK_STREAM:
            self._bound.setdefault(process, {})[os.fstat(own.fileno()).st_ino] = port

    def has_bound(self, process: str, port: int) -> bool:
        """Whether a process has bound a TCP port in its present run."""
        return port in self._bound.get(process, {}).values()

    def bind_to_free_port(self, process: str, own: socket.socket, wanted: Address) -> int:
        """Bind a process's socket to port 0 at the *wanted* address, and return the error number, or 0.

        The address is not changed, because a free port clashes with nothing, and the socket may be a client
        that needs a route to other machines. It is recorded as a listener only if its process then asks for
        the same port in the other IP family.
        """
        code = _bind(own, wanted)
        if code == 0:
            address = (str(loopback_of(wanted)), own.getsockname()[1])
            listener = Listener(process, self._hosts[process], (address[0],), address, is_wildcard=False)
            self._on_free_ports.append((_port(own, address), listener, os.fstat(own.fileno()).st_ino))
        return code

    def _add_twin(self, new: Listener, port: Port) -> None:
        """Record the process's other socket on *port* as a listener, if it got that port by binding port 0.

        A server may bind port 0 in one IP family, and then the resulting port in the other. *new* is that
        second socket.
        """
        for free_port, twin, inode in self._on_free_ports:
            is_twin = (free_port, twin.process) == (port, new.process) and twin.address[
                0
            ] not in new.loopbacks
            if is_twin and not _is_closed(twin, port):
                self._listeners.add(port, twin)
                self._ended.discard((port, twin))
                self._bound.setdefault(twin.process, {})[inode] = port.number

    def _clashes(self, new: Listener, port: Port, own: socket.socket) -> bool:
        """Whether the service or pod already has a listener that would make this bind fail in a container.

        For example, binding 127.0.0.1 gives EADDRINUSE there while 0.0.0.0 is bound on the same port.
        """
        for rival in self._listeners.rivals(new, port):
            is_lent_since = rival.address in ((LOCALHOST, port.number), (LOCALHOST_6, port.number))
            if is_lent_since and borrowed_ports.is_borrowed(*port):
                continue
            if not _is_closed(rival, port, sharing_as=own):
                return True
        return False

    def bind(self, process: str, own: socket.socket, wanted: Address) -> int:
        """Bind a socket that asks for a wildcard or localhost, and return the error number, or 0.

        The socket gets the address that `Listeners.place` chooses, and is recorded as a listener. The
        machine's own localhost then relays to it, if it is the only wildcard listener on a free port.
        """
        port = _port(own, wanted)
        is_dual_stack = wanted[0] == "::" and not own.getsockopt(socket.IPPROTO_IPV6, socket.IPV6_V6ONLY)
        host = self._hosts[process]
        listener = self._listeners.place(process, host, wanted[0], port, is_dual_stack=is_dual_stack)
        if self._clashes(listener, port, own):
            return errno.EADDRINUSE
        if listener.address == wanted:
            borrowed_ports.reclaim(*port)
        code = _bind(own, listener.address)
        if code == errno.EADDRNOTAVAIL and wanted[0] == "::":  # this machine has no ::1
            return _bind(own, ("::", 0))
        if code == errno.EADDRINUSE and port.protocol == "tcp":
            self._refused.setdefault(process, set()).add(port.number)
        if code == 0:
            self.note_socket(process, own, port.number)
            self._add_twin(listener, port)
            listener = replace(listener, address=sockaddr.plain(own.getsockname()))
            self._listeners.add(port, listener)
            self._ended.discard((port, listener))
            self._offer_to_machine(port)
        if len(self._listeners) >= self._prune_at:
            self._prune(process)
        return code

    def target(self, host: Host, own: socket.socket, wanted: Address, *, is_probe: bool) -> Target | None:
        """Return the real destination of a service's or pod's connection to localhost, or None to refuse it.

        *host* is the caller. A health check (*is_probe*) is refused if only other services or pods listen on
        the port.
        """
        port = _port(own, wanted)
        # A health check of `localhost` that another service answered would report this one as healthy
        # although it does not listen.
        if is_probe and self._is_anothers(host, port):
            return None
        target = self._listeners.target(host, wanted, port, self._publisher(port), self._running)
        if target is not None and target.localhost_of and loopback_of(target.address):
            listener = self._listeners.find(target.localhost_of, str(loopback_of(wanted)), port)
            if (port, listener) in self._ended:
                return None
        return target

    def _is_anothers(self, host: Host, port: Port) -> bool:
        """Whether a port belongs only to services or pods other than *host*, in this lab or another."""
        if hosts := self._listeners.hosts_on(port):
            return host.address not in hosts
        return borrowed_ports.is_borrowed(*port)

    def on_exit(self, process: str) -> None:
        self._bound.pop(process, None)
        self._refused.pop(process, None)
        for port in self._listeners.ports_of(process):
            self._ended.update((port, one) for one in self._listeners.on(port) if one.process == process)
        self.offer_ports(process)

    def offer_ports(self, process: str) -> None:
        for port in self._listeners.ports_of(process):
            self._offer_to_machine(port)

    def forget(self, process: str) -> None:
        self._ended = {(port, one) for port, one in self._ended if one.process != process}
        for port in self._listeners.ports_of(process):
            self._listeners.forget(process, port)
            self._offer_to_machine(port)

    def _prune(self, process: str) -> None:
        """Forget the ports that a process has closed. Some resolvers bind a new port for each query."""
        for port in self._listeners.ports_of(process):
            if all(_is_closed(listener, port) for listener in self._listeners.on(port)):
                self._listeners.forget(process, port)
                self._offer_to_machine(port)
        self._prune_at = max(_MIN_PORTS_TO_PRUNE, 2 * len(self._listeners))

    def _publisher(self, port: Port) -> Host | None:
        for host in self._hosts.values():
            if any(Port(one.port, one.protocol) == port for one in host.published):
                return host
        return None

    def _offer_to_machine(self, port: Port) -> None:
        """Relay a port of the machine's localhost to the lab's listener on that port, or stop doing so.

        The port is relayed if exactly one service or pod listens on it, with a wildcard address, no service
        publishes it, and the machine's port is free. While that process is down the port stays claimed, or
        its clients would reach another copy of the lab.
        """
        endpoints: dict[str, list[Address]] = {}
        process = ""
        hosts = self._listeners.hosts_on(port)
        if len(hosts) == 1 and self._publisher(port) is None:
            for loopback in (LOCALHOST, LOCALHOST_6):
                listener = self._listeners.find(min(hosts), loopback, port)
                if listener is not None and listener.is_wildcard:
                    process = listener.process
                    endpoints[loopback] = [listener.address] if listener.process in self._running else []
        if port in self._loans and not (endpoints and self._loans[port].is_open):
            self._loans.pop(port).close()
        if any(endpoints.values()) or port in self._loans:
            with contextlib.suppress(OSError):  # the port has another use
                if port not in self._loans:
                    self._loans[port] = _BorrowedPort(port)
                self._loans[port].relay(endpoints, self._host_link(process))


class _BorrowedPort:
    """A free port of the machine's localhost that is relayed to a service which does not publish it.

    The port is given back when a Forge process needs to bind it. Creating it raises OSError if it cannot be
    claimed.
    """

    def __init__(self, port: Port) -> None:
        self._port = port
        self._relays: dict[str, TcpRelay | PublishedUdpPort] = {}
        self._claim = borrowed_ports.Claim(asyncio.get_running_loop(), *port, give_back=self.close)
        self._link: HostLink | None = None
        self.is_open = True

    @property
    def listening(self) -> list[Address]:
        addresses: list[Address] = []
        for relay in self._relays.values():
            addresses += relay.listening
        return addresses

    def relay(self, endpoints: Mapping[str, list[Address]], link: HostLink) -> None:
        if link is not self._link:  # another service has taken the port over, with faults of its own
            while self._relays:
                self._relays.popitem()[1].set_endpoints(())
            self._link = link
        try:
            for loopback, addresses in endpoints.items():
                if loopback not in self._relays:
                    listen = [(loopback, self._port.number)]
                    self._relays[loopback] = link.new_relay(self._port.protocol, listen, [LOCALHOST_6])
                self._relays[loopback].set_endpoints(addresses)
        except OSError:
            self.close()
            raise

    def close(self) -> None:
        """Stop listening. Open connections go on."""
        if self.is_open:
            self.is_open = False
            for relay in self._relays.values():
                relay.set_endpoints(())
            self._claim.close()


def _port(own: socket.socket, address: Address) -> Port:
    return Port(address[1], "udp" if own.type == socket.SOCK_DGRAM else "tcp")


def _is_closed(listener: Listener, port: Port, sharing_as: socket.socket | None = None) -> bool:
    """Whether a listener has closed, judged by a trial bind to its address.

    The trial socket copies the reuse options of *sharing_as*.
    """
    family = socket.AF_INET6 if ":" in listener.address[0] else socket.AF_INET
    kind = socket.SOCK_DGRAM if port.protocol == "udp" else socket.SOCK_STREAM
    with contextlib.suppress(OSError), socket.socket(family, kind) as trial:
        if sharing_as is not None:
            for option in (socket.SO_REUSEADDR, socket.SO_REUSEPORT):
                trial.setsockopt(socket.SOL_SOCKET, option, sharing_as.getsockopt(socket.SOL_SOCKET, option))
        return _bind(trial, listener.address) == 0
    return False


def _bind(own: socket.socket, address: Address) -> int:
    try:
        own.bind(in_family(own, address))
    except OSError as error:
        return error.errno or errno.EINVAL
    return 0
