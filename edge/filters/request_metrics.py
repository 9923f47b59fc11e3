"""Record request and upstream metrics for a listener. Runs before every chain.

`edge.server.service` increments the active-request gauge, and this filter decrements it.
"""

from dataclasses import dataclass, field
from typing import ClassVar, Final

from edge.chain import Exchange, Traits
from edge.money.tokens.token_usage import Tokens
from edge.telemetry.metrics import METHODS, EdgeMetrics
from edge.wire.faults import TIMEOUTS, UNAVAILABLE, Cause, End, RemoteFault
from grid.telemetry.metrics import Cell, ObservationBuffer

_COMPLETE: Final = End.COMPLETE  # saves the lookup of an Enum member for each request
_NO_CONNECT_FAILURE: Final = (Cause.BUSY, Cause.DECLINED, Cause.SPENDING_CAP, Cause.SPENDING_UNSAVED)
_BATCH_SIZE: Final = 64  # histogram observations
_CLASSES: Final = tuple(f"{n}xx" for n in range(6))


@dataclass(slots=True)
class RequestSeries:
    """The metric series for one method, status and cluster. Token counters are created on first use."""

    cluster: str
    requests: Cell
    responses: Cell
    duration: ObservationBuffer
    first_byte: ObservationBuffer
    stream: ObservationBuffer
    first_token: ObservationBuffer
    prompt: Cell | None = None
    completion: Cell | None = None

    def fold(self) -> None:
        """Flush buffered observations into the histograms, which other series of the cluster may share."""
        self.duration.fold()
        self.first_byte.fold()
        self.stream.fold()
        self.first_token.fold()


class _FilterMetadata:
    """A filter's class attributes, such as its options model, which are read when a chain is built."""

    __slots__ = ()

    traits: ClassVar[Traits] = Traits()


@dataclass(slots=True)
class RequestMetrics(_FilterMetadata):
    """The built-in metrics filter. `series` caches label lookups by (method, status, cluster)."""

    listener: str
    metrics: EdgeMetrics
    series: dict[tuple[bytes, int | None, str | None], RequestSeries] = field(default_factory=dict)
    active: Cell = field(init=False)

    def __post_init__(self) -> None:
        self.active = self.metrics.active[self.listener,]

    def on_stream(self, _: Exchange) -> None:
        self.metrics.streams.value += 1

    def on_end(self, exchange: Exchange) -> None:
        self.active.value -= 1
        if exchange.first_event_at is not None:
            self.metrics.streams.value -= 1
        key = (exchange.request.method, exchange.status, exchange.cluster)
        series = self.series.get(key)
        if series is None:
            series = self._series(*key)
        started_at, ended_at = exchange.started_at, exchange.ended_at
        if ended_at is None:
            ended_at = started_at
        series.requests.value += 1
        durations = series.duration.values
        durations.append(ended_at - started_at)
        if len(durations) >= _BATCH_SIZE:
            series.fold()
        if exchange.attempts:
            self._count_failovers(exchange)
        if exchange.fault is not None:
            self._count_failure(exchange.fault, series)
        elif exchange.refusal is not None:
            self.metrics.refusals.add(exchange.refusal)
            if exchange.refusal == "peer_not_trusted":
                self.metrics.trust_failures.add("peer")
            self.metrics.errors.add("internal" if exchange.refusal == "internal_error" else "filter_reject")
        elif exchange.upstream is not None and exchange.reply_at is not None:
            self._count_response(exchange, series, exchange.reply_at, ended_at)
        if exchange.tokens is not None:
            self._count_tokens(exchange.tokens, series)
        usage = exchange.usage
        if usage is not None and (exchange.observer is not None or usage.estimated[0]):
            is_paid = usage.is_paid(exchange.is_external)
            self.metrics.usage.add(exchange.tenant or "", exchange.model or "", usage, is_paid=is_paid)
        if exchange.end is not _COMPLETE and exchange.end in (End.CLIENT_GONE, End.CLIENT_STALLED):
            self.metrics.errors.add("downstream")

    def _count_response(
        self, exchange: Exchange, series: RequestSeries, reply_at: float, ended_at: float
    ) -> None:
        """Count an upstream response of any status, and record its latencies, such as time to first byte."""
        series.responses.value += 1
        series.first_byte.values.append(reply_at - exchange.started_at)
        series.stream.values.append(ended_at - reply_at)
        if exchange.first_event_at is not None:
            series.first_token.values.append(exchange.first_event_at - exchange.started_at)

    def _count_tokens(self, tokens: Tokens, series: RequestSeries) -> None:
        prompt, completion = series.prompt, series.completion
        if prompt is None or completion is None:
            prompt = series.prompt = self.metrics.tokens.cell(series.cluster, "prompt")
            completion = series.completion = self.metrics.tokens.cell(series.cluster, "completion")
        prompt.value += tokens[0]
        completion.value += tokens[1]

    def _count_failovers(self, exchange: Exchange) -> None:
        """Add the attempts from which the request failed over to the connection failure metrics.

        They count even if the request then succeeded. Attempts that a server declined as busy or unable, or
        that a spending limit stopped, are left out.
        """
        for attempt in exchange.attempts:
            cluster = attempt.cluster or "none"
            if attempt.cause not in _NO_CONNECT_FAILURE:
                self.metrics.connect_failures.add(cluster, str(attempt.cause))
            if attempt.cause is Cause.TLS:
                self.metrics.trust_failures.add("upstream")

    def _count_failure(self, fault: RemoteFault, series: RequestSeries) -> None:
        self.metrics.upstream.add(series.cluster, "none")
        self.metrics.errors.add(_error_type(fault))
        if fault.unsent:
            self.metrics.connect_failures.add(series.cluster, str(fault.cause))
        if fault.cause is Cause.TLS:
            self.metrics.trust_failures.add("upstream")

    def _series(self, method: bytes, status: int | None, cluster: str | None) -> RequestSeries:
        """Return the metric series for a request's method, status and cluster.

        They are cached only for known methods, so that clients cannot grow the cache.
        """
        metrics, name = self.metrics, cluster or "none"
        text = method.decode("latin-1")
        status_class = "none" if status is None else _CLASSES[status // 100]
        series = RequestSeries(
            name,
            metrics.requests.cell(text, status_class, self.listener, name),
            metrics.upstream.cell(name, status_class),
            metrics.duration.buffer(status_class, name),
            metrics.first_byte.buffer(name),
            metrics.stream.buffer(name),
            metrics.first_token.buffer(name),
        )
        if text in METHODS:
            self.series[method, status, cluster] = series
        return series


def _error_type(fault: RemoteFault) -> str:
    if fault.cause in TIMEOUTS:
        return "timeout"
    if fault.cause is Cause.PROTOCOL:
        return "upstream_protocol"
    return "upstream_unavailable" if fault.cause in UNAVAILABLE or fault.unsent else "upstream_protocol"
