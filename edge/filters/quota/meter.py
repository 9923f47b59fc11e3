"""Measure one request's tokens: as reported where the provider reports them, and otherwise by estimate."""

from __future__ import annotations

import re
from typing import Final

from edge.chain import Exchange, Reply, Request
from edge.filters.multipart import is_multipart
from edge.filters.quota.fields import read_request, read_usage, with_usage
from edge.telemetry.token_usage import Tokens
from edge.wire.faults import End
from edge.wire.handler import BodyRewriter
from edge.wire.sse import is_event_stream

_MAX_LINE: Final = 32 * 1024 * 1024
_MAX_OUTPUT: Final = 10_000_000
_JSON: Final = b"application/json"
_HUNG_UP: Final = (End.CLIENT_GONE, End.CLIENT_STALLED)
_HAS_USAGE: Final = re.compile(rb'"usage"\s*:\s*\{').search
# Generated text in the events of the Chat, Completions, Responses and Messages APIs.
_TEXTS: Final = re.compile(
    rb'"(?:content|text|delta|arguments|refusal|reasoning|reasoning_content|thinking|partial_json)"'
    rb'\s*:\s*"((?:[^"\\\n]++|\\.)++)"'
).findall


class TokenMeter:
    """A BodyRewriter that reads an event stream line by line, and drops a usage event that we asked for.

    reserved: the estimated prompt plus the most output that the request asks for.
    inner: another filter's rewriter, which runs afterwards.
    is_counted, is_priced: a quota has added the result to the metrics, or to spend.
    """

    def __init__(self, request: Request, bytes_per_token: int, default_output: int, *, ask: bool) -> None:
        """Estimate the request and, with *ask*, make it ask for its stream's usage."""
        self.inner: BodyRewriter | None = None
        self.is_counted = self.is_priced = False
        self._bytes_per_token = bytes_per_token
        self._is_stream = self._hides_usage = self._dropped_line = False
        self._partial: list[bytes] = []
        self._partial_bytes = 0
        self._reported_prompt: int | None = None
        self._reported_output = self._unreported_output = 0
        request.fields.pop(b"accept-encoding", None)
        content_type = request.fields.get(b"content-type", _JSON)
        is_upload = content_type != _JSON and is_multipart(content_type)
        wants_stream, limit, choices = (False, 0, 1) if is_upload else read_request(request.body)
        self._wants_stream = wants_stream
        self._prompt = 0 if is_upload else -(-len(request.body) // bytes_per_token)
        output = min(_MAX_OUTPUT, (limit or default_output) * choices)
        self.reserved = self._prompt + (0 if request.path.endswith(b"/embeddings") else output)
        if ask and wants_stream and request.path.endswith(b"/completions"):
            body = with_usage(request.body)
            if body is not None:
                request.body, self._hides_usage = body, True

    def begin(self, reply: Reply) -> bool:
        self._is_stream = reply.status < 300 and is_event_stream(reply.get(b"content-type"))
        return self._is_stream

    def rewrite(self, data: bytes, *, last: bool) -> bytes | None:
        end = len(data) if last else max(data.rfind(b"\n"), data.rfind(b"\r")) + 1
        lines = b""
        if end or last:
            lines = b"".join([*self._partial, data[:end]]) if self._partial else data[:end]
            self._partial.clear()
            self._partial_bytes = 0
        if end < len(data):
            self._partial.append(data[end:])
            self._partial_bytes += len(data) - end
        if self._partial_bytes > _MAX_LINE:
            return None
        if self._dropped_line or _HAS_USAGE(lines):
            lines = b"".join([line for line in lines.splitlines(keepends=True) if self._read_line(line)])
        else:
            self._count_text(lines)
        return lines if self.inner is None else self.inner.rewrite(lines, last=last)

    def result(self, exchange: Exchange) -> tuple[Tokens, bool]:
        """Return the tokens to charge for an ended request, and whether all of them were reported."""
        if exchange.status is None:  # the provider may be working on it, but nothing came back
            if exchange.upstream is None or exchange.end not in _HUNG_UP:
                return (0, 0), True
            return (self._prompt, 0 if self._wants_stream else self.reserved - self._prompt), False
        if exchange.status >= 300 or exchange.upstream is None:
            return (0, 0), True
        if self._is_stream:
            prompt, output = self._reported_prompt, self._reported_output + self._unreported_output
            is_reported = prompt is not None and not self._unreported_output
            return (self._prompt if prompt is None else prompt, output), is_reported
        if exchange.tokens is not None:
            return exchange.tokens, True
        return (self._prompt, max(self.reserved - self._prompt, self._estimate(exchange.sent_bytes))), False

    def _read_line(self, line: bytes) -> bool:
        """Count one line, and return whether the client gets it."""
        if self._dropped_line and line.isspace():  # the end of the dropped event
            return False
        self._dropped_line = False
        self._count_text(line)
        if not line.startswith(b"data:") or not _HAS_USAGE(line):
            return True
        usage = read_usage(line[5:])
        if usage is None:
            return True
        prompt, output, has_choices = usage
        if prompt:
            self._reported_prompt = prompt
        if output:
            self._reported_output, self._unreported_output = output, 0
        self._dropped_line = self._hides_usage and not has_choices
        return not self._dropped_line

    def _count_text(self, lines: bytes) -> None:
        for text in _TEXTS(lines):
            self._unreported_output += self._estimate(len(text))

    def _estimate(self, size: int) -> int:
        return -(-size // self._bytes_per_token)
