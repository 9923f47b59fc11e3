"""Log and count each simulator request once, when it ends."""

import logging
from dataclasses import dataclass

from edge.simulator.metrics import SimMetrics
from edge.simulator.settings import Settings

log = logging.getLogger("edge.simulator")


@dataclass(slots=True)
class RequestRecord:
    """A request's log fields. `outcome` is answered, refused, error, reset, malformed, hung or gone."""

    request_id: str
    path: str
    started: float
    model: str | None = None
    status: int = 200
    outcome: str = "answered"
    fault: str | None = None
    finish_reason: str = "stop"
    tokens_in: int = 0
    tokens_out: int = 0
    first_token_s: float | None = None

    def mark_fault(self, fault: str, outcome: str) -> None:
        self.fault, self.outcome = fault, outcome


def log_request(record: RequestRecord, seconds: float, metrics: SimMetrics, settings: Settings) -> None:
    """Update the metrics and write the log line for a request that took *seconds*."""
    failed = record.status >= 500 or record.outcome in {"reset", "malformed", "hung"}
    metrics.record_request(seconds, failed=failed)
    if record.model is not None:
        reason = record.finish_reason if record.outcome == "answered" else "abort"
        metrics.prompt_tokens.add(record.model, by=record.tokens_in)
        metrics.generated.add(record.model, by=record.tokens_out)
        metrics.finished.add(record.model, reason)
        metrics.request_latency.observe(seconds, record.model)
    log.info(
        "request",
        extra={
            "provider": settings.provider,
            "instance": settings.instance,
            "request_id": record.request_id,
            "path": record.path,
            "model": record.model,
            "status": record.status,
            "outcome": record.outcome,
            "fault": record.fault,
            "tokens_in": record.tokens_in,
            "tokens_out": record.tokens_out,
            "first_token_ms": None if record.first_token_s is None else round(record.first_token_s * 1000, 1),
            "duration_ms": round(seconds * 1000, 1),
        },
    )
