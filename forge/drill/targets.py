"""Choose the targets of a drill from the calls that were seen. No I/O."""

from collections.abc import Collection, Sequence
from fnmatch import fnmatchcase

from forge.errors import UsageError
from forge.fault_run import patterns
from forge.fault_run.callers import MEMBER, CallGraph, Part
from forge.plan.faults.calls import HOST
from forge.plan.faults.records import FaultMode
from praxis_frozen import Frozen

_NEVER_CALLED = "never called; use a --url or a --command that needs it"
_NO_PORT = "it listens on no TCP port, so that dependency may only order the start"


class Target(Frozen):
    """A service or workload that a drill makes refuse its callers.

    Attributes:
        label: Its name as an argument. That is the service's name if one replica stands for all.
        callers: The services that call it, unless `--skip` spares them. HOST is a program on this machine.
        peers: Each replica of those callers, as the peers of a fault.
        spares_host: `--skip` spares a caller that a fault sees as this machine.
    """

    label: str
    part: Part
    callers: tuple[str, ...]
    peers: tuple[str, ...]
    spares_host: bool = False


type Pairs = Collection[tuple[str, str]]
"""Calling services, each with one of its dependencies."""


def shown_name(caller: str) -> str:
    return "host" if caller == HOST else caller


def spared_pairs(graph: CallGraph, arguments: Sequence[str]) -> frozenset[tuple[str, str]]:
    """Return the pairs that arguments of the form CALLER@DEPENDENCY name.

    Raises UsageError FG0780 for a name that matches nothing, and for a pair that a refusal cannot spare.
    """
    pairs = set()
    for argument in arguments:
        caller_pattern, _, dependency_pattern = argument.partition("@")
        named = _matching_callers(graph, caller_pattern)
        for dependency in _matching_services(graph, dependency_pattern):
            pairs |= {(caller, dependency) for caller in graph.callers(dependency) if caller in named}
    for caller, dependency in sorted(pairs):
        if not can_spare(graph, caller, dependency, pairs):
            raise UsageError(
                "FG0780",
                f"--skip cannot leave the connections of {shown_name(caller)} to {dependency} alone",
                why="another caller uses a port of this machine too, and a refusal cannot tell them apart",
                hint=f"connect to {dependency} by its name, or pass --skip {dependency}",
            )
    return frozenset(pairs)


def can_spare(graph: CallGraph, caller: str, dependency: str, spared: Pairs) -> bool:
    """Whether a refusal of the dependency's other callers would leave this caller's connections alone."""
    as_host = graph.callers_as_host(dependency)
    refused = [one for one in as_host if one != caller and (one, dependency) not in spared]
    return caller not in as_host or not refused


def untested_pairs(graph: CallGraph, spared: Pairs) -> dict[tuple[str, str], str]:
    """Return the pairs that `--skip` spares, and the declared ones that were never called, with reasons."""
    reasons = dict.fromkeys(spared, "--skip names it")
    for part in graph.parts.values():
        caller = graph.service_of(part.network_owner or part.name)
        for name in graph.parts.keys() & set(part.depends_on) - graph.unobserved.keys():
            dependency = graph.service_of(name)
            if dependency != caller and caller not in graph.callers(dependency):
                reasons[part.service, dependency] = _NEVER_CALLED if name in graph.listeners else _NO_PORT
    return reasons


def _matching_callers(graph: CallGraph, pattern: str) -> set[str]:
    """Return the callers that a pattern selects. Raises UsageError FG0780 if it matches nothing."""
    # Not every caller is a part: this machine, a cluster, or a job that runs now and then.
    callers = {HOST, *graph.services_of(call.caller for call in graph.calls)}
    found = {caller for caller in callers if fnmatchcase(shown_name(caller), pattern)}
    for part in graph.parts.values():
        if _matches(part, pattern):
            found.add(graph.service_of(part.network_owner or part.name))
    return found or set(_matching_services(graph, pattern))


def _matching_services(graph: CallGraph, pattern: str) -> list[str]:
    """Return the services that a pattern selects. Raises UsageError FG0780 if there is none."""
    found = graph.services_of(name for name, part in graph.parts.items() if _matches(part, pattern))
    if not found:
        running = ", ".join(graph.services_of(graph.parts)) or "none"
        what = f"{pattern!r} matches no running service or workload"
        raise UsageError("FG0780", what, hint=f"name one of: {running}")
    return found


def choose_targets(
    graph: CallGraph, only: Sequence[str], skipped: Sequence[str], spared: Pairs = ()
) -> tuple[list[Target], dict[str, str]]:
    """Return the targets in the order to drill them, and why each other service is not tested.

    Raises UsageError FG0780 for an argument or a `--skip` that matches nothing.
    """
    for pattern in (*only, *skipped):
        _matching_services(graph, pattern)
    targets = []
    untested = {}
    for service in graph.services_of(graph.parts):
        replicas = [graph.parts[name] for name in graph.replicas([service])]
        chosen = [part for part in replicas if not only or any(_matches(part, one) for one in only)]
        kept = [part for part in chosen if not any(_matches(part, one) for one in skipped)]
        called = [part for part in kept if _callers(graph, part, spared)]
        allowed = [part for part in called if part.name not in graph.members or _is_named(part, only)]
        if allowed:
            by_own_name = [part for part in allowed if part.name in only]
            targets += [_target(graph, part, part.name, spared) for part in by_own_name]
            targets += [] if by_own_name else [_target(graph, allowed[0], service, spared)]
        elif not kept:
            untested[service] = "--skip names it" if chosen else "no argument names it"
        elif called:
            untested[service] = f"{MEMBER}, which may fail over and lose writes; to test it, name it"
        elif any(dependency == service for _, dependency in spared):
            untested[service] = "--skip names its callers"
        elif why := graph.unobserved.get(kept[0].name):
            untested[service] = f"its callers could not be seen: {why}"
        else:
            untested[service] = "no other service called it"
    # Databases and brokers come first, because most recovery bugs are in their clients.
    targets.sort(key=lambda target: any(call.caller == target.part.name for call in graph.calls))
    return targets, untested


def _callers(graph: CallGraph, part: Part, spared: Pairs) -> list[str]:
    callers = graph.services_of(call.caller for call in graph.calls if call.callee == part.name)
    return [one for one in callers if one != part.service and (one, part.service) not in spared]


def _target(graph: CallGraph, part: Part, label: str, spared: Pairs) -> Target:
    callers = [one for one in graph.callers(part.service) if (one, part.service) not in spared]
    peers = []
    for caller in callers:
        replicas = [graph.parts[name].target for name in graph.replicas([caller])]
        peers += replicas or [caller]  # this machine or a cluster
    spares_host = any((one, part.service) in spared for one in graph.callers_as_host(part.service))
    return Target(label, part, tuple(callers), tuple(peers), spares_host)


def _matches(part: Part, pattern: str) -> bool:
    names = patterns.names_of(part.target, part.name)
    return patterns.matches(pattern, FaultMode.REFUSE.value, names, (part.service, *part.aliases))


def _is_named(part: Part, arguments: Sequence[str]) -> bool:
    """Whether an argument without wildcards selects the part."""
    return any(_matches(part, one) and not set(one) & set("*?[") for one in arguments)
