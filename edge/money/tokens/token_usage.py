"""Read the token usage or the error that a model's response reports, for billing, health, metrics and logs.

The body is read as the provider sent it, by its structure: a JSON object, or the `data:` lines of an event
stream. Pieces are collected and read in batches, so that relaying one costs an append.
"""

from typing import Final

from edge.money.tokens.model_text import (
    CLOSES_TOOL_CALL,
    NO_TOOL_CALL,
    OPENS_TOOL_CALL,
    body_tokens,
    event_bytes,
    is_raw_reasoning,
    shows_reasoning,
    tool_call_step,
)
from edge.money.tokens.usage_fields import (
    INVALID,
    Event,
    Usage,
    error_of,
    read_body,
    read_event,
    read_json,
    reported_usd,
    scanned_usage,
    usage_of,
)
from edge.money.tokens.usage_scanner import UsageScanner
from edge.wire.chunks import chunk_payloads
from edge.wire.handler import BodyObserver

type Tokens = tuple[int, int]
"""(prompt, completion) token counts. Embeddings have 0 completion tokens."""

USAGE_HINT: Final = b"_tokens"
"""A substring of the token count fields in a usage report, such as `prompt_tokens`.

A stream event without it is not parsed, unless its text is needed for an estimate.
"""

_BATCH_BYTES: Final = 8 * 1024
_MAX_PARSED: Final = 1024 * 1024  # a larger body or event is scanned as it passes
_ENDING_BYTES: Final = 1024
_MAX_COUNT: Final = 10**9
_BRACE: Final = 0x7B
_BRACKET: Final = 0x5B
_ERROR_EVENT_NAMES: Final = (b"error", b"response.failed")
_SEPARATE_ITERATIONS: Final = ("compaction", "advisor_message")  # not in Anthropic's top-level counts


class UsageReader(BodyObserver):
    """Reads token usage and errors from a response body as it is relayed. It is complete after `finish`.

    bytes_per_token: the bytes of text that count as one token in `unreported`; 0 if no estimate is wanted.
    tokens: the (prompt, output) counts last reported. The prompt includes `cache_read` and `cache_write`.
    long_cache_write: the part of `cache_write` that lasts an hour or more.
    reported_usd: the cost, if the API reported one.
    is_priced_upstream, is_free_upstream, is_known_vendor: set by the `usage` filter if the upstream may bill,
        is known to be free, or has a known vendor's URL.
    report_texts: for pricing, the body, or the first and the last event that have usage.
    plain_ending: for pricing, the end of a body that is not JSON, such as subtitles.
    was_scanned: True if the usage was in a body or event too large to keep, so that only `usage` is known.
    has_final_report: True if `tokens` comes from a report other than a stream's opening `message_start`.
    is_running_total: True if the last report came in an event with an unfinished choice, so more may follow.
    unreported: the estimated output tokens since the last report; None if the body's text could not be read.
    is_object: True if the body is a JSON object.
    has_begun: True once the body has more than whitespace and comment lines.
    is_answering: True if the stream has had answer text, and no reasoning since. Needs `bytes_per_token`.
    may_hide_reasoning: True before any output, and during a summary of reasoning. Needs `bytes_per_token`.
    hidden_s, summary_bytes: since the last report, the seconds in which reasoning may have been hidden, which
        a meter adds up, and the bytes of the summaries.
    has_shown_work: True once the stream has had output, or has begun to reason. Needs `bytes_per_token`.
    shown_bytes: the bytes of text in the whole stream, at least a token's for each event that has any.
    open_tool_calls: the tool calls that the stream has begun and not ended. Needs `bytes_per_token`.
    is_done: True once the stream's last event, `[DONE]`, has arrived. Clients often leave right after it.
        Reliable only with `bytes_per_token`.
    has_other_model: True if `tokens` includes those of a further model, such as Anthropic's advisor.
    error: the error text in the body or in an event, despite a 2xx status; empty if there is none.
    batch_output: with `is_batch`, the estimated output tokens of a body, or the text events of a stream.
    estimated: the (prompt, output) tokens that were charged by estimate, on top of `tokens`.
    """

    def __init__(self, bytes_per_token: int = 0) -> None:
        self.bytes_per_token = bytes_per_token
        self.tokens: Tokens | None = None
        self.cache_read = self.cache_write = 0
        self.long_cache_write = 0
        self.reported_usd: float | None = None
        self.streams = False
        self.is_priced_upstream = False
        self.is_free_upstream = False
        self.is_known_vendor = False
        self.was_scanned = False
        self.plain_ending = b""
        self.report_texts: list[bytes] = []
        self.has_final_report = False
        self.is_running_total = False
        self.unreported: int | None = None
        self.has_begun = False
        self.is_answering = False
        self.may_hide_reasoning = True
        self.hidden_s = 0.0
        self.summary_bytes = 0
        self.has_shown_work = False
        self.shown_bytes = 0
        self.open_tool_calls = 0
        self.is_done = False
        self.has_other_model = False
        self.error = b""
        self.is_batch = False
        self.batch_output = 0
        self.estimated: Tokens = (0, 0)
        self._reported: Usage | None = None
        self._pieces: list[bytes] = []
        self._are_framed = self._is_stream = self.is_object = False
        self._is_array = False
        self._text_bytes = 0  # in the events since the last report
        self._text_events = 0
        self._awaits_error_data = False
        self._has_finish_reason = False
        self._room = _BATCH_BYTES
        self._unread = b""  # an unfinished body or line
        self._scanner: UsageScanner | None = None

    def observe(self, data: bytes, is_framed: bool) -> None:
        if is_framed != self._are_framed:
            self.catch_up()
            self._are_framed = is_framed
        self._pieces.append(data)
        self._room -= len(data)
        if self._room < 0:
            self._read(is_last=False)

    @property
    def has_failed(self) -> bool:
        return len(self.error) > 0

    def is_paid(self, is_external: bool) -> bool:
        """Return whether the request counts as paid.

        It does if the API reported a cost above 0. Otherwise the upstream must be external or priced, and
        must not be known to be free.
        """
        if self.reported_usd:
            return True
        return (is_external or self.is_priced_upstream) and not self.is_free_upstream

    def is_report_next(self) -> bool:
        """Return whether a stream from a priced upstream has sent `finish_reason`, but no usage yet.

        The result is False once the stream has ended or failed, and for a batch request.
        """
        if not self.is_priced_upstream or self.is_batch:
            return False
        self.catch_up()
        return self._has_finish_reason and not (self.has_final_report or self.is_done or self.has_failed)

    def may_hide_work(self) -> bool:
        """Return whether the answer is a priced stream whose silence would be booked as output."""
        return False

    def catch_up(self) -> None:
        """Parse the buffered pieces of the response body, so that the usage fields are up to date."""
        if self._pieces:
            self._read(is_last=False)

    def finish(self) -> None:
        self._read(is_last=True)

    def cached_tokens(self) -> int | None:
        """Return the prompt tokens read from a cache, or None if the server did not report them.

        None does not mean a cache miss.
        """
        usage = self._reported
        if usage is None:
            return None
        details = usage.prompt_tokens_details or usage.input_tokens_details
        has_details = details is not None and details.cached_tokens is not None
        return self.cache_read if has_details or usage.cache_read_input_tokens is not None else None

    def _read(self, is_last: bool) -> None:
        data = b"".join(self._pieces)
        self._pieces.clear()
        if self._are_framed:
            data = b"".join(chunk_payloads(data))
        if not (self._is_stream or self.is_object or self._is_array):
            data = data.lstrip()
            self.is_object = len(data) > 0 and data[0] == _BRACE
            self._is_array = len(data) > 0 and data[0] == _BRACKET
            self._is_stream = len(data) > 0 and not (self.is_object or self._is_array)
        data, self._unread = self._unread + data, b""
        if not self.has_begun:
            self.has_begun = _has_content(data)
        if self._is_stream:
            if self.is_priced_upstream:
                self.plain_ending = self.plain_ending[-_ENDING_BYTES:] + data[-_ENDING_BYTES:]
            data = self._read_lines(data + b"\n" if is_last else data)
        if self._scanner is None and len(data) > _MAX_PARSED:
            self._scanner = UsageScanner()
        if self._scanner is not None:
            self._scanner.feed(data)
            if is_last:
                self._report_scanned(self._scanner)
        elif is_last and not self._is_stream:
            self._read_body(data)
        else:
            self._unread = data
        self._room = max(_BATCH_BYTES, len(self._unread))  # doubling keeps the copying linear

    def _read_body(self, text: bytes) -> None:
        if _may_have_error(text):
            self.error = error_of(text)
        if not self.is_object:
            return
        self._keep(text)
        self._report(read_body(text))
        if self.bytes_per_token and (self.tokens is None or self.is_batch):
            try:
                self.unreported = body_tokens(read_json(text), self.bytes_per_token)
            except INVALID:
                self.unreported = None
            self.batch_output = self.unreported or 0

    def _read_lines(self, data: bytes) -> bytes:
        """Parse the complete lines of an event stream in *data*, and return the unfinished last line."""
        end = data.rfind(b"\n") + 1
        end = max(end, data.rfind(b"\r", end) + 1)
        scanner, size = self._scanner, self.bytes_per_token
        if end and (self._awaits_error_data or (not self.error and _may_have_error(data))):
            self._find_error(data[:end].splitlines())
        if end and (size or scanner is not None or USAGE_HINT in data):
            lines = data[:end].splitlines()
            if scanner is not None:
                scanner.feed(lines.pop(0))
                self._report_scanned(scanner)
                self._scanner = None
            for line in lines:
                if line.startswith(b"data:") and (size or USAGE_HINT in line) and _BRACE in line:
                    self._read_event(line[5:])
                elif line in (b"data: [DONE]", b"data:[DONE]"):
                    self.is_done = True
        return data[end:]

    def _find_error(self, lines: list[bytes]) -> None:
        for line in lines:
            field, _, value = line.partition(b":")
            if field == b"event" and value.strip() in _ERROR_EVENT_NAMES:
                self.error = line
                self._awaits_error_data = True
            elif field == b"data" and self._awaits_error_data:
                self.error = error_of(value) or line
                self._awaits_error_data = False
            elif field == b"data" and _may_have_error(value):
                self.error = error_of(value)
            elif field == b"error":  # older versions of llama.cpp
                self.error = line
            if self.error and not self._awaits_error_data:
                return

    def _read_event(self, text: bytes) -> None:
        event = read_event(text)
        if self.bytes_per_token:
            size = event_bytes(event)
            self._count_text(size)
            self._follow_answer(event, size)
        if event.choices is None:
            usage = usage_of(event)
            if usage is not None:
                self._keep(text)
                self._report(usage)
            if event.type == "message_start":
                self.has_final_report = False
        elif event.usage is not None:
            self._keep(text)
            self._report(event.usage)
            self.is_running_total = any(choice.finish_reason is None for choice in event.choices)
        elif event.choices and event.choices[0].finish_reason:
            self._has_finish_reason = True

    def _follow_answer(self, event: Event, size: int) -> None:
        """Note whether the model reasons, answers or writes a tool call. *size* is the event's text bytes."""
        step = tool_call_step(event)
        if shows_reasoning(event):
            self.has_shown_work = True
            self.is_answering = False
            self.may_hide_reasoning = not is_raw_reasoning(event)
            if self.may_hide_reasoning and size:
                self.summary_bytes += max(size, self.bytes_per_token)  # an event counts as a token at least
        elif size:
            self.is_answering = True
            self.may_hide_reasoning = False
        if step == NO_TOOL_CALL:
            if size:
                self.open_tool_calls = 0
        elif step == CLOSES_TOOL_CALL:
            self.open_tool_calls = max(0, self.open_tool_calls - 1)
        elif step == OPENS_TOOL_CALL or not self.open_tool_calls:
            self.open_tool_calls += 1
            self.is_answering = True
            self.may_hide_reasoning = False

    def _report_scanned(self, scanner: UsageScanner) -> None:
        if scanner.found:
            self.was_scanned = True
            self._keep(b'{"usage":' + scanner.found + b"}")
            self._report(scanned_usage(scanner))

    def _keep(self, text: bytes) -> None:
        self.report_texts = [*self.report_texts[:1], text]

    def _count_text(self, size: int) -> None:
        """Add an event with *size* bytes of text to the estimate of unreported output.

        An event with text counts as at least one token, however short it is.
        """
        if size:
            self.has_shown_work = True
            self.shown_bytes += max(size, self.bytes_per_token)
            self._text_bytes += size
            self._text_events += 1
            if self.is_batch:
                self.batch_output += 1
        self.unreported = max(self._text_events, -(-self._text_bytes // self.bytes_per_token))

    def _report(self, usage: Usage | None) -> None:
        """Update the token counts and the cost from one usage report.

        A stream's reports are cumulative, and `message_delta` omits the counts that have not changed.
        """
        if usage is None:
            return
        if usage.cost is not None or usage.estimated_cost is not None or usage.cost_in_usd_ticks is not None:
            self.reported_usd = reported_usd(usage)
        if self._reported is not None:
            _inherit(usage, self._reported)
        prompt, output, cache_read, cache_write = _counts(usage)
        long_write = _long_cache_write(usage)
        for iteration in usage.iterations or ():
            if iteration.type == "advisor_message":
                self.has_other_model = True
            if iteration.type in _SEPARATE_ITERATIONS:
                more = _counts(iteration)
                prompt, output = prompt + more[0], output + more[1]
                cache_read, cache_write = cache_read + more[2], cache_write + more[3]
                long_write += _long_cache_write(iteration)
        if prompt or output:  # servers that do not count send zeros
            if self.tokens is None or output > self.tokens[1] or not self.has_final_report:
                if output:
                    self._text_bytes = self._text_events = self.summary_bytes = 0
                    self.hidden_s = 0.0
                self.unreported = 0 if output else self.unreported or 0
            self._reported, self.tokens = usage, (prompt, output)
            self.cache_read, self.cache_write = cache_read, cache_write
            self.long_cache_write = min(long_write, cache_write)
            self.has_final_report = True
            self.is_running_total = False


def read_answer(body: bytes) -> UsageReader:
    """Parse a body, or the start of a stream, that is already in memory, and return the reader."""
    reader = UsageReader()
    reader.observe(body, is_framed=False)
    reader.finish()
    return reader


def _may_have_error(text: bytes) -> bool:
    """Return whether *text* could contain an error, so that most answers need no second parse."""
    return b"error" in text or b".failed" in text


def _has_content(data: bytes) -> bool:
    for line in data.splitlines():  # noqa: SIM110 - mypyc compiles a loop, and not a generator
        if line.strip() and not line.startswith(b":"):
            return True
    return False


def _long_cache_write(usage: Usage) -> int:
    writes = usage.cache_creation
    details = usage.prompt_tokens_details or usage.input_tokens_details
    if writes is None and details is not None:
        writes = details.cache_write_tokens_details
    if writes is None:
        return 0
    return writes.ephemeral_1h_input_tokens or writes.ttl_12h_tokens or 0


def _inherit(usage: Usage, earlier: Usage) -> None:
    has_prompt = bool(
        usage.input_tokens or usage.cache_read_input_tokens or usage.cache_creation_input_tokens
    )
    if usage.input_tokens is None or not has_prompt:
        usage.input_tokens = earlier.input_tokens
    if usage.cache_read_input_tokens is None or not has_prompt:
        usage.cache_read_input_tokens = earlier.cache_read_input_tokens
    if usage.cache_creation_input_tokens is None or not has_prompt:
        usage.cache_creation_input_tokens = earlier.cache_creation_input_tokens
    usage.prompt_tokens = usage.prompt_tokens or earlier.prompt_tokens
    usage.cache_creation = usage.cache_creation or earlier.cache_creation
    usage.iterations = usage.iterations or earlier.iterations


def _counts(usage: Usage) -> tuple[int, int, int, int]:
    """Return a usage report's (prompt, output, cache read, cache write) token counts.

    The prompt count includes both cached parts, whichever way the API reports them.
    """
    prompt = usage.prompt_tokens or usage.input_tokens or 0
    output = usage.completion_tokens or usage.output_tokens or 0
    output += _output_reported_apart(usage, output)
    read, written = usage.cache_read_input_tokens or 0, usage.cache_creation_input_tokens or 0
    details = usage.prompt_tokens_details or usage.input_tokens_details
    if details is not None:
        read = details.cached_tokens or _count(details.cache_read_input_tokens) or read
        written = details.cache_write_tokens or written
    elif not usage.prompt_tokens:  # Anthropic's input_tokens leaves out the cached parts
        prompt += read + written
    rest = (usage.total_tokens or 0) - prompt - output
    if rest > 0 and prompt:  # some servers count reasoning only in the total
        output += rest
    elif rest > 0:  # rerankers report nothing else
        prompt = rest
    read = min(read or usage.prompt_cache_hit_tokens or _count(usage.cached_tokens), prompt)
    return prompt, output, read, min(written, prompt - read)


def _output_reported_apart(usage: Usage, output: int) -> int:
    """Return the billed tokens, such as reasoning, that a usage report leaves out of its *output* count.

    The report's total may not show them either. The report's own numbers decide, and not the model's maker,
    since a relay may have added them already.
    """
    reasoning = _count(usage.reasoning_tokens)
    if usage.citation_tokens is not None or usage.num_search_queries is not None:
        return reasoning + _count(usage.citation_tokens)
    details = usage.completion_tokens_details
    if not usage.total_tokens and isinstance(details, dict):
        reasoning = reasoning or _count(details.get("reasoning_tokens"))
    return reasoning if reasoning > output else 0


def _count(value: object) -> int:
    return value if isinstance(value, int) and 0 <= value <= _MAX_COUNT else 0
