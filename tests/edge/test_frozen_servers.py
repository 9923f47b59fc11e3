"""A frozen server loses its requests, a busy one keeps them, and the books show neither as work."""

# ruff: noqa: TID251 - a request ends with its gateway
import asyncio
import json
from contextlib import suppress

import pytest

from edge.config.problems import ConfigRejected
from edge.money.storage.usage_file import read_totals
from grid.contract.topology import TOPOLOGY_V1ALPHA1, Topology, Upstream, write_topology
from tests.edge.kit import raw_http
from tests.edge.kit.in_process_gateway import built, write
from tests.edge.kit.model_servers import HABITS, USAGE, ModelServer, now
from tests.edge.kit.short_form_gateway import Office, in_virtual_time, prompts
from tests.edge.kit.two_hops import CHAT, TwoHops

pytestmark = pytest.mark.slow

PRICES = {"input_price": 1, "output_price": 15}
"""A request without an output limit reserves about 1 USD."""


async def abandon(office, prompt="hi"):
    with suppress(TimeoutError):
        await asyncio.wait_for(office.ask(prompt), 1)


def booked(office, tenant="alice"):
    totals = read_totals(office.folder / "praxis.usage.db")
    return [
        (row.requests, row.input_tokens, row.output_tokens)
        for key, row in totals.items()
        if key.tenant == tenant
    ]


@pytest.mark.parametrize("alternative", ["a fallback", "a second server"])
@in_virtual_time
async def test_requests_at_a_frozen_server_end_and_are_not_sent_again(tmp_path, alternative):
    async with Office(tmp_path) as office:
        own = await office.add(freeze_check=True)
        await office.start()
        stream = office.later("work 100", stream=True)
        waiting = office.later("work 100")
        await asyncio.sleep(1)
        other = await (office.add_fallback() if alternative == "a fallback" else office.add())
        await office.reload()  # this also replaces the first server's cluster
        await own.fall_ill("frozen")
        await asyncio.sleep(13)
        for _ in range(4):
            assert (await office.ask("moved")).status == 200
        await asyncio.sleep(15)
        assert not stream.done()
        await asyncio.wait((stream, waiting), timeout=6)
        assert (waiting.result().status, waiting.result().fields[b"retry-after"]) == (503, b"1")
        assert b"event: error" in stream.result().body
        assert b"upstream_frozen" in stream.result().body
        await own.thaw()
        await asyncio.sleep(5)
        assert not office.edge.process.state.health.troubled
    assert prompts(other) == ["moved"] * 4


@in_virtual_time
async def test_a_fallback_that_is_added_during_a_freeze_ends_the_waiting_requests(tmp_path):
    async with Office(tmp_path) as office:
        own = await office.add()
        await office.start()
        await own.fall_ill("frozen")
        waiting = office.later()
        await asyncio.sleep(20)
        await office.add_fallback()
        await office.reload()
        await asyncio.wait((waiting,), timeout=36)
        await own.thaw()
        assert (await waiting).status == 503


@pytest.mark.parametrize("is_still_checked", [True, False])
@in_virtual_time
async def test_a_frozen_server_stays_down_after_a_reload_unless_its_check_is_off(tmp_path, is_still_checked):
    async with Office(tmp_path) as office:
        own = await office.add()
        paid = await office.add_fallback()
        await office.start()
        await own.fall_ill("frozen")
        before = office.later()
        await asyncio.sleep(15)
        office.config["timeout_secs"] = 300  # this replaces the server's cluster
        office.model["servers"][0]["freeze_check"] = is_still_checked
        await office.reload()
        during = [office.later("during")]
        await asyncio.sleep(4)
        during.append(office.later("during"))
        await before
        await own.thaw()
        assert [(await each).status for each in during] == [200, 200]
        await asyncio.sleep(3)
        await office.ask("after")
    assert prompts(paid) == (["during"] * 2 if is_still_checked else [])


@pytest.mark.parametrize(
    "reason", ["no other server", "the other is frozen too", "the fallback is capped", "the check is off"]
)
@in_virtual_time
async def test_a_request_waits_for_a_frozen_server_to_thaw(tmp_path, reason):
    async with Office(tmp_path) as office:
        servers = [await office.add(freeze_check=reason != "the check is off")]
        if reason == "the other is frozen too":
            servers.append(await office.add())
        elif reason != "no other server":
            await office.add_fallback(spending=PRICES | {"usd_per_day": 0 if "capped" in reason else 5})
        await office.start()
        for server in servers:
            await server.fall_ill("frozen")
        early = office.later()
        await asyncio.sleep(45)
        late = office.later()
        await asyncio.sleep(45)
        for server in servers:
            await server.thaw()
        assert [(await early).status, (await late).status] == [200, 200]
    assert bool(servers[0].checks) == (reason != "the check is off")


@pytest.mark.parametrize("answers_checks", [True, False], ids=["it answers checks", "it only has output"])
@in_virtual_time
async def test_a_busy_server_keeps_its_traffic(tmp_path, answers_checks):
    async with Office(tmp_path) as office:
        own = await office.add("llama.cpp")
        paid = await office.add_fallback()
        own.answers_checks = answers_checks
        await office.start()
        slow = office.later("work 90")
        while not slow.done():
            await asyncio.sleep(40 if answers_checks else 6)
            await office.ask()
        assert slow.result().status == 200
    assert not paid.backend.received
    assert not paid.checks


@pytest.mark.parametrize(
    ("servers", "is_checked"),
    [
        pytest.param(["http://a", "http://b"], True, id="http"),
        pytest.param(["http://a"], False, id="nowhere else to go"),
        pytest.param(["https://a.test", "http://b"], False, id="https"),
        pytest.param([{"url": "https://a.test", "freeze_check": True}], True, id="turned on"),
        pytest.param([{"url": "http://a", "freeze_check": False}, "http://b"], False, id="turned off"),
    ],
)
def test_which_servers_are_checked(tmp_path, servers, is_checked):
    config = built(write(tmp_path, json.dumps({"models": [{"name": "m", "servers": servers}]})))
    assert (config.loaded.gateway.clusters[0].freeze_check is not None) == is_checked


def test_a_fallback_cannot_be_checked(tmp_path):
    model = {"name": "m", "servers": ["http://a"], "fallback": {"url": "http://b", "freeze_check": True}}
    with pytest.raises(ConfigRejected, match="a fallback is never checked"):
        built(write(tmp_path, json.dumps({"models": [model]})))


@in_virtual_time
async def test_an_ended_request_is_booked_as_a_timeout_is(tmp_path):
    books = []
    for timeout_secs, status in ((600, 503), (5, 504)):
        async with Office(tmp_path / str(status)) as office:
            own = await office.add(spending=PRICES)
            await office.add_fallback()
            await office.start(usd_per_day=5, timeout_secs=timeout_secs)
            await own.fall_ill("frozen")
            assert (await office.ask()).status == status
        books.append(booked(office))
    assert books == [[(1, 0, 0)]] * 2


@pytest.mark.parametrize("ailment", ["hung", "frozen"])
@pytest.mark.parametrize(
    ("spending", "limits"),
    [
        pytest.param({}, {"usd_per_day": 2.5}, id="a budget"),
        pytest.param({"usd_per_day": 2.5}, {}, id="a cap that the reservations fill"),
        pytest.param({"usd_per_day": 0.5}, {}, id="a cap that one reservation fills"),
        pytest.param({"read_after_hang_up": True}, {"usd_per_day": 2.5}, id="whole answers are billed"),
    ],
)
@in_virtual_time
async def test_abandoned_requests_at_a_silent_server_cost_only_their_prompts(
    tmp_path, ailment, spending, limits
):
    async with Office(tmp_path) as office:
        own = await office.add(spending=PRICES | spending)
        paid = await office.add_fallback(spending=PRICES)
        await office.start(**limits)
        await own.fall_ill(ailment)
        for _ in range(3):
            await abandon(office, "four")
        await asyncio.sleep(35)
        assert (await asyncio.wait_for(office.ask("moved"), 2)).status == 200
    abandoned = len(prompts(own))
    assert prompts(paid) == ["moved"]
    assert booked(office) == [(abandoned + 1, abandoned + USAGE["prompt_tokens"], USAGE["completion_tokens"])]


@pytest.mark.parametrize("holder", ["a working server", "a silent paid API"])
@in_virtual_time
async def test_abandoned_requests_that_may_still_finish_stay_reserved(tmp_path, holder):
    async with Office(tmp_path) as office:
        own = await office.add(spending=PRICES)
        paid = await office.add_fallback(spending=PRICES)
        if holder == "a silent paid API":
            await own.fall_ill("stopped")
            await paid.fall_ill("frozen")
        await office.start(usd_per_day=2.5)
        for _ in range(3):
            await abandon(office, "work 80")
        fourth = office.later()
        await asyncio.sleep(70)
        assert not fourth.done()
        await paid.thaw()
        assert (await fourth).status == 200
        await asyncio.sleep(20)
    assert booked(office) == [(4, 4 * USAGE["prompt_tokens"], 4 * USAGE["completion_tokens"])]


async def ask_patiently(hops, prompt, *, stream=False):
    body = {"model": "shared-model", "messages": [{"role": "user", "content": prompt}], "stream": stream}
    async with raw_http.client(hops.edge.port()) as client:
        await client.send(
            raw_http.post(json.dumps(body).encode(), CHAT, b"Authorization: Bearer key-of-acme")
        )
        return await client.patient_reply()


@pytest.mark.parametrize(
    ("ailment", "health_path", "has_other", "is_ended"),
    [
        pytest.param("frozen", "/health", True, True, id="frozen"),
        pytest.param("hung", "/health", True, False, id="it answers checks"),
        pytest.param("frozen", "", True, False, id="it has no health check"),
        pytest.param("frozen", "/health", False, False, id="nowhere else to go"),
    ],
)
@in_virtual_time
async def test_a_provider_gateway_ends_the_requests_at_a_frozen_backend(
    tmp_path, ailment, health_path, has_other, is_ended
):
    async with ModelServer("own", HABITS["llama.cpp"]) as own, TwoHops(tmp_path) as hops:
        backend = Upstream("site-0", f"127.0.0.1:{own.port}", "plaintext", health_path=health_path)
        topology = write_topology(Topology(TOPOLOGY_V1ALPHA1, "production", "provider", (backend,)))
        unused = {"name": "unused", "endpoints": [f"127.0.0.1:{own.port}"]}
        await hops.add_gateway(own.port, topology=topology, clusters=[unused])
        if has_other:
            await hops.add_backend()
        await hops.start_edge()
        await asyncio.sleep(10)
        assert not own.checks  # an idle backend gets none
        stream = asyncio.create_task(ask_patiently(hops, "work 5", stream=True))
        await asyncio.sleep(1)
        await own.fall_ill(ailment)
        began_at = now()
        waiting = asyncio.create_task(ask_patiently(hops, "hi"))
        await asyncio.wait((stream, waiting), timeout=60)
        assert (30 < now() - began_at < 36) == is_ended
        await own.thaw()
        assert (await waiting).status == (503 if is_ended else 200)
        assert (b"upstream_frozen" in (await stream).body) == is_ended
        assert b"x-ai-provider-frozen" not in (await waiting).fields


@in_virtual_time
async def test_a_configured_http_check_ends_requests_only_at_a_silent_server(tmp_path):
    check = {"type": "http", "path": "/health"}  # it fails, because the server answers 404
    async with ModelServer("own") as own, TwoHops(tmp_path) as hops:
        hops.clusters.append({"name": "own", "endpoints": [f"127.0.0.1:{own.port}"], "health_check": check})
        await hops.add_backend()
        await hops.start_edge()
        waiting = asyncio.create_task(ask_patiently(hops, "work 200"))
        await asyncio.sleep(60)
        assert not waiting.done()
        assert (await ask_patiently(hops, "hi")).body == b"ok"
        await own.fall_ill("frozen")
        assert (await waiting).status == 503
