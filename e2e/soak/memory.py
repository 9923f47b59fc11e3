"""Check that an edge's resident memory and file descriptors stayed flat, from Prometheus's samples."""

import statistics
import time
from collections.abc import Sequence

from e2e.lab import fleet as fleet_lab
from e2e.runner.scenario import Check, CheckFailed, Evidence, Scenario, ScenarioContext, Step
from e2e.steps import fleet

_MIN_SAMPLES = 12
_MIB = 1024 * 1024
MAX_GROWTH_MIB, MAX_GROWTH_FDS = 4, 32


def levels(samples: Sequence[float]) -> tuple[float, float]:
    """Return the medians of the second and the last quarter of *samples*.

    The first quarter is warm-up. Raises CheckFailed if there are too few samples.
    """
    if len(samples) < _MIN_SAMPLES:
        raise CheckFailed(f"Prometheus has {len(samples)} samples, and {_MIN_SAMPLES} are needed")
    quarter = len(samples) // 4
    return statistics.median(samples[quarter : 2 * quarter]), statistics.median(samples[-quarter:])


def _stays_flat(edge: str, since: float, metric: str, unit: str, limit: float) -> Check:
    def check(run: ScenarioContext) -> Evidence:
        found = fleet_lab.query_range(run.lab, metric.format(f'{{edge="{edge}"}}'), since, time.time())
        early, late = levels([float(value) for series in found for _, value in series["values"]])
        seen = f"{early:.1f} to {late:.1f} {unit}"
        if late - early > limit:
            raise CheckFailed(f"edge-{edge} grew from {seen}, by more than {limit} {unit}")
        return Evidence(f"edge-{edge} grew by at most {limit} {unit}", seen, {"early": early, "late": late})

    return check


def _never_restarted(edge: str, since: float) -> Check:
    def check(run: ScenarioContext) -> Evidence:
        live = next(
            row.live for row in run.lab.api.status().rows if row.key.name == fleet_lab.edge_service(edge)
        )
        if live is None or live.started_at is None or live.started_at > since:
            raise CheckFailed(f"edge-{edge} restarted during the soak")
        return Evidence(f"edge-{edge} ran throughout", f"PID {live.pid}")

    return check


def scenario(edge: str, since: float) -> Scenario:
    """Return a scenario that checks *edge* for leaks since the Unix time *since*.

    It fails if the edge restarted, or grew by more than 4 MiB of resident memory or 32 file descriptors.
    """
    checks = (
        _never_restarted(edge, since),
        _stays_flat(edge, since, f"praxis_process_resident_bytes{{}} / {_MIB}", "MiB", MAX_GROWTH_MIB),
        _stays_flat(edge, since, "praxis_process_open_fds{}", "descriptors", MAX_GROWTH_FDS),
    )
    return fleet.scenario(
        "memory", "The edge that was never restarted has not grown.", Step("Memory is flat.", checks)
    )
