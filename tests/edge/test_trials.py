"""No client pays with an error for finding out whether a server still refuses."""

import asyncio
from collections import Counter

import pytest

from edge.keys.key_store import create_key
from edge.wire.errors import error_body
from tests.edge.kit.model_servers import refusal
from tests.edge.kit.short_form_gateway import Office, in_virtual_time, prompts
from tests.edge.kit.two_hops import response
from tests.kit.backends import OK, backend

pytestmark = pytest.mark.slow

CHAT = b"/v1/chat/completions"
MESSAGES = b"/v1/messages"
SPEECH = b"/v1/audio/speech"
EMBEDDINGS = b"/v1/embeddings"
UNLOADED = refusal(400, "model is not loaded")
PRICED = {"spending": {"input_price": 1, "output_price": 1}}
UNPROBED = PRICED | {"drop_params": ["max_tokens"]}  # a paid probe is never sent without its limit
PACES = pytest.mark.parametrize("pause_s", [0.5, pytest.param(60, marks=pytest.mark.long)])


async def add(office, answer, **settings):
    server = await office.enter_async_context(backend(answer))
    office.model["servers"].append({"url": f"http://127.0.0.1:{server.port}", **settings})
    return server


@pytest.mark.parametrize("tenants", [pytest.param(1, marks=pytest.mark.long), 2])
@pytest.mark.parametrize(
    ("refused", "settings"),
    [
        pytest.param(UNLOADED, {}, id="an own server"),
        pytest.param(refusal(402, "Insufficient credits."), PRICED, id="a paid API"),
        pytest.param(UNLOADED, PRICED, id="an own server with a price", marks=pytest.mark.long),
        pytest.param(refusal(503, "Loading model"), PRICED, id="loading", marks=pytest.mark.long),
    ],
)
@PACES
@in_virtual_time
async def test_rare_requests_reach_the_fallback_until_the_repair(
    tmp_path, pause_s, refused, settings, tenants
):
    async with Office(tmp_path) as office:
        keys = [office.key, create_key(tmp_path / "keys.json", "bob")]
        server = await add(office, refused, **settings)
        paid = await office.add_fallback()
        await office.start()
        statuses = []
        for count, wait_s in enumerate([pause_s] * 6 + [15, 90]):
            await asyncio.sleep(wait_s)
            statuses.append((await office.ask(key=keys[count % tenants])).status)
        server.answer = lambda _, wire: wire.send(OK)
        await asyncio.sleep(11)
        statuses.append((await office.ask("repaired")).status)
    assert statuses[6:] == [200] * 3
    assert "repaired" not in prompts(paid)
    agents = {request.fields.get(b"user-agent") for request in server.received}
    assert b"praxis-edge-probe" in agents


@PACES
@pytest.mark.parametrize("refused", [UNLOADED, refusal(404, "Not Found")], ids=["400", "404"])
@in_virtual_time
async def test_only_the_route_that_stopped_working_loses_its_traffic(tmp_path, pause_s, refused):
    async with Office(tmp_path, pause_s) as office:
        server = await add(office, OK)
        paid = await office.add_fallback()
        await office.start()
        await office.ask()
        server.answer = lambda request, wire: wire.send(OK if EMBEDDINGS in request.line else refused)
        for _ in range(6):
            assert (await office.ask("embed", path=EMBEDDINGS)).status == 200
            await office.ask("chat")
    assert prompts(paid) == ["chat"] * 3


@PACES
@pytest.mark.parametrize("repaired", [CHAT, MESSAGES])
@in_virtual_time
async def test_two_routes_that_refuse_in_their_own_words_leave_and_return_apart(tmp_path, pause_s, repaired):
    refusals = {}

    async def answer(request, wire):
        await wire.send(refusals.get(request.line.split()[1], OK))

    async def statuses(rounds):
        return [(await office.ask(path.decode(), path=path)).status for path in [CHAT, MESSAGES] * rounds]

    async with Office(tmp_path, pause_s) as office:
        await add(office, answer)
        paid = await office.add_fallback()
        await office.start()
        await statuses(1)
        refusals |= {CHAT: UNLOADED, MESSAGES: refusal(400, "No models loaded.")}
        await statuses(3)
        assert await statuses(3) == [200] * 6
        del refusals[repaired]
        await asyncio.sleep(10)
        assert await statuses(2) == [200] * 4
    assert sorted(Counter(prompts(paid)).values()) == [3, 5]
    assert prompts(paid).count(repaired.decode()) == 3


@PACES
@pytest.mark.parametrize(("has_worked", "tenants", "paid_for"), [(True, 2, 3), (True, 1, 0), (False, 2, 0)])
@in_virtual_time
async def test_a_route_without_probes_leaves_if_it_worked_and_refuses_two_tenants(
    tmp_path, pause_s, has_worked, tenants, paid_for
):
    async with Office(tmp_path, pause_s) as office:
        keys = [office.key, create_key(tmp_path / "keys.json", "bob")]
        server = await add(office, OK)
        paid = await office.add_fallback()
        await office.start()
        if has_worked:
            await office.ask(path=SPEECH)
        server.answer = lambda _, wire: wire.send(refusal(400, "No voice is installed."))
        for count in range(8):
            await office.ask(key=keys[count % tenants], path=SPEECH)
        server.answer = lambda _, wire: wire.send(OK)
        await asyncio.sleep(6)
        await office.ask("repaired", path=SPEECH)
    assert prompts(paid) == ["hi"] * paid_for


@PACES
@pytest.mark.parametrize(("tenants", "paid_for"), [(1, 0), (2, 3)])
@in_virtual_time
async def test_a_paid_apis_unknown_words_need_two_tenants(tmp_path, pause_s, tenants, paid_for):
    async with Office(tmp_path, pause_s) as office:
        keys = [office.key, create_key(tmp_path / "keys.json", "bob")]
        await add(office, refusal(400, "Konto gesperrt."), **UNPROBED)
        paid = await office.add_fallback()
        await office.start()
        for count in range(8):
            await office.ask(key=keys[count % tenants])
    assert len(prompts(paid)) == paid_for


@PACES
@in_virtual_time
async def test_without_another_server_the_client_gets_the_refusal(tmp_path, pause_s):
    async with Office(tmp_path, pause_s) as office:
        for _ in range(2):
            await add(office, refusal(402, "Insufficient credits."), **PRICED)
        await office.start()
        assert [(await office.ask()).status for _ in range(5)] == [402] * 5


LOST = response(502, body=error_body(502, "upstream_reset"))


@pytest.mark.parametrize(
    ("first", "then", "status"),
    [
        pytest.param(refusal(500, "Broken."), refusal(500, "Still broken."), 200, id="500 again"),
        pytest.param(refusal(502, "Bad gateway."), refusal(502, "Bad gateway."), 200, id="502 again"),
        pytest.param(refusal(500, "Broken."), refusal(502, "Bad gateway."), 502, id="another status"),
        pytest.param(refusal(504, "Too slow."), refusal(504, "Too slow."), 504, id="504 again"),
        pytest.param(refusal(502, "Bad gateway."), LOST, 502, id="a reset behind another gateway"),
    ],
)
@in_virtual_time
async def test_a_trial_moves_on_only_after_the_same_server_error(tmp_path, first, then, status):
    async with Office(tmp_path) as office:
        server = await add(office, first, **UNPROBED)
        paid = await office.add_fallback()
        await office.start()
        for _ in range(5):
            await office.ask()
        server.answer = lambda _, wire: wire.send(then)
        await asyncio.sleep(90)
        assert (await office.ask("trial")).status == status
    assert any(b"trial" in each.body for each in server.received)
    assert ("trial" in prompts(paid)) == (status == 200)
