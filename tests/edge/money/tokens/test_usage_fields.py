"""The cost and the failure that an answer reports, in the forms that vendors use."""

import json

import pytest

from edge.money.tokens.usage_fields import error_of, read_body, read_event, read_json, reported_usd, usage_of

UPSTREAM = {"cost_details": {"upstream_inference_cost": 2}}


@pytest.mark.parametrize(
    ("usage", "usd"),
    [
        pytest.param({"cost": 0.25} | UPSTREAM, 0.25, id="OpenRouter"),
        pytest.param({"cost": 0.25, "is_byok": False} | UPSTREAM, 0.25, id="with OpenRouter's key"),
        pytest.param({"cost": 0.25, "is_byok": True} | UPSTREAM, 2.25, id="with an own key"),
        pytest.param({"cost": 0.25, "is_byok": True}, None, id="only the fee"),
        pytest.param({"cost": {"total_cost": 0.5}}, 0.5, id="Perplexity"),
        pytest.param({"estimated_cost": 0.5}, 0.5, id="DeepInfra"),
        pytest.param({"cost_in_usd_ticks": 4_150_000_000}, 0.415, id="xAI"),
        ({"cost_in_usd_ticks": -1}, None),
        ({"cost_in_usd_ticks": 10**400}, None),
        ({"cost": 0}, 0),
        ({"cost": -0.5}, None),
        ({"cost": 1_000_000}, 1_000_000),
        ({"cost": 1_000_001}, None),
        ({"cost": True}, None),
        ({"cost": "1", "is_byok": True} | UPSTREAM, None),
    ],
)
def test_the_reported_cost(usage, usd):
    assert reported_usd(read_body(json.dumps({"usage": usage}).encode())) == usd


@pytest.mark.parametrize(
    ("count", "read"),
    [(b"0", 0), (b'"7"', 7), (b"7.0", 7), (b"-1", None), (b"1000000000", 10**9), (b"1000000001", None)],
)
def test_a_count_is_read_alike_from_whole_lenient_and_cut_json(count, read):
    usage = b'{"usage": {"input_tokens": %b}' % count
    texts = [usage + b"}", usage + b', "logprob": -Infinity}', usage + b', "cut']
    for text in [*texts, b'{"response": %b}}' % usage, b'{"message": %b}}' % usage]:
        for found in (read_body(text), usage_of(read_event(text))):
            assert (found and found.input_tokens) == read, text


def test_a_raw_newline_in_a_string_is_accepted():
    assert read_json(b'["a\nb"]') == ["a\nb"]


@pytest.mark.parametrize(
    ("answer", "said"),
    [
        ({"error": "no"}, {"error": "no"}),
        ([{}, {}, {"error": "no"}], {"error": "no"}),
        ({"response": {"error": "no"}}, {"error": "no"}),
        ({"choices": [1, {"error": "no"}]}, {"error": "no"}),
        ({"choices": [{"finish_reason": "error"}, {"finish_reason": "stop"}]}, {"error": None}),
        ({"type": "response.failed"}, {"error": None, "type": "response.failed"}),
        ({"object": "error", "code": 400, "message": "no"}, {"error": None, "code": 400, "message": "no"}),
        ({"object": "response", "error": None}, None),
        ({"choices": [{"finish_reason": "stop", "text": '{"error": "no"}'}]}, None),
        ([], None),
        ("error", None),
    ],
)
def test_only_the_structure_shows_a_failure(answer, said):
    text = json.dumps(answer).encode()
    assert json.loads(error_of(text) or "null") == said
    assert error_of(text[:-1]) == b""


def test_a_nested_count_in_quotes_is_read_from_lenient_json():
    text = b'{"response": {"usage": {"input_tokens": "7"}}, "logprob": %b}'
    assert read_event(text % b"-Infinity") == read_event(text % b"0")
