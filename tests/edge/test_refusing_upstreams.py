"""A refusal that every request gets is the upstream's fault, and one that a client causes is not."""

import asyncio

import pytest

from edge.keys.key_store import create_key
from tests.edge.kit.model_servers import STREAM_END, STREAM_HEAD, chunk
from tests.edge.kit.short_form_gateway import Office, in_virtual_time, prompts
from tests.edge.kit.two_hops import response
from tests.kit.backends import OK, backend

pytestmark = pytest.mark.slow

REFUSALS = {
    "a bad key": response(401, body=b'{"error": {"code": "invalid_api_key"}}'),
    "OpenRouter": response(402, body=b'{"error": {"message": "Insufficient credits."}}'),
    "Anthropic": response(400, body=b'{"error": {"message": "Your credit balance is too low."}}'),
    "OpenAI": response(429, body=b'{"error": {"code": "insufficient_quota"}}'),
    "Ollama with an unknown Host": response(403, body=b""),
}
each_refusal = pytest.mark.parametrize("refusal", REFUSALS.values(), ids=REFUSALS)


@pytest.fixture(params=[0, pytest.param(60, marks=pytest.mark.long)], ids=["busy", "one a minute"])
def pause_s(request):
    return request.param


async def start(office, answer):
    server = await office.enter_async_context(backend(answer))
    office.model["servers"] = [f"http://127.0.0.1:{server.port}"]
    paid = await office.add_fallback()
    await office.start()
    return server, paid


@each_refusal
@in_virtual_time
async def test_an_upstream_that_refuses_everything_is_avoided_until_it_answers(
    tmp_path, pause_s, caplog, refusal
):
    async with Office(tmp_path, pause_s) as office:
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
async def test_one_clients_header_takes_no_server_out_of_service(tmp_path, pause_s, refusal):
    async def answer(request, wire):
        await wire.send(refusal if b"anthropic-beta" in request.fields else OK)

    async with Office(tmp_path, pause_s) as office:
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


COMMENT = b"6\r\n: hi\n\n\r\n"
LATE_ERROR = chunk({"id": "1", "error": {"code": 502}, "choices": [{"finish_reason": "error"}]})
UNKNOWN_WORDS = {
    "429": [response(429, body=b'[{"error": {"message": "Your project is past its monthly cap."}}]')],
    "400": [response(400, body=b'{"error": {"message": "Your location is not supported."}}')],
    "400 in German": [response(400, body=b'{"error": {"message": "Konto gesperrt."}}')],
    "a wrong URL": [response(404, body=b'{"detail": "Not Found"}')],
    "busy for ever": [response(503, body=b"server busy")],
    "an error as the body": [response(200, body=b'{"id": "1", "error": {"code": 502}}')],
    "an error after a comment": [STREAM_HEAD + COMMENT, LATE_ERROR + STREAM_END],
    "an error after a good start": [STREAM_HEAD + chunk({"type": "response.created"}), LATE_ERROR + STREAM_END],
}  # fmt: skip


@pytest.mark.parametrize(
    ("delay_s", "tenants"),
    [
        pytest.param(0.01, 1, id="one at a time from one tenant"),
        pytest.param(0.01, 2, id="one at a time from two tenants", marks=pytest.mark.long),
        pytest.param(0.5, 1, id="overlapping from one tenant", marks=pytest.mark.long),
        pytest.param(0.5, 2, id="overlapping from two tenants"),
    ],
)
@pytest.mark.parametrize("pieces", UNKNOWN_WORDS.values(), ids=UNKNOWN_WORDS)
@in_virtual_time
async def test_a_server_that_refuses_everything_is_failing_in_any_words(
    tmp_path, pause_s, pieces, delay_s, tenants
):
    async def answer(_, wire):
        for piece in pieces:
            await asyncio.sleep(delay_s / len(pieces))
            await wire.send(piece)

    async with Office(tmp_path, pause_s) as office:
        keys = [office.key, create_key(tmp_path / "keys.json", "bob")]
        server, paid = await start(office, answer)
        asks = []
        for count in range(40):
            asks.append(office.later(key=keys[count % tenants]))
            await asyncio.sleep(pause_s or 0.2)
        await asyncio.gather(*asks)
        assert len(prompts(paid)) >= 25
        server.answer = lambda _, wire: wire.send(OK)
        await asyncio.sleep(11)
        await office.ask("later")
    assert "later" not in prompts(paid)


@pytest.mark.parametrize("status", [429, 503])
@in_virtual_time
async def test_a_server_that_refuses_beside_one_long_request_is_only_busy(tmp_path, pause_s, status):
    async def answer(request, wire):
        if b"long" in request.body:
            await wire.until_closed()
        await wire.send(response(status, body=b"not now"))

    async with Office(tmp_path, pause_s) as office:
        _, paid = await start(office, answer)
        running = office.later("long")
        for _ in range(8 if pause_s else 30):  # within the long request's timeout
            await asyncio.sleep(0.5)
            assert (await office.ask()).status == status
        running.cancel()
    assert prompts(paid) == []


@pytest.mark.parametrize("path", [b"/v1/chat/completions", b"/v1/audio/speech"])
@pytest.mark.parametrize("status", [400, 404, 501])
@pytest.mark.parametrize("refuses_probes", [False, True])
@in_virtual_time
async def test_bad_requests_move_nobody(tmp_path, pause_s, refuses_probes, status, path):
    async def answer(request, wire):
        is_bad = b"bad" in request.body or (refuses_probes and b'"hi"' in request.body)
        await wire.send(response(status, body=b"This model has no such API.") if is_bad else OK)

    async with Office(tmp_path, pause_s) as office:
        bob = create_key(tmp_path / "keys.json", "bob")
        _, paid = await start(office, answer)
        for key in [office.key, bob] * 6:
            await office.ask("bad", key=key, path=path)
            await asyncio.sleep(0.5)
        assert (await office.ask("good", key=bob)).status == 200
    assert prompts(paid) == []


@pytest.mark.parametrize(
    ("earlier", "status"), [("bad", 422), ("good", 404)], ids=["the probe has passed", "the path has worked"]
)
@in_virtual_time
async def test_a_server_that_refuses_what_it_used_to_accept_is_failing(tmp_path, pause_s, earlier, status):
    async def answer(request, wire):
        await wire.send(response(400) if b"bad" in request.body else OK)

    async with Office(tmp_path, pause_s) as office:
        server, paid = await start(office, answer)
        for prompt in (earlier, "later"):
            for _ in range(6):
                await office.ask(prompt)
                await asyncio.sleep(0.5)
            server.answer = lambda _, wire: wire.send(response(status))
        server.answer = answer
        await asyncio.sleep(5)
        assert (await office.ask("repaired")).status == 200
    assert prompts(paid) == ["later"] * 3


@in_virtual_time
async def test_chat_requests_to_a_new_speech_server_move_nobody(tmp_path, pause_s):
    async def answer(request, wire):
        if b"/audio/speech" not in request.line:
            await wire.send(response(404))
        else:
            await wire.send(OK if b"good" in request.body else response(422))

    async with Office(tmp_path, pause_s) as office:
        _, paid = await start(office, answer)
        for _ in range(8):
            await office.ask()
            await asyncio.sleep(0.5)
        assert (await office.ask("good", path=b"/v1/audio/speech")).status == 200
    assert prompts(paid) == []


async def ask_in_turn(office, keys, prompt, times):
    statuses = []
    for count in range(times):
        statuses.append((await office.ask(prompt, key=keys[count % len(keys)])).status)
        await asyncio.sleep(0.5)
    return statuses


@pytest.mark.parametrize("status", [400, 405, 409, 422])
@pytest.mark.parametrize(("served", "asking"), [(0, 1), (0, 2), (2, 1), (2, 2)])
@in_virtual_time
async def test_a_server_without_its_model_loses_its_traffic(tmp_path, pause_s, status, served, asking):
    async def unloaded(request, wire):
        if b"/images/" in request.line:
            await wire.send(response(404))
        else:
            await wire.send(OK if request.line.startswith(b"GET") else response(status, body=b"not loaded"))

    async with Office(tmp_path, pause_s) as office:
        keys = [office.key, create_key(tmp_path / "keys.json", "bob")]
        server, paid = await start(office, OK)
        await ask_in_turn(office, keys, "earlier", served)
        server.answer = unloaded
        assert (await ask_in_turn(office, keys[:asking], "now", 15))[3:] == [200] * 12
        server.answer = lambda _, wire: wire.send(OK)
        await asyncio.sleep(10)
        await office.ask("later")
    assert "later" not in prompts(paid)


@pytest.mark.parametrize(
    ("accepts", "erring", "wait_s"),
    [
        pytest.param(lambda body: b'"hi"' in body and b"max_" not in body, 2, 0, id="it takes no limit"),
        pytest.param(lambda body: b'"documents"' in body, 1, 0, id="it has another API"),
        pytest.param(lambda _: False, 1, 0, id="only a client knows what it takes"),
        pytest.param(lambda _: False, 2, 6, id="and everybody has erred, so a client must refute that"),
    ],
)
@in_virtual_time
async def test_a_sound_server_with_one_wording_for_all_errors(tmp_path, pause_s, accepts, erring, wait_s):
    async def answer(request, wire):
        is_good = request.line.startswith(b"GET") or b"good" in request.body or accepts(request.body)
        await wire.send(OK if is_good else response(400, body=b"Bad request"))

    async with Office(tmp_path, pause_s) as office:
        keys = [office.key, create_key(tmp_path / "keys.json", "bob")]
        _, paid = await start(office, answer)
        await ask_in_turn(office, keys, "good", 2)
        await ask_in_turn(office, keys[:erring], "bad", 12)
        await asyncio.sleep(wait_s)
        assert await ask_in_turn(office, keys[::-1], "good", 4) == [200] * 4
    assert "good" not in prompts(paid)


@pytest.mark.parametrize(("is_sound", "paid_for"), [(True, 0), (False, 4)])
@in_virtual_time
async def test_a_second_tenant_tries_the_server_that_refused_the_first(tmp_path, pause_s, is_sound, paid_for):
    async def answer(request, wire):
        is_good = request.line.startswith(b"GET") or (is_sound and b"good" in request.body)
        await wire.send(OK if is_good else response(400, body=b"Bad request"))

    async with Office(tmp_path, pause_s) as office:
        bob = create_key(tmp_path / "keys.json", "bob")
        _, paid = await start(office, answer)
        await ask_in_turn(office, [office.key], "bad", 6)
        assert await ask_in_turn(office, [bob], "good", 4) == [200] * 4
    assert prompts(paid).count("good") == paid_for


KEY = b"sk-first/second"
ECHO = b'{"error": {"message": "Bad key %b."}}' % KEY
ECHOES = {
    "401": response(401, b"www-authenticate: " + KEY, body=ECHO),
    "escaped": response(400, body=ECHO.replace(b"/", b"\\/")),
    "a long page": response(500, body=b"x" * 9000 + b"Bad key " + KEY),
    "200": response(200, body=ECHO),
    "an event": STREAM_HEAD + chunk({"error": f"Bad key {KEY.decode()}"}) + STREAM_END,
}


@pytest.mark.parametrize("echo", ECHOES.values(), ids=ECHOES)
@in_virtual_time
async def test_an_error_never_shows_the_providers_key(tmp_path, echo):
    async def answer(_, wire):
        middle = echo.rindex(b"second")
        await wire.send(echo[:middle])
        await asyncio.sleep(0.1)
        await wire.send(echo[middle:])

    async with backend(answer) as api, Office(tmp_path) as office:
        (tmp_path / "api.key").write_bytes(KEY)
        office.model["servers"] = [{"url": f"http://127.0.0.1:{api.port}", "api_key_file": "api.key"}]
        await office.start()
        reply = await office.ask()
    assert reply.whole
    assert b"Bad key ***" in reply.body
    assert "sk-first" not in repr(reply)


@pytest.mark.parametrize(
    ("status", "words"),
    [(400, "project_closed"), (400, "my account is closed"), (404, "model x not found"), (404, "model x")],
)
@in_virtual_time
async def test_an_echo_of_the_clients_words_moves_nobody_on_a_route_without_probes(
    tmp_path, pause_s, status, words
):
    async with Office(tmp_path, pause_s) as office:
        bob = create_key(tmp_path / "keys.json", "bob")
        _, paid = await start(office, response(status, body=f"Voice '{words}' not found".encode()))
        for key in [office.key, bob] * 4:
            await office.ask(key=key, path=b"/v1/audio/speech", voice=words)
    assert prompts(paid) == []


@pytest.mark.parametrize(
    ("message", "voice", "paid_for"),
    [
        ("model is not loaded", "amy", 3),
        ("model 'llama' not found", "amy", 3),
        ("Voice model 'amy' not found", "amy", 0),
        ("The input is too long for this model", "amy", 0),
        ("model is not loaded: no such voice", "model is not loaded", 0),
    ],
)
@in_virtual_time
async def test_a_speech_server_is_believed_that_its_model_is_gone(
    tmp_path, pause_s, message, voice, paid_for
):
    async with Office(tmp_path, pause_s) as office:
        bob = create_key(tmp_path / "keys.json", "bob")
        _, paid = await start(office, response(400, body=b'{"error": {"message": "%b"}}' % message.encode()))
        for key in [office.key, bob] * 4:
            await office.ask(key=key, path=b"/v1/audio/speech", voice=voice)
    assert len(prompts(paid)) == paid_for
