"""Extract load signals from Prometheus text. `signalNames` overrides the built-in metric names.

    queue                   a ratio, or a count scaled by `queueCapacity` if that is set
    KV cache, prefix hits   ratios, or counters for `hit_ratio` to compare across scrapes
    running, errors, health gauges
    P99 latency             a gauge, or histogram buckets for `latency` to compare across scrapes

Only lines with a relevant metric name are parsed, which keeps large pages cheap. Negative and non-finite
values are ignored.
"""

import math
import re
from collections.abc import Callable, Iterable, Iterator, Mapping
from dataclasses import replace

from prometheus_client.parser import text_string_to_metric_families

from grid.contract.overlay import MAX_CONCURRENCY
from grid.crd.metric_selectors import Selector, parse_selector
from grid.crd.provider import MetricsConfig
from grid.reconcile.observe import metric_names
from grid.reconcile.observe.latency import Buckets, cumulative
from grid.reconcile.observed_state import ScrapeReason
from grid.scoring.signals import Signals
from praxis_frozen import Frozen

# A vLLM page is about 60 KiB, and ten times that on a busy server.
MAX_BYTES = 1024 * 1024
# Maximum relevant lines per page. There is typically one series per model or pod.
MAX_SERIES = 2_000

# Without `queueCapacity`, queue pressure approaches this value: a long queue lowers the rank, but a guessed
# capacity does not close a provider at the default thresholds.
_UNSIZED_QUEUE_MAX = 0.7
# The queue length that reaches half of that.
_UNSIZED_QUEUE_HALF = 8
# Labels of data-parallel engines and Ray workers, which share one server's load.
_REPLICA_LABELS = frozenset({"engine", "dp_rank", "worker_addr", "WorkerId", "ReplicaId"})
# SGLang repeats a scheduler's gauges for each model shard, and lists each priority beside the total.
_SGLANG_REPEAT_LABELS = frozenset({"tp_rank", "pp_rank", "moe_ep_rank", "priority"})
# A sample line up to its OpenMetrics exemplar. Quoted label values may contain `#`.
_WITHOUT_EXEMPLAR = re.compile(r'(?>[^"#]++|"(?>[^"\\]|\\.)*+")*+')
# The start of JSON or HTML. A sample with a quoted name also starts with `{"`, but no colon follows the name.
_OTHER_FORMAT = re.compile(rb'\s*+(?:[\[<]|\{\s*+(?:\}|"[^"]*+"\s*+:))')


class ScrapeRejected(Exception):
    """A metrics response is unusable, or the credentials for a scrape or health check are.

    A provider's previous metrics sample stays in use until it is stale.
    """

    def __init__(self, reason: ScrapeReason) -> None:
        super().__init__(reason)
        self.reason = reason


class ScrapeResult(Frozen):
    """The values extracted from one Prometheus metrics page of a provider.

    Attributes:
        signals: The load signals, without the cost, which comes from the provider's spec.
        healthy: True if the page's health signal shows no failure, or None if the page has no such signal.
        buckets: The latency histogram in milliseconds, if the page has no P99 gauge.
        sampled_at: The newest sample timestamp in Unix seconds, if there is any.
        prefix_counts: The prefix cache's lifetime (hits, lookups), if the page has no ratio gauge.
        reports_unhealthy: True if a metric from `signalNames` or a pool without ready endpoints shows a
            failure. That overrides passing health checks.
        waiting, running: The request counts of the whole server or pool, or None if the page has none.
        is_pool: True if the page comes from an endpoint picker, each of whose replicas describes the same
            pool of servers.
    """

    signals: Signals
    healthy: bool | None = None
    buckets: Buckets = ()
    sampled_at: float | None = None
    prefix_counts: tuple[float, float] | None = None
    reports_unhealthy: bool = False
    waiting: int | None = None
    running: int | None = None
    is_pool: bool = False


class _Sample(Frozen):
    """One Prometheus sample, named by the selector that matched it. `at` is optional, in Unix seconds."""

    name: str
    labels: Mapping[str, str]
    value: float
    at: float | None


type _Values = Mapping[str, tuple[float, ...]]


def read_exposition(data: bytes, config: MetricsConfig) -> ScrapeResult:
    """Parse a metrics page into signals. Raises ScrapeRejected."""
    if len(data) > MAX_BYTES:
        raise ScrapeRejected(ScrapeReason.OVERSIZED)
    if _OTHER_FORMAT.match(data):
        raise ScrapeRejected(ScrapeReason.MALFORMED)
    override = config.signal_names
    names = (
        override.queue_depth,
        override.kv_cache_utilization,
        override.prefix_cache_hit_ratio,
        override.latency_p99_ms,
        override.error_rate,
        override.healthy,
        override.running_requests,
    )
    try:
        text = data.decode()
        samples = _merge_repeats(_samples(text, {*metric_names.BUILT_IN, *filter(None, names)}))
        p99_ms = _first(_values(samples, config.pool_name), override.latency_p99_ms, metric_names.P99_MS)
        counted = () if p99_ms is not None else _durations(text, override.latency_p99_ms, config.pool_name)
    except ValueError, IndexError, KeyError:
        # The parser raises these for malformed lines. UnicodeError is a ValueError.
        raise ScrapeRejected(ScrapeReason.MALFORMED) from None
    if config.pool_name is not None and all(each.labels.get("name") != config.pool_name for each in samples):
        raise ScrapeRejected(ScrapeReason.POOL_MISSING)
    values = _values(samples, config.pool_name)
    signals = Signals(
        queue=_queue(values, config),
        kv_cache=_first(
            _values(_average_replicas(samples), config.pool_name),
            override.kv_cache_utilization,
            metric_names.KV,
        ),
        prefix_hit=_first(values, override.prefix_cache_hit_ratio, metric_names.PREFIX_RATIOS),
        p99_ms=p99_ms,
    )
    stamps = [each.at for each in samples if each.at is not None]
    has_gauge = signals.prefix_hit is not None or override.prefix_cache_hit_ratio is not None
    return ScrapeResult(
        signals,
        _healthy(values, config, metric_names.ERRORS),
        counted,
        max(stamps, default=None),
        prefix_counts=None if has_gauge else _prefix_counts(values),
        reports_unhealthy=_healthy(values, config, ()) is False,
        waiting=None
        if _names_ratio(config)
        else _requests(values, override.queue_depth, metric_names.QUEUE_COUNTS),
        running=_requests(values, override.running_requests, metric_names.RUNNING),
        is_pool=config.pool_name is not None or any(name in values for name in metric_names.POOL_QUEUES),
    )


def _merge_repeats(samples: Iterable[_Sample]) -> list[_Sample]:
    """Return *samples* with each SGLang scheduler's repeated series reduced to the largest one.

    SGLang repeats a gauge for each model shard and priority. Samples of other engines are unchanged.
    """
    others: list[_Sample] = []
    merged: dict[object, _Sample] = {}
    for each in samples:
        if not each.name.startswith("sglang") or not math.isfinite(each.value):
            others.append(each)
            continue
        labels = {name: value for name, value in each.labels.items() if name not in _SGLANG_REPEAT_LABELS}
        key = (each.name, frozenset(labels.items()))
        if key not in merged or each.value > merged[key].value:
            merged[key] = replace(each, labels=labels)
    return [*others, *merged.values()]


def _average_replicas(samples: Iterable[_Sample]) -> Iterator[_Sample]:
    """Yield each metric averaged over the data-parallel engines or Ray workers of one model server.

    Otherwise one engine with a full KV cache would close the whole server to new sessions.
    """
    groups: dict[object, list[_Sample]] = {}
    for each in samples:
        if math.isfinite(each.value) and each.value >= 0:
            labels = frozenset(item for item in each.labels.items() if item[0] not in _REPLICA_LABELS)
            groups.setdefault((each.name, labels), []).append(each)
    for group in groups.values():
        yield replace(group[0], value=sum(each.value for each in group) / len(group))


def _values(samples: Iterable[_Sample], pool: str | None) -> _Values:
    """Group finite, non-negative values by metric name, restricted to *pool* if given."""
    found: dict[str, list[float]] = {}
    for each in samples:
        if math.isfinite(each.value) and each.value >= 0 and pool in {None, each.labels.get("name")}:
            found.setdefault(each.name, []).append(each.value)
    return {name: tuple(values) for name, values in found.items()}


def _durations(text: str, override: str | None, pool: str | None) -> Buckets:
    """Sum the series of the configured or first known latency histogram, in milliseconds.

    Engines and endpoint pickers omit the pool label here, so unlabelled series count for the pool.
    """
    for name in (override,) if override else metric_names.DURATIONS:
        base = _base_name(name)
        to_ms = 1000.0 if base.endswith("_seconds") or base.startswith("tgi_") else 1.0
        found = cumulative(
            (float(each.labels["le"]) * to_ms, each.value)
            for each in _samples(text, {name}, "_bucket")
            if pool is None or each.labels.get("name", pool) == pool
            if math.isfinite(each.value) and each.value >= 0
        )
        if found:
            return found
    return ()


def _base_name(selector: str) -> str:
    return selector.partition("{")[0].strip()


def _samples(text: str, selectors: Iterable[str], suffix: str = "") -> Iterator[_Sample]:
    """Yield the samples that each valid selector matches, with *suffix* added to its metric's name."""
    names: dict[str, list[tuple[str, Selector]]] = {}
    for written in selectors:
        if selector := parse_selector(written):
            names.setdefault(selector.name + suffix, []).append((written, selector))
    if not names:
        return
    wanted = re.compile(rf"^[ \t]*(?:{'|'.join(map(re.escape, sorted(names)))})[ \t{{][^\n]*$", re.MULTILINE)
    lines = [found.group() for found, _ in zip(wanted.finditer(text), range(MAX_SERIES), strict=False)]
    # OpenMetrics adds exemplars, and its timestamps are seconds where the parser expects milliseconds.
    is_openmetrics = text.rstrip().endswith("# EOF")
    if is_openmetrics:
        lines = [match.group() for match in map(_WITHOUT_EXEMPLAR.match, lines) if match]
    scale = 1000 if is_openmetrics else 1
    for family in text_string_to_metric_families("\n".join(lines) + "\n"):
        for sample in family.samples:
            at = None if sample.timestamp is None else float(sample.timestamp) * scale
            for written, selector in names.get(sample.name, ()):
                if selector.matches(sample.labels):
                    yield _Sample(written, sample.labels, float(sample.value), at)


def _first(
    values: _Values,
    override: str | None,
    built_in: Iterable[str],
    take: Callable[[Iterable[float]], float] = max,
) -> float | None:
    """Aggregate the values of the *override* metric, or without one, of the first built-in present.

    *take* aggregates them. Return None if the page has no such metric.
    """
    for name in (override,) if override else built_in:
        if name in values:
            return take(values[name])
    return None


def _queue(values: _Values, config: MetricsConfig) -> float | None:
    override, capacity = config.signal_names.queue_depth, config.queue_capacity
    if override is None:
        ratio = _first(values, None, metric_names.QUEUE_RATIOS)
        if ratio is not None:
            return ratio
    elif _names_ratio(config):
        return _first(values, override, ())
    count = _first(values, override, metric_names.QUEUE_COUNTS, sum)
    if count is None:
        is_unused = override is None and metric_names.STARTED in values and metric_names.SERVED not in values
        return 0.0 if is_unused else None
    return count / capacity if capacity else _UNSIZED_QUEUE_MAX * count / (count + _UNSIZED_QUEUE_HALF)


def _names_ratio(config: MetricsConfig) -> bool:
    """Return whether the metric configured as `signalNames.queueDepth` is read as a ratio, not a count.

    It is a ratio unless `queueCapacity` is set or the metric is a known queue count. False if none is
    configured.
    """
    name = config.signal_names.queue_depth
    counts = map(_base_name, metric_names.QUEUE_COUNTS)
    return config.queue_capacity is None and name is not None and _base_name(name) not in counts


def _requests(values: _Values, override: str | None, built_in: Iterable[str]) -> int | None:
    """Return the number of waiting or running requests on a metrics page, or None if it is unknown.

    The metric is *override*, or else the first of *built_in* that is present. An llm-d inference pool reports
    an average for each server, which is multiplied by the pool's number of ready endpoints.
    """
    name = next((name for name in ((override,) if override else built_in) if name in values), None)
    if name is None:
        return None
    count = sum(values[name])
    if _base_name(name) in (*metric_names.POOL_QUEUES, *metric_names.POOL_RUNNING):
        if not (ready := _first(values, None, metric_names.READY, sum)):
            return None
        count *= min(ready, MAX_CONCURRENCY) / len(values[name])
    return round(min(MAX_CONCURRENCY, count))


def _prefix_counts(values: _Values) -> tuple[float, float] | None:
    for hits, lookups in metric_names.PREFIX_COUNTS:
        if hits in values and lookups in values:
            return sum(values[hits]), sum(values[lookups])
    return None


def _healthy(values: _Values, config: MetricsConfig, error_names: Iterable[str]) -> bool | None:
    """Derive health from the health gauge, else the ready endpoint count, else the error rate."""
    override = config.signal_names
    for name, built_in in ((override.healthy, ()), (None, metric_names.READY)):
        found = _first(values, name, built_in)
        if found is not None:
            return found > 0
    errors = _first(values, override.error_rate, error_names)
    return None if errors is None else errors < 1.0
