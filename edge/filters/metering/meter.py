"""Measure one request's tokens: as reported where the provider reports them, and otherwise by estimate."""

from __future__ import annotations

from typing import Final

from edge.chain import Exchange, Request
from edge.filters.metering.fields import read_request
from edge.filters.multipart import is_multipart
from edge.telemetry.model_calls import MODEL_APIS, api_path
from edge.telemetry.token_usage import Tokens, UsageReader
from edge.wire.faults import Cause

_MAX_OUTPUT: Final = 10_000_000
_ESTIMATE_ERROR: Final = 1.5  # how far a text's estimate may exceed its true count
_JSON: Final = b"application/json"
_NO_TEXT_OUTPUT: Final = (
    b"/embeddings",
    b"/rerank",
    b"/score",
    b"/moderations",
    b"/audio/speech",
    b"/images/generations",
    b"/images/edits",
    b"/images/variations",
)


class TokenMeter(UsageReader):
    """A UsageReader that also knows the request. All filters of a chain share it.

    reserved: the estimated prompt plus the most output that the request asks for.
    can_ask: the request is for a stream that reports usage only if asked to.
    is_counted, is_priced: a quota has added the result to the metrics, or to spend.
    paid_output: the most output of the current attempt, if a third party bills it.
    """

    def __init__(self, request: Request, bytes_per_token: int, default_output: int) -> None:
        super().__init__(bytes_per_token)
        self.is_counted = self.is_priced = False
        self.paid_output: int | None = None
        content_type, path = request.fields.get(b"content-type", _JSON), api_path(request)
        is_upload = content_type != _JSON and is_multipart(content_type)
        streams, prompt, limit, prompts, choices = (
            (False, 0, 0, 1, 1) if is_upload else read_request(request.body, bytes_per_token)
        )
        self._prompt, self._has_prompts = prompt, prompts > 1
        self.is_batch = prompts * choices > 1
        self._answers = 0 if path.endswith(_NO_TEXT_OUTPUT) else prompts * choices
        self._default_output = default_output
        self._output = self._output_for(limit)
        self._streams = streams
        self._is_known_api = path.endswith(MODEL_APIS + _NO_TEXT_OUTPUT)
        self.reserved = prompt + self._output
        self.can_ask = streams and path.endswith(b"/completions")

    def likely_tokens(self, limit: int | None = None) -> Tokens:
        """Return the two parts of `reserved`, or what they are if *limit* replaces the request's own."""
        return self._prompt, self._output if limit is None else self._output_for(limit)

    def _output_for(self, limit: int) -> int:
        return min(_MAX_OUTPUT, (limit or self._default_output) * self._answers)

    def settle(self, exchange: Exchange) -> Tokens:
        """Return the tokens to charge for an ended request, and set `estimated`."""
        tokens, output = self.tokens, self.unreported
        if tokens is not None:
            self.estimated = 0 if tokens[0] else self._prompt, output or 0
            if self.is_batch:
                self.estimated = self._rest_of_batch(tokens)
            return tokens[0] + self.estimated[0], tokens[1] + self.estimated[1]
        if self.paid_output is not None and _was_given_up(exchange):
            # An API finishes and bills an answer that is not streamed, even if nobody waits for it.
            self.estimated = self._prompt, 0 if self._streams else self.paid_output
        elif exchange.status is None:
            if exchange.is_forwarded:  # the client hung up while the model had its prompt
                self.estimated = self._prompt, 0
        elif exchange.observer is not None and (output or not self.has_failed):
            self.estimated = self._prompt, self._unseen_output(exchange) if output is None else output
        return self.estimated

    def _rest_of_batch(self, tokens: Tokens) -> Tokens:
        """Estimate the rest if a report covers only one prompt or choice, as llama.cpp's does."""
        prompt = _excess(self._prompt, tokens[0]) if self._has_prompts or not tokens[0] else 0
        if self.is_object:
            return prompt, _excess(self.batch_output, tokens[1])
        return prompt, max(0, self.batch_output - tokens[1])

    def _unseen_output(self, exchange: Exchange) -> int:
        """Estimate a response without readable text: cut short, queued, or in a server's own format."""
        if not self.is_object:
            return 0 if self._streams else self._output
        return (
            self._output
            if self._is_known_api
            else max(self._output, exchange.sent_bytes // self.bytes_per_token)
        )


def _was_given_up(exchange: Exchange) -> bool:
    """Whether the client or the gateway stopped waiting for an upstream that had the request."""
    if not exchange.is_forwarded or exchange.observer is not None:
        return False
    fault = exchange.fault
    if fault is None:
        return exchange.status is None
    return fault.cause is Cause.FIRST_BYTE_TIMEOUT or fault.cause is Cause.TOTAL_TIMEOUT


def _excess(estimate: int, reported: int) -> int:
    return estimate - reported if estimate > _ESTIMATE_ERROR * reported else 0
