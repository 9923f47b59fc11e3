"""Measure one request's tokens: as reported where the provider reports them, and otherwise by estimate.

Output that was seen is counted. Work that a model may hide is estimated from time: see `timing`.

Output is estimated only from the moment that an answer began. Before that, a silent API cannot be told from
one that works, and an outage must not use up anybody's budget. For the same reason, an answer that the API
breaks off is charged only for what arrived. The exception is an API with `read_after_hang_up: true`, which
bills a whole answer even if the client leaves before it begins.
"""

from collections import deque
from statistics import median_high
from typing import Final

from edge.chain import Exchange, Request
from edge.filters.default_params import missing_defaults
from edge.filters.metering.fields import Decoded, count_of, decode_request, read_request
from edge.filters.metering.request_cost import RequestCost, read_form_cost, read_json_cost
from edge.filters.metering.timing import LEAST_SAMPLE_S, TimedReader
from edge.filters.multipart import is_multipart
from edge.money.prices.pricebook import ModelPrices
from edge.money.prices.tariffs import Tariff
from edge.money.tokens.token_usage import Tokens
from edge.telemetry.model_calls import MODEL_APIS, NO_TEXT_OUTPUT, api_path, output_limit_names
from edge.wire.faults import Cause, End

_MAX_OUTPUT: Final = 10_000_000
_ESTIMATE_ERROR: Final = 1.5  # how far a text's estimate may exceed its true count
_JSON: Final = b"application/json"
# For a paid answer without an output limit: what is reserved, and what is booked if nobody sees it.
_LONGEST_ANSWER: Final = 65_536
_LONG_ANSWER: Final = 8192
_TOKENS_PER_S: Final = 250  # until an upstream has shown its pace; more than most reasoning models generate
_LEAST_SAMPLE: Final = 50  # an answer with fewer tokens is mostly latency
_ONLY_TEXT: Final = RequestCost()
_GIVEN_UP: Final = (Cause.FIRST_BYTE_TIMEOUT, Cause.TOTAL_TIMEOUT, Cause.FROZEN)


class TokenMeter(TimedReader):
    """Measures one request's tokens from its body and its response. All filters of a chain share it.

    Attributes:
        path: The path that the client asked for.
        streams: True if the request asks for a stream.
        reserved: The tokens that a quota reserves: the estimated prompt plus the requested or default output.
        can_ask: True for a streamed completion, which reports usage only with `include_usage`.
        is_counted: True once a quota has added the request's tokens to the metrics.
        usd: The request's cost, once a filter has priced it. Every ledger records this amount.
        is_in_spend: True once a filter has added the cost to the tenant's spend, for Grid's budgets.
        quota_prices: The prices of the quotas that the request has passed.
        decoded: With *keeps_decoded*, the decoded JSON body for `begin_paid`. Clear it soon; it may be large.
        request_cost: Set by `begin_paid`. The request's billable features, such as media and hosted tools.
        prompt_blocks: Set by the `usage` filter. The checksums by which `RecentPrompts` knows the prompt.
        drops_limit: Set by `begin_paid`. True if the configuration removes the request's output limit.
        is_billed_whole: Set by `begin_paid`. True if the upstream has `read_after_hang_up: true`.
        is_cost_partial: Set by `settle`. True if the answer was cut short, so that a cost that the API
            reported does not cover the estimated tokens.
        is_unanswered: Set by `settle`. True if the API failed or no answer began in time: the bill is
            unknown.
        pace: Set by `settle`. The tokens a second of a whole answer, if it shows its upstream's pace.
    """

    def __init__(
        self, request: Request, bytes_per_token: int, default_output: int, *, keeps_decoded: bool = False
    ) -> None:
        super().__init__(bytes_per_token)
        self.is_counted = False
        self.usd: float | None = None
        self.is_in_spend = False
        self.quota_prices: tuple[ModelPrices, ...] = ()
        self.request_cost = _ONLY_TEXT
        self.prompt_blocks: tuple[int, ...] = ()
        self.is_unanswered = False
        self.is_cost_partial = False
        self.drops_limit = False
        self.is_billed_whole = False
        self.pace: float | None = None
        self._sent_at = 0.0
        self._paces: deque[float] | None = None
        self._is_limit_binding = False
        self._is_background = False
        content_type, path = request.fields.get(b"content-type", _JSON), api_path(request)
        is_upload = content_type != _JSON and is_multipart(content_type)
        decoded: Decoded = ({}, True) if is_upload else decode_request(request.body)
        self.decoded: Decoded | None = decoded if keeps_decoded else None
        streams, prompt, limit, prompts, choices = read_request(decoded, request.body, bytes_per_token)
        self._prompt, self._has_prompts = prompt, prompts > 1
        self.is_batch = prompts * choices > 1
        self._answers = 0 if path.endswith(NO_TEXT_OUTPUT) else prompts * choices
        self._output = self._output_for(limit or default_output)
        self._paid_limit = limit
        self.streams = streams
        self.path = path
        self._prompts = prompts
        self._is_known_api = path.endswith(MODEL_APIS + NO_TEXT_OUTPUT)
        self.reserved = prompt + self._output
        self.can_ask = streams and path.endswith(b"/completions")

    @property
    def has_output(self) -> bool:
        """Whether the request is for generated text."""
        return self._answers > 0

    def begin_timing(self, now: float, paces: deque[float]) -> None:
        """Book hidden work at the median of the upstream's *paces*, to which a whole answer adds its own."""
        self._sent_at, self._paces = now, paces

    def begin_paid(self, request: Request, tariff: Tariff) -> dict[str, object]:
        """Prepare to meter an attempt that *tariff* bills, and return the request's JSON members.

        This works out `request_cost` and the output limit. The members include the tariff's default and fixed
        parameters, and are empty for a multipart form.
        """
        self.is_priced_upstream = True
        self.is_known_vendor = bool(tariff.vendor)
        members: dict[str, object] = {}
        content_type = request.fields.get(b"content-type", _JSON)
        if is_multipart(content_type):
            self.request_cost = read_form_cost(content_type, request.body)
        else:
            members, is_whole = self.decoded or decode_request(request.body)
            if tariff.default_params:
                stated = [name for name, value in members.items() if value is not None]
                members.update(missing_defaults(tariff.default_params, stated, self.path))
            members.update(tariff.fixed_params)
            self.request_cost = read_json_cost(members, len(request.body))
            self.request_cost.may_fill_context |= not is_whole
        if self._answers:
            self._answers = max(self._answers, self._prompts * self.request_cost.choices)
        limits = [count_of(members.get(name)) for name in output_limit_names(self.path)] or [0]
        asked, ceiling = max(limits), tariff.output_limit
        self._paid_limit = asked if ceiling is None else min(asked or ceiling, ceiling)
        self.drops_limit = ceiling == 0
        # Some APIs, such as DeepSeek's, silently ignore the newer of Chat's two names.
        has_first_name = ceiling is None and limits[0] > 0
        self._is_limit_binding = has_first_name or bool(ceiling)
        self._is_background = self.path.endswith(b"/responses") and members.get("background") is True
        self.is_billed_whole = tariff.spending.read_after_hang_up is True
        return members

    def most_tokens(self) -> Tokens:
        """Return generous upper bounds on a paid attempt's (prompt, output) tokens, for its reservation.

        They cover only text output, and only input that can be seen in the request.
        """
        return max(self._prompt, self.request_cost.most_prompt_tokens), self._most_output()

    def tokens_if_killed(self, exchange: Exchange) -> Tokens:
        """Estimate the tokens to bill for a running paid attempt if the gateway dies before the next save."""
        self.catch_up()
        if self.is_billed_whole and not self.has_final_report:
            return self._with_output(self._whole_answer())
        return self._unreported_answer(exchange, exchange.clock())

    def may_hide_work(self) -> bool:
        self.catch_up()
        is_timed = self.streams and self.is_priced_upstream and not self.is_free_upstream
        return is_timed and not (self._is_stalled() or self.is_done or self.has_failed)

    def _is_stalled(self) -> bool:
        return self.is_answering and not self.open_tool_calls

    def _hidden_output(self, reply_at: float, until: float) -> int:
        """Estimate the tokens that the API has generated by *until*, and has neither shown nor reported."""
        pace = median_high(self._paces or [_TOKENS_PER_S])
        timed = int(self.hidden_seconds(reply_at, until) * pace) * self._answers
        return max(0, timed - self.summary_bytes // self.bytes_per_token)  # a summary is counted as seen

    def _unreported_answer(self, exchange: Exchange, until: float) -> Tokens:
        """Estimate the (prompt, output) tokens of a paid answer that has no final usage report.

        A stream whose client left is charged its visible output, and what it may have hidden up to *until*,
        within its output limit. A stream that ended normally is charged only its visible output, and so is
        one that was left at a silent server.

        A whole answer, which is the output limit or else 8,192 tokens, is charged in three cases: a
        non-streamed body has begun, the response runs in the background, or the client or the gateway hung up
        on an API that has `read_after_hang_up: true`.
        """
        is_cut = exchange.fault is not None or exchange.end not in (None, End.COMPLETE)
        if self.is_billed_whole and is_cut and not self.is_done:
            return self._with_output(self._whole_answer())
        if exchange.observer is None or exchange.reply_at is None:
            return self._with_output(0)
        if self._is_background or (self.has_begun and not self.streams):
            return self._with_output(self._whole_answer())
        has_ended = self.is_done or (exchange.end is End.COMPLETE and bool(self.unreported))
        hidden = 0 if has_ended or exchange.met_silence else self._hidden_output(exchange.reply_at, until)
        return self._with_output(self._within_limit(self._visible_output() + hidden))

    def _visible_output(self) -> int:
        return (0 if self.tokens is None else self.tokens[1]) + (self.unreported or 0)

    def _within_limit(self, output: int) -> int:
        """Cap an estimate of *output* tokens at the request's output limit, times its number of answers.

        A request without a limit is capped at 65,536 tokens for each answer. Some APIs ignore a limit that is
        sent as `max_completion_tokens` rather than `max_tokens`. If the API may have ignored the limit, and
        the output seen is well over it, the cap rises to the most output that was reserved, or to the output
        seen if that is higher.
        """
        visible = self._visible_output()
        limit = self._output_for(self._paid_limit or _LONGEST_ANSWER)
        if not self._is_limit_binding and _excess(visible, limit):
            limit = max(visible, self._most_output())
        return min(output, limit)

    def _with_output(self, output: int) -> Tokens:
        """Return (prompt tokens, output tokens), given an estimate of the *output*.

        The prompt count is the API's if it has reported one, and otherwise the estimate. The output is at
        least what the API has reported.
        """
        reported = self.tokens or (0, 0)
        return reported[0] or self._prompt, max(reported[1], output)

    def _whole_answer(self) -> int:
        return self._output_for(self._paid_limit or _LONG_ANSWER)

    def _most_output(self) -> int:
        limit = self._paid_limit if self._is_limit_binding else max(self._paid_limit, _LONGEST_ANSWER)
        return self._output_for(limit)

    def _output_for(self, limit: int) -> int:
        return min(_MAX_OUTPUT, limit * self._answers)

    def settle(self, exchange: Exchange) -> Tokens:
        """Return the (prompt, output) tokens to charge for an ended request.

        They are the API's reported usage plus an estimate of whatever it did not report. The estimated part
        is also stored in `estimated`.
        """
        tokens, output = self.tokens, self.unreported
        if self._is_priced(exchange) and self._lacks_final_report(exchange):
            reported = tokens or (0, 0)
            has_api_failed = exchange.fault is not None or self.has_failed
            self.is_unanswered = exchange.observer is None or has_api_failed
            if not has_api_failed or self._is_billed_unseen(exchange):
                used = self._unreported_answer(exchange, exchange.ended_at or exchange.clock())
            elif output or (output is None and self.has_begun):
                used = self._with_output(self._within_limit(self._visible_output()))
            else:
                return reported
            self.estimated = used[0] - reported[0], used[1] - reported[1]
            self.is_cost_partial = exchange.end is not End.COMPLETE
            return used
        if tokens is not None:
            seconds = (exchange.ended_at or 0.0) - self._sent_at
            is_sample = self._answers == 1 and tokens[1] >= _LEAST_SAMPLE and seconds >= LEAST_SAMPLE_S
            if self._paces is not None and is_sample and not self.has_failed:
                self.pace = self.pace_of(tokens[1], seconds)
                self._paces.append(self.pace)
            self.estimated = 0 if tokens[0] else self._prompt, output or 0
            if self.is_batch:
                self.estimated = self._rest_of_batch(tokens)
            return tokens[0] + self.estimated[0], tokens[1] + self.estimated[1]
        if exchange.status is None:
            if exchange.is_forwarded:  # the client hung up while the model had its prompt
                self.estimated = self._prompt, 0
        elif exchange.observer is not None and (output or not self.has_failed):
            self.estimated = self._prompt, self._unseen_output(exchange) if output is None else output
        return self.estimated

    def _is_billed_unseen(self, exchange: Exchange) -> bool:
        """Return whether an API with `read_after_hang_up` fell silent on a request for good."""
        fault = exchange.fault
        if not self.is_billed_whole or fault is None or self.has_failed:
            return False
        return exchange.is_written_off or fault.cause in _GIVEN_UP or fault.cause is Cause.IDLE_TIMEOUT

    def _is_priced(self, exchange: Exchange) -> bool:
        """Return whether the attempt went to a paid upstream, which may bill for output that it hides.

        An upstream counts if the `usage` filter has marked it as priced, and not as free. A quota's prices
        also apply to self-hosted servers, so they count only for a stream from an external API.
        """
        if self.is_free_upstream:
            return False
        return self.is_priced_upstream or (bool(self.quota_prices) and self.streams and exchange.is_external)

    def _lacks_final_report(self, exchange: Exchange) -> bool:
        """Return whether the API may bill for more tokens than its usage reports have shown.

        An error before any output is assumed to cost nothing.
        """
        if exchange.observer is None:
            return _was_given_up(exchange) or self._is_billed_unseen(exchange)
        if exchange.has_timed_out:
            return not self.has_final_report
        is_parsed_body = self.is_object and self.unreported is not None  # also after the client has left
        is_whole = exchange.end is End.COMPLETE or is_parsed_body or self.is_done
        if self.has_final_report and (is_whole or not self.is_running_total):
            return False
        if self.has_failed:
            return bool(self.unreported)
        return self._is_background or not is_whole or (self.streams and not self.is_object)

    def _rest_of_batch(self, tokens: Tokens) -> Tokens:
        """Estimate the (prompt, output) tokens that the report for a batch request leaves out.

        llama.cpp's report covers only one of several prompts or choices.
        """
        prompt = _excess(self._prompt, tokens[0]) if self._has_prompts or not tokens[0] else 0
        if self.is_object:
            return prompt, _excess(self.batch_output, tokens[1])
        return prompt, max(0, self.batch_output - tokens[1])

    def _unseen_output(self, exchange: Exchange) -> int:
        """Estimate the output tokens of a response whose text cannot be read.

        The response may be cut short, queued, or in a server's own format.
        """
        if not self.is_object:
            return 0 if self.streams else self._output
        return (
            self._output
            if self._is_known_api
            else max(self._output, exchange.sent_bytes // self.bytes_per_token)
        )


def _was_given_up(exchange: Exchange) -> bool:
    """Return whether the client left or a timeout passed after the request was sent, with no response."""
    if not exchange.is_forwarded:
        return False
    fault = exchange.fault
    if fault is None:
        return exchange.status is None
    return fault.cause in _GIVEN_UP


def _excess(estimate: int, reported: int) -> int:
    return estimate - reported if estimate > _ESTIMATE_ERROR * reported else 0
