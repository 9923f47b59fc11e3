"""On every route and with every outcome, the books match the vendor's bill, and the bill keeps to a budget."""

import asyncio
import json
import time

import pytest

from edge.config.expand import LoadContext
from edge.config.load import parse
from edge.main import main
from edge.money.periods import day_of
from edge.money.storage.usage_file import read_totals
from grid.contract.inference import INFERENCE_PATHS
from tests.edge.kit.model_servers import STREAM_HEAD
from tests.edge.kit.short_form_gateway import Office, in_virtual_time
from tests.edge.kit.two_hops import response
from tests.edge.kit.vendor_routes import ROUTES, WORK_S, RouteVendor
from tests.kit.backends import always, backend

pytestmark = pytest.mark.slow

LISTED = {"usd_per_month": 1000}
REQUESTS = 5


async def start(office, answer, server, **settings):
    api = await office.enter_async_context(backend(answer))
    office.model["servers"] = [{"url": f"http://127.0.0.1:{api.port}", **server}]
    await office.start(**settings)
    return api


async def today(office):
    return json.loads((await office.get(b"/v1/spend")).body)["day"]


def reporting(**usage):
    return response(200, body=json.dumps({"usage": usage}).encode())


def command(office, name, *arguments):
    assert main([name, "-c", str(office.folder / "praxis.yaml"), *arguments]) == 0


def table():
    for name in ROUTES:
        for outcome in ("whole", "cut", "refused", "silent"):
            is_sample = outcome == "whole" or name in ("priority stream", "speech")
            yield pytest.param(name, outcome, "in parallel", marks=() if is_sample else pytest.mark.long)
            yield pytest.param(name, outcome, "in turn", marks=pytest.mark.long)


def test_the_table_has_every_route_that_bills():
    free = {"/v1/moderations", "/v1/messages/count_tokens", "/v1/responses/input_tokens"}
    assert {f"/v1/{route.path}" for route in ROUTES.values()} == set(INFERENCE_PATHS) - free


@pytest.mark.parametrize(("name", "outcome", "order"), list(table()))
@in_virtual_time
async def test_the_books_match_the_bill(tmp_path, name, outcome, order):
    route = ROUTES[name]
    vendor = RouteVendor(route, outcome)
    budget = 1.5 * route.micro_usd / 1e6

    async def ask():
        patience_s = WORK_S / 2 if outcome == "cut" else None
        sent = asyncio.wait_for(office.send(route.request(office.key)), patience_s)
        await asyncio.gather(sent, return_exceptions=outcome == "cut")
        await asyncio.sleep(WORK_S)

    async with Office(tmp_path) as office:
        server = {"model": route.model, "spending": LISTED}
        api = await start(office, vendor.answer, server, usd_per_day=budget, timeout_secs=3)
        if order == "in parallel":
            await asyncio.gather(*[ask() for _ in range(REQUESTS)])
        else:
            for _ in range(REQUESTS):
                await ask()
        spent = await today(office)
    assert api.received
    assert spent["usd"] == pytest.approx(sum(vendor.bill), rel=0.05 if spent["estimated_usd"] else 1e-6)
    assert sum(vendor.bill) <= budget + max(vendor.bill, default=0)
    assert spent["unpriced_requests"] == (len(api.received) if outcome == "silent" else 0)


@pytest.mark.parametrize("name", ["flex", "message", "transcription"])
@in_virtual_time
async def test_reprice_keeps_a_charge_that_tokens_do_not_determine(tmp_path, capfd, name):
    route = ROUTES[name]
    async with Office(tmp_path) as office:
        await start(office, RouteVendor(route, "whole").answer, {"model": route.model, "spending": LISTED})
        reply = await office.send(route.request(office.key))
    command(office, "reprice", day_of(time.time()), "llama")
    (row,) = read_totals(tmp_path / "praxis.usage.db").values()
    assert row.usd == pytest.approx(route.micro_usd / 1e6)
    assert "were kept" in capfd.readouterr().out
    assert (reply.body == b"hello\n") == (name == "transcription")


@pytest.mark.parametrize("arguments", [[], ["--usd", "2"]])
@in_virtual_time
async def test_an_unknown_server_is_unpriced_until_it_is_repriced(tmp_path, capfd, arguments):
    async with Office(tmp_path) as office:
        (tmp_path / "api.key").write_text("secret")
        server = {"model": "gpt-oss-120b", "api_key_file": "api.key"}
        await start(office, reporting(prompt_tokens=10**6), server)
        assert (await office.ask()).status == 200
        before = await today(office)
        command(office, "usage")
        assert capfd.readouterr().out.split()[-2:] == ["unpriced", "1"]
        office.model["servers"][0]["spending"] = {"input_price": 2, "output_price": 2}
        await office.reload()
        command(office, "reprice", day_of(time.time()), "llama", *arguments)
        after = await today(office)
    assert [(each["usd"], each["unpriced_requests"]) for each in (before, after)] == [(0, 1), (2, 0)]


@in_virtual_time
async def test_prices_of_zero_do_not_hide_a_reported_cost_also_after_a_restart(tmp_path):
    statuses = []
    async with backend(reporting(prompt_tokens=1, cost=0.6)) as api:
        server = {"url": f"http://127.0.0.1:{api.port}", "spending": {"input_price": 0, "output_price": 0}}
        for count in (1, 3):
            async with Office(tmp_path) as office:
                office.model["servers"] = [server]
                await office.start(usd_per_day=1)
                statuses += [
                    each.status for each in await asyncio.gather(*[office.ask() for _ in range(count)])
                ]
    assert sorted(statuses) == [200, 200, 429, 429]


@in_virtual_time
async def test_a_small_recording_lasts_as_long_as_its_subtitles(tmp_path):
    cue = b"1\n00:09:58,000 --> 00:10:00,000"
    async with Office(tmp_path) as office:
        await start(office, response(200, body=cue + b"\nhi\n"), {"model": "whisper-1", "spending": LISTED})
        await office.send(ROUTES["whisper"].request(office.key))
        assert (await today(office))["usd"] == pytest.approx(0.06)


@in_virtual_time
async def test_moderation_needs_neither_a_model_nor_a_budget(tmp_path):
    async with Office(tmp_path) as office:
        server = {"model": "omni-moderation-latest", "spending": {"input_price": 0, "output_price": 0}}
        api = await start(office, reporting(), server, usd_per_day=0)
        request = ROUTES["embedding"].request(office.key).replace(b"embeddings", b"moderations")
        assert (await office.send(request.replace(b'"model"', b'"other"'))).status == 200
    assert json.loads(api.received[0].body)["model"] == "omni-moderation-latest"


@pytest.mark.parametrize(("opening", "usd"), [("", 0.075), ("another ", 0.75)], ids=["the same", "a new one"])
@in_virtual_time
async def test_a_stopped_streams_prompt_is_cached_as_far_as_the_api_has_seen_it(tmp_path, opening, usd):
    async with Office(tmp_path) as office:
        answer = reporting(prompt_tokens=150_000, prompt_tokens_details={"cached_tokens": 0})
        api = await start(office, answer, {"model": "gpt-5.5", "spending": LISTED})
        await office.ask("word" * 150_000)
        api.answer = always(STREAM_HEAD)
        stopped = office.later(opening + "word" * 150_000 + " and more", stream=True, max_tokens=1)
        await asyncio.sleep(1)
        stopped.cancel()
        await asyncio.sleep(0.1)
        assert (await today(office))["estimated_usd"] == pytest.approx(usd, rel=0.1)


@in_virtual_time
async def test_codex_is_refused_in_the_form_that_it_shows(tmp_path):
    async with Office(tmp_path) as office:
        await start(office, reporting(), {"model": "gpt-5.5", "spending": {"usd_per_day": 0}})
        at_cap = await office.ask(path=b"/v1/responses")
        office.config["usd_per_day"] = 0
        await office.reload()
        at_budget = await office.ask("hi", b"User-Agent: codex_exec/0.177.0", path=b"/v1/responses")
    assert (at_cap.status, at_cap.fields[b"retry-after"]) == (503, b"0")
    assert (at_budget.status, json.loads(at_budget.body)["error"]["type"]) == (429, "usage_limit_reached")
    assert b"budget of 0 USD is used up" in at_budget.fields[b"x-codex-promo-message"]


AZURE = "https://team.openai.azure.com/openai/deployments/gpt-4o?api-version="


@pytest.mark.parametrize(
    ("server", "without_budget", "with_budget"),
    [
        ({"url": AZURE + "2024-10-21", "spending": {"listed_as": "gpt-4o"}}, True, True),
        ({"url": AZURE + "2024-10-21", "spending": {"listed_as": "gpt-4o"}, "request_usage": False}, False, False),
        ({"url": AZURE + "2024-02-01", "spending": {"listed_as": "gpt-4o"}}, True, True),
        ({"url": "https://api.x.ai/v1", "model": "grok-3"}, True, True),
        ({"url": "https://generativelanguage.googleapis.com/v1beta/openai", "model": "models/gemini-2.5-pro"}, True, True),
        ({"url": "https://api.together.ai/v1", "model": "mistralai/Mixtral-8x7B-Instruct-v0.1"}, True, True),
        ({"url": "https://api.mistral.ai/v1", "model": "mistral-large-latest"}, True, True),
        ({"url": "https://api.mistral.ai/v1", "model": "mistral-large-latest", "request_usage": True}, True, True),
    ],
)  # fmt: skip
def test_who_is_asked_for_the_usage_of_streams(tmp_path, server, without_budget, with_budget):
    config = {
        "keys_file": "keys.json",
        "models": [{"name": "m", "servers": [server | {"api_key_env": "KEY"}]}],
    }
    for budget, is_asked in (({}, without_budget), ({"usd_per_day": 5}, with_budget)):
        loaded = parse("praxis.yaml", json.dumps(config | budget), LoadContext({}, tmp_path))
        (usage,) = [each for each in loaded.gateway.filter_chains[0].filters if each.filter == "usage"]
        assert usage.options["upstreams"][0].get("request_usage", True) is is_asked


REASONED = {"completion_tokens_details": {"reasoning_tokens": 900}}
LONG_WRITES = {"prompt_tokens_details": {"cache_write_tokens": 100, "cache_write_tokens_details": {"ttl_12h_tokens": 100}}}  # fmt: skip


@pytest.mark.parametrize(
    ("model", "usage", "output", "micro_usd", "unpriced"),
    [
        pytest.param("grok-3", {"completion_tokens": 100, "total_tokens": 1100, **REASONED}, 1000, 15_300, 0, id="reasoning apart"),
        pytest.param("gpt-6.2-sol", LONG_WRITES, 0, 250, 1, id="long writes without a rate"),
        pytest.param("claude-sonnet-4-5", {"iterations": [{"type": "advisor_message", "output_tokens": 10}]}, 10, 450, 1, id="an advisor"),
        pytest.param("grok-3", {"estimated_cost": 0.5}, 0, 500_000, 0, id="DeepInfra's cost"),
    ],
)  # fmt: skip
@in_virtual_time
async def test_the_charge_covers_the_tokens_that_are_booked(
    tmp_path, model, usage, output, micro_usd, unpriced
):
    async with Office(tmp_path) as office:
        await start(office, reporting(prompt_tokens=100, **usage), {"model": model, "spending": LISTED})
        await office.ask()
    command(office, "reprice", day_of(time.time()), "llama")  # which must agree
    (row,) = read_totals(tmp_path / "praxis.usage.db").values()
    assert (row.output_tokens, row.usd * 1e6, row.unpriced_requests) == pytest.approx(
        (output, micro_usd, unpriced)
    )
