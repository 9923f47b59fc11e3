"""Decide whether a service may connect to a program outside the lab at `localhost`. No I/O.

Until the lab's database listens, `localhost:5432` would lead to the machine's own server or to another lab's,
and a migration would run there. Nobody knows a store's port before the store binds it. So until then, every
connection to an outside program waits. A stopped store still counts, because its clients try to reconnect.
"""

from collections.abc import Collection, Iterator, Mapping
from dataclasses import dataclass, field, replace

from forge.embedded.process.spec import OPT_OUT
from praxis_frozen import Frozen

WAIT_S = 120.0


class Objection(Frozen):
    """The reason why a connection must not leave the lab now. It is refused unless it *may_wait*."""

    service: str
    why: str
    may_wait: bool = False
    is_stopped: bool = False

    def log_line(self, destination: str) -> str:
        connection = f"a connection to {destination}, which is outside the lab"
        if self.may_wait:
            return f"holding {connection}: {self.why}"
        way_out = f'give {self.service} `env: {{{OPT_OUT}: "1"}}`'
        if self.is_stopped:
            way_out = f"run `praxis-forge stop`, and start the lab without {self.service}"
        return f"refused {connection}: {self.why}. If the lab should use that program, {way_out}"


@dataclass(slots=True)
class Guarded:
    """A service that runs, or that a command is about to start.

    Attributes:
        ports: The TCP ports that it declares.
        starts_after: The services that must be healthy or complete before it starts. They cannot wait for it.
        deadline: The time at which connections stop waiting for it.
        tried_ports: The TCP ports that a store has tried to bind.
        failure: Why it will not bind a port, such as "has failed".
    """

    is_store: bool
    may_be_job: bool
    ports: Collection[int]
    starts_after: Collection[str]
    deadline: float
    tried_ports: set[int] = field(default_factory=set)
    has_bound: bool = False
    is_stopped: bool = False
    failure: str = ""


class Guard:
    """Tracks which ports are the lab's own, and which stores have yet to bind one."""

    def __init__(self) -> None:
        self._expected: dict[str, Guarded] = {}
        self._started: dict[str, Guarded] = {}
        self._stopped: dict[str, Guarded] = {}
        """The stopped and removed services. They count until they start again, or the whole lab stops."""
        self._declared: Collection[str] = ()

    def expect(self, services: Mapping[str, Guarded], declared: Collection[str]) -> None:
        """Note the services that a command will start, and the names of all that the lab now declares."""
        self._expected = dict(services)
        self._declared = declared

    def abandon(self, name: str) -> None:
        """Note that the command will not start a service after all."""
        if name in self._started and not self._started[name].is_stopped:
            self._expected.pop(name, None)
        elif name in self._expected:
            self._expected[name].failure = "has not started"

    def on_start(self, name: str, now: float) -> None:
        self._stopped.pop(name, None)
        service = self._expected.pop(name, None) or self._started.get(name)
        if service is not None:
            service.deadline = now + WAIT_S
            service.starts_after = ()
            service.failure = ""
            service.is_stopped = False
            self._started[name] = service

    def on_bind(self, name: str, port: int, *, has_succeeded: bool) -> None:
        service = self._started.get(name)
        if service is not None and service.is_store:
            service.tried_ports.add(port)
            service.has_bound |= has_succeeded

    def on_exit(self, name: str, *, has_completed: bool) -> None:
        service = self._started.get(name)
        if service is None:
            return
        service.failure = "has exited"
        if has_completed and service.may_be_job and not service.tried_ports:  # such as `create-db`
            service.is_store = False
            service.ports = ()

    def on_stop(self, name: str, taken_ports: Collection[int]) -> None:
        """Note that a service was stopped or removed. Outside programs listen on the *taken_ports*."""
        service = self._started.get(name)
        if service is None or service.is_stopped:
            return
        service.is_stopped = True
        # A server's free port is not kept, so that the user can run that server in a debugger.
        self._stopped[name] = service if service.is_store else replace(service, ports=taken_ports)

    def declared_ports(self, name: str) -> Collection[int]:
        return self._started[name].ports if name in self._started else ()

    def forget(self, name: str) -> None:
        """Drop a service that was stopped and removed, or whose binds cannot be seen."""
        self._started.pop(name, None)

    def guards(self, name: str) -> bool:
        return name in self._started

    def is_gone(self, store: str) -> bool:
        """Whether a store was stopped or removed, and no command is about to start it."""
        return store not in dict(self._counted())

    def _counted(self) -> Iterator[tuple[str, Guarded]]:
        running = {name: service for name, service in self._started.items() if not service.is_stopped}
        for name, service in running.items():
            # A store that has exited is not waited for, but its successor is.
            if not (service.failure and name in self._expected):
                yield name, service
        for name, service in self._expected.items():
            if name not in running or running[name].failure:
                yield name, service

    def objection(self, caller: str, port: int, now: float) -> Objection | None:
        """Return why *caller* must not reach an outside program on a port now, or None if it may."""
        for name, service in self._stopped.items():
            if name not in self._declared or name in self._expected:
                continue
            if port in service.tried_ports or port in service.ports:
                return Objection(name, f"that is the port of {name}, which was stopped", is_stopped=True)
            if service.is_store and not service.has_bound:
                return Objection(
                    name, f"the store {name} was stopped before it bound a port", is_stopped=True
                )
        waits = None
        for name, service in self._counted():
            if caller in service.starts_after:
                continue
            if port in service.tried_ports:
                return Objection(name, f"{name} has tried to bind that port")
            if port in service.ports:
                return Objection(name, f"{name} declares that port")
            if not service.is_store or service.has_bound:
                continue
            if service.failure:
                return Objection(name, f"the store {name} {service.failure}, and has bound no TCP port")
            if now >= service.deadline:
                return Objection(name, f"the store {name} has bound no TCP port in {WAIT_S:g} s")
            waits = Objection(name, f"the store {name} has not bound a TCP port yet", may_wait=name != caller)
            # The store's health check would pass on another server.
            if not waits.may_wait:
                return waits
        return waits
