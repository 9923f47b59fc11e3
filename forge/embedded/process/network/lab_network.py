"""Give the processes of one supervisor the network that containers would have.

A seccomp filter (seccomp.py) passes their socket calls to call_router.py. It gives each service or pod its
own host name and ports (localhost.py), resolves the lab's names (udp_nat.py), and applies network faults
between services (switch.py). Unlike a network namespace, this needs no privilege, and the machine's own
network stays reachable.
"""

from collections.abc import Callable
from itertools import chain

from forge.embedded.process.faults.host_link import HostLink
from forge.embedded.process.faults.switch import Switch
from forge.embedded.process.guard import Guard
from forge.embedded.process.hosts import Host, Names, host_of
from forge.embedded.process.kernel.sockaddr import Address
from forge.embedded.process.kernel.socket_calls import why_unsupported
from forge.embedded.process.network.call_router import CallRouter, Role
from forge.embedded.process.network.localhost import Localhost
from forge.embedded.process.network.outside import OutsideConnections
from forge.embedded.process.network.pod_calls import PodCalls
from forge.embedded.process.network.udp_nat import UdpNat
from forge.embedded.process.spec import OPT_OUT, ProcessSpec


class Network:
    """Tracks the supervised processes on the lab's network, and has their socket calls answered.

    Args:
        names: Returns the DNS names that a service or pod can look up.
        switch: Applies the links and network faults between services. None for pods, which have no links.
        pod_calls: Records where pods connect to. None for services.
        log: Adds a line to the log of a process.

    Attributes:
        guard: Keeps services from reaching an outside program in place of one of the lab's stores.
    """

    def __init__(
        self,
        names: Callable[[Host], Names],
        switch: Switch | None = None,
        pod_calls: PodCalls | None = None,
        log: Callable[[str, str], None] = lambda *_: None,
    ) -> None:
        self.guard = Guard()
        self._outside = OutsideConnections(self.guard, log)
        self._switch = switch
        self._pod_calls = pod_calls
        self._hosts: dict[str, Host] = {}  # by process name
        self._attached: set[str] = set()  # the processes that run with the filter
        # The processes whose last run had the filter, even if they have exited since.
        self._filtered: set[str] = set()
        self._localhost = Localhost(self._hosts, self._attached, self.host_link)
        self._nat = UdpNat(names)
        self._published: dict[str, list[Address]] = {}  # by process name
        self._unimpaired = HostLink()
        self._router = CallRouter(
            hosts=self._hosts,
            is_published=self._is_published,
            host_link=self.host_link,
            localhost=self._localhost,
            nat=self._nat,
            outside=self._outside,
            switch=switch,
            pod_calls=pod_calls,
        )

    def host_link(self, name: str) -> HostLink:
        """Return the `HostLink` that applies faults to the traffic between this machine and a process.

        All pods share one that never has faults.
        """
        return self._unimpaired if self._switch is None else self._switch.host_link(name)

    def bindings(self, name: str) -> dict[str, object] | None:
        """Return the data from which Forge tells on which ports a process listens.

        It holds `Localhost.report`, the lab's published addresses, the inodes of the `HostFront` relays, and
        the ports of the machine's localhost that each process has connected to. Those are kept after an exit,
        because a job may have written there. `waits_for` is the store that holds up its connections, or "".

        Returns None if the process is not running with the seccomp filter, or the kernel hides some of its
        sockets.
        """
        if name not in self._attached or name in self._router.with_unseen_sockets:
            return None
        published = list(chain.from_iterable(self._published.values()))
        reached = []
        for process, ports in self._router.reached.items():
            reached += [(process, port) for port in ports]
        fronts = [] if self._switch is None else self._switch.front_inodes()
        report = self._localhost.report(name) | {"published": published, "fronts": fronts, "reached": reached}
        return report | {"waits_for": self._outside.waits_for(name)}

    def offer_ports(self, name: str) -> None:
        """Make a process's ports reachable on the machine's localhost, where those port numbers are free.

        This is first tried when the process binds a port, but another program may have held it then.
        """
        self._localhost.offer_ports(name)

    def wants(self, spec: ProcessSpec) -> bool:
        """Whether a process should start with the seccomp filter that intercepts its socket calls."""
        return host_of(spec) is not None and not _why_unfiltered(spec)

    def attach(self, spec: ProcessSpec, pid: int, listener: int | None) -> None:
        """Add a process that has just started to the lab's network, and answer its socket calls.

        *listener* is the descriptor of its seccomp listener, or None if it has no filter. For a process that
        uses the machine's network, only its published ports are recorded.
        """
        self._outside.on_start(spec.name, pid, has_filter=listener is not None)
        self._filtered.discard(spec.name)
        self._published[spec.name] = []
        for forward in spec.publish:
            self._published[spec.name] += [(address, forward.port) for address in forward.listen]
        host = host_of(spec)
        if host is None:
            return
        self._hosts[spec.name] = host
        unseen = ""
        if listener is None:
            unseen = _why_unfiltered(spec) or "it started without its seccomp filter"
        else:
            self._attached.add(spec.name)
            self._filtered.add(spec.name)
            self.adopt(spec.name, listener, Role.PROGRAM)
        if self._switch is not None:
            self._switch.attach(spec, pid, unseen)

    def is_attached(self, name: str) -> bool:
        return name in self._attached

    def takes_commands(self, name: str) -> bool:
        """Whether `service exec` commands can use the emulated network of the process *name*.

        That is so if the process last started with the seccomp filter, even if it has exited since.
        """
        return name in self._filtered

    def adopt(self, name: str, listener: int, role: Role) -> None:
        """Handle the socket calls that are reported on a seccomp *listener* as calls of the process *name*.

        The listener is closed once all processes under its filter have exited.
        """
        self._router.serve(name, listener, role)

    def detach(self, name: str, *, has_completed: bool = False) -> None:
        """Note that a process has exited. It *has_completed* if it did so by itself, with 0."""
        self._attached.discard(name)
        self._router.with_unseen_sockets.discard(name)
        self._localhost.on_exit(name)
        self._outside.on_exit(name, has_completed=has_completed)
        if self._switch is not None:
            self._switch.detach(name)

    def on_stop(self, name: str) -> None:
        """Note that a command has stopped a process."""
        self._outside.on_stop(name)

    def forget(self, name: str) -> None:
        """Release the listeners, relays and name servers of a removed process."""
        host = self._hosts.pop(name, None)
        self._filtered.discard(name)
        self._published.pop(name, None)
        self._router.reached.pop(name, None)
        self._localhost.forget(name)
        self.on_stop(name)
        self.guard.forget(name)
        if host is not None and host not in self._hosts.values():
            self._nat.forget(host)
        if self._switch is not None:
            self._switch.forget(name)
        if self._pod_calls is not None:
            self._pod_calls.forget(name)

    def _is_published(self, address: Address) -> bool:
        return any(address in self._published[name] for name in self._attached)


def _why_unfiltered(spec: ProcessSpec) -> str:
    return f"it sets {OPT_OUT}" if spec.env.get(OPT_OUT) == "1" else why_unsupported()
