"""Log one JSON line per request, without bodies, tenant names or secrets.

`on_end` only collects values; the log writer formats them in batches. Lines are built by hand, with repeated
fields cached, because a JSON encoder costs as much as three other filters. Field names come from the log's
allow-list.
"""

import json
import re
from collections.abc import Callable
from dataclasses import dataclass, field
from datetime import UTC, datetime
from typing import ClassVar, Final

from edge.chain import Exchange, Traits
from edge.config.networks import anonymize
from edge.filters.access_log.options import Options
from edge.filters.context import FilterContext
from edge.money.tokens.token_usage import Tokens
from edge.telemetry.log_writer import AccessLogSink
from edge.wire.faults import End, RemoteFault

_MAX_TEXT: Final = 256
_UNPRINTABLE: Final = re.compile(r"[^\x21-\x7e]")
_HEX_TO_ZERO: Final = bytes.maketrans(b"123456789abcdef", b"0" * 15)
_TRACE_SHAPE: Final = b"00-" + b"0" * 32 + b"-" + b"0" * 16 + b"-00"
_MILLIS: Final = tuple(f'{n:03d}Z",' for n in range(1000))
_DIGITS: Final = tuple(map(str, range(1000)))
_CACHE_SIZE: Final = 1024  # keys and texts of at most 10 KiB: 10 MiB in the worst case
_COMPLETE: Final = End.COMPLETE
_TRACEPARENT: Final = b"traceparent"


_Key = tuple[
    bytes, bytes, int | None, str, str | None, str | None, str | None, str | None, str | None, bool
]  # path, method, status, address, model, cluster, reason, candidate, peer, whether a tenant is known
_NO_KEY: Final[_Key] = (b"", b"", None, "", None, None, None, None, None, False)


class _FilterMetadata:
    """A filter's class attributes, such as its options model, which are read when a chain is built."""

    __slots__ = ()

    config: ClassVar[type[Options]] = Options
    traits: ClassVar[Traits] = Traits()


@dataclass(slots=True, repr=False)
class AccessLog(_FilterMetadata):
    """The access log filter. `logs_all` is true if no request is skipped, and `put` queues a record."""

    options: Options
    logs_all: bool
    put: AccessLogSink
    wall: Callable[[], float]
    _shared_cache: dict[_Key, str] = field(default_factory=dict)
    _second: int = -1
    _at: str = ""
    _sample_credit: float = 0.0

    @classmethod
    def build(cls, options: Options, context: FilterContext) -> AccessLog:
        logs_all = options.sample_rate == 1 and not options.min_duration_ms
        return cls(options, logs_all, context.access, context.wall)

    def on_end(self, exchange: Exchange) -> None:
        """Queue the request's log record, unless sampling or `min_duration_ms` skips it.

        `bytes_in` is the declared length, or else the bytes read.
        """
        started_at, ended_at, reply_at = exchange.started_at, exchange.ended_at, exchange.reply_at
        if ended_at is None:
            ended_at = started_at
        duration_ms = (ended_at - started_at) * 1000
        if not self.logs_all and not self._should_log(exchange.status, duration_ms):
            return
        request, address = exchange.request, exchange.client_address
        bytes_in = request.declared_length
        row = _AccessRecord(self, exchange.request_id, exchange.end)
        row.key = (
            request.path,
            request.method,
            exchange.status,
            exchange.peer.address if address is None else address,
            exchange.model,
            exchange.cluster,
            exchange.refusal or exchange.decision,
            exchange.candidate,
            exchange.identity,
            exchange.tenant is not None,
        )
        row.wall = self.wall()
        row.duration_ms = int(duration_ms + 0.5)
        if reply_at is not None:
            row.stream_ms = int((ended_at - reply_at) * 1000 + 0.5)
        row.bytes_in = bytes_in if bytes_in >= 0 else len(request.body)
        row.bytes_out = exchange.sent_bytes
        row.tokens = exchange.tokens
        if (
            exchange.fault is not None
            or exchange.first_event_at is not None
            or exchange.connect_s > 0
            or _TRACEPARENT in request.fields
        ):
            row.rest = _optional_fields(exchange)
        if exchange.record is not None:
            row.rest += exchange.record()
        self.put(row)

    def on_refused(self, exchange: Exchange) -> None:
        """Log input that did not parse as a request; it has no method or path."""
        self.on_end(exchange)

    def _should_log(self, status: int | None, duration_ms: float) -> bool:
        """Return whether to log a request, given `sample_rate` and `min_duration_ms`.

        Requests that got a 5xx response or no response are always logged.
        """
        if status is None or status >= 500:
            return True
        if duration_ms < self.options.min_duration_ms:
            return False
        self._sample_credit += self.options.sample_rate
        if self._sample_credit < 1:
            return False
        self._sample_credit -= 1
        return True

    def second(self, second: int) -> str:
        """Return the start of a JSON log line: the `at` timestamp for *second*, without its milliseconds.

        *second* is a Unix time. The text is cached until the second changes.
        """
        if second != self._second:
            self._second = second
            self._at = datetime.fromtimestamp(second, UTC).strftime('{"at":"%Y-%m-%dT%H:%M:%S.')
        return self._at

    def shared_fields(self, key: _Key) -> str:
        """Format the access log fields that repeat across requests, such as path and status, as JSON.

        *key* holds the fields' values. The text is cached, and ends with a comma.
        """
        shared_fields = self._shared_cache.get(key)
        if shared_fields is None:
            if len(self._shared_cache) >= _CACHE_SIZE:
                self._shared_cache.clear()
            shared_fields = self._shared_cache[key] = self._format_shared(key)
        return shared_fields

    def _format_shared(self, key: _Key) -> str:
        path, method, status, address, model, cluster, reason, candidate, identity, known = key
        members = {
            "log": "edge.access",
            "msg": "request",
            "method": _text(method.decode("latin-1")) or None,
            "path": _text(path.decode("latin-1")) or None,
            "status": status,
            "client": self._client(address),
            "model": model,
            "cluster": cluster,
            "reason": reason,
            "candidate": candidate,
            "peer": identity,
            "tenant_class": "authenticated" if known else None,
        }
        return "".join(
            f'"{name}":{json.dumps(_text(value) if isinstance(value, str) else value)},'
            for name, value in members.items()
            if value is not None or name == "status"
        )

    def _client(self, address: str) -> str | None:
        match self.options.client:
            case "truncated":
                return anonymize(address)
            case "full":
                return address
            case "none":
                return None


class _AccessRecord:
    """One request's log values. `stream_ms` is -1 without a response; `rest` holds optional JSON fields."""

    __slots__ = (
        "bytes_in",
        "bytes_out",
        "duration_ms",
        "end",
        "key",
        "log",
        "request_id",
        "rest",
        "stream_ms",
        "tokens",
        "wall",
    )

    def __init__(self, log: AccessLog, request_id: str | None, end: End | None) -> None:
        self.log = log
        self.request_id = request_id
        self.end = end
        self.key: _Key = _NO_KEY
        self.wall = 0.0
        self.duration_ms = self.bytes_in = self.bytes_out = 0
        self.stream_ms = -1
        self.tokens: Tokens | None = None
        self.rest = ""

    def line(self) -> str:
        """Format the log line, including its newline."""
        log, wall, tokens, request_id = self.log, self.wall, self.tokens, self.request_id
        second = int(wall)
        at, millis, shared_fields = (
            log.second(second),
            _MILLIS[int((wall - second) * 1000)],
            log.shared_fields(self.key),
        )
        duration_ms, stream_ms = self.duration_ms, self.stream_ms
        if request_id and self.end is _COMPLETE and tokens is not None and stream_ms >= 0:  # fast path
            return (
                f'{at}{millis}{shared_fields}"request_id":"{request_id}","outcome":"complete","duration_ms":'
                f'{_digits(duration_ms)},"stream_ms":{_digits(stream_ms)},"bytes_in":{self.bytes_in},"bytes_out":'
                f'{self.bytes_out},"tokens_in":{_digits(tokens[0])},"tokens_out":{_digits(tokens[1])}{self.rest}}}\n'
            )
        id_field = f'"request_id":"{request_id}",' if request_id else ""  # already validated
        stream = f'"stream_ms":{stream_ms},' if stream_ms >= 0 else ""
        usage = "" if tokens is None else f',"tokens_in":{tokens[0]},"tokens_out":{tokens[1]}'
        return (
            f"{at}{millis}{shared_fields}{id_field}"
            f'"outcome":"{"complete" if self.end is _COMPLETE else self.end}",'
            f'"duration_ms":{duration_ms},{stream}'
            f'"bytes_in":{self.bytes_in},"bytes_out":{self.bytes_out}{usage}{self.rest}}}\n'
        )


def _digits(number: int) -> str:
    return _DIGITS[number] if 0 <= number < 1000 else str(number)


def _optional_fields(exchange: Exchange) -> str:
    """Format the fault, connect, first-token and trace fields, which most requests lack."""
    line, fault, fields = "", exchange.fault, exchange.request.fields
    if fault is not None:
        line = f',"fault":"{fault.cause}","phase":"{_phase(exchange, fault)}"'
    if exchange.connect_s > 0:
        line += f',"connect_ms":{int(exchange.connect_s * 1000 + 0.5)}'
    if exchange.first_event_at is not None:
        line += f',"first_token_ms":{int((exchange.first_event_at - exchange.started_at) * 1000 + 0.5)}'
    if _TRACEPARENT in fields:
        line += _trace(fields[_TRACEPARENT])
    return line


def _phase(exchange: Exchange, fault: RemoteFault) -> str:
    """Return the phase in which the upstream request failed."""
    if exchange.end is End.UPSTREAM_BROKE:
        return "replying"
    return "connect" if fault.unsent else "sent"


def _text(value: str) -> str:
    """Cut *value* to 256 characters, and replace spaces and all but printable ASCII with `?`."""
    return _UNPRINTABLE.sub("?", value[:_MAX_TEXT])


def _trace(traceparent: bytes) -> str:
    is_valid = traceparent.translate(_HEX_TO_ZERO) == _TRACE_SHAPE  # a fifth of a regex's cost
    return f',"trace_id":"{traceparent[3:35].decode()}"' if is_valid else ""
