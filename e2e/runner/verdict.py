"""Judge a scenario's background traffic and measured times."""

from collections import Counter
from collections.abc import Sequence
from dataclasses import dataclass, replace

from e2e.runner.observations import Outage, ProviderKill, TrafficSample
from e2e.runner.outages import explain
from e2e.runner.scenario import Evidence, StepResult
from forge.api import FaultSpan, MeasuredTime, missing_fault_evidence

TRAFFIC = "Background requests succeed, unless in flight at a killed process."
FLEET_TRAFFIC = "Background requests succeed, unless a fault left no way to serve them."
TIMES = "Measured times are within their bounds."
_RATE_SHARE = 0.8


@dataclass(frozen=True, slots=True)
class FailedRequest:
    """A failed background request, and whether an injected fault excuses it.

    Attributes:
        in_flight: True if a provider was working on the request when that provider was killed.
        outage: A description of the grid-fleet fault that made the failure unavoidable, or empty.
    """

    request: TrafficSample
    in_flight: bool
    outage: str = ""

    @property
    def is_explained(self) -> bool:
        return self.in_flight or bool(self.outage)

    @property
    def cause(self) -> str:
        request = self.request
        cause = f"{request.status or 'no response:'} {request.error}".strip()
        if request.cluster:
            cause += f" from {request.cluster}"
        if self.outage:
            return f"{cause}, {self.outage}"
        return f"{cause}, in flight when the provider was killed" if self.in_flight else cause


def failed_requests(
    sent: Sequence[TrafficSample], kills: Sequence[ProviderKill], outages: Sequence[Outage] = ()
) -> tuple[FailedRequest, ...]:
    """Return the failed background requests, oldest first, each with any fault that excuses it."""
    failed = sorted((request for request in sent if not request.ok), key=lambda request: request.at)
    in_flight = {request for kill in kills for request in _in_flight(failed, kill)}
    return tuple(
        FailedRequest(request, request in in_flight, explain(request, outages)) for request in failed
    )


def _in_flight(failed: Sequence[TrafficSample], kill: ProviderKill) -> list[TrafficSample]:
    # Only a reset means that the backend had the request. If it never did, the edge should have retried.
    cut = [
        r
        for r in failed
        if r.error == "upstream_reset" and r.cluster == kill.cluster and r.ended_at >= kill.at
    ]
    # The first broken response proves that the process is dead, usually before `fault kill` returns.
    dead_by = min([kill.gone_by, *(request.ended_at for request in cut)])
    return [request for request in cut if request.at <= dead_by]


def judge_traffic(
    sent: Sequence[TrafficSample],
    kills: Sequence[ProviderKill],
    at: float,
    outages: Sequence[Outage] | None = None,
) -> StepResult:
    """Return the verdict on a scenario's background requests, with *at* as its Unix time.

    It fails if none was sent, or if a request failed that no injected fault explains. *outages* is None
    unless the lab is a grid-fleet lab.
    """
    failed = failed_requests(sent, kills, outages or ())
    evidence = [Evidence("background requests", f"{len(sent)} sent, {len(failed)} failed")]
    evidence += [Evidence(f"request {f.request.request_id}", f.cause) for f in failed if f.is_explained]
    causes = Counter(failure.cause for failure in failed if not failure.is_explained)
    fault = "" if sent else "no background request was sent"
    if causes:
        summary = "; ".join(f"{count} x {cause}" for cause, count in causes.most_common())
        fault = f"{causes.total()} of {len(sent)} requests failed: {summary}"
    return StepResult(TRAFFIC if outages is None else FLEET_TRAFFIC, at, at, tuple(evidence), fault)


def with_evidence(
    served: StepResult, sent: Sequence[TrafficSample], faults: Sequence[FaultSpan], crashes: str, due: float
) -> StepResult:
    """Return the verdict *served* on the background traffic, with further reasons to fail it added.

    It also fails if a service crashed, if no request succeeded, if no request was sent during one of the
    *faults*, or if a fault never took effect, ended early by itself or had nothing to act on.

    Args:
        crashes: A description of the crashed services, or "".
        due: How many background requests the configured rate asked for. A shortfall is only reported, because
            each connection waits for its response.
    """
    problems = [served.fault, crashes]
    if served.ok and not any(request.ok for request in sent):
        problems.append("no background request succeeded")
    sent_at = [request.at for request in sent]
    problems += [missing_fault_evidence(span, sent_at) for span in faults]
    evidence = served.evidence
    if len(sent) < _RATE_SHARE * due:
        evidence += (Evidence("the rate was not reached", f"{len(sent)} of {due:.0f} requests were sent"),)
    return replace(served, evidence=evidence, fault="; ".join(filter(None, problems)))


def judge_times(timings: Sequence[MeasuredTime], at: float) -> StepResult:
    """Return a verdict that fails if a measured time exceeds its bound.

    Its evidence is the longest measurement of each name.
    """
    longest = {timing.name: timing for timing in sorted(timings, key=lambda timing: timing.seconds)}
    evidence = tuple(Evidence(t.name, f"{t.seconds:.3f} s, bound {t.bound_s:g} s") for t in longest.values())
    return StepResult(TIMES, at, at, evidence, "; ".join(t.violation for t in timings if not t.ok))
