"""JSON Lines logging with an allow-list of fields.

Log a constant message and pass values as `extra`. A field that is not in FIELDS is omitted and its name
listed under `dropped`, so prompts, tokens and tenant ids cannot leak by accident. Exceptions are logged as a
type and stack frames, because their messages may quote input.
"""

import json
import logging
import sys
from datetime import UTC, datetime
from types import TracebackType
from typing import Protocol

# Add a field only if its values are safe to retain in logs for a year.
FIELDS = frozenset(
    {
        # identity and location, bounded by configuration
        "site", "region", "zone", "network", "gateway", "provider", "instance", "cluster",
        "listener", "member", "address", "chain", "filter", "namespace", "option", "kind",
        "path_class", "file", "pid", "peer", "lane", "port", "context", "account",
        # requests
        "request_id", "trace_id", "method", "path", "route", "model", "status", "outcome", "reason",
        "client", "tenant_class", "candidate", "tier", "rank", "admission", "binding", "upstream",
        "bytes_in", "bytes_out", "duration_ms", "connect_ms", "first_token_ms", "stream_ms",
        "tokens_in", "tokens_out", "tls", "attempts", "auth_error", "issuer", "tool",
        "logical_model",
        # control plane
        "revision", "previous_revision", "digest", "generated_at", "valid_until", "age_s", "state",
        "previous_state", "phase", "previous_phase", "score", "candidates", "incarnation",
        "generation", "resource", "verb", "count", "attempt", "wait_s", "error", "fault", "places",
        "signal", "version", "build", "problems", "size", "note", "cause",
    }
)  # fmt: skip

_MAX_TEXT = 512  # characters per value, to keep lines under a pipe's 4 KiB atomic write
_MAX_ITEMS = 32
_RECORD = frozenset(vars(logging.makeLogRecord({}))) | {"message", "asctime", "taskName"}


class JsonLines(logging.Formatter):
    """Formats a record as one JSON line: at, level, log, msg, then the allowed extra fields."""

    def format(self, record: logging.LogRecord) -> str:
        line: dict[str, object] = {
            "at": datetime.fromtimestamp(record.created, UTC).isoformat(timespec="milliseconds"),
            "level": record.levelname.lower(),
            "log": record.name,
            "msg": truncate(record.msg if not record.args else record.getMessage()),
        }
        dropped: list[str] = []
        for name, value in vars(record).items():
            if name in _RECORD:
                continue
            if name in FIELDS:
                line[name] = truncate(value)
            else:
                dropped.append(name[:64])
        if dropped:
            line["dropped"] = dropped[:_MAX_ITEMS]
        if record.exc_info and record.exc_info[0] is not None:
            line["error"] = record.exc_info[0].__name__
            line["trace"] = stack_frames(record.exc_info[2])
        return json.dumps(line, separators=(",", ":"), ensure_ascii=True)


def truncate(value: object) -> object:
    """Shorten a log field's value: a list, tuple or set to 32 items, and text to 512 characters.

    Numbers, booleans and None are unchanged. Any other value, including a dict, becomes text.
    """
    if value is None or isinstance(value, bool | int | float):
        return value
    if isinstance(value, list | tuple | set | frozenset):
        return [truncate(item) for item in list(value)[:_MAX_ITEMS]]
    text = value if isinstance(value, str) else str(value)
    return text if len(text) <= _MAX_TEXT else text[: _MAX_TEXT - 1] + "…"


def stack_frames(trace: TracebackType | None) -> list[str]:
    """Return the last eight traceback frames as `file:line function`, without any values."""
    found: list[str] = []
    while trace is not None:
        code = trace.tb_frame.f_code
        found.append(f"{code.co_filename.rpartition('/')[2]}:{trace.tb_lineno} {code.co_name}")
        trace = trace.tb_next
    return found[-8:]


class Stream(Protocol):
    """A log destination. If it has a `flush` method, that is called after each line."""

    def write(self, line: str, /) -> object: ...


def configure(stream: Stream | None = None, level: str = "INFO") -> logging.Handler:
    """Send all logs as JSON to *stream* (default stdout) and return the handler.

    Libraries stay at WARNING regardless of *level*, because their debug logs contain headers and bodies.
    """
    handler = logging.StreamHandler(stream if stream is not None else sys.stdout)
    handler.setFormatter(JsonLines())
    root = logging.getLogger()
    root.handlers[:] = [handler]
    root.setLevel(logging.WARNING)
    for ours in ("edge", "grid"):
        logging.getLogger(ours).setLevel(level)
    logging.raiseExceptions = False
    return handler
