"""`fallback_when_too_long`, with the errors of llama.cpp 9222, vLLM 0.36 and SGLang 1.0."""

import pytest

from edge.routing.health.error_text import says_prompt_is_too_long
from tests.edge.kit.model_servers import STREAM_END, STREAM_HEAD, chunk, error, refusal
from tests.edge.kit.short_form_gateway import EACH_PACE, Office, in_virtual_time, prompts
from tests.kit.backends import OK, backend

LLAMA_CPP = "request (3630 tokens) exceeds the available context size (2048 tokens), try increasing it"
ON = {"fallback_when_too_long": True}


@pytest.mark.parametrize(
    ("message", "is_too_long"),
    [
        (LLAMA_CPP, True),
        ("This model's maximum context length is 4096 tokens. However, your prompt contains", True),
        ("The decoder prompt (length 5000) is longer than the maximum model length of 4096.", True),
        ("The engine prompt length 5000 exceeds the max_model_len 4096. Please reduce prompt.", True),
        ("Input length (5000) exceeds model's maximum context length (4096).", True),
        ("The prompt (total length 5000) is too long to fit into the model (context length 4096).", True),
        ("The input (5000 tokens) is longer than the model's context length (4096 tokens).", True),
        ("Requested token count exceeds the model's maximum context length of 4096 tokens.", True),
        ("Input length (5000 tokens) exceeds the maximum allowed length (4090 tokens).", True),
        ("Multimodal prompt is too long after expanding multimodal tokens.", True),
        ("max_tokens=9000 cannot be greater than max_model_len=4096.", False),
        ("The tool's name is too long", False),
    ],
)
def test_which_errors_are_about_the_context(message, is_too_long):
    assert says_prompt_is_too_long(message.encode(), b"{}") is is_too_long
    assert not says_prompt_is_too_long(message.encode(), message.encode())  # an echo


@pytest.mark.slow
@pytest.mark.parametrize(
    ("settings", "stream", "has_larger", "status", "paid_for"),
    [
        pytest.param({}, False, False, 400, 0, id="off by default"),
        pytest.param(ON, False, False, 200, 6, id="a 400"),
        pytest.param(ON, True, False, 200, 6, id="an error event"),
        pytest.param(ON, False, True, 200, 0, id="a larger server comes first"),
        pytest.param(ON | {"usd_per_day": 0}, False, False, 400, 0, id="no budget"),
    ],
)
@EACH_PACE
@in_virtual_time
async def test_only_the_long_prompts_move(
    tmp_path, caplog, pause_s, settings, stream, has_larger, status, paid_for
):
    refused = STREAM_HEAD + chunk(error(400, LLAMA_CPP)) + STREAM_END if stream else refusal(400, LLAMA_CPP)

    async def answer(request, wire):
        await wire.send(refused if b"long" in request.body else OK)

    async with backend(answer) as small, Office(tmp_path, pause_s) as office:
        office.model["servers"] = [f"http://127.0.0.1:{small.port}"]
        if has_larger:
            await office.add()
        paid = await office.add_fallback(spending={"input_price": 1, "output_price": 1})
        await office.start(**settings)
        assert [(await office.ask("long", stream=stream)).status for _ in range(6)] == [status] * 6
        assert (await office.ask("short")).status == 200
    assert prompts(paid) == ["long"] * paid_for
    assert "server state" not in caplog.messages


@pytest.mark.slow
@pytest.mark.parametrize("stream", [False, True], ids=["a 400", "an error event"])
@pytest.mark.parametrize("trouble", ["capped", "stopped", "loading", "wrong key"])
@in_virtual_time
async def test_the_client_gets_the_first_error_if_the_fallback_takes_nothing(tmp_path, trouble, stream):
    refused = STREAM_HEAD + chunk(error(400, LLAMA_CPP)) + STREAM_END if stream else refusal(400, LLAMA_CPP)
    async with backend(lambda _, wire: wire.send(refused)) as small, Office(tmp_path) as office:
        office.model["servers"] = [f"http://127.0.0.1:{small.port}"]
        cap = 0 if trouble == "capped" else 10
        paid = await office.add_fallback(spending={"input_price": 1, "output_price": 1, "usd_per_day": cap})
        await office.start(**ON)
        if trouble != "capped":
            await paid.fall_ill(trouble)
        for _ in range(3):
            reply = await office.ask("long", stream=stream)
            assert (reply.status, LLAMA_CPP.encode() in reply.body) == (200 if stream else 400, True)
