"""The official OpenAI and Anthropic clients reach a real model through an edge and a provider gateway."""

import asyncio
import subprocess
from functools import partial

import anthropic
import httpx
import openai
import pytest

from tests.edge.kit.short_form_gateway import Office, prompts
from tests.edge.kit.two_hops import TwoHops
from tests.kind import fetch
from tests.kit.eventually import eventually
from tests.kit.ports import free_port
from tests.real.llama_cpp import LlamaCpp, is_healthy

pytestmark = pytest.mark.llama

QUESTION = [{"role": "user", "content": "What is the capital of France?"}]
CHAT = {"model": "shared-model", "messages": QUESTION, "temperature": 0, "max_tokens": 12}


@pytest.fixture
async def grid(tmp_path, llama_cpp):
    paths = ("/v1/chat/completions", "/v1/responses", "/v1/messages")
    async with TwoHops(tmp_path) as hops:
        for _ in range(2):
            await hops.add_gateway(llama_cpp.port, paths=paths, token=llama_cpp.token)
        await hops.start_edge(first=[{"filter": "access_log"}], route=hops.affinity())
        yield hops


@pytest.fixture
async def client(grid):
    async with openai.AsyncOpenAI(
        base_url=f"{grid.edge.url()}/v1", api_key="key-of-acme", max_retries=0
    ) as sdk:
        yield sdk


@pytest.mark.long
async def test_chat_survives_the_loss_of_a_provider_gateway(grid, client):
    assert [model.id async for model in client.models.list()] == ["shared-model"]
    whole = await client.chat.completions.create(**CHAT)
    assert "Paris" in whole.choices[0].message.content

    await grid.providers[0].server.stop(0)
    stream = await client.chat.completions.create(**CHAT, stream=True, stream_options={"include_usage": True})
    *chunks, last = [chunk async for chunk in stream]
    assert "Paris" in "".join(chunk.choices[0].delta.content or "" for chunk in chunks)

    _, before, after = await grid.access_log(3)
    assert (before["cluster"], after["cluster"]) == ("site-0", "site-1")
    assert tokens(before) == (whole.usage.prompt_tokens, whole.usage.completion_tokens)
    assert tokens(after) == (last.usage.prompt_tokens, last.usage.completion_tokens)


async def test_a_responses_stream_is_delivered_and_counted(grid, client):
    stream = await client.responses.create(
        model="shared-model", input=QUESTION, temperature=0, max_output_tokens=12, stream=True
    )
    first, *_, last = [event async for event in stream]
    assert "Paris" in last.response.output_text
    assert first.response.id == last.response.id
    assert last.response.id.startswith("resp_g1_")
    (line,) = await grid.access_log(1)
    assert tokens(line) == (last.response.usage.input_tokens, last.response.usage.output_tokens)


async def test_the_anthropic_client_streams_a_message(grid):
    async with (
        anthropic.AsyncAnthropic(base_url=grid.edge.url(), api_key="key-of-acme", max_retries=0) as sdk,
        sdk.messages.stream(
            model="shared-model", messages=QUESTION, max_tokens=12, extra_body={"temperature": 0}
        ) as stream,
    ):
        message = await stream.get_final_message()
    assert "Paris" in message.content[0].text
    (line,) = await grid.access_log(1)
    prompt = message.usage.input_tokens + (message.usage.cache_read_input_tokens or 0)
    assert tokens(line) == (prompt, message.usage.output_tokens)


async def test_the_engines_own_error_reaches_the_client(client):
    with pytest.raises(openai.BadRequestError, match="context size"):
        await client.chat.completions.create(**CHAT | {"messages": QUESTION * 300})


def tokens(line):
    return line["tokens_in"], line["tokens_out"]


@pytest.fixture
def router(tmp_path, llama_cpp):
    """llama.cpp in router mode, which lists the model `llama` and has not loaded it."""
    (tmp_path / "models").mkdir()
    (tmp_path / "models/llama.gguf").symlink_to(fetch.model())
    server = LlamaCpp(free_port())
    flags = ["--port", str(server.port), "--models-dir", tmp_path / "models", "--no-models-autoload"]
    with subprocess.Popen([fetch.llama_server(), *flags], env={"HOME": str(tmp_path)}) as process:
        try:
            eventually(lambda: is_healthy(server))
            yield server
        finally:
            process.terminate()  # so that it stops the models that it has loaded


async def test_a_server_whose_model_is_not_loaded_loses_its_traffic(tmp_path, router):
    async with Office(tmp_path) as office, asyncio.timeout(30):
        office.model["servers"] = [router.url]
        paid = await office.add_fallback()
        await office.start()
        assert b"not loaded" in (await office.ask()).body
        while not prompts(paid):
            await office.ask()
        assert [(await office.ask()).status for _ in range(5)] == [200] * 5


async def set_loaded(router, *, is_loaded):
    action, state = ("load", "loaded") if is_loaded else ("unload", "unloaded")
    async with httpx.AsyncClient(base_url=router.url, trust_env=False, timeout=60) as client:
        (await client.post(f"/models/{action}", json={"model": "llama"})).raise_for_status()
    listed = partial(httpx.get, f"{router.url}/models", trust_env=False)
    await asyncio.to_thread(eventually, lambda: listed().json()["data"][0]["status"]["value"] == state)


@pytest.mark.long
async def test_a_slow_client_follows_a_model_that_is_unloaded_and_loaded_again(tmp_path, router):
    async with Office(tmp_path) as office:
        office.model["servers"] = [router.url]
        paid = await office.add_fallback()
        await office.start()
        await set_loaded(router, is_loaded=True)
        assert (await office.ask(max_tokens=1)).status == 200
        await set_loaded(router, is_loaded=False)
        assert [(await office.ask()).status for _ in range(3)] == [400] * 3
        office.pause_s = 12
        assert [(await office.ask("away")).status for _ in range(3)] == [200] * 3
        await set_loaded(router, is_loaded=True)
        assert (await office.ask(max_tokens=1)).status == 200
        office.pause_s = 0.5
        for _ in range(6):
            assert (await office.ask(messages="no list")).status == 400
            assert (await office.ask(path=b"/v1/embeddings", input="hi")).status == 501
        assert (await office.ask(max_tokens=1)).status == 200
    assert prompts(paid) == ["away"] * 3


async def test_a_prompt_that_is_too_long_goes_to_the_fallback(tmp_path, llama_cpp):
    async with Office(tmp_path) as office:
        (tmp_path / "token").write_text(llama_cpp.token)
        office.model["servers"] = [{"url": llama_cpp.url, "api_key_file": "token"}]
        paid = await office.add_fallback()
        await office.start(fallback_when_too_long=True)
        for path in (b"/v1/chat/completions", b"/v1/messages"):
            for stream in (False, True):
                assert (await office.ask("word " * 3000, path=path, stream=stream)).status == 200
        assert (await office.ask(max_tokens=1, stream=True)).status == 200
    assert prompts(paid) == ["word " * 3000] * 4
