"""A silent server loses new requests, keeps the others unless asked otherwise, and is booked as it reports."""

# ruff: noqa: TID251 - a request ends with its gateway
import asyncio
import json
import random
import time
from contextlib import suppress
from types import SimpleNamespace

import pytest

from edge.admin.readiness import overlay_files
from edge.config.clusters import FreezeCheck
from edge.config.problems import ConfigRejected
from edge.money.storage.usage_file import read_totals
from grid.contract.topology import TOPOLOGY_V1ALPHA1, Topology, Upstream, write_topology
from tests.edge.kit import raw_http
from tests.edge.kit.in_process_gateway import built, write
from tests.edge.kit.model_servers import HABITS, STREAM_END, STREAM_HEAD, USAGE, ModelServer, chunk, now
from tests.edge.kit.short_form_gateway import Office, in_virtual_time, prompts
from tests.edge.kit.two_hops import CHAT, TwoHops, response
from tests.edge.kit.vendor import PRICES as VENDOR_PRICES
from tests.edge.kit.vendor import Vendor
from tests.kit.backends import backend
from tests.kit.overlays import candidate, current, put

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
        await asyncio.sleep(30)
        assert not stream.done()
        await asyncio.wait((stream, waiting), timeout=4)
        for _ in range(4):
            assert (await office.ask("moved")).status == 200
        assert (waiting.result().status, waiting.result().fields[b"retry-after"]) == (503, b"1")
        assert b"event: error" in stream.result().body
        assert b"upstream_frozen" in stream.result().body
        await own.thaw()
        await asyncio.sleep(5)
        assert not office.edge.process.state.health.troubled
    assert prompts(other) == ["moved"] * 4


@pytest.mark.parametrize("cause", ["frozen", "busy without a thread"])
@in_virtual_time
async def test_by_default_a_silent_server_loses_only_new_requests_and_only_until_it_answers(tmp_path, cause):
    async with Office(tmp_path) as office:
        own = await office.add()
        paid = await office.add_fallback()
        await office.start()
        own.answers_checks = False
        if cause == "frozen":
            await own.fall_ill("frozen")
        waiting = [office.later("work 100")]
        await asyncio.sleep(29)
        waiting.append(office.later("work 71"))
        await asyncio.sleep(5)
        await office.ask("moved")
        await asyncio.sleep(60)
        await own.thaw()
        assert [(await each).status for each in waiting] == [200, 200]
        await asyncio.sleep(1)
        await office.ask("back")
    assert prompts(paid) == ["moved"]


@in_virtual_time
async def test_a_server_is_checked_only_while_a_request_waits_without_output(tmp_path):
    async with Office(tmp_path) as office:
        own = await office.add()
        await office.add_fallback()
        await office.start()
        await asyncio.sleep(60)
        for _ in range(10):
            await office.ask("work 2.8")
        assert not own.checks
        await office.ask("work 4")
        await asyncio.sleep(60)
    assert own.checks == 1


@pytest.mark.parametrize(("base", "moves"), [("/gpu2/v1", True), ("/gpu1/v1", False)])
@in_virtual_time
async def test_output_at_the_same_address_is_an_answer_only_below_the_same_path(tmp_path, base, moves):
    async with Office(tmp_path) as office:
        proxy = await office.add()
        proxy.answers_checks = False
        paid = await office.add_fallback()
        office.model["servers"] = [f"{proxy.url}/gpu1/v1"]
        (tmp_path / "key").write_text("another-key")
        neighbour = {"url": proxy.url + base, "api_key_file": "key"}
        await office.start(models=[office.model, office.model | {"name": "other", "servers": [neighbour]}])
        waiting = office.later("work 60")
        for _ in range(20):
            await asyncio.sleep(2)
            await office.ask(model="other")
        await office.ask("new")
        await waiting
    assert prompts(paid) == (["new"] if moves else [])


@in_virtual_time
async def test_a_fallback_that_is_added_during_a_freeze_ends_the_waiting_requests(tmp_path):
    async with Office(tmp_path) as office:
        own = await office.add(freeze_check=True)
        await office.start()
        await own.fall_ill("frozen")
        waiting = office.later()
        await asyncio.sleep(40)
        assert not waiting.done()
        await office.add_fallback()
        await office.reload()
        await asyncio.wait((waiting,), timeout=1)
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
        await asyncio.sleep(35)
        office.config["timeout_secs"] = 300  # this replaces the server's cluster
        if not is_still_checked:
            office.model["servers"][0]["freeze_check"] = False
        await office.reload()
        during = [office.later("during")]
        await asyncio.sleep(4)
        during.append(office.later("during"))
        await asyncio.sleep(1)
        await own.thaw()
        assert [(await each).status for each in (before, *during)] == [200] * 3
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
            servers.append(await office.add(freeze_check=True))
        elif reason != "no other server":
            await office.add_fallback(spending=PRICES | {"usd_per_day": 0 if "capped" in reason else 5})
        await office.start()
        for server in servers:
            await server.fall_ill("frozen")
        early = [office.later() for _ in servers]  # an idle server is not checked
        await asyncio.sleep(45)
        late = office.later()
        await asyncio.sleep(45)
        for server in servers:
            await server.thaw()
        assert {(await each).status for each in (*early, late)} == {200}
    assert bool(servers[0].checks) == (reason != "the check is off")


@pytest.mark.parametrize(("usd_per_day", "status"), [(0.0001, 200), (5, 503)], ids=["spent", "not spent"])
@in_virtual_time
async def test_a_request_keeps_waiting_if_its_budget_rules_out_the_fallback(tmp_path, usd_per_day, status):
    async with Office(tmp_path) as office:
        own = await office.add(freeze_check=True)
        await office.add_fallback(spending=PRICES)
        await own.fall_ill("stopped")
        await office.start(usd_per_day=usd_per_day)
        assert (await office.ask()).status == 200
        await own.restart()
        await asyncio.sleep(10)
        await own.fall_ill("frozen")
        waiting = office.later()
        await asyncio.sleep(60)
        await own.thaw()
        assert (await waiting).status == status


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
    ("servers", "base", "ends_requests"),
    [
        pytest.param(["http://a", "http://b"], "/v1", False, id="http"),
        pytest.param(["http://a/gpu1/v1", "http://b"], "/gpu1/v1", False, id="behind a proxy"),
        pytest.param(["http://a"], None, None, id="nowhere else to go"),
        pytest.param(["https://a.test", "http://b"], None, None, id="https"),
        pytest.param([{"url": "https://a.test", "freeze_check": True}], "/v1", True, id="turned on"),
        pytest.param([{"url": "http://a", "freeze_check": False}, "http://b"], None, None, id="turned off"),
    ],
)
def test_which_servers_are_checked(tmp_path, servers, base, ends_requests):
    config = built(write(tmp_path, json.dumps({"models": [{"name": "m", "servers": servers}]})))
    check = base and FreezeCheck(path=f"{base}/praxis-edge-alive", ends_requests=ends_requests)
    assert config.loaded.gateway.clusters[0].freeze_check == check


def test_a_fallback_cannot_be_checked(tmp_path):
    model = {"name": "m", "servers": ["http://a"], "fallback": {"url": "http://b", "freeze_check": True}}
    with pytest.raises(ConfigRejected, match="a fallback is never checked"):
        built(write(tmp_path, json.dumps({"models": [model]})))


@in_virtual_time
async def test_an_ended_request_is_booked_as_a_timeout_is(tmp_path):
    books = []
    for timeout_secs, status in ((600, 503), (5, 504)):
        async with Office(tmp_path / str(status)) as office:
            own = await office.add(spending=PRICES, freeze_check=True)
            await office.add_fallback(spending=PRICES)
            await office.start(usd_per_day=5, timeout_secs=timeout_secs)
            await own.fall_ill("frozen")
            assert (await office.ask()).status == status
        books.append(booked(office))
    assert books == [[(1, 0, 0)]] * 2


@pytest.mark.parametrize("ailment", ["hung", "frozen"])
@pytest.mark.parametrize("finishes", [True, False], ids=["it finishes late", "it never answers"])
@pytest.mark.parametrize(
    ("settings", "limits"),
    [
        pytest.param({"spending": PRICES}, {"usd_per_day": 2.5}, id="a budget"),
        pytest.param({"spending": PRICES | {"usd_per_day": 2.5}}, {}, id="a cap that the reservations fill"),
        pytest.param({"spending": PRICES | {"usd_per_day": 0.5}}, {}, id="a cap that one reservation fills"),
        pytest.param({"spending": PRICES, "max_concurrency": 1}, {"usd_per_day": 2.5}, id="one slot"),
    ],
)
@in_virtual_time
async def test_abandoned_requests_at_a_silent_server_hold_nothing_and_are_booked_as_it_reports(
    tmp_path, ailment, finishes, settings, limits
):
    async with Office(tmp_path) as office:
        own = await office.add(**settings)
        paid = await office.add_fallback(spending=PRICES)
        await office.start(**limits)
        await own.fall_ill(ailment)
        for _ in range(3):
            await abandon(office, "four")
        await asyncio.sleep(35)
        assert (await asyncio.wait_for(office.ask("moved"), 2)).status == 200
        if finishes:
            await own.thaw()
        await asyncio.sleep(5)
    abandoned = len(prompts(own))
    reports, unreported = (1 + abandoned, 0) if finishes else (1, abandoned)
    assert prompts(paid) == ["moved"]
    assert booked(office) == [
        (abandoned + 1, unreported + reports * USAGE["prompt_tokens"], reports * USAGE["completion_tokens"])
    ]


@pytest.mark.parametrize(("bills_whole", "answer"), [(False, b"ok"), (True, b"quota_exceeded")])
@in_virtual_time
async def test_a_written_off_request_frees_its_slot_and_its_quota_unless_it_is_billed_whole(
    tmp_path, bills_whole, answer
):
    limits = [
        {"filter": "concurrency_limit", "max_per_tenant": 1},
        {"filter": "quota", "window_secs": 86400, "default": {"tokens": 900}},
    ]
    spending = PRICES | {"usd_per_day": 5, "read_after_hang_up": bills_whole}
    upstreams = [{"cluster": "site-0", "model": "shared-model", "spending": spending}]
    usage = {"filter": "usage", "file": str(tmp_path / "usage.db"), "upstreams": upstreams}
    async with ModelServer("own") as own, TwoHops(tmp_path) as hops:
        hops.clusters.append({"name": "site-0", "endpoints": [f"127.0.0.1:{own.port}"], "freeze_check": {}})
        await hops.add_backend()
        await hops.start_edge(before_route=limits, filters=[usage])
        await own.fall_ill("frozen")
        with suppress(TimeoutError):
            await asyncio.wait_for(ask_patiently(hops, "hi", max_tokens=1000), 1)
        assert (await ask_patiently(hops, "hi")).status == 429
        await asyncio.sleep(34)
        reply = await ask_patiently(hops, "hi")
    assert reply.status == (429 if bills_whole else 200)
    assert answer in reply.body


@pytest.mark.parametrize("is_deaf", [True, False], ids=["it answers no check", "it answers checks"])
@pytest.mark.parametrize("outcome", ["a report", "a timeout", "a lost connection"])
@in_virtual_time
async def test_with_read_after_hang_up_the_cap_holds_and_the_books_cover_the_bill(tmp_path, is_deaf, outcome):
    vendor = Vendor(random.Random(1))
    is_finished = asyncio.Event()

    async def finish_late(request, wire):
        is_check = request.line.startswith(b"GET")
        if is_deaf or not is_check:
            await is_finished.wait()
        if is_check:
            await wire.send(response(404))
        elif outcome == "a report":
            await vendor.answer(request, wire)
        else:
            await vendor.answer(request, SimpleNamespace(send=lambda _: asyncio.sleep(0)))
            wire.reset()

    whole_usd = 10_000 * VENDOR_PRICES["output_price"] / 1e6
    cap_usd = 2.5 * whole_usd
    async with Office(tmp_path) as office, backend(finish_late) as api:
        spending = VENDOR_PRICES | {"read_after_hang_up": True, "usd_per_day": cap_usd}
        office.model["servers"].append({"url": f"http://127.0.0.1:{api.port}", "spending": spending})
        await office.add_fallback(spending=PRICES | {"usd_per_day": 0})
        await office.start(timeout_secs=200)
        for _ in range(12):
            with suppress(TimeoutError):
                await asyncio.wait_for(office.ask(max_tokens=10_000), 10)
        await asyncio.sleep(200 if outcome == "a timeout" else 0)
        is_finished.set()
        await asyncio.sleep(5)
        spent_usd = json.loads((await office.get(b"/v1/spend")).body)["day"]["usd"]
        sent = [each for each in api.received if b"10000" in each.body]
    billed_usd = sum(usd for usd in vendor.bill if usd > 0.001)  # without the probes
    assert len(sent) == 3
    assert 0 < billed_usd <= cap_usd + whole_usd
    assert spent_usd == pytest.approx(billed_usd if outcome == "a report" else 3 * whole_usd, rel=0.01)


@pytest.mark.parametrize(("timeout_secs", "status"), [(600, 503), (5, 504)], ids=["ended", "timed out"])
@in_virtual_time
async def test_with_read_after_hang_up_the_gateways_own_hang_up_fills_the_cap(tmp_path, timeout_secs, status):
    async with Office(tmp_path) as office:
        spending = PRICES | {"read_after_hang_up": True, "usd_per_day": 0.1}
        own = await office.add(spending=spending, freeze_check=True)
        paid = await office.add_fallback()
        await office.start(timeout_secs=timeout_secs)
        await own.fall_ill("frozen")
        assert (await office.ask("four", max_tokens=10_000)).status == status
        spent_usd = json.loads((await office.get(b"/v1/spend")).body)["day"]["usd"]
        await own.thaw()
        await asyncio.sleep(20)
        await office.ask("over the cap")
    assert spent_usd == pytest.approx(0.15, rel=0.01)
    assert prompts(paid) == ["over the cap"]


TOOL_CALL = {"tool_calls": [{"index": 0, "id": "t1", "function": {"name": "write", "arguments": "{"}}]}


@pytest.mark.parametrize(
    ("delta", "answers_checks", "reports", "output"),
    [
        pytest.param(TOOL_CALL, False, False, range(20), id="frozen in a tool call"),
        pytest.param({"reasoning_content": "Hm"}, False, False, range(20), id="frozen while it reasons"),
        pytest.param(TOOL_CALL, False, True, [7], id="busy in a tool call"),
        pytest.param({"content": "Hi"}, False, True, range(1, 7), id="silent in its text"),
        pytest.param(TOOL_CALL, True, True, range(4900, 5100), id="it answers checks"),
    ],
)
@in_virtual_time
async def test_a_stream_that_is_left_during_an_unanswered_check_is_not_booked_by_the_clock(
    tmp_path, delta, answers_checks, reports, output
):
    async def answer(request, wire):
        if not request.line.startswith(b"GET"):
            await wire.send(STREAM_HEAD + chunk({"choices": [{"index": 0, "delta": delta}]}))
            await asyncio.sleep(50 if reports else 3600)
            await wire.send(chunk({"choices": [], "usage": USAGE}) + STREAM_END)
        elif answers_checks:
            await wire.send(response(404))
        else:
            await wire.reader.read(1)

    async with Office(tmp_path) as office, backend(answer) as own:
        office.model["servers"].append({"url": f"http://127.0.0.1:{own.port}", "spending": PRICES})
        await office.add_fallback()
        await office.start()
        with suppress(TimeoutError):
            await asyncio.wait_for(office.ask(stream=True), 20)
        await asyncio.sleep(40)
        await office.edge.server.stop(0)
    ((_, _, booked_output),) = booked(office)
    assert booked_output in output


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


async def ask_patiently(hops, prompt, **fields):
    body = {"model": "shared-model", "messages": [{"role": "user", "content": prompt}], **fields}
    async with raw_http.client(hops.edge.port()) as client:
        await client.send(
            raw_http.post(json.dumps(body).encode(), CHAT, b"Authorization: Bearer key-of-acme")
        )
        return await client.patient_reply()


@pytest.mark.parametrize(
    ("ailment", "is_asked", "has_other", "is_ended"),
    [
        pytest.param("frozen", True, True, True, id="frozen"),
        pytest.param("hung", True, True, False, id="it answers checks"),
        pytest.param("frozen", False, True, False, id="an older operator wrote only the path"),
        pytest.param("frozen", True, False, False, id="nowhere else to go"),
    ],
)
@in_virtual_time
async def test_a_provider_gateway_ends_requests_at_a_frozen_backend_only_if_asked(
    tmp_path, ailment, is_asked, has_other, is_ended
):
    async with ModelServer("own", HABITS["llama.cpp"]) as own, TwoHops(tmp_path) as hops:
        address = f"127.0.0.1:{own.port}"
        upstream = Upstream("site-0", address, "plaintext", health_path="/health", ends_requests=is_asked)
        topology = write_topology(Topology(TOPOLOGY_V1ALPHA1, "production", "provider", (upstream,)))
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


@pytest.mark.parametrize("is_unlisted", [True, False], ids=["Grid finds it down", "Grid finds it up"])
@in_virtual_time
async def test_a_request_abandoned_in_a_site_is_written_off_once_grid_finds_its_server_down(
    tmp_path, is_unlisted
):
    upstreams = [{"cluster": "site-0", "model": "shared-model", "spending": PRICES | {"usd_per_day": 5}}]
    usage = {"filter": "usage", "file": str(tmp_path / "usage.db"), "upstreams": upstreams}
    limit = {"filter": "concurrency_limit", "max_per_tenant": 1}
    async with ModelServer("own") as own, TwoHops(tmp_path) as hops:
        await hops.add_gateway(own.port)
        await hops.add_backend()
        await hops.start_edge(before_route=[limit], filters=[usage])
        with suppress(TimeoutError):
            await asyncio.wait_for(ask_patiently(hops, "work 200"), 1)
        if is_unlisted:
            (overlay,) = overlay_files(hops.edge.server.config.chains)
            put(overlay.path, current([candidate("site-1", cluster="site-1", rank=0)], revision=2))
            overlay.reload(time.time())
        await asyncio.sleep(40)
        assert (await ask_patiently(hops, "hi")).status == (200 if is_unlisted else 429)
        assert own.open == 1


@pytest.mark.parametrize(
    ("checks", "status"),
    [
        pytest.param({"health_check": {"type": "http"}}, 200, id="a health check"),
        pytest.param({"freeze_check": {"path": "/health"}}, 200, id="a freeze check"),
        pytest.param({"freeze_check": {"ends_requests": True}}, 503, id="asked for"),
    ],
)
@in_virtual_time
async def test_the_full_form_ends_requests_only_if_asked(tmp_path, checks, status):
    async with ModelServer("own") as own, TwoHops(tmp_path) as hops:
        hops.clusters.append({"name": "own", "endpoints": [f"127.0.0.1:{own.port}"], **checks})
        await hops.add_backend()
        await hops.start_edge()
        await own.fall_ill("frozen")
        waiting = asyncio.create_task(ask_patiently(hops, "hi"))
        await asyncio.sleep(60)
        assert (await ask_patiently(hops, "hi")).body == b"ok"
        await own.thaw()
        assert (await waiting).status == status
