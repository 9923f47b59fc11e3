"""Choose the targets of a drill from the calls that were seen. No I/O."""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import dataclass

from forge.errors import UsageError
from forge.fault_run import patterns
from forge.fault_run.callers import MEMBER, CallGraph, Part
from forge.plan.faults.records import FaultMode


@dataclass(frozen=True, slots=True)
class Target:
    """A service or workload that a drill makes refuse its callers.

    Attributes:
        label: Its name as an argument. That is the service's name if one replica stands for all.
        callers: The services that call it. HOST stands for a program on this machine.
        peers: Each replica of those callers, as the peers of a fault.
    """

    label: str
    part: Part
    callers: tuple[str, ...]
    peers: tuple[str, ...]


def choose_targets(
    graph: CallGraph, only: Sequence[str], skipped: Sequence[str]
) -> tuple[list[Target], dict[str, str]]:
    """Return the targets in the order to drill them, and why each other service is not tested.

    Raises UsageError FG0780 for an argument or a `--skip` that matches nothing.
    """
    for pattern in (*only, *skipped):
        if not any(_matches(part, pattern) for part in graph.parts.values()):
            running = ", ".join(graph.services_of(graph.parts)) or "none"
            what = f"{pattern!r} matches no running service or workload"
            raise UsageError("FG0780", what, hint=f"name one of: {running}")
    targets = []
    untested = {}
    for service in graph.services_of(graph.parts):
        replicas = [graph.parts[name] for name in graph.replicas([service])]
        chosen = [part for part in replicas if not only or any(_matches(part, one) for one in only)]
        kept = [part for part in chosen if not any(_matches(part, one) for one in skipped)]
        called = [part for part in kept if _callers(graph, part)]
        allowed = [part for part in called if part.name not in graph.members or _is_named(part, only)]
        if allowed:
            by_own_name = [part for part in allowed if part.name in only]
            targets += [_target(graph, part, part.name) for part in by_own_name]
            targets += [] if by_own_name else [_target(graph, allowed[0], service)]
        elif not kept:
            untested[service] = "--skip names it" if chosen else "no argument names it"
        elif called:
            untested[service] = f"{MEMBER}, which may fail over and lose writes; to test it, name it"
        elif why := graph.unobserved.get(kept[0].name):
            untested[service] = f"its callers could not be seen: {why}"
        else:
            untested[service] = "no other service called it"
    # Databases and brokers come first, because most recovery bugs are in their clients.
    targets.sort(key=lambda target: any(call.caller == target.part.name for call in graph.calls))
    return targets, untested


def _callers(graph: CallGraph, part: Part) -> list[str]:
    names = [call.caller for call in graph.calls if call.callee == part.name]
    return [caller for caller in graph.services_of(names) if caller != part.service]


def _target(graph: CallGraph, part: Part, label: str) -> Target:
    callers = graph.callers(part.service)
    peers = []
    for caller in callers:
        replicas = [graph.parts[name].target for name in graph.replicas([caller])]
        peers += replicas or [caller]  # this machine or a cluster
    return Target(label, part, tuple(callers), tuple(peers))


def _matches(part: Part, pattern: str) -> bool:
    names = patterns.names_of(part.target, part.name)
    return patterns.matches(pattern, FaultMode.REFUSE.value, names, (part.service, *part.aliases))


def _is_named(part: Part, arguments: Sequence[str]) -> bool:
    """Whether an argument without wildcards selects the part."""
    return any(_matches(part, one) and not set(one) & set("*?[") for one in arguments)
