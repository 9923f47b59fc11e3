"""Reading traces, and scaling them without losing their shared prefixes."""

from collections import Counter

import pytest

from e2e.bench.traces import BadTrace, Entry, read, replay
from edge.simulator import tokens
from edge.simulator.openai_api import GenerationRequest, Message

HEADER = "TIMESTAMP,ContextTokens,GeneratedTokens\n"
AZURE = HEADER + "2023-11-16 18:15:46.5000000,374,44\n2023-11-16 18:15:50.0000000,1396,109\n"
LINE = '{"timestamp": 1500, "input_length": 600, "output_length": 7, "hash_ids": [0, 5]}\n'


def parse(text):
    return read(text.splitlines(keepends=True))


def test_mooncake_is_read_in_order_of_time():
    assert parse(LINE + "\n" + LINE.replace("1500", "0")) == [
        Entry(0, 600, 7, (0, 5)),
        Entry(1.5, 600, 7, (0, 5)),
    ]


@pytest.mark.parametrize(
    "text",
    [
        pytest.param(AZURE, id="as published"),
        pytest.param(AZURE.replace("374", "374.0"), id="from pandas"),
        pytest.param(AZURE.replace("\n", "\r\n") + ",,\r\n", id="from a spreadsheet"),
        pytest.param(AZURE.replace(",", ";").lower(), id="semicolons and lower case"),
        pytest.param(AZURE.replace("0,", "0+00:00,"), id="with a time zone"),
    ],
)
def test_azure_is_read(text):
    assert parse(text) == [Entry(1700158546.5, 374, 44), Entry(1700158550, 1396, 109)]


@pytest.mark.parametrize(
    ("text", "why"),
    [
        ("\n", "it is empty"),
        (HEADER, "two or more different times"),
        (LINE * 2, "two or more different times"),
        ("a,b\n1,2\n", "line 1: expected Mooncake JSONL, or Azure's CSV header"),
        (LINE + LINE[:30], "line 2: "),
        (LINE + LINE.replace("600", "-1"), "line 2: .*input_length"),
        (LINE.replace("hash_ids", "ids"), "line 1: .*hash_ids"),
        ("[" + LINE, "line 1: .*one request on each line"),
        (AZURE + "11/16/2023,1,1\n", "line 4: '11/16/2023' is not a time"),
        (AZURE + "2023-11-17,1.234,1\n", "line 4: '1.234' is not a token count"),
        (AZURE + "2023-11-17,1,234,1\n", "line 4: it has 4 fields"),
    ],
)
def test_a_bad_trace_is_refused_with_its_line(text, why):
    with pytest.raises(BadTrace, match=why):
        parse(text)


def blocks(request, size):
    """The request's cache blocks, as the simulator sees them."""
    asked = GenerationRequest("m", [Message(*message) for message in request.messages])
    found = tokens.split(asked.full_prompt("chat"))
    assert len(found) % size == 0
    return tokens.blocks(found, size)


def test_a_block_of_the_trace_is_one_message_and_one_cache_block():
    schedule = replay([Entry(10, 2000, 640, (0, 1, 2, 3)), Entry(70, 2500, 1, (0, 1, 2, 8, 9))], 1)
    assert [(r.at, r.max_tokens) for r in schedule.requests] == [(0, 10), (120, 1)]
    assert [role for role, _ in schedule.requests[0].messages] == ["system", "user", "assistant", "user"]
    first, second = (blocks(request, schedule.servers[0].block_tokens) for request in schedule.requests)
    assert (len(first), len(second), len({*first} & {*second})) == (4, 5, 3)


def test_a_trace_without_blocks_shares_no_prefix():
    first, second = (blocks(request, 8) for request in replay(parse(AZURE), 1).requests)
    assert (len(first), len(second), {*first} & {*second}) == (1, 3, set())


def test_a_long_trace_is_sampled_by_conversation_and_the_cache_shrinks_with_it():
    entries = [Entry(n, 1500, 64, (0, 1 + n % 2000, 5000 + n)) for n in range(6000)]
    schedule = replay(entries, 1)
    assert Counter(Counter(request.messages[:2] for request in schedule.requests).values()) == {3: 500}
    assert {server.kv_blocks for server in schedule.servers} == {44}
    assert "1500 of 6000 requests, 50 times as fast" in schedule.scaling
    assert replay(entries, 1) == schedule != replay(entries, 2)
