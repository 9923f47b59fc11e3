"""One JSON line a request, at its end: how it went, how long it took, and nothing that names a person or a
secret.

At a request's end its values are only gathered; the sink has lines made of them many at a time. The line
is written by hand, since an encoder over twenty fields costs as much as three other filters: numbers as they
are; the members whose values repeat are made once for every set of values, as few are in use at a time. Field
names are those of the log's allow-list.
"""

from __future__ import annotations

import json
import re
from collections.abc import Callable
from dataclasses import dataclass, field
from datetime import UTC, datetime
from typing import ClassVar, Final

from edge.chain import Exchange, Traits
from edge.config.networks import truncated
from edge.filters.access_log.options import Options
from edge.filters.context import Setup
from edge.telemetry.log_writer import Access
from edge.telemetry.token_usage import Tokens
from edge.wire.faults import End, RemoteFault

_MAX_TEXT: Final = 256
_UNPRINTABLE: Final = re.compile(r"[^\x21-\x7e]")
_TRACE: Final = re.compile(rb"[0-9a-f]{2}-([0-9a-f]{32})-[0-9a-f]{16}-[0-9a-f]{2}")
_MILLIS: Final = tuple(f'{n:03d}Z",' for n in range(1000))
_DIGITS: Final = tuple(map(str, range(1000)))
_REMEMBERED: Final = 1024  # keys and texts of at most 10 KiB: 10 MiB in the worst case
_COMPLETE: Final = End.COMPLETE
_TRACEPARENT: Final = b"traceparent"


_Key = tuple[
    bytes, bytes, int | None, str, str | None, str | None, str | None, str | None, str | None, bool
]  # path, method, status, address, model, cluster, reason, candidate, peer, whether a tenant is known
_NO_KEY: Final[_Key] = (b"", b"", None, "", None, None, None, None, None, False)


class _Kind:
    """What the catalog and the order check ask."""

    __slots__ = ()

    config: ClassVar[type[Options]] = Options
    traits: ClassVar[Traits] = Traits()


@dataclass(slots=True, repr=False)
class AccessLog(_Kind):
    """takes_all: nothing is left out. put: takes a row."""

    options: Options
    takes_all: bool
    put: Access
    wall: Callable[[], float]
    _frames: dict[_Key, str] = field(default_factory=dict)
    _second: int = -1
    _at: str = ""
    _owed: float = 0.0

    @classmethod
    def build(cls, options: Options, setup: Setup) -> AccessLog:
        takes_all = options.sample_rate == 1 and not options.min_duration_ms
        return cls(options, takes_all, setup.access, setup.wall)

    def on_end(self, exchange: Exchange) -> None:
        """Facts that are not there are left out. bytes_in: as declared, or as read where nothing was."""
        started_at, ended_at, reply_at = exchange.started_at, exchange.ended_at, exchange.reply_at
        if ended_at is None:
            ended_at = started_at
        duration_ms = (ended_at - started_at) * 1000
        if not self.takes_all and not self._is_wanted(exchange.status, duration_ms):
            return
        request, address = exchange.request, exchange.client_address
        bytes_in = request.declared_length
        row = _Row(self, exchange.request_id, exchange.end)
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
            or _TRACEPARENT in request.fields
        ):
            row.rest = _rare(exchange)
        if exchange.record is not None:
            row.rest += exchange.record()
        self.put(row)

    def on_refused(self, exchange: Exchange) -> None:
        """There is no method then, nor a path."""
        self.on_end(exchange)

    def _is_wanted(self, status: int | None, duration_ms: float) -> bool:
        if status is None or status >= 500:
            return True
        if duration_ms < self.options.min_duration_ms:
            return False
        self._owed += self.options.sample_rate
        if self._owed < 1:
            return False
        self._owed -= 1
        return True

    def second(self, second: int) -> str:
        """The text of a second, made once for all its lines."""
        if second != self._second:
            self._second = second
            self._at = datetime.fromtimestamp(second, UTC).strftime('{"at":"%Y-%m-%dT%H:%M:%S.')
        return self._at

    def frame(self, key: _Key) -> str:
        """The members that repeat from request to request, made once for all that agree in them."""
        frame = self._frames.get(key)
        if frame is None:
            if len(self._frames) >= _REMEMBERED:
                self._frames.clear()
            frame = self._frames[key] = self._made(key)
        return frame

    def _made(self, key: _Key) -> str:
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
                return truncated(address)
            case "full":
                return address
            case "none":
                return None


class _Row:
    """One request's values, until its line is made. stream_ms: -1 when nothing was answered. rest: members
    that not every request has."""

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
        """With its end."""
        log, wall, tokens, request_id = self.log, self.wall, self.tokens, self.request_id
        second = int(wall)
        at, millis, frame = log.second(second), _MILLIS[int((wall - second) * 1000)], log.frame(self.key)
        duration_ms, stream_ms = self.duration_ms, self.stream_ms
        if request_id and self.end is _COMPLETE and tokens is not None and stream_ms >= 0:  # as most are
            return (
                f'{at}{millis}{frame}"request_id":"{request_id}","outcome":"complete","duration_ms":'
                f'{_digits(duration_ms)},"stream_ms":{_digits(stream_ms)},"bytes_in":{self.bytes_in},"bytes_out":'
                f'{self.bytes_out},"tokens_in":{_digits(tokens[0])},"tokens_out":{_digits(tokens[1])}{self.rest}}}\n'
            )
        named = f'"request_id":"{request_id}",' if request_id else ""  # safe, by its filter
        lasted = f'"stream_ms":{stream_ms},' if stream_ms >= 0 else ""
        said = "" if tokens is None else f',"tokens_in":{tokens[0]},"tokens_out":{tokens[1]}'
        return (
            f'{at}{millis}{frame}{named}"outcome":"{"complete" if self.end is _COMPLETE else self.end}",'
            f'"duration_ms":{duration_ms},{lasted}'
            f'"bytes_in":{self.bytes_in},"bytes_out":{self.bytes_out}{said}{self.rest}}}\n'
        )


def _digits(number: int) -> str:
    return _DIGITS[number] if 0 <= number < 1000 else str(number)


def _rare(exchange: Exchange) -> str:
    """What few requests have."""
    line, fault, fields = "", exchange.fault, exchange.request.fields
    if fault is not None:
        line = f',"fault":"{fault.cause}","phase":"{_phase(exchange, fault)}"'
    if exchange.first_event_at is not None:
        line += f',"first_token_ms":{int((exchange.first_event_at - exchange.started_at) * 1000 + 0.5)}'
    if _TRACEPARENT in fields:
        line += _trace(fields[_TRACEPARENT])
    return line


def _phase(exchange: Exchange, fault: RemoteFault) -> str:
    """How far the upstream exchange had come when it failed."""
    if exchange.end is End.UPSTREAM_BROKE:
        return "replying"
    return "connect" if fault.unsent else "sent"


def _text(value: str) -> str:
    """Printable ASCII, at most 256 characters."""
    return _UNPRINTABLE.sub("?", value[:_MAX_TEXT])


def _trace(traceparent: bytes) -> str:
    found = _TRACE.fullmatch(traceparent)
    return "" if found is None else f',"trace_id":"{found[1].decode()}"'
