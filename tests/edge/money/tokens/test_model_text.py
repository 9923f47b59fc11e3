"""Estimates count text, and nothing else."""

import json

import pytest

from edge.money.tokens.model_text import body_tokens, event_bytes, message_parts, text_tokens
from edge.money.tokens.usage_fields import read_event

DATA = "A" * 1000
URL = f"data:image/png;base64,{DATA}"
IMAGE = {"type": "image", "source": {"type": "base64", "media_type": "image/png", "data": DATA}}


@pytest.mark.parametrize(
    ("part", "size"),
    [
        ({"type": "image_url", "image_url": {"url": URL}}, 0),
        ({"type": "input_audio", "input_audio": {"data": DATA, "format": "wav"}}, 0),
        ({"type": "file", "file": {"file_data": URL}}, 0),
        ({"type": "input_file", "file_data": URL}, 0),
        ({"type": "image_generation_call", "result": DATA}, 0),
        ({"type": "computer_call_output", "output": {"type": "computer_screenshot", "image_url": URL}}, 0),
        ({"type": "reasoning", "encrypted_content": DATA}, 0),
        ({"type": "thinking", "thinking": "hm", "signature": DATA}, 2),
        ({"type": "tool_result", "content": [IMAGE, {"type": "text", "text": "é"}]}, 2),
        ({"type": "document", "source": {"type": "text", "data": DATA}}, 1000),
        ({"type": "text", "text": URL}, len(URL)),
        ({"type": "tool_use", "id": "1", "name": "f", "input": {"data": DATA}}, 1005),
        ({"role": DATA}, 1000),
        ({"type": "text", "text": "hi", "cache_control": {"type": "ephemeral"}, "id": DATA}, 2),
        ({"type": "function_call_output", "id": "1", "name": "f", "output": [IMAGE], "content": [IMAGE]}, 1),
        ({"type": "batch", "id": "1", "input": [IMAGE]}, 0),
        ({"type": "video", "data": DATA}, 0),
    ],
    ids=lambda value: value.get("type", "role") if isinstance(value, dict) else "",
)
def test_media_is_told_from_text_by_its_place(part, size) -> None:
    assert text_tokens({"messages": [{"role": "user", "content": [part]}]}, 1) == size
    assert text_tokens({"input": [part], "metadata": {"note": DATA}}, 1) == size


def test_a_schema_is_all_text_and_a_token_id_is_one_token() -> None:
    assert text_tokens({"tools": [{"image_url": DATA}]}, 1) == 1009
    assert text_tokens({"prompt": [[1, 2], [50_000]]}, 4) == 3


@pytest.mark.parametrize(
    ("event", "size"),
    [
        ({"choices": [{"delta": {"content": "ab"}}, {"delta": {"reasoning_content": "cde"}}]}, 5),
        ({"choices": [{"delta": {"tool_calls": [{"id": "1", "function": {"arguments": "{}"}}]}}]}, 2),
        ({"choices": [{"delta": {"audio": {"data": DATA, "transcript": "hi"}}}]}, 2),
        ({"choices": [{"delta": {"content": "ab"}, "logprobs": {"content": [float("-inf")]}}]}, 2),
        ({"choices": [{"text": "\ud83d"}]}, 3),
        ({"type": "response.audio.delta", "delta": DATA}, 0),
        ({"type": "response.output_text.done", "text": DATA}, 0),
        ({"type": "response.created", "response": {"metadata": {"text": DATA}}}, 0),
        ({"type": "content_block_delta", "delta": {"type": "input_json_delta", "partial_json": "{"}}, 1),
        ({"type": "content_block_delta", "delta": {"type": "signature_delta", "signature": DATA}}, 0),
        ({"content": "llama.cpp"}, 9),
        ({"choices": [{"delta": {"content": "ab", "reasoning_content": "cde"}}]}, 5),
    ],
)
def test_an_event_counts_its_new_text(event, size) -> None:
    assert event_bytes(read_event(json.dumps(event).encode())) == size


@pytest.mark.parametrize(
    ("body", "tokens"),
    [
        ({"choices": [{"message": {"content": "a word"}}]}, 2),
        ({"status": "completed", "output": [{"content": [{"text": "word"}]}]}, 1),
        ({"content": [{"type": "tool_use", "id": "1", "name": "f", "input": {"a": {"url": "abc"}}}]}, 2),
        ({"status": "queued", "output": []}, None),
        ({"data": [DATA]}, None),
        ([], None),
    ],
)
def test_a_body_counts_its_finished_output_rounded_up(body, tokens) -> None:
    assert body_tokens(body, 4) == tokens


def test_a_tool_calls_arguments_are_no_parts_of_a_message() -> None:
    call = {"type": "tool_use", "id": "1", "name": "f", "input": IMAGE}
    assert message_parts([{"content": [call, "text"]}]) == [{"content": [call, "text"]}, call]


@pytest.mark.parametrize(("reasoning", "size"), [("abcd", 4), ("efgh", 8)])
def test_reasoning_under_two_names_counts_once(reasoning, size):
    assert text_tokens({"reasoning": reasoning, "reasoning_content": "abcd"}, 1) == size


def test_mistrals_thinking_counts_only_its_text() -> None:
    part = {"type": "thinking", "thinking": [{"type": "text", "text": "word"}]}
    assert text_tokens({"content": [part]}, 1) == 4
