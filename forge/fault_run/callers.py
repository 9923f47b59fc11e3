"""Work out from observed connections who depends on whom, and what may be restarted. No I/O.

A *part* is one running service or workload. Its *service* is the name that it shares with its replicas.
"""

from collections.abc import Collection, Iterable, Mapping, Sequence
from dataclasses import field, replace

from forge.plan.faults.calls import HOST, Call, CallSnapshot
from praxis_frozen import Frozen

MEMBER = "it is a member of a replicated store"


class Part(Frozen):
    """A running service or workload.

    Attributes:
        name: The service's name, such as `app-1`, or the workload's target.
        service: The name that stands for all its replicas, such as `app`.
        program: Equal for parts that may run the same program: the image, or a process's executable.
        script: The source file that its command names, if any. It tells two programs in one image apart.
        store: The kind of store that it runs, such as `redis`, if that is known.
        is_replicated_store: It is a StatefulSet with several pods, whose calls to each other are not seen.
        why_no_restart: Why Forge never restarts it, such as data in a tmpfs. Empty if it may.
        why_emptied: Why it is a store that comes back empty from a stop. Empty for any other part.
        depends_on: The services that it is declared to need.
        network_owner: For a sidecar, the service whose network it uses. Its calls count as that service's.
        runs_checks: Its health check can open connections, which look like the service's own.
        has_health_check: A health check or a readiness probe says when it has finished starting.
        pods: The number of pods of a workload. Their calls are seen as one.
    """

    name: str
    service: str
    program: str = ""
    script: str = ""
    aliases: tuple[str, ...] = ()
    store: str = ""
    is_replicated_store: bool = False
    why_no_restart: str = ""
    why_emptied: str = ""
    depends_on: tuple[str, ...] = ()
    network_owner: str = ""
    runs_checks: bool = False
    has_health_check: bool = False
    pods: int = 1

    @property
    def is_workload(self) -> bool:
        return "/" in self.name

    @property
    def target(self) -> str:
        """The part's name as the target of a fault."""
        return self.name if self.is_workload else f"service/{self.name}"


class CallGraph(Frozen):
    """The parts of a system, and the calls between them.

    Attributes:
        calls: The calls between two parts, and those from this machine that kept a connection open.
        members: The parts that belong to a replicated store.
        unobserved: Why the calls to a part could not be seen, by its name.
        listeners: The parts that listen on a TCP port.
        lasting: The calls that kept one connection open the whole time.
        as_host: The calls that use a port of this machine, where a fault cannot tell the callers apart.
        presumed: The calls that were not seen, but follow from a silent worker's `depends_on`.
        entrances: The parts that this machine calls, as with the run's own requests.
    """

    parts: Mapping[str, Part] = field(default_factory=dict)
    calls: frozenset[Call] = frozenset()
    members: frozenset[str] = frozenset()
    unobserved: Mapping[str, str] = field(default_factory=dict)
    listeners: frozenset[str] = frozenset()
    lasting: frozenset[Call] = frozenset()
    as_host: frozenset[Call] = frozenset()
    presumed: frozenset[Call] = frozenset()
    entrances: frozenset[str] = frozenset()

    def service_of(self, name: str) -> str:
        return self.parts[name].service if name in self.parts else name

    def services_of(self, names: Iterable[str]) -> list[str]:
        return sorted({self.service_of(name) for name in names})

    def replicas(self, services: Collection[str]) -> list[str]:
        return [part.name for part in self.parts.values() if part.service in services]

    def callers(self, service: str) -> list[str]:
        """Return the other services that call any replica of a service. HOST stands for this machine."""
        names = [call.caller for call in self.calls if self.service_of(call.callee) == service]
        return [caller for caller in self.services_of(names) if caller != service]

    def only_way_to(self, service: str) -> str:
        """Return a service's only caller, if the drill's requests can reach the service only through it.

        Returns "" if the service has several callers or gets requests directly, or if its caller has no port.
        """
        callers = self.callers(service)
        if len(callers) != 1 or service in self.services_of(self.entrances):
            return ""
        return callers[0] if callers[0] in self.services_of(self.listeners) else ""

    def callers_as_host(self, service: str) -> set[str]:
        """Return the callers of a service that a fault sees as this machine, including HOST itself."""
        calls = [call for call in self.calls if call in self.as_host or call.caller == HOST]
        return {self.service_of(call.caller) for call in calls if self.service_of(call.callee) == service}

    def with_sidecars(self, services: Collection[str]) -> list[str]:
        """Return these services, and then those that use their networks and so are restarted with them."""
        owners = self.replicas(services)
        sidecars = [part.service for part in self.parts.values() if part.network_owner in owners]
        return list(dict.fromkeys([*services, *sidecars]))

    def why_no_restart(self, service: str) -> str:
        """Return why a service must not be restarted to find a culprit, or an empty string."""
        replicas = self.replicas([service])
        for name in replicas:
            if name in self.members:
                return MEMBER
            if self.parts[name].why_no_restart:
                return self.parts[name].why_no_restart
            if name in self.unobserved and self._has_a_twin(name):
                return "it may be a member of a replicated store, and its connections could not be seen"
        return "" if replicas else "Forge did not start it"

    def _has_a_twin(self, name: str) -> bool:
        program = self.parts[name].program
        return sum(part.program == program for part in self.parts.values()) > 1

    def distances(self, service: str) -> dict[str, int]:
        """Return the services that depend on one, with 1 for its callers, 2 for theirs, and so on."""
        found = {service: 0}
        pending = [service]
        for callee in pending:
            for caller in self.callers(callee):
                if caller not in found and caller != HOST:
                    found[caller] = found[callee] + 1
                    pending.append(caller)
        del found[service]
        return found


def call_graph(parts: Sequence[Part], first: CallSnapshot, last: CallSnapshot) -> CallGraph:
    """Build the graph from two looks at the connections, taken some seconds apart."""
    by_name = {part.name: part for part in parts}
    calls = set()
    lasting = set()
    members = {part.name for part in parts if part.is_replicated_store}
    for call, activity in last.calls.items():
        is_lasting = call in first.calls and bool(first.calls[call].open & activity.open)
        # Short connections from this machine are the run's own requests.
        if call.callee not in by_name or (call.caller == HOST and not is_lasting):
            continue
        calls.add(call)
        if is_lasting:
            lasting.add(call)
        caller = by_name.get(call.caller)
        callers_ports = last.listening.get(call.caller, frozenset())
        if is_lasting and caller and _are_members(caller, by_name[call.callee], call.port, callers_ports):
            members.update((call.caller, call.callee))
    unobserved = {}
    for name in by_name:
        cluster = name.partition("/")[0]
        if why := last.unobserved.get(name) or last.unobserved.get(cluster):
            unobserved[name] = why
    listeners = frozenset(name for name, ports in last.listening.items() if ports)
    as_host = frozenset(call for call in calls if last.calls[call].is_as_host)
    graph = CallGraph(
        by_name, frozenset(calls), frozenset(members), unobserved, listeners, frozenset(lasting), as_host
    )
    presumed = _presumed_calls(graph, last)
    entrances = frozenset(call.callee for call in last.calls if call.caller == HOST)
    return replace(graph, calls=graph.calls | presumed, presumed=presumed, entrances=entrances)


def _presumed_calls(graph: CallGraph, last: CallSnapshot) -> frozenset[Call]:
    """Return a call from each service that neither listens nor calls to each server in its `depends_on`.

    Such a service is most likely a worker that polls too rarely to be seen, and a stop would hit it anyway.
    """
    known = {*graph.listeners, *graph.unobserved, *(call.caller for call in last.calls)}
    not_silent = graph.services_of(known)
    presumed = set()
    for part in graph.parts.values():
        if part.service in not_silent:
            continue
        for name in graph.parts.keys() & graph.listeners & set(part.depends_on):
            presumed.add(Call(part.name, name, min(last.listening[name])))
    return frozenset(presumed)


def _are_members(caller: Part, callee: Part, port: int, callers_ports: Collection[int]) -> bool:
    """Whether a lasting connection to *port* joins two members of one store, as a replica and its primary."""
    # Members often have a port each, so that this machine can reach them all. A client listens on none.
    if caller.store and caller.store == callee.store:
        return bool(callers_ports)
    is_same_program = caller.program == callee.program and caller.script == callee.script
    return is_same_program and port in callers_ports


def suspects(graph: CallGraph, target: str, ailing: Collection[str], erring: Collection[str]) -> list[str]:
    """Return the running services that may keep a system broken after a fault on *target*, likeliest first.

    Args:
        ailing: The services that are unhealthy, or whose traffic has stopped.
        erring: The services that have logged an error since the restore.
    """
    distances = graph.distances(target)

    def rank(service: str) -> tuple[bool, float, bool, str]:
        # A proxy fails whenever the server behind it does, so the service nearest to the target comes first.
        distance = 0 if service == target else distances.get(service, float("inf"))
        return service not in ailing, distance, service not in erring, service

    return sorted({*distances, *ailing}, key=rank)
