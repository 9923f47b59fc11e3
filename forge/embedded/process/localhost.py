"""Give each host its own listeners and its own `localhost`, by the rules of listeners.py."""

from __future__ import annotations

import asyncio
import contextlib
import errno
import socket
from collections.abc import Collection, Mapping
from dataclasses import replace

from forge import borrowed_ports
from forge.embedded.process import sockaddr
from forge.embedded.process.hosts import LOCALHOST, Host
from forge.embedded.process.listeners import LOCALHOST_6, Listener, Listeners, Port, Target
from forge.embedded.process.peer_relay import in_family
from forge.embedded.process.relay import TcpRelay
from forge.embedded.process.sockaddr import Address
from forge.embedded.process.udp_relay import PublishedUdpPort

_MIN_PORTS_TO_PRUNE = 64


class Localhost:
    """hosts: by process name. running: the names of those that run. The caller keeps both current."""

    def __init__(self, hosts: Mapping[str, Host], running: Collection[str]) -> None:
        self._hosts = hosts
        self._running = running
        self._listeners = Listeners()
        self._loans: dict[Port, _Loan] = {}
        self._prune_at = _MIN_PORTS_TO_PRUNE

    def bind(self, process: str, own: socket.socket, wanted: Address) -> int:
        """Bind a socket that wants a wildcard or localhost, and return the error number."""
        port = _port(own, wanted)
        is_dual_stack = wanted[0] == "::" and not own.getsockopt(socket.IPPROTO_IPV6, socket.IPV6_V6ONLY)
        host = self._hosts[process]
        listener = self._listeners.place(process, host, wanted[0], port, is_dual_stack=is_dual_stack)
        if listener.address == wanted:
            borrowed_ports.reclaim(*port)
        code = _bind(own, listener.address)
        if code == errno.EADDRNOTAVAIL and wanted[0] == "::":  # this machine has no ::1
            return _bind(own, ("::", 0))
        if code == 0:
            self._listeners.add(port, replace(listener, address=sockaddr.plain(own.getsockname())))
            self._offer_to_machine(port)
        if len(self._listeners) >= self._prune_at:
            self._prune(process)
        return code

    def target(self, host: Host, own: socket.socket, wanted: Address, *, is_probe: bool) -> Target | None:
        """Return where a call to localhost goes, or None if it is refused."""
        port = _port(own, wanted)
        if is_probe and self._is_anothers(host, port):
            return None  # another's answer says nothing of this host's health
        return self._listeners.target(host, wanted, port, self._publisher(port), self._running)

    def _is_anothers(self, host: Host, port: Port) -> bool:
        """Whether only other hosts listen on a port, in this lab or in another."""
        if hosts := self._listeners.hosts_on(port):
            return host.address not in hosts
        return borrowed_ports.is_borrowed(*port)

    def on_exit(self, process: str) -> None:
        for port in self._listeners.ports_of(process):
            self._offer_to_machine(port)

    def forget(self, process: str) -> None:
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
        """Let the machine's own localhost reach the lab's only wildcard listener on a port, if it is free."""
        endpoints = {}
        hosts = self._listeners.hosts_on(port)
        if len(hosts) == 1 and self._publisher(port) is None:
            for loopback in (LOCALHOST, LOCALHOST_6):
                listener = self._listeners.find(min(hosts), loopback, port)
                if listener is not None and self._is_offered(listener):
                    endpoints[loopback] = listener.address
        if port in self._loans and not (endpoints and self._loans[port].is_open):
            self._loans.pop(port).close()
        if endpoints:
            with contextlib.suppress(OSError):  # the port has another use
                if port not in self._loans:
                    self._loans[port] = _Loan(port)
                self._loans[port].relay(endpoints)

    def _is_offered(self, listener: Listener) -> bool:
        return listener.is_wildcard and listener.process in self._running


class _Loan:
    """Relays on a borrowed port of the machine's localhost. Raises OSError."""

    def __init__(self, port: Port) -> None:
        self._port = port
        self._relays: dict[str, TcpRelay | PublishedUdpPort] = {}
        self._claim = borrowed_ports.Claim(*port, give_back=self.close)
        self.is_open = True

    def relay(self, endpoints: Mapping[str, Address]) -> None:
        relay_type = TcpRelay if self._port.protocol == "tcp" else PublishedUdpPort
        try:
            for loopback, endpoint in endpoints.items():
                if loopback not in self._relays:
                    listen = [(loopback, self._port.number)]
                    self._relays[loopback] = relay_type(asyncio.get_running_loop(), listen, [LOCALHOST_6])
                self._relays[loopback].set_endpoints([endpoint])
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


def _is_closed(listener: Listener, port: Port) -> bool:
    family = socket.AF_INET6 if ":" in listener.address[0] else socket.AF_INET
    kind = socket.SOCK_DGRAM if port.protocol == "udp" else socket.SOCK_STREAM
    with contextlib.suppress(OSError), socket.socket(family, kind) as trial:
        return _bind(trial, listener.address) == 0
    return False


def _bind(own: socket.socket, address: Address) -> int:
    try:
        own.bind(in_family(own, address))
    except OSError as error:
        return error.errno or errno.EINVAL
    return 0
