"""Run a drill's baseline: find a pace that the page sustains, and learn who calls whom.

Concurrent requests find leaks in connection pools, so they are the default. But they overload a slow page
with few workers. The first requests therefore go one at a time, to learn how long the page takes alone.
"""

import statistics
import time
from collections.abc import Callable, Collection, Sequence
from contextlib import suppress
from dataclasses import replace

import httpx

from forge.api.observations import Request
from forge.api.sender import Sender
from forge.drill import steady
from forge.drill.lasting_errors import UsualErrors
from forge.drill.meter import Meter
from forge.drill.steady import Flow, Sample
from forge.fault_run.callers import CallGraph, call_graph
from forge.fault_run.probes import Probe, RequestFailed
from forge.fault_run.rounds import Rounds
from forge.fault_run.waits import Judge, hold
from forge.plan.faults.calls import CallActivity, CallSnapshot
from forge.threads import parallel_map
from praxis_frozen import Frozen

BASELINE_S = 6.5
_LONGEST_BASELINE_S = 30.0
"""A busy machine takes samples less often, so the baseline may have to last longer."""
_SLOW_PAGE_S = 0.3
"""At the full rate, a slower page could get a long queue before that shows. A few requests try it first."""
_EARLIER_LOGS_S = 300.0
_BURST = 3
_LEAST_REQUESTS = 6
_LAST_REQUESTS = 15
_POLL_S = 0.05


class Baseline(Frozen):
    """What a drill has learned of a system that works.

    Attributes:
        flows: The usual rate of each caller that sends all the time.
        regular: The callers and callees with traffic throughout the baseline, if only every few seconds.
        errors: The errors that the system logs without a fault.
    """

    requests: Sequence[Request]
    graph: CallGraph
    flows: dict[Flow, float]
    regular: Collection[tuple[str, str]]
    errors: UsualErrors

    def without(self, pairs: Collection[tuple[str, str]]) -> Baseline:
        """Return a copy that expects no traffic between these callers and dependencies."""
        kept = [flow for flow in self.flows if (flow.caller, flow.callee) not in pairs]
        return replace(self, flows={flow: self.flows[flow] for flow in kept})


class _RequestsQueue(Exception):
    """The page does not keep up with the requests."""


def is_overdue(waited_s: float, alone_s: float) -> bool:
    """Whether a request has waited so much longer than one sent alone that it must be in a queue."""
    return waited_s > 1.5 * alone_s + 0.5


def has_slowed_down(latencies: Sequence[float], alone_s: float) -> bool:
    """Whether the last requests show a queue that grows slowly, and would only later cause timeouts."""
    return bool(latencies) and statistics.median(latencies[-_LAST_REQUESTS:]) > 2 * alone_s + 0.1


def calls_made(samples: Sequence[Sample]) -> CallSnapshot:
    """Return the last snapshot, without the calls that had ended by the first sample.

    The watch begins before the system is known to work, and a call during its start-up is no dependency.
    """
    first = samples[0].snapshot.calls
    last = samples[-1].snapshot
    made = {}
    for call, activity in last.calls.items():
        was_open = any(sample.snapshot.calls.get(call, CallActivity()).open for sample in samples)
        if was_open or activity != first.get(call):
            made[call] = activity
    return replace(last, calls=made)


class BaselineRun:
    """Runs the baseline. Methods raise Unhealthy FG0940 if the system does not work."""

    def __init__(self, rounds: Rounds, judge: Judge, sender: Sender, progress: Callable[[str], None]) -> None:
        self._rounds = rounds
        self._judge = judge
        self._sender = sender
        self._progress = progress

    def watch(self, meter: Meter, alone_s: float | None = None, least_s: float = 0.0) -> Baseline:
        """Watch the calls at the present pace. With *alone_s*, stop as soon as requests queue."""
        self._progress("watching who calls whom")
        first = meter.read()

        def while_sending(seconds: float) -> None:
            began = time.time()
            while time.time() < began + _LONGEST_BASELINE_S:
                if alone_s is not None and is_overdue(self._sender.longest_wait_s(), alone_s):
                    raise _RequestsQueue
                if time.time() >= began + seconds and len(meter.since(first.at)) > steady.WINDOW + 1:
                    break
                hold(_POLL_S)
            latencies = [one.took_s for one in self._sender.requests if one.at >= began]
            if alone_s is not None and has_slowed_down(latencies, alone_s):
                raise _RequestsQueue

        requests = self._judge.check_baseline(max(BASELINE_S, least_s), while_sending)
        samples = meter.since(first.at)
        graph = call_graph(self._rounds.parts(), first.snapshot, calls_made([*samples, meter.read()]))
        periodic = graph.services_of(self._judge.periodic)
        seconds = []
        for second in steady.rates(samples, graph):
            seconds.append({flow: rate for flow, rate in second.items() if flow.caller not in periodic})
        ended = time.time()
        logs = self._rounds.logs_since(first.at - _EARLIER_LOGS_S, first.at, graph.parts)
        errors = UsualErrors(logs, (first.at, ended))
        return Baseline(requests, graph, steady.steady_flows(seconds), steady.regular_pairs(seconds), errors)

    def watch_at_best_pace(self, meter: Meter, probe: Probe) -> Baseline:
        """Watch the calls at the full rate if the page sustains that, and otherwise one request at a time."""
        alone_s = statistics.median([one.took_s for one in self._sender.requests if one.ok][-_LAST_REQUESTS:])
        if alone_s <= _SLOW_PAGE_S or _serves_a_burst(probe, alone_s):
            self._set_serial(is_serial=False)
            with suppress(_RequestsQueue):
                return self.watch(meter, alone_s)
            self._progress("requests queue up, so they now go one at a time")
            self._set_serial(is_serial=True)
            self._sender.await_open_calls()
            self._judge.require_working()
        # Only several requests show which services each of them reaches.
        return self.watch(meter, least_s=_LEAST_REQUESTS * alone_s)

    def _set_serial(self, *, is_serial: bool) -> None:
        self._sender.is_serial = is_serial
        self._judge.timing = replace(self._judge.timing, is_serial=is_serial)


def _serves_a_burst(probe: Probe, alone_s: float) -> bool:
    began = time.monotonic()
    try:
        parallel_map(lambda _: probe(), range(_BURST), _BURST)
    except RequestFailed, httpx.HTTPError:
        return False
    return not is_overdue(time.monotonic() - began, alone_s)
