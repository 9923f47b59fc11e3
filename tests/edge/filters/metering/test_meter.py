"""The tokens that each outcome is charged, by docs/reference/spending.md. No gateway runs.

The prompt has 100 tokens. An answer runs for 3 s, in which a model may hide 750 tokens.
"""

from collections import deque
from dataclasses import replace

import pytest

from edge.config.spending import Spending
from edge.money.prices.pricebook import ModelPrices
from edge.wire.faults import Cause, End
from tests.edge.kit.metering import DEFAULT_OUTPUT, PAID, PROMPT, Attempt, encoded

WHOLE, LEFT = End.COMPLETE, End.CLIENT_GONE
STREAM = {"stream": True}
BILLS_WHOLE = replace(PAID, spending=Spending(read_after_hang_up=True))
OPENING = {"choices": [{"delta": {}}]}
START = {"type": "message_start", "message": {"usage": {"input_tokens": 90, "output_tokens": 3}}}
TEXT = {"choices": [{"delta": {"content": "word" * 30}}]}
BODY = {"choices": [{"message": {"content": "word" * 30}}]}
ERROR = {"error": {"code": 500}}


def usage(prompt=90, output=7):
    return {"usage": {"prompt_tokens": prompt, "completion_tokens": output}}


@pytest.mark.parametrize(
    ("asked", "answer", "end", "paid", "own"),
    [
        pytest.param({}, BODY | usage(), WHOLE, (90, 7), (90, 7), id="a report"),
        pytest.param({}, usage(0), WHOLE, (100, 7), (100, 7), id="a report without the prompt"),
        pytest.param({}, BODY, WHOLE, (100, 30), (100, 30), id="no report"),
        pytest.param({}, BODY, LEFT, (100, 30), (100, 30), id="a whole body after a hang-up"),
        pytest.param({}, b'{"choi', LEFT, (100, 8192), (100, DEFAULT_OUTPUT), id="half a body"),
        pytest.param({"max_tokens": 900}, b'{"choi', Cause.RESET, (100, 0), (100, 900), id="half a body with a limit"),
        pytest.param({}, b" ", LEFT, (100, 750), (100, DEFAULT_OUTPUT), id="only padding"),
        pytest.param({}, None, LEFT, (100, 0), (100, 0), id="left before the headers"),
        pytest.param({}, 400, WHOLE, (0, 0), (0, 0), id="refused"),
        pytest.param({}, 504, Cause.FIRST_BYTE_TIMEOUT, (0, 0), (0, 0), id="a timeout"),
        pytest.param({}, ERROR, WHOLE, (0, 0), (0, 0), id="an error under status 200"),
        pytest.param(STREAM, [ERROR], WHOLE, (0, 0), (0, 0), id="an error event"),
        pytest.param(STREAM, [TEXT, ERROR], WHOLE, (100, 30), (100, 30), id="an error after text"),
        pytest.param(STREAM, [TEXT], Cause.IDLE_TIMEOUT, (100, 30), (100, 30), id="a stall after text"),
        pytest.param(STREAM, BODY, LEFT, (100, 30), (100, 30), id="a body in place of a stream"),
        pytest.param(STREAM, [TEXT], WHOLE, (100, 30), (100, 30), id="a stream without a report"),
        pytest.param(STREAM, [OPENING], WHOLE, (100, 750), (100, 0), id="a stream that shows nothing"),
        pytest.param(STREAM, [TEXT, b"[DONE]"], LEFT, (100, 30), (100, 30), id="left after the last event"),
        pytest.param(STREAM, [TEXT, usage()], LEFT, (90, 7), (90, 7), id="left after the report"),
        pytest.param(STREAM, [], LEFT, (100, 750), (100, 0), id="left after the headers"),
        pytest.param(STREAM, [TEXT], LEFT, (100, 30), (100, 30), id="left after text"),
        pytest.param(STREAM, [START, *[TEXT] * 31], LEFT, (90, 933), (90, 933), id="at least the text"),
        pytest.param(STREAM | {"n": 3}, [OPENING], LEFT, (100, 2250), (100, 0), id="each choice is timed"),
        pytest.param(STREAM | {"max_tokens": 1}, [TEXT], LEFT, (100, 1), (100, 30), id="at most the limit"),
        pytest.param(STREAM | {"max_tokens": 1}, [START], LEFT, (90, 3), (90, 3), id="at least the report"),
        pytest.param(STREAM | {"max_completion_tokens": 20}, [TEXT], LEFT, (100, 20), (100, 30), id="a limit that may have held"),
        pytest.param(STREAM | {"max_completion_tokens": 19}, [TEXT], LEFT, (100, 30), (100, 30), id="a limit that was ignored"),
        pytest.param(STREAM | {"max_completion_tokens": 20}, [TEXT | usage(90, 30)], LEFT, (90, 30), (90, 30), id="a running total near the limit"),
        pytest.param(STREAM | {"max_completion_tokens": 20}, [TEXT | usage(90, 31)], LEFT, (90, 31), (90, 31), id="one that shows that it was ignored"),
        pytest.param(STREAM, [TEXT | usage()], WHOLE, (90, 7), (90, 7), id="the last running total"),
        pytest.param(STREAM, [TEXT | usage(), b"[DONE]"], LEFT, (90, 7), (90, 7), id="a running total before the end"),
        pytest.param(STREAM, [TEXT | usage()], Cause.RESET, (90, 7), (90, 7), id="broken after a running total"),
        pytest.param(STREAM, [OPENING], Cause.RESET, (0, 0), (100, 0), id="broken before any output"),
        pytest.param(STREAM, [START], Cause.IDLE_TIMEOUT, (90, 3), (90, 3), id="silent after the opening report"),
        pytest.param(STREAM, [{"delta": {"text": "a"}}], Cause.RESET, (100, 1), (100, 1), id="broken after one token"),
    ],
)  # fmt: skip
def test_what_an_outcome_is_charged(asked, answer, end, paid, own):
    for tariff, (prompt, output) in ((PAID, paid), (None, own)):
        attempt = Attempt(PROMPT | asked, tariff=tariff).receive(answer)
        assert attempt.settle(end) == (prompt, output)
        reported_prompt, reported_output = attempt.meter.tokens or (0, 0)
        assert attempt.meter.estimated == (prompt - reported_prompt, output - reported_output)


@pytest.mark.parametrize(
    ("answer", "end", "is_unanswered", "is_cost_partial"),
    [
        (504, Cause.FIRST_BYTE_TIMEOUT, True, False),
        (504, Cause.TOTAL_TIMEOUT, True, False),
        (502, Cause.RESET, False, False),
        (502, Cause.REFUSED, False, False),
        (503, Cause.UNSENT, False, False),
        (400, WHOLE, False, False),
        (None, LEFT, True, True),
        ([], Cause.RESET, True, False),
        ([], LEFT, False, True),
        ([TEXT], Cause.RESET, True, True),
        ([TEXT], WHOLE, False, False),
    ],
)
def test_when_the_bill_is_unknown(answer, end, is_unanswered, is_cost_partial):
    attempt = Attempt(PROMPT | STREAM).receive(answer)
    attempt.settle(end)
    assert (attempt.meter.is_unanswered, attempt.meter.is_cost_partial) == (is_unanswered, is_cost_partial)


def test_a_request_that_never_left_costs_nothing():
    attempt = Attempt(PROMPT)
    attempt.exchange.is_forwarded = False
    assert attempt.settle(LEFT) == (0, 0)


@pytest.mark.parametrize(
    ("asked", "answer", "tokens"),
    [
        ({"n": 2}, BODY | usage(10, 20), (10, 20)),
        ({"n": 2}, BODY | usage(10, 19), (10, 30)),
        ({"n": 2}, BODY | usage(0, 7), (100, 30)),
        ({"prompt": ["", ""]}, BODY | usage(67, 40), (67, 40)),
        ({"prompt": ["", ""]}, BODY | usage(66, 40), (100, 40)),
        ({"prompt": [""]}, BODY | usage(10, 7), (10, 7)),
        (STREAM | {"n": 2}, [*[TEXT] * 5, usage(90, 2)], (90, 5)),
        (STREAM | {"n": 2}, [*[TEXT] * 5, usage(90, 7)], (90, 7)),
    ],
)
def test_a_report_that_may_cover_only_one_of_a_batch(asked, answer, tokens):
    assert Attempt(PROMPT | asked, "completions", None).receive(answer).settle() == tokens


@pytest.mark.parametrize(
    ("path", "asked", "answer", "output"),
    [
        ("responses", {"background": True}, {"status": "queued"}, 8192),
        ("responses", {"background": False}, BODY, 30),
        ("chat/completions", {"background": True}, BODY, 30),
        ("embeddings", {"n": 2}, b"{" * 4001, 0),
        ("chat/completions", {}, b"{" * 4001, DEFAULT_OUTPUT),
        ("generate", {}, b"{" * 4001, 1000),
    ],
    ids=["background", "foreground", "chat has no background", "no text", "unreadable", "an own format"],
)
def test_output_that_cannot_be_seen(path, asked, answer, output):
    assert Attempt(PROMPT | asked, path).receive(answer).settle() == (100, output)


@pytest.mark.parametrize(
    ("has_prices", "is_external", "is_free", "output"),
    [(True, True, False, 5), (False, True, False, 0), (True, False, False, 0), (True, True, True, 0)],
)
def test_a_quotas_prices_time_only_a_third_partys_stream(has_prices, is_external, is_free, output):
    attempt = Attempt(PROMPT | STREAM | {"max_tokens": 5}, tariff=None).receive([OPENING])
    attempt.meter.quota_prices = (ModelPrices({}),) if has_prices else ()
    attempt.meter.is_free_upstream = is_free
    attempt.exchange.is_external = is_external
    assert attempt.settle(LEFT) == (100, output)


@pytest.mark.parametrize(
    ("answer", "end", "output"),
    [
        (None, LEFT, 8192),
        ([TEXT], LEFT, 8192),
        ([TEXT, b"[DONE]"], LEFT, 30),
        ([TEXT], Cause.RESET, 30),
        (504, Cause.FIRST_BYTE_TIMEOUT, 8192),
        (503, Cause.FROZEN, 8192),
        ([TEXT], Cause.IDLE_TIMEOUT, 8192),
        ([TEXT, b"[DONE]"], Cause.IDLE_TIMEOUT, 30),
        ([TEXT, ERROR], Cause.IDLE_TIMEOUT, 30),
    ],
)
def test_an_api_that_bills_the_whole_answer(answer, end, output):
    assert Attempt(PROMPT | STREAM, tariff=BILLS_WHOLE).receive(answer).settle(end) == (100, output)


@pytest.mark.parametrize(
    ("tariff", "answer", "tokens"),
    [
        (PAID, None, (100, 0)),
        (PAID, [START], (90, 753)),
        (PAID, [TEXT], (100, 30)),
        (BILLS_WHOLE, None, (100, 8192)),
        (BILLS_WHOLE, [usage(), b"[DONE]"], (90, 7)),
    ],
)
def test_a_kill_is_charged_as_a_hang_up_is(tariff, answer, tokens):
    attempt = Attempt(PROMPT | STREAM, tariff=tariff).receive(answer)
    assert attempt.meter.tokens_if_killed(attempt.exchange) == tokens


@pytest.mark.parametrize(
    ("asked", "settings", "output"),
    [
        ({}, {}, 65_536),
        ({"max_tokens": 50}, {}, 50),
        ({"max_completion_tokens": 50}, {}, 65_536),
        ({"max_completion_tokens": 70_000}, {}, 70_000),
        ({"max_output_tokens": 50}, {}, 65_536),
        ({"max_tokens": 50, "max_completion_tokens": 60}, {}, 60),
        ({"max_tokens": 50, "best_of": 3, "prompt": ["a", "b"]}, {}, 300),
        ({"n": 1000}, {}, 10_000_000),
        ({}, {"output_limit": 40}, 40),
        ({"max_tokens": 50}, {"output_limit": 40}, 40),
        ({"max_tokens": 30}, {"output_limit": 40}, 30),
        ({"max_tokens": 30}, {"output_limit": 0}, 65_536),
        ({"max_tokens": 30}, {"fixed_params": {"n": 2}}, 60),
    ],
)
def test_the_most_output(asked, settings, output):
    assert Attempt(asked, tariff=replace(PAID, **settings)).meter.most_tokens()[1] == output


@pytest.mark.parametrize(
    ("path", "asked", "reserved", "can_ask"),
    [
        ("completions", {}, 100 + DEFAULT_OUTPUT, False),
        ("completions", STREAM | {"max_tokens": 50, "n": 3, "prompt": ["", ""]}, 400, True),
        ("messages", STREAM | {"max_tokens": 50}, 150, False),
        ("embeddings", {}, 100, False),
    ],
)
def test_what_a_quota_reserves(path, asked, reserved, can_ask):
    meter = Attempt(PROMPT | asked, path, None).meter
    assert (meter.reserved, meter.can_ask, meter.is_counted, meter.decoded) == (
        reserved,
        can_ask,
        False,
        None,
    )


THINKS = {"type": "content_block_start", "content_block": {"type": "thinking", "thinking": ""}}


def timed_stream(paces, steps):
    """Return an attempt that has received each event of *steps* after its pause in seconds."""
    attempt = Attempt(PROMPT | STREAM)
    attempt.meter.time_events(attempt.clock)
    attempt.meter.begin_timing(attempt.clock.now, paces)
    attempt.receive([], seconds=0)
    for pause_s, event in steps:
        attempt.clock.now += pause_s
        attempt.meter.observe(encoded([event]), False)
    return attempt


@pytest.mark.parametrize(
    ("steps", "output", "pace"),
    [
        pytest.param([(0, OPENING), (3, TEXT), *[(0.5, TEXT)] * 3], 120, 60, id="text after a wait"),
        pytest.param([(0, OPENING), (13, TEXT), *[(0.5, TEXT)] * 3], 720, 60, id="after hidden reasoning"),
        pytest.param([(0, START), (3, THINKS), (10, TEXT)], 600, 60, id="announced thinking"),
        pytest.param([(0, OPENING), (2, TEXT), *[(0, TEXT)] * 3], 120, 60, id="all text in one burst"),
    ],
)
def test_a_pace_leaves_out_the_wait_for_the_first_token(steps, output, pace):
    paces = deque()
    timed_stream(paces, [*steps, (0, usage(output=output))]).settle()
    assert list(paces) == [pytest.approx(pace)]


def test_the_wait_before_announced_thinking_is_not_booked():
    attempt = timed_stream(deque([60.0]), [(0, START), (3, THINKS)])
    attempt.clock.now += 10
    assert attempt.settle(LEFT) == (90, 603)
