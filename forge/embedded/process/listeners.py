"""Decide where a service's or pod's listener is bound, and what `localhost` means to it. No I/O.

All services and pods share the machine's loopback interface. So a socket that asks for 0.0.0.0 is bound to
the own loopback address of its service or pod, and connections to `localhost` are looked up in a table of
listeners. The caller's own listener comes first, as in a container, and then the service that publishes the
port. Otherwise the lab's only listener on that port answers, as it would among plain processes.
"""

from collections.abc import Collection, Iterator
from typing import NamedTuple

from forge.embedded.process.hosts import LOCALHOST, Host
from forge.embedded.process.kernel.sockaddr import Address
from praxis_frozen import Frozen

LOCALHOST_6 = "::1"
_WILDCARDS = {"0.0.0.0": LOCALHOST, "::": LOCALHOST_6}  # noqa: S104 - compared, not bound


class Port(NamedTuple):
    number: int
    protocol: str


class Listener(Frozen):
    """A listening socket of a service's or pod's process.

    `address` is where the socket is really bound. `loopbacks` are the addresses, 127.0.0.1 or ::1 or both, at
    which its own service or pod reaches it. `is_wildcard` means that the process asked for 0.0.0.0 or ::.
    """

    process: str
    host: Host
    loopbacks: tuple[str, ...]
    address: Address
    is_wildcard: bool


class Target(NamedTuple):
    """The real destination of a socket call.

    For a call to `localhost`, `localhost_of` is the address of the service or pod that it reaches.
    """

    address: Address
    localhost_of: str | None = None


def loopback_of(address: Address) -> str | None:
    """Return 127.0.0.1 or ::1 if connecting to *address* reaches localhost, and otherwise None.

    The wildcards 0.0.0.0 and :: count as localhost.
    """
    host = _WILDCARDS.get(address[0], address[0])
    return host if host in (LOCALHOST, LOCALHOST_6) else None


class Listeners:
    """The listening sockets of all services and pods, by port.

    A listener is remembered after its process exits, so that connections to `localhost` are refused instead
    of reaching another service on the same port.
    """

    def __init__(self) -> None:
        self._by_port: dict[Port, list[Listener]] = {}

    def place(self, process: str, host: Host, wanted: str, port: Port, *, is_dual_stack: bool) -> Listener:
        """Choose the real address for a socket that a process binds to a wildcard or to localhost.

        The returned listener is not recorded yet. The port in its address is 0 if the kernel may choose any.
        """
        loopback = _WILDCARDS.get(wanted, wanted)
        is_wildcard = wanted in _WILDCARDS
        own_address = (host.address, port.number)
        if wanted == "::" and is_dual_stack:
            return Listener(process, host, (LOCALHOST, LOCALHOST_6), own_address, is_wildcard)
        if loopback == LOCALHOST and (is_wildcard or publishes_unchanged(host, port)):
            return Listener(process, host, (loopback,), own_address, is_wildcard)
        # A service or pod has no IPv6 address of its own, so an IPv6-only wildcard listener gets a free port
        # on ::1 instead.
        address = (loopback, 0 if is_wildcard else port.number)
        for known in self.on(port):
            if known.address[0] != loopback:
                continue
            if known.host.address == host.address:
                address = known.address
                break
            address = (loopback, 0)
        return Listener(process, host, (loopback,), address, is_wildcard)

    def target(
        self, caller: Host, wanted: Address, port: Port, publisher: Host | None, running: Collection[str]
    ) -> Target | None:
        """Return the real destination of a service's or pod's connection to localhost, or None to refuse it.

        The caller's own listener on the port comes first, and then the service that publishes the port.
        Otherwise the lab's only listener on the port answers, and several are refused as ambiguous. If the
        lab has none, the connection goes to the machine's localhost. It is also refused if the chosen
        listener's process has exited, or listens only in the other IP family.

        Args:
            publisher: The service that publishes this port on the machine, if any.
            running: The names of the running processes.
        """
        candidates = self.hosts_on(port)
        if caller.address in candidates:
            candidates = {caller.address}
        elif publisher is not None:
            candidates &= {publisher.address} if publishes_unchanged(publisher, port) else set()
        if not candidates and publisher and publishes_unchanged(publisher, port) and wanted[0] == LOCALHOST:
            # The service does not listen yet. Its published port on the machine would accept the connection
            # anyway, and would bypass every fault, so the caller is sent to the service's own address.
            return Target((publisher.address, port.number), publisher.address)
        if not candidates:
            return Target(wanted)
        if len(candidates) > 1:
            return None
        listener = self.find(candidates.pop(), str(loopback_of(wanted)), port)
        if listener is None or listener.process not in running:
            return None
        return Target(listener.address, listener.host.address)

    def rivals(self, new: Listener, port: Port) -> Iterator[Listener]:
        """Yield the listeners of the same service or pod that would clash with *new* in a container.

        They do not clash here, because Forge has bound them to another address.
        """
        for known in self.on(port):
            is_apart = known.host.address == new.host.address and known.address != new.address
            if is_apart and set(known.loopbacks) & set(new.loopbacks):
                yield known

    def add(self, port: Port, listener: Listener) -> None:
        """Record a listener, so that it takes precedence over earlier ones of its service or pod."""
        self._by_port[port] = [listener, *(known for known in self.on(port) if known != listener)]

    def __len__(self) -> int:
        """The number of ports."""
        return len(self._by_port)

    def on(self, port: Port) -> list[Listener]:
        return self._by_port.get(port, [])

    def ports_of(self, process: str) -> Iterator[Port]:
        for port, listeners in tuple(self._by_port.items()):
            if any(listener.process == process for listener in listeners):
                yield port

    def forget(self, process: str, port: Port) -> None:
        kept = [listener for listener in self._by_port.pop(port) if listener.process != process]
        if kept:
            self._by_port[port] = kept

    def hosts_on(self, port: Port) -> set[str]:
        return {listener.host.address for listener in self.on(port)}

    def find(self, host_address: str, loopback: str, port: Port) -> Listener | None:
        for listener in self.on(port):
            if listener.host.address == host_address and loopback in listener.loopbacks:
                return listener
        return None


def publishes_unchanged(host: Host, port: Port) -> bool:
    """Whether a service publishes this port on the machine under the same number, as in `8080:8080`."""
    return any(Port(one.port, one.protocol) == port and one.container == one.port for one in host.published)
