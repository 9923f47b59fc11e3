"""A request is priced by the name under which it reaches the vendor, wherever the rename happens."""

import asyncio
import json
import time

import pytest

from edge.config.problems import ConfigRejected
from edge.main import main
from edge.money.periods import day_of
from tests.edge.kit import raw_http
from tests.edge.kit.priced_forms import TOKENS_PER_S, Call, PricedGateway
from tests.edge.kit.short_form_gateway import in_virtual_time

pytestmark = pytest.mark.slow

OPENAI = "https://api.openai.com/v1"
MINI, PRO = "gpt-4.1-mini", "gpt-5-pro"
RATES = {MINI: (0.4, 1.6, 0.1), PRO: (15, 120, 15)}
HEADER = b"x-ai-provider-model"


def call(hidden=0, *, streams=False):
    return Call(MINI, "word" * 10_000, hidden, 100, streams)


class WithConditions(PricedGateway):
    """The full form, which sends `chat` as MINI, and as `upgrade` to a client with the header `x-best`."""

    upgrade = PRO
    before_upgrade = ()
    header = b"x-best: 1"

    def _rewrite(self, cluster):
        upgrade = {
            "filter": "upstream_rewrite",
            "clusters": [{"name": cluster, "models": {"chat": self.upgrade}}],
        }
        conditions = [{"when": {"headers": {"x-best": "1"}}}]
        return [*super()._rewrite(cluster), *self.before_upgrade, upgrade | {"conditions": conditions}]

    async def ask_for_the_best(self):
        self.vendor.calls.append(call())
        body = {"model": "chat", "max_tokens": 4000, "metadata": {"call": len(self.vendor.calls) - 1}}
        request = raw_http.post(json.dumps(body).encode(), b"/v1/chat/completions", self._auth, self.header)
        async with raw_http.client(self.port) as client:
            await client.send(request)
            return await client.patient_reply()


def reprice(gateway):
    assert main(["reprice", day_of(time.time()), "chat", "-c", str(gateway.folder / "edge/praxis.yaml")]) == 0


@pytest.mark.parametrize("sets_header", ["the client", "a filter after usage"])
@in_virtual_time
async def test_a_rename_under_conditions_is_booked_as_it_was_sent(tmp_path, sets_header):
    async with WithConditions(tmp_path, OPENAI, {MINI: {}}, 100, {MINI: "chat"}) as gateway:
        if sets_header != "the client":
            gateway.header = b"x-plan: gold"
            best = {"filter": "headers", "request_set": [{"name": "x-best", "value": "1"}]}
            gateway.before_upgrade = [best | {"conditions": [{"when": {"headers": {"x-plan": "gold"}}}]}]
        await gateway.start("full", RATES)
        assert await gateway.ask(call()) == (await gateway.ask_for_the_best()).status == 200
        cheap, dear = gateway.vendor.bill
        assert dear > 30 * cheap
        assert (await gateway.spend())["usd"] == pytest.approx(cheap + dear)
        reprice(gateway)
        assert (await gateway.spend())["usd"] == pytest.approx(cheap + dear)


@in_virtual_time
async def test_it_reserves_at_that_price_too(tmp_path):
    async with WithConditions(tmp_path, OPENAI, {MINI: {}}, 0.1, {MINI: "chat"}) as gateway:
        await gateway.start("full", RATES)
        replies = await asyncio.gather(*(gateway.ask_for_the_best() for _ in range(5)))
        assert sorted(reply.status for reply in replies) == [200, 503, 503, 503, 503]


@in_virtual_time
async def test_a_name_without_a_price_does_not_load(tmp_path):
    async with WithConditions(tmp_path, OPENAI, {MINI: {}}, 100, {MINI: "chat"}) as gateway:
        gateway.upgrade = "too-new"
        with pytest.raises(ConfigRejected, match="no price for 'too-new'"):
            await gateway.start("full", RATES)


@in_virtual_time
async def test_an_edge_books_a_provider_gateways_rename_and_reprice_leaves_that_alone(tmp_path):
    typed = {MINI: {"input_price": 0.4, "output_price": 1.6}}
    async with WithConditions(tmp_path, OPENAI, typed, 100, {MINI: "chat"}, in_gateway=True) as gateway:
        gateway.header = b"x-other: 1"
        await gateway.start("grid", RATES)
        for _ in ("uncached", "cached"):
            assert HEADER not in (await gateway.ask_for_the_best()).fields
        reprice(gateway)
        spend = await gateway.spend()
        assert (spend["usd"], spend["unpriced_requests"]) == (pytest.approx(sum(gateway.vendor.bill)), 0)


@pytest.mark.parametrize("form", ["short", "full", "grid"])
@in_virtual_time
async def test_reprice_keeps_the_charges_from_before_a_change_of_model(tmp_path, form, capfd):
    billed = 0
    for model in (MINI, PRO):
        async with PricedGateway(tmp_path, OPENAI, {model: {}}, 100, {model: "chat"}) as gateway:
            await gateway.start(form, RATES)
            assert await gateway.ask(Call(model, "word" * 100, 0, 100, False)) == 200
            billed += sum(gateway.vendor.bill)
            await gateway.spend()
            reprice(gateway)
            assert (await gateway.spend())["usd"] == pytest.approx(billed)
    assert capfd.readouterr().out.count("`model` has changed") == 1


@pytest.mark.parametrize("form", ["short", "grid"])
@in_virtual_time
async def test_a_vendors_own_copy_of_the_header_changes_no_price(tmp_path, form):
    async with PricedGateway(tmp_path, OPENAI, {MINI: {}}, 100) as gateway:
        await gateway.start(form, RATES, headers=b"%b: %b\r\n" % (HEADER, PRO.encode()))
        assert await gateway.ask(call()) == 200
        assert (await gateway.spend())["usd"] == pytest.approx(sum(gateway.vendor.bill))


@in_virtual_time
async def test_a_stop_after_a_restart_is_booked_at_the_upstreams_pace(tmp_path):
    first = PricedGateway(tmp_path, OPENAI, {MINI: {}}, 100)
    async with first:
        await first.start("short", RATES)
        await first.ask(call(hidden=500))
        before = (await first.spend())["usd"]
    async with first as again:
        await again.start("short", RATES)
        await again.ask(Call(MINI, "hi", 2000, 100, True), stop_after_s=1000 / TOKENS_PER_S)
        await again.vendor.ended.acquire()
        assert (await again.spend())["usd"] - before == pytest.approx(again.vendor.bill[0], rel=0.1)
