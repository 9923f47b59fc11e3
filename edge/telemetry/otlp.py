"""Send spans with the OpenTelemetry SDK. This module needs the `otlp` extra."""

import logging
from collections.abc import Sequence

from opentelemetry import trace
from opentelemetry.context import Context
from opentelemetry.exporter.otlp.proto.http.trace_exporter import OTLPSpanExporter
from opentelemetry.sdk.resources import Resource
from opentelemetry.sdk.trace import ReadableSpan, TracerProvider
from opentelemetry.sdk.trace.export import SpanExporter, SpanExportResult
from opentelemetry.sdk.trace.id_generator import IdGenerator
from opentelemetry.sdk.trace.sampling import ALWAYS_ON

from edge.telemetry.spans import Collector, SpanRecord
from praxis_version import VERSION

_NS = 1_000_000_000

logging.getLogger("opentelemetry.trace.span").disabled = True  # it would quote a client's invalid tracestate


class _RecordedIds(IdGenerator):
    """Makes the OpenTelemetry SDK use preset trace and span IDs instead of generating new ones.

    The gateway has already sent those IDs upstream by the time it exports the span.
    """

    trace_id = span_id = 0

    def generate_trace_id(self) -> int:
        return self.trace_id

    def generate_span_id(self) -> int:
        return self.span_id


class SpanSender:
    """An OTLP/HTTP client of one collector, for one thread at a time."""

    def __init__(self, collector: Collector) -> None:
        self.collector = collector
        self._ids = _RecordedIds()
        resource = Resource.create({"service.name": collector.service_name, "service.version": VERSION})
        provider = TracerProvider(ALWAYS_ON, resource, shutdown_on_exit=False, id_generator=self._ids)
        self._tracer = provider.get_tracer("praxis-edge")
        self._exporter: SpanExporter = OTLPSpanExporter(
            collector.endpoint,
            certificate_file=collector.ca_path,
            headers={"authorization": collector.authorization} if collector.authorization else None,
            timeout=collector.timeout_s,
        )

    def send(self, records: Sequence[SpanRecord]) -> bool:
        """Export *records* and return whether the collector accepted them. Blocks."""
        spans = [span for span in map(self._span, records) if isinstance(span, ReadableSpan)]
        return self._exporter.export(spans) is SpanExportResult.SUCCESS

    def close(self) -> None:
        self._exporter.shutdown()

    def _span(self, record: SpanRecord) -> trace.Span:
        self._ids.trace_id, self._ids.span_id = record.trace_id, record.span_id
        context = Context()
        if record.parent_id:
            parent = trace.SpanContext(
                record.trace_id,
                record.parent_id,
                is_remote=True,
                trace_flags=trace.TraceFlags(record.flags),
                trace_state=trace.TraceState.from_header([record.tracestate]),
            )
            context = trace.set_span_in_context(trace.NonRecordingSpan(parent), context)
        span = self._tracer.start_span(
            record.name,
            context,
            trace.SpanKind.SERVER,
            record.attributes,
            start_time=int(record.started_at * _NS),
        )
        for name, at in record.events:
            span.add_event(name, timestamp=int(at * _NS))
        if record.failed:
            span.set_status(trace.StatusCode.ERROR)
        span.end(int(record.ended_at * _NS))
        return span
