"""The books hold when an answer has no final report: after a hang-up, an error under status 200, or a kill."""

import asyncio
import json
import random
import shutil

import pytest

from edge.keys.key_store import create_key
from edge.money.storage.usage_file import Amounts, read_totals
from tests.edge.kit.in_process_gateway import edge
from tests.edge.kit.model_servers import STREAM_END, STREAM_HEAD, USAGE, chunk, now
from tests.edge.kit.short_form_gateway import Office, in_virtual_time
from tests.edge.kit.two_hops import response
from tests.edge.kit.vendor import PRICES, Vendor
from tests.kit.backends import backend
from tests.kit.repeats import some_of

pytestmark = pytest.mark.slow

CENT_A_TOKEN = {"input_price": 0, "output_price": 10_000}
CAP = 1
LIMITS = {b"chat/completions": "max_tokens", b"messages": "max_tokens", b"responses": "max_output_tokens"}


def books(folder):
    total = Amounts()
    for amounts in read_totals(folder / "praxis.usage.db").values():
        total.add(amounts)
    return total


def text(words):
    return chunk({"choices": [{"delta": {"content": " the" * words}}]})


async def start(office, answer, **spending):
    api = await office.enter_async_context(backend(answer))
    office.model["servers"] = [{"url": f"http://127.0.0.1:{api.port}", "spending": spending}]
    await office.start()
    return api


async def hang_up_after(seconds, office, **fields):
    request = office.later(**fields)
    await asyncio.wait([request], timeout=seconds)
    if request.done():
        return request.result()
    request.cancel()
    await asyncio.sleep(0.01)
    return None


@pytest.mark.parametrize("bills_whole", [False, True], ids=["stops at a hang-up", "bills the whole answer"])
@pytest.mark.parametrize(
    "seed", [0, *(pytest.param(seed, marks=pytest.mark.long) for seed in some_of(range(1, 20)))]
)
@in_virtual_time
async def test_the_bill_keeps_to_the_cap_and_the_books_to_the_bill(tmp_path, seed, bills_whole):
    chance = random.Random(seed)
    vendor = Vendor(
        chance, is_reseller=seed % 2 == 1, tokens_per_s=(80, 220), bills_whole=bills_whole, failing_share=0.15
    )

    async def until_refused(key, chance):
        for _ in range(200):
            api, limit = chance.choice(list(LIMITS.items()))
            fields = {
                "path": b"/v1/" + api,
                "stream": chance.random() < 0.8,
                limit: chance.choice((500, 4000)),
            }
            patience_s = chance.choice((chance.uniform(0.5, 15), 600))
            reply = await hang_up_after(patience_s, office, prompt="word " * 200, key=key, **fields)
            if reply is not None and reply.status != 200:
                return json.loads(reply.body)["error"]["code"]
        return None

    async with Office(tmp_path) as office:
        keys = [create_key(tmp_path / "keys.json", f"person-{number}") for number in range(4)]
        await start(office, vendor.answer, **PRICES, usd_per_month=CAP, read_after_hang_up=bills_whole)
        codes = await asyncio.gather(*[until_refused(key, random.Random(chance.random())) for key in keys])
        await asyncio.sleep(60)
    booked, bill = books(tmp_path), sum(vendor.bill)
    assert set(codes) == {"upstream_spending_cap"}
    assert vendor.failures
    assert bill <= CAP + max(vendor.bill)
    if bills_whole:
        assert (booked.usd, booked.estimated_usd, vendor.hang_ups) == (pytest.approx(bill), 0, 0)
    else:
        assert bill / 2 <= booked.usd <= 2 * bill
        assert 0 < booked.estimated_usd < booked.usd


FINAL_REPORT = chunk({"choices": [], "usage": USAGE})


@pytest.mark.parametrize(
    ("sent", "fields", "tokens"),
    [
        pytest.param(b"", {"max_tokens": 128_000}, 0, id="before the headers"),
        pytest.param(STREAM_HEAD, {"max_tokens": 128_000}, 500, id="during hidden reasoning"),
        pytest.param(STREAM_HEAD + text(900), {}, 900, id="at least its text"),
        pytest.param(STREAM_HEAD + text(3) + FINAL_REPORT, {}, 7, id="after the report"),
    ],
)
@in_virtual_time
async def test_a_stream_that_is_left_after_two_seconds(tmp_path, sent, fields, tokens):
    async with Office(tmp_path) as office:
        await start(office, sent, **CENT_A_TOKEN, usd_per_day=10**6)
        await hang_up_after(2, office, stream=True, **fields)
    booked = books(tmp_path)
    assert (booked.requests, booked.output_tokens) == (1, pytest.approx(tokens, rel=0.03))
    assert booked.usd == pytest.approx(booked.output_tokens / 100)
    assert booked.estimated_usd == pytest.approx(0 if FINAL_REPORT in sent else booked.usd, abs=0.011)


@pytest.mark.parametrize(
    ("answer", "stream"),
    [
        (response(200, body=b'{"id": "1", "error": {"code": 502}}'), False),
        (response(200, body=b'[{"error": {"code": 500}}]'), False),
        (response(200, body=b'{"error": {"code": 502}}'), True),
        (STREAM_HEAD + chunk({"error": {"code": 502}, "choices": [{"delta": {}}]}) + STREAM_END, True),
    ],
)
@in_virtual_time
async def test_an_error_under_status_200_costs_nothing(tmp_path, answer, stream):
    async with Office(tmp_path) as office:
        await start(office, answer, **PRICES, usd_per_day=1)
        assert (await office.ask(max_tokens=16_000, stream=stream)).status == 200
    assert books(tmp_path).usd == pytest.approx(0)


@pytest.mark.parametrize("caps", [{}, {"usd_per_day": 10**6}], ids=["without a cap", "with a cap"])
@in_virtual_time
async def test_a_kill_leaves_an_estimate_for_the_time_that_a_stream_ran(tmp_path, caps):
    (tmp_path / "killed").mkdir()
    async with Office(tmp_path) as office:
        await start(office, STREAM_HEAD, **CENT_A_TOKEN, **caps)
        request = office.later(stream=True, max_tokens=128_000)
        await asyncio.sleep(10.5)
        shutil.copy(tmp_path / "praxis.usage.db", tmp_path / "killed")
        request.cancel()
    left = books(tmp_path / "killed")
    assert 9.5 * 250 <= left.output_tokens <= 10.5 * 250
    assert (left.requests, left.estimated_tokens) == (1, left.input_tokens + left.output_tokens)
    assert left.estimated_usd == pytest.approx(left.usd) == left.output_tokens / 100


@pytest.mark.parametrize("stream", [False, True])
@pytest.mark.parametrize("drain_s", [60, 0], ids=["drained", "cut off"])
@in_virtual_time
async def test_a_shutdown_waits_for_an_answer_that_is_read_on(tmp_path, drain_s, stream):
    async def answer(_, wire):
        await asyncio.sleep(10)
        whole = response(200, body=json.dumps({"usage": USAGE}).encode())
        await wire.send(STREAM_HEAD + text(3) + FINAL_REPORT + STREAM_END if stream else whole)

    async with Office(tmp_path) as office:
        await start(office, answer, **CENT_A_TOKEN, read_after_hang_up=True)
        await hang_up_after(2, office, stream=stream, max_tokens=100)
        await office.edge.server.stop(drain_s)
    booked = books(tmp_path)
    assert (booked.usd, booked.estimated_usd) == pytest.approx((0.07, 0) if drain_s else (1, 1))


@pytest.mark.parametrize(
    ("settings", "is_asked"),
    [({"spending": PRICES}, True), ({"spending": PRICES, "request_usage": False}, False), ({}, False)],
)
@in_virtual_time
async def test_a_priced_fallback_is_asked_for_usage(tmp_path, settings, is_asked):
    async with Office(tmp_path) as office:
        own, paid = await office.add(), await office.add_fallback(**settings)
        await office.start()
        await own.fall_ill("stopped")
        await office.ask(stream=True)
    assert (b"include_usage" in paid.backend.received[0].body) is is_asked


@in_virtual_time
async def test_an_own_server_stays_free_and_counted_as_another_models_fallback(tmp_path):
    async with Office(tmp_path) as office:
        own = await office.add()
        stopped = await office.server()
        await stopped.fall_ill("stopped")
        other = {"name": "other", "servers": [stopped.url], "fallback": own.url}
        await office.start(models=[office.model, other])
        for model in ("llama", "other"):
            await office.ask(model=model, stream=True)
        rows = office.edge.process.metrics.usage.report()
    assert [(row["output_tokens"], row["estimated_tokens"], row["paid_tokens"]) for row in rows] == [
        (7, 0, 0)
    ] * 2
    assert not any(key.is_paid for key in read_totals(tmp_path / "praxis.usage.db"))


@pytest.mark.parametrize(("is_external", "tokens"), [(True, 500), (False, 3)])
@in_virtual_time
async def test_a_quotas_prices_book_a_third_partys_stream_by_its_time(tmp_path, is_external, tokens):
    async def answer(_, wire):
        await wire.send(STREAM_HEAD)
        await asyncio.sleep(2)
        await wire.send(text(3))

    candidate = {"name": "llama", "site": "here", "cluster": "api", "external": is_external}
    filters = [
        {"filter": "api_key_auth", "file": "keys.json"},
        {"filter": "json_body_field", "field": "model", "header": "X-Model"},
        {"filter": "quota", "prices": {"*": {"input": 0, "output": 1}}},
        {"filter": "grid_route", "local_site": "here", "candidates": [candidate]},
        {"filter": "load_balancer"},
    ]
    async with backend(answer) as api, Office(tmp_path) as office:
        config = {
            "listeners": [{"name": "main", "address": "127.0.0.1:0", "filter_chains": ["main"]}],
            "filter_chains": [{"name": "main", "filters": filters}],
            "clusters": [{"name": "api", "endpoints": [f"127.0.0.1:{api.port}"]}],
        }
        gateway = await office.enter_async_context(edge(tmp_path, json.dumps(config), now=now))
        office.port = gateway.port()
        await hang_up_after(3, office, stream=True)
        (row,) = gateway.process.metrics.usage.report()
    assert row["output_tokens"] == pytest.approx(tokens, rel=0.03)


@in_virtual_time
async def test_an_error_that_comes_after_the_gateways_own_headers_costs_nothing(tmp_path):
    async def answer(_, wire):
        await asyncio.sleep(20)
        await wire.send(response(200, body=b'{"error": {"code": 502}}'))

    async with backend(answer) as api, Office(tmp_path) as office:
        office.model["servers"] = [{"url": f"http://127.0.0.1:{api.port}", "spending": PRICES}]
        await office.start(keepalive_before_headers=True)
        assert b"event: error" in (await office.ask(stream=True)).body
    assert books(tmp_path).usd == pytest.approx(0)


DONE = b"e\r\ndata: [DONE]\n\n\r\n"
OPENING = chunk({"choices": [{"delta": {"role": "assistant", "content": ""}}]})
FINISH = chunk({"choices": [{"delta": {}, "finish_reason": "stop"}]})


@pytest.mark.parametrize("budget", [{}, {"usd_per_day": 10**6}], ids=["no budget", "a budget"])
@pytest.mark.parametrize(
    ("sent", "patience_s", "tokens"),
    [
        pytest.param(text(40) + FINISH + DONE + b"0\r\n\r\n", 4, 40, id="ends normally"),
        pytest.param(text(40) + FINISH + DONE, 4, 40, id="is left at DONE"),
        pytest.param(text(40) + FINISH, 4, 790, id="is left just before its report"),
        pytest.param(OPENING, 60, 0, id="stalls after its opening"),
    ],
)
@in_virtual_time
async def test_only_a_stream_that_may_hide_output_is_timed(tmp_path, budget, sent, patience_s, tokens):
    async def answer(_, wire):
        await wire.send(STREAM_HEAD)
        await asyncio.sleep(3)
        await wire.send(sent)

    async with backend(answer) as api, Office(tmp_path) as office:
        office.model["servers"] = [{"url": f"http://127.0.0.1:{api.port}", "spending": CENT_A_TOKEN}]
        await office.start(timeout_secs=10, **budget)
        await hang_up_after(patience_s, office, stream=True)
    booked = books(tmp_path)
    assert (booked.output_tokens, booked.usd) == pytest.approx((tokens, tokens / 100), rel=0.03)
