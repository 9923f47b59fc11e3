"""Reading token usage from responses."""

import json
from pathlib import Path

import httpx
import pytest
from hypothesis import given
from hypothesis import strategies as st

from edge.money.tokens.token_usage import UsageReader, read_answer
from edge.money.tokens.usage_scanner import UsageScanner
from tests.edge.kit.in_process_gateway import edge
from tests.edge.kit.model_apis import FAKE, PATHS, Call, sse
from tests.kit import backends
from tests.kit.backends import Received, Wire
from tests.kit.eventually import soon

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


@pytest.mark.slow
def test_the_samples_have_the_vendors_types() -> None:
    import anthropic.types  # these take seconds to load
    import openai.types.responses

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


@pytest.mark.slow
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


@pytest.mark.slow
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


@pytest.mark.slow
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
@pytest.mark.slow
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


def counts(reader):
    return (*reader.tokens, reader.cache_read, reader.cache_write, reader.long_cache_write)


CACHED = {
    "input_tokens": 10,
    "output_tokens": 3,
    "cache_read_input_tokens": 20,
    "cache_creation_input_tokens": 7,
    "cache_creation": {"ephemeral_1h_input_tokens": 5},
}
COMPACTED = CACHED | {"iterations": [CACHED | {"type": kind} for kind in ("message", "compaction")]}
REASONED = {"completion_tokens_details": {"reasoning_tokens": 900}}


@pytest.mark.parametrize(
    ("usage", "expected"),
    [
        pytest.param({"completion_tokens": 100, **REASONED}, (50, 1000, 0, 0, 0), id="reasoning apart"),
        pytest.param({"completion_tokens": 900, **REASONED}, (50, 900, 0, 0, 0), id="nothing but reasoning"),
        pytest.param({"completion_tokens": 1000, "reasoning_tokens": 900}, (50, 1000, 0, 0, 0), id="included, as by SGLang"),
        pytest.param({"completion_tokens": 100, "total_tokens": 150, **REASONED}, (50, 100, 0, 0, 0), id="a total wins"),
        pytest.param({"completion_tokens": 1000, "total_tokens": 1050, **REASONED}, (50, 1000, 0, 0, 0), id="a relay has added it"),
        pytest.param({"total_tokens": 51}, (50, 1, 0, 0, 0), id="one hidden token"),
        pytest.param({"total_tokens": 49}, (50, 0, 0, 0, 0), id="too small a total"),
        pytest.param({"prompt_tokens": 0, "total_tokens": 1}, (1, 0, 0, 0, 0), id="only a total"),
        pytest.param({"completion_tokens": 9, "reasoning_tokens": 1, "num_search_queries": 2}, (50, 10, 0, 0, 0), id="Perplexity"),
        pytest.param({"reasoning_tokens": 3, "citation_tokens": 3}, (50, 6, 0, 0, 0), id="citations"),
        pytest.param({"prompt_cache_hit_tokens": 30}, (50, 0, 30, 0, 0), id="DeepSeek's cache"),
        pytest.param({"prompt_tokens_details": {"cache_read_input_tokens": 30}, "cache_creation_input_tokens": 4, "cache_creation": {}}, (50, 0, 30, 4, 0), id="mixed names"),
        pytest.param({"cached_tokens": 10**9}, (50, 0, 50, 0, 0), id="more cached than sent"),
        pytest.param({"cached_tokens": -1, "reasoning_tokens": 10**9 + 1}, (50, 0, 0, 0, 0), id="impossible counts"),
        pytest.param({"prompt_tokens_details": {"cached_tokens": 20, "cache_write_tokens": 40, "cache_write_tokens_details": {"ttl_12h_tokens": 40}}}, (50, 0, 20, 30, 30), id="parts fit their whole"),
    ],
)  # fmt: skip
def test_the_output_and_the_cached_parts_of_a_prompt_of_50_tokens(usage, expected):
    assert counts(read(json.dumps({"usage": {"prompt_tokens": 50} | usage}).encode())) == expected


@pytest.mark.parametrize(
    ("first", "last", "expected"),
    [
        (CACHED, {}, (37, 9, 20, 7, 5)),
        (CACHED, {"cache_read_input_tokens": 0, "cache_creation_input_tokens": 0}, (37, 9, 20, 7, 5)),
        (CACHED, {"cache_creation_input_tokens": 8}, (38, 9, 20, 8, 5)),
        (CACHED, {"input_tokens": 30, "cache_read_input_tokens": 0}, (37, 9, 0, 7, 5)),
        (COMPACTED, {}, (74, 12, 40, 14, 10)),
        ({"prompt_tokens": 50}, {}, (50, 9, 0, 0, 0)),
    ],
)
def test_a_later_report_keeps_the_parts_that_it_omits(first, last, expected):
    reader = read(sse({"usage": first}) * 2 + sse({"usage": last | {"output_tokens": 9}}))
    assert counts(reader) == expected
    assert (len(reader.report_texts), reader.has_other_model, reader.was_scanned) == (2, False, False)


@pytest.mark.parametrize(("output", "unreported"), [(0, 4), (4, 4), (5, 4), (6, 1)])
def test_only_a_higher_running_total_covers_the_text_before_it(output, unreported):
    word = sse({"choices": [{"delta": {"content": "word"}}]})
    first, second = [sse({"usage": {"prompt_tokens": 9, "completion_tokens": n}}) for n in (5, output)]
    assert read(first + word * 3 + second + word, [], 4).unreported == unreported


@pytest.mark.parametrize(
    ("reported", "usd"),
    [
        ({}, None),
        ({"cost": 0, "estimated_cost": 1}, 0),
        ({"estimated_cost": 1}, 1),
    ],
)
def test_the_cost_that_an_api_reports(reported, usd):
    assert read(json.dumps({"usage": reported}).encode()).reported_usd == usd


@pytest.mark.parametrize(
    ("known", "own", "external"),
    [
        ({}, False, True),
        ({"is_priced_upstream": True}, True, True),
        ({"is_priced_upstream": True, "is_free_upstream": True}, False, False),
        ({"is_free_upstream": True, "reported_usd": 0.1}, True, True),
    ],
)
def test_whose_answer_is_paid(known, own, external):
    reader = UsageReader()
    for name, value in known.items():
        setattr(reader, name, value)
    assert (reader.is_paid(False), reader.is_paid(True)) == (own, external)


@pytest.mark.parametrize(
    ("data", "has_begun", "is_object"),
    [(b" \n", False, False), (b": ping\n\n", False, False), (b" {", True, True), (b"~", True, False)],
)
def test_when_an_answer_has_begun(data, has_begun, is_object):
    reader = read(data)
    assert (reader.has_begun, reader.is_object) == (has_begun, is_object)


@pytest.mark.parametrize("newline", [b"\n", b"\r\n", b"\r"])
def test_a_stream_may_be_read_byte_by_byte(newline):
    data = b"".join(EVENTS[:2]) + b'event: error\nid: 1\n: ping\ndata: {"error": "dead"}\n\n' + EVENTS[2]
    reader = read(data.replace(b"\n", newline), range(2 * len(data)), 4)
    assert (reader.tokens, reader.error, reader.is_done) == ((7, 5), b'{"error": "dead"}', True)


@pytest.mark.parametrize(("size", "was_scanned"), [(2**20, False), (2**20 + 1, True)])
def test_a_body_over_one_mebibyte_is_only_scanned(size, was_scanned):
    reader = read_answer((b'{%b,"a":"' % USAGE).ljust(size - 2, b"x") + b'"}')
    assert (reader.tokens, reader.was_scanned) == ((7, 5), was_scanned)
    assert json.loads(reader.report_texts[0])["usage"]["total_tokens"] == 12


def test_a_scanned_event_counts_as_soon_as_its_line_ends():
    reader = UsageReader()
    for piece in (b'data: {%b,"a":"%b' % (USAGE, b"x" * 2**20), b'"}\n\n'):
        reader.observe(piece, False)
    reader.catch_up()
    assert reader.tokens == (7, 5)


@pytest.mark.parametrize("field", [b"", b"data", b"id", b"event", b"error"])
def test_the_word_error_is_a_failure_only_in_its_own_fields(field):
    assert read(field + b": error\n\n").has_failed is (field in (b"event", b"error"))


def test_a_long_stream_is_read_as_it_passes_and_later_text_does_not_undo_its_error():
    reader = UsageReader()
    for piece in (sse({"error": "dead"}), sse({"choices": [{"text": "no error"}]})):
        reader.observe(piece + EVENTS[0] * 200, False)
        assert reader.error == b'{"error": "dead"}'
