"""Finished spans as plain values, so that the request path does not call the OpenTelemetry SDK."""

from dataclasses import dataclass, field

from praxis_frozen import Frozen

type Attributes = dict[str, str | int | float]


class SpanRecord(Frozen):
    """The finished span of one request.

    `parent_id` is 0 for the first span of a trace. Times are Unix seconds.
    """

    trace_id: int
    span_id: int
    parent_id: int
    flags: int
    tracestate: str
    name: str
    started_at: float
    ended_at: float
    failed: bool
    attributes: Attributes
    events: list[tuple[str, float]]


@dataclass(slots=True)
class SpanQueue:
    """The finished tracing spans that wait for export. The queue is kept across configuration reloads."""

    records: list[SpanRecord] = field(default_factory=list)


class Collector(Frozen):
    """The address and settings of an OpenTelemetry collector, to which spans are sent."""

    endpoint: str
    service_name: str
    authorization: str | None = field(repr=False)
    ca_path: str | None
    timeout_s: float
