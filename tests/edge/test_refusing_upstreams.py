"""A refusal that every request gets is the upstream's fault, and one that a client causes is not."""

import asyncio

import pytest

from edge.key_store import create_key
from tests.kit.backends import OK, backend
from tests.kit.offices import Office, in_virtual_time, prompts
from tests.kit.two_hops import response

REFUSALS = {
    "a bad key": response(401, body=b'{"error": {"code": "invalid_api_key"}}'),
    "OpenRouter": response(402, body=b'{"error": {"message": "Insufficient credits."}}'),
    "Anthropic": response(400, body=b'{"error": {"message": "Your credit balance is too low."}}'),
    "OpenAI": response(429, body=b'{"error": {"code": "insufficient_quota"}}'),
    "Ollama with an unknown Host": response(403, body=b""),
}
each_refusal = pytest.mark.parametrize("refusal", REFUSALS.values(), ids=REFUSALS)


async def start(office, answer):
    server = await office.enter_async_context(backend(answer))
    office.model["servers"] = [f"http://127.0.0.1:{server.port}"]
    paid = await office.add_fallback()
    await office.start()
    return server, paid


@each_refusal
@in_virtual_time
async def test_an_upstream_that_refuses_everything_is_avoided_until_it_answers(tmp_path, caplog, refusal):
    async with Office(tmp_path) as office:
        server, paid = await start(office, refusal)
        statuses = [(await office.ask()).status for _ in range(10)]
        server.answer = lambda _, wire: wire.send(OK)
        await asyncio.sleep(10)
        assert (await office.ask("later")).status == 200
    assert statuses[5:] == [200] * 5
    assert "later" not in prompts(paid)
    assert "failing" in [record.state for record in caplog.records if record.msg == "server state"]


@each_refusal
@in_virtual_time
async def test_one_clients_header_takes_no_server_out_of_service(tmp_path, refusal):
    async def answer(request, wire):
        await wire.send(refusal if b"anthropic-beta" in request.fields else OK)

    async with Office(tmp_path) as office:
        bob = create_key(tmp_path / "keys.json", "bob")
        _, paid = await start(office, answer)
        for _ in range(8):
            assert (await office.ask("hi", b"Anthropic-Beta: not-granted")).status >= 400
        assert (await office.ask(key=bob)).status == 200
    assert prompts(paid) == []


@in_virtual_time
async def test_a_server_never_sees_the_clients_origin(tmp_path):
    async with Office(tmp_path) as office:
        server, _ = await start(office, OK)
        await office.ask("hi", b"Origin: chrome-extension://abc")
    assert b"origin" not in server.received[0].fields
