"""Turn the outcomes of requests into the benchmark's figures."""

import math
from collections import Counter
from collections.abc import Iterable, Sequence
from dataclasses import dataclass, field
from typing import Literal

from e2e.bench.workloads import LOST_SITE, Schedule, Workload

type Arm = Literal["grid", "haproxy", "router"]
_WARM_S = 30.0  # until then, caches fill
_LATE_P99_S, _LATE_MOST_S = 0.1, 1.0
_NOTICE_S = 1.0  # how long after a kill its victims may take to fail


@dataclass(slots=True)
class Outcome:
    """What the benchmark's client saw of one request.

    Attributes:
        at: When the request was sent, in seconds into the run.
        late: The seconds by which it was sent after its scheduled time.
        ended: When it ended, in seconds into the run.
        first_token: The seconds from sending to the first token, or None without one.
        server: The name of the server that answered; empty until the first token.
        error: Why the request failed; empty if the stream was complete.
        retry_after: True if it was refused with a Retry-After header.
    """

    at: float
    late: float
    edge: int
    tenant: str
    ended: float = 0.0
    first_token: float | None = None
    server: str = ""
    error: str = ""
    retry_after: bool = False
    prompt_tokens: int = 0
    cached_tokens: int = 0


@dataclass(slots=True)
class Run:
    """One seed of a benchmark workload, sent through one arm: the grid, HAProxy or the user's router.

    `name` is also the run's model name. If the workload kills an edge or a region, `kill` has the start and
    end of that kill, in seconds into the run.
    """

    name: str
    workload: Workload
    seed: int
    arm: Arm
    schedule: Schedule
    outcomes: list[Outcome] = field(default_factory=list)
    kill: tuple[float, float] | None = None


@dataclass(frozen=True, slots=True)
class Summary:
    """The benchmark's results for one workload and router, over one or more seeds.

    `p50_s` and `p95_s` are percentiles of the time to first token of successful requests.
    """

    requests: int
    failed: int
    errors: dict[str, int]
    p50_s: float | None
    p95_s: float | None
    served: dict[str, int]
    figures: dict[str, float | None]
    late_p99_s: float
    late_most_s: float
    too_busy: bool


def percentile(values: Iterable[float], share: float) -> float | None:
    """Return the nearest-rank percentile, or None without values."""
    ordered = sorted(values)
    return ordered[max(0, math.ceil(share * len(ordered)) - 1)] if ordered else None


def waits(outcomes: Iterable[Outcome]) -> list[float]:
    return [each.first_token for each in outcomes if not each.error and each.first_token is not None]


def cache_hits(outcomes: Sequence[Outcome]) -> float | None:
    """Return the share of prompt tokens that were found in a cache."""
    return _ratio(sum(o.cached_tokens for o in outcomes), sum(o.prompt_tokens for o in outcomes))


def summarize(runs: Sequence[Run]) -> Summary:
    """Compute the combined figures of benchmark runs that have the same workload and router."""
    outcomes = [outcome for run in runs for outcome in run.outcomes]
    errors = Counter(outcome.error for outcome in outcomes if outcome.error)
    served = Counter(outcome.server for outcome in outcomes if not outcome.error)
    p99, most = (percentile((outcome.late for outcome in outcomes), share) or 0.0 for share in (0.99, 1))
    return Summary(
        requests=len(outcomes),
        failed=errors.total(),
        errors=dict(errors),
        p50_s=percentile(waits(outcomes), 0.5),
        p95_s=percentile(waits(outcomes), 0.95),
        served={server.name: served[server.name] for server in runs[0].schedule.servers},
        figures=_figures(runs, outcomes),
        late_p99_s=p99,
        late_most_s=most,
        too_busy=p99 > _LATE_P99_S or most > _LATE_MOST_S,
    )


def _figures(runs: Sequence[Run], outcomes: Sequence[Outcome]) -> dict[str, float | None]:
    """Return the extra figures, by name, that suit this kind of workload, such as its cache hit share."""
    workload = runs[0].workload
    start, end = workload.burst
    if workload.loses:
        return {"failed_not_in_flight": sum(len(failed_not_in_flight(run)) for run in runs)}
    if workload.prompts:
        warm = [outcome for outcome in outcomes if outcome.at >= _WARM_S]
        times = waits(warm)
        return {"warm_mean_s": _ratio(sum(times), len(times)), "cache_hit_share": cache_hits(warm)}
    if runs[0].schedule.scaling:
        return {"cache_hit_share": cache_hits(outcomes), "busiest_to_even": max(map(_busiest_to_even, runs))}
    if workload.small_share:
        refusals = [o.ended - o.at for o in outcomes if o.retry_after]
        burst = [o for o in outcomes if start <= o.at < end]
        return {
            "served_capacity_share": sum(map(_served_capacity, runs)) / len(runs),
            "refusal_p50_s": percentile(refusals, 0.5),
            "refusal_p95_s": percentile(refusals, 0.95),
            "big_success_share": _mean([not o.error for o in burst if o.tenant == "big"]),
            "small_success_share": _mean([not o.error for o in burst if o.tenant == "small"]),
        }
    if workload.edges == ("edge-home",):
        return {"calm_local_share": _mean([o.server == "home" for o in outcomes if not start <= o.at < end])}
    return {}


def failed_not_in_flight(run: Run) -> list[Outcome]:
    """Return a run's failed requests that the kill of an edge or region does not explain.

    The kill explains a request that was in flight there. Such a request failed during the kill or within a
    second after it, and was sent before the kill was done and before the first such failure. It also went to
    the killed edge or, if a region was killed, got no token from a surviving site. Without a kill, all failed
    requests are returned.
    """
    failed = [outcome for outcome in run.outcomes if outcome.error]
    if run.kill is None:
        return failed
    began, done = run.kill

    def is_victim(outcome: Outcome) -> bool:
        there = outcome.edge == 0 if run.workload.loses == "edge" else outcome.server in (LOST_SITE, "")
        return there and began <= outcome.ended <= done + _NOTICE_S

    killed = min([done, *(outcome.ended for outcome in failed if is_victim(outcome))])
    return [outcome for outcome in failed if not (is_victim(outcome) and outcome.at < killed)]


def _busiest_to_even(run: Run) -> float:
    served = Counter(outcome.server for outcome in run.outcomes if not outcome.error)
    return max(served.values(), default=0) * len(run.schedule.servers) / max(1, served.total())


def _served_capacity(run: Run) -> float:
    """Return the fraction of the servers' capacity during the burst that successful requests used."""
    start, end = run.workload.burst
    prefill = {server.name: server.ttft_ms / 1000 for server in run.schedule.servers}
    # A router may drop the field that names the server. Its requests then get the servers' mean prefill.
    usual = sum(prefill.values()) / len(prefill)
    used = sum(
        max(0.0, min(end, o.ended) - max(start, o.at + o.first_token - prefill.get(o.server, usual)))
        for o in run.outcomes
        if not o.error and o.first_token is not None
    )
    return used / (end - start) / sum(server.running for server in run.schedule.servers)


def _ratio(part: float, whole: float) -> float | None:
    return part / whole if whole else None


def _mean(values: Sequence[bool]) -> float | None:
    return _ratio(sum(values), len(values))
