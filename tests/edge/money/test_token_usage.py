"""Reading token usage from responses."""

from __future__ import annotations

import json
from pathlib import Path

import anthropic.types
import httpx
import openai.types
import openai.types.responses
import pytest
from hypothesis import given
from hypothesis import strategies as st

from edge.money.token_usage import UsageReader
from edge.money.usage_scanner import UsageScanner
from tests.edge.kit.in_process_gateway import edge
from tests.edge.kit.model_apis import FAKE, PATHS, Call, sse
from tests.kit import backends
from tests.kit.backends import Received, Wire
from tests.kit.eventually import soon

pytestmark = pytest.mark.slow

USAGE = b'"usage":{"prompt_tokens":7,"total_tokens":12,"completion_tokens":5}'
EVENTS = (
    b'data: {"choices":[{"delta":{"content":"a"}}],"usage":null}\n\n',
    b'data: {"choices":[],' + USAGE + b"}\n\n",
    b"data: [DONE]\n\n",
)
TEXT = """
listeners: [{{name: main, address: "127.0.0.1:0", filter_chains: [main]}}]
filter_chains:
  - name: main
    filters:
      - filter: access_log
      - {{filter: json_body_field, field: model, header: X-Model}}
      - {{filter: router, routes: [{{path_prefix: /, cluster: east}}]}}
      - filter: load_balancer
clusters: [{{name: east, endpoints: ["127.0.0.1:{port}"]}}]
insecure_options: {{allow_root: true}}
"""


def read(data: bytes, cuts=(), bytes_per_token=0) -> UsageReader:
    """Read *data* in pieces, of which those that end at an odd offset come as HTTP chunks."""
    reader, ends = UsageReader(bytes_per_token), sorted({*(cut % (len(data) + 1) for cut in cuts), len(data)})
    for start, end in zip([0, *ends], ends, strict=False):
        if piece := data[start:end]:
            reader.observe(b"%x\r\n%b\r\n" % (len(piece), piece) if end % 2 else piece, bool(end % 2))
    reader.finish()
    return reader


def test_the_samples_have_the_vendors_types() -> None:
    for api, kind in {
        "chat": openai.types.CompletionUsage,
        "embeddings": openai.types.create_embedding_response.Usage,
        "responses": openai.types.responses.ResponseUsage,
        "messages": anthropic.types.Usage,
    }.items():
        assert not kind.model_validate(Call(api).usage()).model_extra


ITERATIONS = [
    {"type": kind, "input_tokens": 100, "cache_read_input_tokens": 1000, "output_tokens": 10}
    for kind in ("message", "compaction", "advisor_message")
]


@pytest.mark.parametrize(
    ("usage", "expected"),
    [
        pytest.param({"prompt_tokens": 3, "completion_tokens": 2, "total_tokens": 9}, (3, 6), id="hidden reasoning"),
        pytest.param({"prompt_tokens": 3, "completion_tokens": 9, "total_tokens": 12, "reasoning_tokens": 5, "citation_tokens": 2}, (3, 16), id="reasoning outside the total"),
        pytest.param({"total_tokens": 9}, (9, 0), id="a reranker"),
        pytest.param({"prompt_tokens": 9, "cache_read_input_tokens": 5}, (9, 0), id="both vendors' names"),
        pytest.param({"input_tokens": 1, "output_tokens": 2, "iterations": ITERATIONS}, (2201, 22), id="iterations"),
        pytest.param({"prompt_tokens": 3.0, "prompt_tokens_details": None}, (3, 0), id="a float"),
        pytest.param({"prompt_tokens": 0, "completion_tokens": 0}, None, id="a server that does not count"),
        pytest.param({"prompt_tokens": -1}, None, id="negative"),
        pytest.param({"type": "duration", "seconds": 3}, None, id="seconds"),
        pytest.param("none", None, id="no object"),
    ],
)  # fmt: skip
def test_the_parts_of_usage(usage, expected) -> None:
    assert read(json.dumps({"usage": usage}).encode()).tokens == expected


@pytest.mark.parametrize(
    ("delta", "prompt"),
    [({}, 30), ({"input_tokens": 0}, 30), ({"input_tokens": 15}, 35), ({"cache_read_input_tokens": 50}, 60)],
)
def test_message_delta_updates_only_what_it_names(delta, prompt) -> None:
    start = {"message": {"usage": {"input_tokens": 10, "cache_read_input_tokens": 20, "output_tokens": 1}}}
    assert read(sse(start) + sse({"usage": {**delta, "output_tokens": 7}})).tokens == (prompt, 7)


TEXTS = st.sampled_from(["usage", "response", "message", '","usage":{"', "\\", "\ud83d", "}]", "\ndata: {"])
ECHOES = st.recursive(
    TEXTS | st.sampled_from([FAKE, FAKE["usage"], float("-inf"), "x" * 9000]),
    lambda inner: st.lists(inner, max_size=2) | st.dictionaries(TEXTS, inner, max_size=3),
    max_leaves=6,
)
CUTS = st.lists(st.integers(0, 30_000), max_size=8)


@given(
    st.sampled_from(list(PATHS)), ECHOES, CUTS, st.sampled_from([None, b"\n", b"\r\n", b"\r"]), st.booleans()
)
def test_nothing_echoed_and_no_split_changes_the_usage(api, echo, cuts, newline, flag) -> None:
    call = Call(api, echo=echo)
    if newline and api != "embeddings":
        data = b"".join(call.events()).replace(b"\n", newline)
    else:
        data = json.dumps(call.body(), sort_keys=flag, indent=2 if flag else None).encode()
    reader = read(data, cuts, 4 * flag)
    assert (reader.tokens, reader.unreported) == (call.tokens, 0)
    assert (reader.cache_read, reader.cache_write) == ((0, 0) if api == "embeddings" else (15, 5))


@given(ECHOES, st.integers(1, 200), st.booleans(), st.booleans())
def test_the_scanner_agrees_with_a_parser(echo, size, is_event, is_first) -> None:
    call, scanner = Call("responses", echo=echo), UsageScanner()
    body = {"response": call.body()} if is_event else call.body()
    data = json.dumps({**body, "later": echo}, sort_keys=is_first).encode()
    for at in range(0, len(data), size):
        scanner.feed(data[at : at + size])
    assert json.loads(scanner.found) == call.usage()


@pytest.mark.parametrize("streams", [False, True])
@pytest.mark.parametrize(
    "echo", [b"[" * 20_000 + b"]" * 20_000, b'"%b"' % (b"x" * 3_000_000)], ids=["deep", "large"]
)
def test_usage_is_found_in_what_is_not_parsed(echo, streams) -> None:
    call = Call("responses", echo="ECHO")
    data = b"".join(call.events()) if streams else json.dumps(call.body()).encode()
    data = data.replace(b'"ECHO"', echo)
    assert read(data, range(0, len(data), 65_001), 4).tokens == call.tokens


@given(st.sampled_from([b"", b"data: {", b'{"usage":']), st.binary(max_size=200), CUTS)
def test_arbitrary_bytes_report_nothing(start, data, cuts) -> None:
    assert read(start + data, cuts, 4).tokens is None


async def _stream(_: Received, wire: Wire) -> None:
    """Send the headers, then each event in a separate chunk and write."""
    await wire.send(
        b"HTTP/1.1 200 OK\r\ncontent-type: text/event-stream\r\ntransfer-encoding: chunked\r\n\r\n"
    )
    for event in EVENTS:
        await wire.send(b"%x\r\n%b\r\n" % (len(event), event))
    await wire.send(b"0\r\n\r\n")


@pytest.mark.parametrize(
    ("answer", "is_stream"),
    [
        pytest.param(_stream, True, id="a stream"),
        pytest.param(
            backends.always(b"HTTP/1.1 200 OK\r\ncontent-length: %d\r\n\r\n{%b}" % (len(USAGE) + 2, USAGE)),
            False,
            id="a plain answer",
        ),
    ],
)
async def test_through_the_gateway(tmp_path: Path, answer: backends.Answer, is_stream: bool) -> None:
    async with (
        backends.backend(answer) as backend,
        edge(tmp_path, TEXT.format(port=backend.port)) as made,
        httpx.AsyncClient(timeout=30) as client,
    ):
        for _ in range(2):
            await client.post(f"{made.url()}/v1", json={"model": "m"})
        await soon(lambda: len(made.lines) == 2, "logged")
        metrics = made.process.metrics
        assert metrics.tokens.value("east", "prompt") == 14
        assert metrics.tokens.value("east", "completion") == 10
        text = metrics.metrics.scrape().decode()
        (row,) = metrics.usage.report()
    assert (row["tenant"], row["model"], row["requests"], row["input_tokens"]) == (None, "m", 2, 14)
    line = json.loads(made.lines[0])
    assert (line["tokens_in"], line["tokens_out"]) == (7, 5)
    assert ("first_token_ms" in line) is is_stream
    assert 'praxis_upstream_connect_seconds_count{cluster="east"} 1.0' in text
    assert (f'praxis_first_token_seconds_count{{cluster="east"}} {2.0 * is_stream}') in text
    assert 'praxis_stream_duration_seconds_count{cluster="east"} 2.0' in text


@pytest.mark.parametrize(
    ("usage", "expected"),
    [
        ({"prompt_tokens": 9}, None),
        ({"prompt_tokens": 9, "prompt_tokens_details": {"audio_tokens": 0}}, None),
        ({"prompt_tokens": 9, "prompt_tokens_details": {"cached_tokens": 0}}, 0),
        ({"input_tokens": 9, "input_tokens_details": {"cached_tokens": 4}}, 4),
        ({"input_tokens": 9, "cache_read_input_tokens": 0}, 0),
    ],
)
def test_no_cached_tokens_differs_from_no_report(usage, expected) -> None:
    assert read(json.dumps({"usage": usage}).encode(), [], 0).cached_tokens() == expected


@pytest.mark.parametrize(("word", "tokens"), [(" word", 125), (",", 100)])
def test_a_streams_text_is_rounded_once_and_each_event_is_a_token_at_least(word, tokens) -> None:
    event = sse({"choices": [{"delta": {"content": word}}]})
    assert read(event * 100, [], 4).unreported == tokens


def test_a_final_report_covers_the_text_even_if_it_equals_the_opening_one() -> None:
    start = {"type": "message_start", "message": {"usage": {"input_tokens": 10, "output_tokens": 1}}}
    events = sse(start) + sse({"delta": {"text": "Hi"}}) + sse({"usage": {"output_tokens": 1}})
    assert read(events, [], 4).unreported == 0
