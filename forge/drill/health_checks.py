"""Tell a service's own connections from those of its health check. No I/O.

Both come from the same address. So a connection is the service's own only if it was counted between two
samples, and no run of the check was under way from the first sample's start to the second one's end.
"""

from collections.abc import Collection, Sequence
from itertools import pairwise

from forge.drill.steady import Sample
from forge.fault_run.callers import CallGraph
from forge.plan.faults.calls import Call, CallActivity, Period

_MARGIN_S = 0.05
"""An engine notes a run's times a moment before and after the run's own."""


def is_checked(name: str, graph: CallGraph, sample: Sample) -> bool:
    """Return True if a health check may open connections from this part's address."""
    for sharer in _with_sidecars(name, graph):
        if graph.parts[sharer].runs_checks or sharer in sample.snapshot.check_runs:
            return True
    return False


def has_connected_between_checks(
    call: Call, graph: CallGraph, samples: Sequence[Sample], own_runs: Collection[Period]
) -> bool:
    """Return True if the caller has opened a connection while no run of its health check was under way.

    Args:
        own_runs: The periods in which Forge itself has run the lab's health checks.
    """
    if graph.parts[call.caller].is_workload:
        return False  # the kubelet does not record the runs of a probe
    sharers = _with_sidecars(call.caller, graph)
    runs = set(own_runs) if any(graph.parts[name].runs_checks for name in sharers) else set()
    for name in sharers:
        runs |= _runs_by_the_engine(name, samples)
    for earlier, later in pairwise(samples):
        began = earlier.at - _MARGIN_S
        ended = later.at + later.took_s + _MARGIN_S
        is_clear = not any(start <= ended and began <= end for start, end in runs)
        if is_clear and _connections(call, later) > _connections(call, earlier):
            return True
    return False


def _runs_by_the_engine(name: str, samples: Sequence[Sample]) -> set[Period]:
    """Return the runs that the engine has recorded, and the time in which it may have begun another."""
    known = [sample.snapshot.check_runs[name] for sample in samples if name in sample.snapshot.check_runs]
    if not known:
        return set()
    runs = {known[-1].unrecorded}
    for one in known:
        runs.update(one.ended)
    return runs


def _with_sidecars(name: str, graph: CallGraph) -> list[str]:
    return [part.name for part in graph.parts.values() if name in (part.name, part.network_owner)]


def _connections(call: Call, sample: Sample) -> int:
    return sample.snapshot.calls.get(call, CallActivity()).connections
