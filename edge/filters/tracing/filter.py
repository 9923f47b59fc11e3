"""Continue or start a W3C trace, pass it upstream, and queue a span for each sampled request.

A span has no client address, body, query, tenant or session, and no headers besides the trace context and the
request ID. `edge.server.span_export` sends the queue to the collector.
"""

import random
import re
from collections.abc import Callable
from dataclasses import dataclass
from importlib import import_module
from typing import ClassVar, Final

from edge.chain import Exchange, Response, Traits
from edge.filters.context import FilterContext
from edge.filters.secret_reader import FilterConfigError
from edge.filters.tracing.attributes import describe
from edge.filters.tracing.options import Options
from edge.telemetry.spans import Collector, SpanQueue, SpanRecord
from edge.wire.faults import End
from grid.telemetry.metrics import Counter

_TRACEPARENT: Final = b"traceparent"
# W3C Trace Context, 3.2. Only versions after 00 may have further fields.
_PARENT: Final = re.compile(
    rb"(?:00(?=.{53}\Z)|(?!00|ff)[0-9a-f]{2})-(?!0{32})([0-9a-f]{32})-(?!0{16})([0-9a-f]{16})-([0-9a-f]{2})"
    rb"(?:-[^,]*)?"
)
_HEADER_VALUE: Final = re.compile(rb"[!-~][ -~]*")
_MAX_QUEUED: Final = 4096
_MAX_STATE: Final = 2048  # bytes of tracestate in a span
_SAMPLED: Final = 1
_RANDOM: Final = 2  # Level 2: the trace ID is random. Other flags must not be passed on


class _FilterMetadata:
    """A filter's class attributes, such as its options model, which are read when a chain is built."""

    __slots__ = ()

    config: ClassVar[type[Options]] = Options
    traits: ClassVar[Traits] = Traits()


@dataclass(frozen=True, slots=True, repr=False)
class Tracing(_FilterMetadata):
    """The tracing filter.

    `sampled` maps each sampled request to its trace ID, span ID, parent ID, flags and tracestate.
    """

    sample_rate: float
    follow_parent: bool
    collector: Collector
    queue: SpanQueue
    counter: Counter
    wall: Callable[[], float]
    sampled: dict[Exchange, tuple[bytes, bytes, bytes, int, bytes]]

    @classmethod
    def build(cls, options: Options, context: FilterContext) -> Tracing:
        try:
            import_module("edge.telemetry.otlp")
        except ImportError:
            raise FilterConfigError(
                "tracing needs the OpenTelemetry SDK: in a checkout, run pipx install --force '.[otlp]', "
                "or in a virtualenv pip install '.[otlp]'"
            ) from None
        if options.ca_path is not None:
            context.files.read(options.ca_path, "ca_path")
        collector = Collector(
            options.endpoint,
            options.service_name,
            _authorization(options.authorization_file, context),
            options.ca_path,
            options.timeout_ms / 1000,
        )
        queue = context.state.get_or_create(context.filter_id, SpanQueue, SpanQueue)
        return cls(
            options.sample_rate,
            options.follow_parent,
            collector,
            queue,
            context.metrics.spans,
            context.wall,
            {},
        )

    def sent_headers(self, _: Exchange) -> list[bytes]:
        """Return the header name `traceparent`, so that it is not stripped from requests to a paid API."""
        return [_TRACEPARENT]

    def on_head(self, exchange: Exchange) -> Response | None:
        fields = exchange.request.fields
        parent = _PARENT.fullmatch(fields.get(_TRACEPARENT, b""))
        flags = 0
        if parent is None:
            # W3C Trace Context requires `tracestate` to be discarded if `traceparent` is missing or invalid.
            fields.pop(b"tracestate", None)
            trace_id, parent_id = b"%032x" % (random.getrandbits(128) or 1), b""
        else:
            trace_id, parent_id, flags = parent[1], parent[2], int(parent[3], 16) & (_SAMPLED | _RANDOM)
        if parent is None or not self.follow_parent:
            flags &= _RANDOM
            if random.random() < self.sample_rate:  # noqa: S311 - not security-sensitive
                flags |= _SAMPLED
        span_id = b"%016x" % (random.getrandbits(64) or 1)
        fields[_TRACEPARENT] = b"00-%b-%b-0%d" % (trace_id, span_id, flags)
        if flags & _SAMPLED:
            state = fields.get(b"tracestate", b"")
            if len(state) > _MAX_STATE:
                state = state[: _MAX_STATE + 1].rpartition(b",")[0]
            self.sampled[exchange] = trace_id, span_id, parent_id, flags, state
        return None

    def on_end(self, exchange: Exchange) -> None:
        ids = self.sampled.pop(exchange, None)
        if ids is None:
            return
        if len(self.queue.records) >= _MAX_QUEUED:
            self.counter.add("dropped")
            return
        ended_at = exchange.ended_at or exchange.started_at
        offset = self.wall() - ended_at
        moments = (("response_head", exchange.reply_at), ("first_token", exchange.first_event_at))
        name, attributes = describe(exchange)
        self.queue.records.append(
            SpanRecord(
                int(ids[0], 16),
                int(ids[1], 16),
                int(ids[2] or b"0", 16),
                ids[3],
                ids[4].decode("latin-1"),
                name,
                exchange.started_at + offset,
                ended_at + offset,
                (exchange.status or 0) >= 500 or exchange.end is End.UPSTREAM_BROKE,
                attributes,
                [(event, at + offset) for event, at in moments if at is not None],
            )
        )


def _authorization(file: str | None, context: FilterContext) -> str | None:
    if file is None:
        return None
    value = context.files.read(file, "authorization_file").strip()
    if not _HEADER_VALUE.fullmatch(value):
        raise FilterConfigError(
            f"{file} must hold one line of ASCII, such as `Bearer TOKEN`", "authorization_file"
        )
    return value.decode()
