"""Read from samples of the connections whether a refusal cut a caller off, and whether it is back. No I/O."""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from dataclasses import dataclass

from forge.drill.steady import Sample
from forge.drill.targets import Target
from forge.fault_run.callers import CallGraph
from forge.plan.faults.calls import HOST, Call, CallActivity

_HOST_LASTING_S = 5.0
"""How long a connection from this machine must stay open. A shorter one may be the drill's own request."""


@dataclass(frozen=True, slots=True)
class Looks:
    """The samples around one refusal.

    Attributes:
        earlier: A sample from about a second before *before*.
        before: The last sample before the refusal.
        after_reset: The first sample during the refusal.
        later: The samples since the restore. There is at least one.
    """

    earlier: Sample
    before: Sample
    after_reset: Sample
    later: Sequence[Sample]


def had_lasting_connection(caller: str, target: Target, graph: CallGraph, looks: Looks) -> bool:
    """Whether the refusal has reset a connection that the caller keeps open."""
    for call in _calls(caller, target, graph, looks.before):
        open_ports = _activity(call, looks.before).open
        if call.callee != target.part.name or not open_ports:
            continue
        if call in graph.lasting or open_ports & _activity(call, looks.earlier).open:
            return True
    return False


def has_returned(caller: str, target: Target, graph: CallGraph, looks: Looks) -> bool:
    """Whether the caller has connected to the target since the restore, or to a replica since the reset."""
    last = looks.later[-1]
    for call in _calls(caller, target, graph, last):
        ages = _ages_of_new_connections(call, looks)
        # An attempt during the refusal is no return, and some runtimes count those too.
        start = looks.later[0] if call.callee == target.part.name else looks.after_reset
        has_connected = bool(ages) or _activity(call, last).connections > _activity(call, start).connections
        if max(ages, default=0.0) >= _HOST_LASTING_S if caller == HOST else has_connected:
            return True
    return False


def _ages_of_new_connections(call: Call, looks: Looks) -> list[float]:
    """Return for how many seconds each connection that is newer than the refusal was seen open."""
    old_ports = _activity(call, looks.before).open
    first_seen: dict[int, float] = {}
    ages = {}
    for sample in looks.later:
        for port in _activity(call, sample).open - old_ports:
            ages[port] = sample.at - first_seen.setdefault(port, sample.at)
    return list(ages.values())


def _calls(caller: str, target: Target, graph: CallGraph, sample: Sample) -> Iterator[Call]:
    """Yield the calls from any replica of the caller to any replica of the target."""
    for call in sample.snapshot.calls:
        if (graph.service_of(call.caller), graph.service_of(call.callee)) == (caller, target.part.service):
            yield call


def _activity(call: Call, sample: Sample) -> CallActivity:
    return sample.snapshot.calls.get(call, CallActivity())
