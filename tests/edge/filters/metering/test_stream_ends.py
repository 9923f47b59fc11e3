"""What a stream costs if its client leaves during a silence, and what a client gets of its last event."""

import json

import pytest

from edge.filters.metering.usage_event import UsageEventRemover
from edge.wire.faults import End
from tests.edge.kit.metering import PROMPT, Attempt, encoded

WORD = [{"choices": [{"delta": {"content": "word"}}]}]
ROLE = [{"choices": [{"delta": {"role": "assistant"}}]}]
PING = b'event: ping\ndata: {"type": "ping"}\n\n'


@pytest.mark.parametrize(
    ("pieces", "seconds"),
    [
        pytest.param([ROLE, WORD], 2, id="the time before the first text counts, and the stall does not"),
        pytest.param([WORD, WORD, WORD], 4, id="the clock runs to the last event"),
        pytest.param([ROLE, WORD, b": keep-alive\n\n", PING], 2, id="keep-alives are no events"),
        pytest.param([ROLE], 12, id="without text, all of the silence may be reasoning"),
    ],
)
def test_the_clock_of_an_estimate_stops_at_the_last_event_after_text(pieces, seconds):
    attempt = Attempt(PROMPT | {"stream": True})
    attempt.meter.time_events(attempt.clock)
    attempt.receive(pieces[0], seconds=2)
    for piece in pieces[1:]:
        attempt.meter.observe(encoded(piece), False)
        attempt.clock.now += 2
    attempt.clock.now += 10
    assert attempt.settle(End.CLIENT_GONE) == (100, 250 * seconds)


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
