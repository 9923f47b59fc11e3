"""What a request may be billed for, by its structure. No gateway runs."""

import io
import json
import wave
from dataclasses import replace

import pytest

from edge.filters.metering.fields import count_of, decode_request, read_request, with_usage
from edge.filters.metering.media import most_units, subtitle_seconds, usual_units, with_media_parts
from edge.filters.metering.request_cost import RequestCost, read_form_cost, read_json_cost
from tests.edge.kit.metering import encoded, form

UNSEEN = {"may_fill_context": True, "has_media": True}
SEARCH = {"type": "web_search"}


def message(*parts):
    return {"messages": [{"role": "user", "content": list(parts)}]}


def stereo_wav(seconds):
    file = io.BytesIO()
    with wave.open(file, "wb") as wav:
        wav.setparams((2, 3, 8000, 0, "NONE", ""))
        wav.writeframes(bytes(48_000 * seconds))
    return file.getvalue()


def test_plain_text_has_no_further_cost():
    assert RequestCost() == RequestCost(0, False, False, False, 0, {}, 1, 0, 0, 0.0)


@pytest.mark.parametrize(
    ("asked", "tokens", "expected"),
    [
        (message({"type": "text", "text": "file_id", "id": "a", "audio": None}, {"text": "a"}), 500, {}),
        ({"tools": ["web_search", {"type": "function", "parameters": {"file_id": SEARCH}}]}, 500, {}),
        ({"plugins": [], "max_tool_calls": 50, "previous_response_id": None, "prompt": "a"}, 500, {}),
        (message({"type": "tool_use", "id": "1", "name": "f", "input": {"file": "a"}}), 500, {}),
        ({"input": [{"type": "reasoning", "encrypted_content": "abc"}]}, 500, {}),
        ({"n": 2, "best_of": 3}, 500, {"choices": 3}),
        ({"service_tier": "flex", "speed": 1.5}, 500, {"tier": {"service_tier": "flex"}}),
        ({"speed": "x" * 99}, 500, {"tier": {"speed": "x" * 32}}),
        ({"input": "héllo"}, 500, {"characters": 5}),
        ({"modalities": ["text", "audio"]}, 500, {"wants_audio": True}),
        ({"query": "x" * 100, "documents": ["a", "b", "c"]}, 650, {}),
        ({"images": ["a", "b"]}, 100_500, {"has_media": True}),
        (message({"image_url": {"url": "x" * 200}}), 50_400, {"has_media": True}),
        (message({"type": "image", "source": {"data": "x" * 200}}), 50_400, {"has_media": True}),
        (message(*[{"type": "input_image", "file_id": "a"}] * 2), 100_500, {"has_media": True}),
        (message({"type": "document"}), 500, UNSEEN),
        (message({"type": "input_file", "file_id": "a"}), 500, UNSEEN),
        ({"input": [{"id": "a"}]}, 500, UNSEEN),
        ({"prompt": {"id": "a"}}, 500, UNSEEN),
        ({"previous_response_id": "a"}, 500, UNSEEN),
        ({"web_search_options": {}}, 60_500, {"hosted_calls": 10}),
        (
            {"tools": [SEARCH | {"max_uses": 2}, {"type": "web_search_20250305", "max_uses": 15}]},
            150_500,
            {"hosted_calls": 25},
        ),
        ({"tools": [SEARCH], "max_tool_calls": 5000}, 6_000_500, {"hosted_calls": 1000}),
    ],
)
def test_a_json_request_of_1001_bytes(asked, tokens, expected):
    assert read_json_cost(asked, 1001) == RequestCost(tokens, **expected)


@pytest.mark.parametrize(
    ("body", "expected"),
    [
        pytest.param(form(file=stereo_wav(2)), {"audio_seconds": 2 + 44 / 48_000}, id="a WAV file and its header"),
        pytest.param(form(file=bytes(40_000)), {"audio_seconds": 2.5}, id="another format at 128 kbit/s"),
        pytest.param(form(file=b""), {}, id="an empty file"),
        pytest.param(form(image=b"a", mask=b"a"), {"most_prompt_tokens": 100_000}, id="images"),
        pytest.param(form(n=b"3", seed=b"77777", chunks=b"88"), {"choices": 3, "most_prompt_tokens": 3}, id="numbers"),
        pytest.param(form(n=b"many"), {"most_prompt_tokens": 2}, id="no number"),
        pytest.param(form(n=b"9" * 33), {"most_prompt_tokens": 16}, id="too long a number"),
        pytest.param(b"broken", {"may_fill_context": True}, id="no form"),
    ],
)  # fmt: skip
def test_an_upload(body, expected):
    plain = RequestCost(has_media=True, upload_bytes=len(body))
    assert read_form_cost(b"multipart/form-data; boundary=x", body) == replace(plain, **expected)


def heard(seconds):
    return {"audio_seconds": seconds, "input_tokens": 17 * seconds, "output_tokens": 4 * seconds}


@pytest.mark.parametrize(
    ("path", "cost", "usual", "most"),
    [
        (b"/audio/speech", RequestCost(characters=11), {"output_tokens": 16}, {"input_characters": 11, "output_tokens": 2000}),
        (b"/audio/speech", RequestCost(characters=1000), {"output_tokens": 1400}, {"input_characters": 1000, "output_tokens": 5600}),
        (b"/audio/translations", RequestCost(audio_seconds=60.0), heard(60), heard(3600)),
        (b"/audio/transcriptions", RequestCost(upload_bytes=3_000_000), heard(0), heard(4000)),
        (b"/images/edits", RequestCost(choices=3), {"output_tokens": 3 * 4160}, {"output_tokens": 75_000}),
    ],
)  # fmt: skip
def test_the_estimate_and_the_bound_for_media(path, cost, usual, most):
    assert (usual_units(path, cost), most_units(path, cost)) == (usual, most)


@pytest.mark.parametrize(
    ("path", "reported", "implied"),
    [
        (b"/completions", {}, {}),
        (b"/audio/speech", {}, {"input_characters": 5, "output_audio_tokens": 20}),
        (b"/images/edits", {}, {"output_image_tokens": 20}),
        (b"/images/edits", {"output_text_tokens": 3}, {"output_image_tokens": 17}),
        (b"/audio/translations", {"audio_seconds": 3}, {"input_audio_tokens": 10, "input_audio_seconds": 3}),
        (b"/audio/translations", {"input_audio_tokens": 8}, {"audio_seconds": 0, "input_audio_seconds": 0}),
    ],
)
def test_what_a_route_implies(path, reported, implied):
    units = {"input_tokens": 10, "output_tokens": 20} | reported
    assert with_media_parts(units, path, RequestCost(characters=5)) == units | implied


@pytest.mark.parametrize(
    ("text", "seconds"),
    [(b"hello", 0), (b"09:58.000 --> 10:09.000", 609), (b" --> 00:00:01,000\n" * 2 + b" --> 02:03:07,000", 7387)],
)  # fmt: skip
def test_subtitles_end_with_their_last_cue(text, seconds):
    assert subtitle_seconds(text) == seconds


@pytest.mark.parametrize(
    ("value", "count"), [(1, 1), (0, 0), (-1, 0), (True, 0), ("5", 0), (None, 0), (10**12, 10**9)]
)
def test_only_a_positive_whole_number_is_a_count(value, count):
    assert count_of(value) == count


@pytest.mark.parametrize(
    ("asked", "expected"),
    [
        pytest.param({"stream": False, "prompt": []}, (False, 0, 0, 1, 1), id="nothing"),
        pytest.param({"stream": 1, "n_cmpl": 3, "max_tokens": 9}, (True, 0, 9, 1, 3), id="loose settings"),
        pytest.param({"prompt": [5, 6, 7]}, (False, 3, 0, 1, 1), id="one prompt of token IDs"),
        pytest.param({"prompt": ["word"] * 3}, (False, 3, 0, 3, 1), id="three prompts"),
        pytest.param(b"not JSON!", (False, 3, 0, 1, 1), id="not JSON"),
        pytest.param(b'{"a":[%b0]}' % (b"[]," * 99_998), (False, 1, 0, 1, 1), id="100,000 containers"),
        pytest.param(b'{"n":3,"prompt":[%b0]}' % (b"[]," * 99_999), (False, 75_005, 0, 2, 3), id="more go by size"),
        pytest.param(b'{"prompt":{},"a":[%b0]}' % (b"0," * 500_000), (False, 250_006, 0, 1, 1), id="so do too many values"),
    ],
)  # fmt: skip
def test_the_stream_input_limit_prompts_and_choices(asked, expected):
    body = encoded(asked)
    assert read_request(decode_request(body), body, 4) == expected


@pytest.mark.parametrize("options", [None, {}, {"include_usage": False, "other": 1}])
def test_a_stream_is_asked_for_its_usage_once(options):
    asked = with_usage(encoded({"n": 2, "stream_options": options}))
    assert json.loads(asked) == {"n": 2, "stream_options": (options or {}) | {"include_usage": True}}
    assert with_usage(asked) is None


def test_brackets_in_a_long_text_do_not_make_a_request_dense():
    _, is_whole = decode_request(encoded({"input": "[" * 300_000}))
    assert is_whole
