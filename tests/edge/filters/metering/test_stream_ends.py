"""What a stream costs if its client leaves during a silence, and what a client gets of its last event."""

import json

import pytest

from edge.filters.metering.usage_event import UsageEventRemover
from edge.wire.faults import End
from tests.edge.kit.metering import PROMPT, Attempt, encoded

WORD = [{"choices": [{"delta": {"content": "word"}}]}]
ROLE = [{"choices": [{"delta": {"role": "assistant"}}]}]
PING = b'event: ping\ndata: {"type": "ping"}\n\n'
THOUGHT = [{"choices": [{"delta": {"content": "", "reasoning": "Planning"}}]}]
RELAYED = {"reasoning": "word" * 50, "reasoning_details": [{"type": "reasoning.text", "text": "word" * 50}]}
RELAYED_SUMMARY = RELAYED | {"reasoning_details": [{"type": "reasoning.summary", "summary": "word" * 50}]}
RAW_REASONING = [{"type": "response.reasoning_text.delta", "delta": "word"}]
LAST_THOUGHT = [{"choices": [{"delta": {"content": "word", "reasoning_content": "."}}]}]
OUTPUT_TEXT = [{"type": "response.output_text.delta", "delta": "word"}]
REASONING_ITEM = [{"type": "response.output_item.added", "item": {"type": "reasoning"}}]
REASONING_DONE = [{"type": "response.output_item.done", "item": {"type": "reasoning"}}]
SUMMARY = [{"type": "response.reasoning_summary_text.delta", "delta": "Planning"}]
TEXT_DELTA = [{"type": "content_block_delta", "delta": {"type": "text_delta", "text": "word"}}]
THINKING_BLOCK = [{"type": "content_block_start", "content_block": {"type": "thinking", "thinking": ""}}]
THINKING = [{"type": "content_block_delta", "delta": {"type": "thinking_delta", "thinking": "Planning"}}]
TOOL_BLOCK = [{"type": "content_block_start", "content_block": {"type": "tool_use", "name": "write"}}]
TOOL_INPUT = [{"type": "content_block_delta", "delta": {"type": "input_json_delta", "partial_json": "{"}}]
BLOCK_STOP = [{"type": "content_block_stop"}]
TOOL_CALLS = [{"choices": [{"delta": {"tool_calls": [{"function": {"name": "write", "arguments": ""}}]}}]}]
CALLS_END = [{"choices": [{"delta": {}, "finish_reason": "tool_calls"}]}]
CALL_ITEM = [{"type": "response.output_item.added", "item": {"type": "function_call"}}]
ARGUMENTS = [{"type": "response.function_call_arguments.delta", "delta": "{"}]
CALL_DONE = [{"type": "response.output_item.done", "item": {"type": "function_call"}}]


@pytest.mark.parametrize(
    ("pieces", "seconds"),
    [
        pytest.param([ROLE, WORD], 2, id="the time before the first text counts, and the stall does not"),
        pytest.param([WORD, WORD, WORD], 0, id="pauses in the text are stalls"),
        pytest.param([ROLE, WORD, b": keep-alive\n\n", PING], 2, id="keep-alives are no events"),
        pytest.param([ROLE], 12, id="without text, all of the silence may be reasoning"),
        pytest.param([THOUGHT], 12, id="chat: a summary of the reasoning is not the answer"),
        pytest.param([THOUGHT, LAST_THOUGHT], 2, id="chat: a stall after the reasoning"),
        pytest.param([REASONING_ITEM, SUMMARY], 14, id="responses: a summary is not the answer"),
        pytest.param([OUTPUT_TEXT, REASONING_ITEM], 14, id="responses: reasoning after text"),
        pytest.param([SUMMARY, OUTPUT_TEXT, REASONING_DONE], 2, id="responses: a stall after the reasoning"),
        pytest.param([TEXT_DELTA, THINKING_BLOCK], 14, id="messages: thinking after text"),
        pytest.param([THINKING_BLOCK, THINKING], 14, id="messages: a summary is not the answer"),
        pytest.param([THINKING, TEXT_DELTA], 2, id="messages: a stall after the thinking"),
        pytest.param([TEXT_DELTA, BLOCK_STOP, TOOL_BLOCK, PING], 14, id="messages: an open tool call"),
        pytest.param([TOOL_BLOCK, TOOL_INPUT], 12, id="messages: part of an argument"),
        pytest.param([TOOL_BLOCK, TOOL_INPUT, BLOCK_STOP], 0, id="messages: a stall after a tool call"),
        pytest.param([WORD, TOOL_CALLS], 12, id="chat: an open tool call"),
        pytest.param([TOOL_CALLS, TOOL_CALLS, CALLS_END], 0, id="chat: a stall after the tool calls"),
        pytest.param([TOOL_CALLS, WORD], 0, id="chat: a stall in text after a tool call"),
        pytest.param([OUTPUT_TEXT, CALL_ITEM], 12, id="responses: an open tool call"),
        pytest.param([CALL_ITEM, ARGUMENTS], 12, id="responses: part of an argument"),
        pytest.param([CALL_ITEM, CALL_ITEM, CALL_DONE], 12, id="responses: one of two calls is open"),
        pytest.param([CALL_ITEM, ARGUMENTS, CALL_DONE], 0, id="responses: a stall after a tool call"),
    ],
)
def test_the_clock_runs_only_where_work_may_be_hidden(pieces, seconds):
    attempt = Attempt(PROMPT | {"stream": True})
    attempt.meter.time_events(attempt.clock)
    attempt.receive(pieces[0], seconds=2)
    for piece in pieces[1:]:
        attempt.meter.observe(encoded(piece), False)
        attempt.clock.now += 2
    attempt.clock.now += 10
    assert attempt.settle(End.CLIENT_GONE) == pytest.approx((100, 250 * seconds), abs=5)  # and the text


@pytest.mark.parametrize(
    ("piece", "tokens"),
    [
        pytest.param(WORD, 400, id="text"),
        pytest.param(ARGUMENTS, 400, id="a tool call"),
        pytest.param(TOOL_INPUT, 400, id="Anthropic's tool call"),
        pytest.param(RAW_REASONING, 400, id="raw reasoning"),
        pytest.param([{"choices": [{"delta": {"reasoning_content": "word"}}]}], 400, id="DeepSeek's reasoning"),
        pytest.param([{"choices": [{"delta": RELAYED}]}], 400 * 50, id="reasoning in two fields counts once"),
        pytest.param(SUMMARY, 2500, id="a summary is timed"),
        pytest.param(THINKING, 2500, id="a thinking block is timed"),
        pytest.param([{"choices": [{"delta": RELAYED_SUMMARY | {"reasoning": "a"}}]}], 2500, id="a relay's summary"),
    ],
)  # fmt: skip
def test_ten_seconds_of_output_cost_the_same_after_a_hang_up_and_a_kill(piece, tokens):
    attempt = Attempt(PROMPT | {"stream": True})
    attempt.meter.time_events(attempt.clock)
    for _ in range(400):
        if attempt.exchange.reply_at is None:
            attempt.receive(piece, seconds=0)
        else:
            attempt.meter.observe(encoded(piece), False)
        attempt.clock.now += 1 / 40
    killed = attempt.meter.tokens_if_killed(attempt.exchange)
    assert attempt.settle(End.CLIENT_GONE) == killed == pytest.approx((100, tokens), abs=1)


FINISH = {"choices": [{"index": 0, "delta": {}, "finish_reason": "stop"}]}
TIMINGS = {"timings": {"predicted_n": 2}}
REPORT = {"choices": [], "usage": {"prompt_tokens": 1, "completion_tokens": 2}}
EMPTY = {"choices": [{"index": 0, "delta": {}, "finish_reason": None}]}


@pytest.mark.parametrize(
    ("pieces", "expected"),
    [
        pytest.param([[FINISH, REPORT | TIMINGS]], [FINISH | TIMINGS], id="written together"),
        pytest.param([[FINISH], [REPORT | TIMINGS]], [FINISH, EMPTY | TIMINGS], id="written apart"),
        pytest.param([[FINISH, REPORT]], [FINISH], id="no timings"),
    ],
)
def test_llama_cpps_timings_outlast_the_removed_usage(pieces, expected):
    remover = UsageEventRemover()
    text = b"".join(remover.rewrite(encoded(piece), last=False) for piece in pieces)
    *events, rest = text.split(b"\n\n")
    assert [json.loads(event.removeprefix(b"data: ")) for event in events] == expected
    assert not rest
