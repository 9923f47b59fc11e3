"""Find a client whose steady traffic has stopped, such as a worker that no longer polls its queue. No I/O.

A new connection is not enough for such a client, because a worker may reconnect and then stall. The rule
looks only at clients that send all the time.
"""

from collections import Counter
from collections.abc import Mapping, Sequence
from dataclasses import dataclass
from itertools import pairwise

from forge.fault_run.callers import CallGraph
from forge.plan.faults.calls import CallSnapshot
from praxis_frozen import Frozen

_STEADY_SHARE = 0.8
_LEAST_RATE_SHARE = 0.1
WINDOW = 5
_BUSY_IN_WINDOW = 4
"""A client is back once it sends in this many seconds of a window. A burst of reconnection is too short."""


@dataclass(frozen=True, slots=True, order=True)
class Flow:
    """The packets that all replicas of a service send to one port of any replica of another."""

    caller: str
    callee: str
    port: int


class Sample(Frozen):
    """The packet counters at one Unix time.

    Attributes:
        is_scheduled: It is one of the samples that are taken a second apart. Only those give rates.
        took_s: How long it took to read the counters.
    """

    at: float
    snapshot: CallSnapshot
    is_scheduled: bool = True
    took_s: float = 0.0


def rates(samples: Sequence[Sample], graph: CallGraph) -> list[dict[Flow, float]]:
    """Return the packets a second of each flow, for each interval between two samples."""
    found = []
    for earlier, later in pairwise(sample for sample in samples if sample.is_scheduled):
        sent = _totals(later.snapshot, graph) - _totals(earlier.snapshot, graph)
        found.append({flow: count / (later.at - earlier.at) for flow, count in sent.items()})
    return found


def _totals(snapshot: CallSnapshot, graph: CallGraph) -> Counter[Flow]:
    totals: Counter[Flow] = Counter()
    for call, activity in snapshot.calls.items():
        # The members of a store change their traffic whenever their roles change.
        if call.caller in graph.parts and call.caller not in graph.members:
            flow = Flow(graph.service_of(call.caller), graph.service_of(call.callee), call.port)
            totals[flow] += activity.packets
    return totals


def steady_flows(baseline: Sequence[Mapping[Flow, float]]) -> dict[Flow, float]:
    """Return the mean rate of each flow that sent in at least four fifths of the baseline's seconds."""
    if len(baseline) < _BUSY_IN_WINDOW:
        return {}
    steady = {}
    for flow in sorted(set().union(*baseline)):
        sent = [second.get(flow, 0) for second in baseline]
        if sum(rate > 0 for rate in sent) >= _STEADY_SHARE * len(sent):
            steady[flow] = sum(sent) / len(sent)
    return steady


def regular_pairs(baseline: Sequence[Mapping[Flow, float]]) -> set[tuple[str, str]]:
    """Return the callers and callees with traffic in each third of the baseline, however little."""
    thirds = [baseline[len(baseline) * part // 3 : len(baseline) * (part + 1) // 3] for part in range(3)]
    active = [{(flow.caller, flow.callee) for flow in set().union(*third)} for third in thirds]
    return set.intersection(*active)


def quiet_flows(steady: Mapping[Flow, float], seconds: Sequence[Mapping[Flow, float]]) -> list[Flow]:
    """Return the steady flows that never reached a tenth of their rate in four seconds out of five."""
    quiet = []
    for flow, usual_rate in steady.items():
        is_busy = [second.get(flow, 0) >= _LEAST_RATE_SHARE * usual_rate for second in seconds]
        windows = (is_busy[start : start + WINDOW] for start in range(len(is_busy)))
        if not any(sum(window) >= _BUSY_IN_WINDOW for window in windows):
            quiet.append(flow)
    return quiet


def describe(flow: Flow, usual_rate: float, seconds: Sequence[Mapping[Flow, float]]) -> str:
    """Say how far a quiet flow's traffic has fallen."""
    last = seconds[-WINDOW:]
    rate = sum(second.get(flow, 0) for second in last) / max(1, len(last))
    change = f"from {usual_rate:.1f} to {rate:.1f} packets a second"
    return f"it runs, but its traffic to {flow.callee}:{flow.port} fell {change}"
