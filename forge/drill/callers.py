"""Read from samples of the connections whether an outage cut a caller off, and whether it is back. No I/O."""

from collections.abc import Collection, Iterator, Mapping, Sequence
from itertools import pairwise

from forge.drill import health_checks, steady
from forge.drill.steady import Flow, Sample
from forge.drill.targets import Pairs, Target
from forge.drill.verdict import Caller
from forge.fault_run.callers import CallGraph
from forge.plan.faults.calls import HOST, Call, CallActivity, Period
from praxis_frozen import Frozen

_LASTING_S = 5.0
_STOPPED = "it called throughout the baseline, and has not called since"


class Looks(Frozen):
    """The samples around one outage.

    Attributes:
        earlier: A sample from about a second before *before*.
        before: The last sample before the refusal.
        after_reset, before_restore: The first and the last sample during the refusal.
        later: The samples since the restore. There is at least one.
        check_runs: The periods in which Forge itself has run the health checks.
    """

    earlier: Sample
    before: Sample
    after_reset: Sample
    before_restore: Sample
    later: Sequence[Sample]
    check_runs: Collection[Period] = ()


def describe(
    target: Target,
    graph: CallGraph,
    looks: Looks,
    usual: Mapping[Flow, float],
    regular: Pairs,
    unseen: Collection[str] = (),
) -> list[Caller]:
    """Describe the target's callers, and any other service whose steady traffic has stopped.

    Args:
        usual: The rate of each steady flow in the baseline.
        regular: The pairs that had some traffic throughout the baseline. A pod's counters do not
            show that it was refused, so only this reveals that such a caller has died.
        unseen: The callers that count as hit without evidence, because a stopped target counts no calls.
    """
    seconds = steady.rates(looks.later, graph)
    active = {(flow.caller, flow.callee) for flow in set().union(*seconds)}
    silences = {}
    for flow in steady.quiet_flows(usual, seconds):
        silences[flow.caller, flow.callee] = steady.describe(flow, usual[flow], seconds)
    found = []
    for name in target.callers:
        pair = (name, target.part.service)
        is_back = has_returned(name, target, graph, looks)
        has_stopped = pair in regular and pair not in active and not is_back
        is_presumed_hit = name in unseen and not _uses_only_other_replicas(name, target, graph, looks.before)
        had_connections, has_connections = _connection_counts(name, target, graph, looks)
        found.append(
            Caller(
                *pair,
                had_connection=had_lasting_connection(name, target, graph, looks),
                may_be_hit=is_presumed_hit or _has_called_around(name, target, graph, looks),
                has_called_during=_has_called_during(name, target, graph, looks),
                has_returned=is_back,
                is_connected=any(
                    _activity(call, looks.later[-1]).open
                    for call in _calls(name, target, graph, looks.before)
                ),
                silence=silences.pop(pair, _STOPPED if has_stopped else ""),
                had_connections=had_connections,
                has_connections=has_connections,
                has_only_checks=not is_back and _has_connected_beside_a_check(name, target, graph, looks),
                absent_replicas=_absent_replicas(name, target, graph, looks),
            )
        )
    return [*found, *(Caller(*pair, silence=silence) for pair, silence in silences.items())]


def exposed_to_a_stop(target: Target, graph: CallGraph, periodic: Collection[str]) -> set[str]:
    """Return the callers that a stop may kill, even if they were silent around the refusal.

    Those are the ones that keep running. A job, or one of the *periodic* parts, starts anew for each run.
    """
    running = graph.services_of(graph.parts.keys() - set(periodic))
    return set(target.callers).intersection(running)


def had_lasting_connection(caller: str, target: Target, graph: CallGraph, looks: Looks) -> bool:
    """Whether the caller has lost a connection that it keeps open.

    That includes one from the baseline that has gone since, because an earlier refusal may have caused that.
    """
    calls = list(_calls(caller, target, graph, looks.before))
    has_none_open = not any(_activity(call, looks.before).open for call in calls)
    for call in calls:
        open_ports = _activity(call, looks.before).open
        is_lasting = call in graph.lasting or bool(open_ports & _activity(call, looks.earlier).open)
        if call.callee == target.part.name and is_lasting and (open_ports or has_none_open):
            return True
    return False


def has_returned(caller: str, target: Target, graph: CallGraph, looks: Looks) -> bool:
    """Return True if the caller has connected again after the outage, to the target or one of its replicas.

    A caller may have replicas too. If it is a server, one reconnected replica is enough, because a balancer
    may leave the others idle. If it is a worker, which nobody calls, each replica must reconnect.
    """
    cut_off = set()
    for call in _calls(caller, target, graph, looks.later[-1]):
        was_open = call.callee == target.part.name and _activity(call, looks.before).open
        if was_open and call.caller in _lasting_workers(caller, target, graph, looks):
            cut_off.add(call.caller)
    returned = _returned_replicas(caller, target, graph, looks)
    return bool(returned) and cut_off <= returned


def returned_at(caller: str, target: Target, graph: CallGraph, looks: Looks) -> float:
    """Return the Unix time of the last sample before the caller's first new connection."""
    calls = list(_calls(caller, target, graph, looks.later[-1]))
    for earlier, later in pairwise([looks.later[0], *looks.later]):
        for call in calls:
            now = _activity(call, later)
            is_counted = now.connections > _activity(call, earlier).connections
            if is_counted or now.open - _activity(call, looks.before).open:
                return earlier.at
    return looks.later[0].at


def _returned_replicas(caller: str, target: Target, graph: CallGraph, looks: Looks) -> set[str]:
    last = looks.later[-1]
    is_server = _is_server(caller, graph, looks)
    lasting_workers = _lasting_workers(caller, target, graph, looks)
    returned = set()
    for call in _calls(caller, target, graph, last):
        is_lasting = max(_ages_of_new_connections(call, looks), default=0.0) >= _LASTING_S
        # A short connection from this machine may be the drill's own request.
        if call.caller == HOST:
            has_connected = is_lasting
        elif is_server or not health_checks.is_checked(call.caller, graph, last):
            has_connected = _has_new_connection(call, target, looks)
        elif call.caller in lasting_workers:
            has_connected = is_lasting
        else:
            has_connected = is_lasting or health_checks.has_connected_between_checks(
                call, graph, looks.later, looks.check_runs
            )
        if has_connected:
            returned.add(call.caller)
    return returned


def _has_new_connection(call: Call, target: Target, looks: Looks) -> bool:
    # An attempt during the refusal is no return, and some runtimes count those too.
    start = looks.later[0] if call.callee == target.part.name else looks.after_reset
    is_counted = _activity(call, looks.later[-1]).connections > _activity(call, start).connections
    return is_counted or bool(_ages_of_new_connections(call, looks))


def _lasting_workers(caller: str, target: Target, graph: CallGraph, looks: Looks) -> set[str]:
    """Return the caller's replicas that keep a connection to the target, if nobody calls the caller."""
    if _is_server(caller, graph, looks):
        return set()
    return {call.caller for call in _calls(caller, target, graph, looks.later[-1]) if call in graph.lasting}


def _has_connected_beside_a_check(caller: str, target: Target, graph: CallGraph, looks: Looks) -> bool:
    """Whether a worker without a lasting connection has made one that may be its health check's."""
    if _lasting_workers(caller, target, graph, looks):
        return False
    last = looks.later[-1]
    return any(
        health_checks.is_checked(call.caller, graph, last) and _has_new_connection(call, target, looks)
        for call in _calls(caller, target, graph, last)
    )


def _absent_replicas(caller: str, target: Target, graph: CallGraph, looks: Looks) -> tuple[str, ...]:
    returned = _returned_replicas(caller, target, graph, looks)
    return tuple(name for name in graph.replicas([caller]) if name not in returned)


def _is_server(service: str, graph: CallGraph, looks: Looks) -> bool:
    return any(graph.service_of(call.callee) == service for call in looks.before.snapshot.calls)


def _connection_counts(caller: str, target: Target, graph: CallGraph, looks: Looks) -> tuple[int, int]:
    """Count a worker's lasting connections before the outage, and its open ones now.

    Both are 0 for a server, whose pool follows its load.
    """
    if _is_server(caller, graph, looks):
        return 0, 0
    last = looks.later[-1]
    before = 0
    now = 0
    for call in _calls(caller, target, graph, last):
        before += len(_activity(call, looks.earlier).open & _activity(call, looks.before).open)
        now += len(_activity(call, last).open)
    return before, now


def _uses_only_other_replicas(caller: str, target: Target, graph: CallGraph, sample: Sample) -> bool:
    callees = {call.callee for call in _calls(caller, target, graph, sample) if _activity(call, sample).open}
    return bool(callees) and target.part.name not in callees


def _has_called_around(caller: str, target: Target, graph: CallGraph, looks: Looks) -> bool:
    """Whether the caller's counters rose between the last sample before the outage and the first after it.

    A narrower window would miss a call that fails while the outage is being made or restored.
    """
    return _has_sent(caller, target, graph, looks.before, looks.later[0])


def _has_called_during(caller: str, target: Target, graph: CallGraph, looks: Looks) -> bool:
    # The fault counts the attempts too, and that count is exact for a lone caller. A pod's sockets show none.
    if len(target.callers) == 1 or target.part.is_workload:
        return True
    return _has_sent(caller, target, graph, looks.after_reset, looks.before_restore)


def _has_sent(caller: str, target: Target, graph: CallGraph, first: Sample, last: Sample) -> bool:
    calls = [call for call in _calls(caller, target, graph, last) if call.callee == target.part.name]
    return any(_activity(call, last).packets > _activity(call, first).packets for call in calls)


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
