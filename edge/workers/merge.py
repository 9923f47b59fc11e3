"""Combine the workers' metrics, `/status` and `/details` into those of one gateway."""

from collections.abc import Callable, Iterable, Sequence
from operator import add
from typing import Any

from msgspec import UNSET
from msgspec.structs import replace
from prometheus_client.metrics_core import Metric

from edge.workers.messages import Family
from grid.contract.status import GatewayStatus, NotReady, latest_outcomes, merge_limits

_SUMMED_GAUGES = frozenset(
    (
        "praxis_affinity_bindings",
        "praxis_http_active_requests",
        "praxis_open_streams",
        "praxis_process_open_fds",
        "praxis_process_resident_bytes",
        "praxis_queue_length",
    )
)
# For these gauges, the lowest value is the worst. For other gauges it is the highest.
_LOWEST_GAUGES = frozenset(
    (
        "praxis_certificate_expiry_timestamp_seconds",
        "praxis_ready",
        "praxis_store_up",
        "praxis_upstream_healthy_endpoints",
    )
)


def to_families(metrics: Iterable[Metric]) -> list[Family]:
    return [
        Family(
            metric.name,
            metric.documentation,
            metric.type,
            [(sample.name, tuple(sample.labels.items()), sample.value) for sample in metric.samples],
        )
        for metric in metrics
    ]


def to_metric(family: Family) -> Metric:
    metric = Metric(family.name, family.help, family.type)
    for name, labels, value in family.samples:
        metric.add_sample(name, dict(labels), value)
    return metric


def merge_families(families: Iterable[Family]) -> list[Family]:
    """Merge the workers' Prometheus metric families into one family for each name.

    Counters, histograms and additive gauges, such as open streams, are summed. Any other gauge takes the
    worst value: the lowest for a few, such as `praxis_ready`, and otherwise the highest.
    """
    merged: dict[str, tuple[Family, dict[Any, float]]] = {}
    for family in families:
        _, values = merged.setdefault(family.name, (family, {}))
        combine = _combiner(family)
        for name, labels, value in family.samples:
            key = name, labels
            values[key] = combine(values[key], value) if key in values else value
    return [
        replace(family, samples=[(*key, value) for key, value in values.items()])
        for family, values in merged.values()
    ]


def _combiner(family: Family) -> Callable[[float, float], float]:
    if family.type != "gauge" or family.name in _SUMMED_GAUGES:
        return add
    return min if family.name in _LOWEST_GAUGES else max


def merge_status(statuses: Sequence[GatewayStatus], *, with_outcomes: bool = False) -> GatewayStatus:
    """Combine the workers' `/status` reports into one, which is ready only if every worker is.

    It shows the oldest routing overlay that any worker uses, and every reason for not being ready. The
    `outcomes` field is filled only with *with_outcomes*.
    """
    behind = min(statuses, key=lambda status: status.accepted.accepted_at if status.accepted else 0)
    reasons = tuple(reason for reason in NotReady if any(reason in status.not_ready for status in statuses))
    stores = [status.store for status in statuses if status.store is not UNSET]
    outcomes = [outcome for status in statuses for outcome in status.outcomes or ()]
    limits = [status.limits for status in statuses if status.limits is not UNSET]
    return replace(
        behind,
        ready=not reasons,
        not_ready=reasons,
        bindings=sum(status.bindings for status in statuses),
        store=min(stores, key=lambda store: (store.up, -store.failures)) if stores else UNSET,
        spend=tuple(report for status in statuses for report in status.spend or ()) or UNSET,
        outcomes=latest_outcomes(outcomes) if with_outcomes else UNSET,
        limits=merge_limits(limits) if limits else UNSET,
    )


def merge_details(first: Any, second: Any, key: str = "") -> Any:
    """Merge two workers' `/details` JSON recursively. *key* is the name of the field being merged.

    `connections` and `in_flight` are summed, and `healthy` takes the worse value. Any other field keeps the
    first worker's value, unless that is missing.
    """
    if isinstance(first, dict) and isinstance(second, dict):
        return first | {name: merge_details(first.get(name), value, name) for name, value in second.items()}
    if first is None or second is None:
        return second if first is None else first
    if key in ("connections", "in_flight"):
        return first + second
    return min(first, second) if key == "healthy" else first
