"""A server checks a media request's input before its model, so that refusal does not prove a model."""

import asyncio
import json

import pytest

from grid.admin.status.probe import EdgeClient
from tests.kit.backends import backend


@pytest.mark.parametrize(
    ("status", "message", "is_failing"),
    [
        (404, "The model `llama-3.1` does not exist.", True),
        (404, 'model "m" not found, try pulling it first', True),
        (404, "The model `m` has been deprecated", True),
        (400, "The model `m` has been decommissioned and is no longer supported.", True),
        (400, "model is not loaded", True),
        (400, "/chat/completions: Invalid model name passed in model=m", True),
        (400, "Incorrect API key provided", True),
        (400, "Budget has been exceeded!", True),
        (404, "", False),
        (404, "Not Found", False),
        (405, "Method Not Allowed", False),
        (400, "The model does not support Chat Completions API", False),
        (404, "This is not a chat model and thus not supported in the v1/chat/completions endpoint.", False),
    ],
)
@pytest.mark.parametrize("is_flat", [False, True])
async def test_only_a_model_of_another_api_is_excused(status, message, is_failing, is_flat):
    async def answer(request, wire):
        lacks_input = list(json.loads(request.body)) == ["model"]
        code, text = (400, "Field required") if lacks_input else (status, message)
        body = json.dumps({"object": "error", "message": text} if is_flat else {"error": {"message": text}})
        await wire.send(f"HTTP/1.1 {code} No\r\nContent-Length: {len(body)}\r\n\r\n{body}".encode())

    async with backend(answer) as server:
        failure = await asyncio.to_thread(EdgeClient(f"http://127.0.0.1:{server.port}", "").failure, "m")
    assert failure.text.startswith(f"status {status}")
    assert (not failure.other_api) == is_failing
