"""Every form of the gateway, with every way to state a price, books what the vendor bills. Time is virtual."""

import asyncio
import random
from itertools import product

import pytest

from tests.edge.kit.priced_forms import TIMEOUT_S, TOKENS_PER_S, Call, PricedGateway
from tests.edge.kit.short_form_gateway import in_virtual_time

pytestmark = pytest.mark.slow

OPENAI, OPENROUTER = "https://api.openai.com/v1", "https://openrouter.ai/api/v1"
LISTED = {"gpt-4.1-mini": (0.4, 1.6, 0.1), "gpt-5.1": (1.25, 10, 0.125)}
"""OpenAI's USD per million input, output and cached tokens."""
DISCOUNTS = {"listed": (1, 1), "partly typed": (0.8, 1), "typed": (0.8, 0.7), "reported": (1, 1)}
FORMS = ("short", "full", "grid")
CAP_USD = 0.4
ALIASES = {
    "unrenamed": {},
    "namesakes": {"gpt-4.1-mini": "gpt-4", "gpt-5.1": "gpt-4o-mini"},
    "unlisted aliases": {"gpt-4.1-mini": "chat", "gpt-5.1": "smart"},
}
"""The clients' names for the models. The vendor lists a namesake at another price."""
OLD_GRID = "grid with upstream_rewrite"
IN_EVERY_RUN = {
    ("short", "typed", 2, "namesakes"),
    ("full", "partly typed", 1, "namesakes"),
    ("grid", "listed", 2, "namesakes"),
    ("grid", "reported", 1, "unrenamed"),
    (OLD_GRID, "listed", 2, "unlisted aliases"),
    (OLD_GRID, "typed", 1, "namesakes"),
}
CROSSED = [
    pytest.param(*each, marks=() if each in IN_EVERY_RUN else pytest.mark.long)
    for each in product((*FORMS, OLD_GRID), DISCOUNTS, (1, 2), ALIASES)
    if (each[0], each[3]) != (OLD_GRID, "unrenamed")
]


def contract(pricing, models):
    """Return the rates that the vendor bills, and the prices that the operator types."""
    input_share, output_share = DISCOUNTS[pricing]
    rates, typed = {}, {}
    for model, (input_usd, output_usd, cache_usd) in list(LISTED.items())[-models:]:
        rates[model] = (input_usd * input_share, output_usd * output_share, cache_usd)
        typed[model] = {"input_price": rates[model][0]} if input_share < 1 else {}
        if output_share < 1:
            typed[model]["output_price"] = rates[model][1]
    return rates, typed


def prompt(chance, tokens):
    return "".join(chance.choices(("the ", "cat ", "sat ", "mat "), k=tokens))


async def settle(gateway, call, stop_after_s=None):
    """Make a call. Return its status, the vendor's bill for it, and what the gateway has booked."""
    before = await gateway.spend()
    status = await gateway.ask(call, stop_after_s)
    if status in (404, 503):
        return status, 0, 0
    await gateway.vendor.ended.acquire()
    await asyncio.sleep(1)  # in virtual time, so all that was ready has run
    return status, gateway.vendor.bill[-1], (await gateway.spend())["usd"] - before["usd"]


@pytest.mark.parametrize(("form", "pricing", "models", "naming"), CROSSED)
@in_virtual_time
async def test_the_books_follow_the_bill_and_the_cap_holds(tmp_path, form, pricing, models, naming):
    chance = random.Random(f"{form} {pricing} {models}")
    rates, typed = contract(pricing, models)
    in_gateway, form = form == OLD_GRID, "grid" if form == OLD_GRID else form
    async with PricedGateway(
        tmp_path, OPENAI, typed, CAP_USD, ALIASES[naming], in_gateway=in_gateway
    ) as gateway:
        await gateway.start(form, rates, reports_cost=pricing == "reported")
        for model in rates:
            endings = ["streams", "is stopped thinking", "is stopped writing", "times out"]
            chance.shuffle(endings)
            for ending in ("ends", *endings):
                text = prompt(chance, chance.randint(10_000, 14_000))
                hidden, shown = chance.randrange(300, 600, 10), chance.randrange(200, 400, 10)
                stop_at = {"is stopped thinking": hidden - 50, "is stopped writing": hidden + shown / 2}.get(
                    ending
                )
                if ending == "times out":
                    hidden += TIMEOUT_S * TOKENS_PER_S
                call = Call(model, text, hidden, shown, ending not in ("ends", "times out"))
                for cache in ("uncached", "cached"):
                    paid_before = gateway.paid_at_provider()
                    status, billed, booked = await settle(gateway, call, stop_at and stop_at / TOKENS_PER_S)
                    assert status == (None if stop_at else 504 if ending == "times out" else 200)
                    expected = pytest.approx(billed, rel=0.25) if stop_at else pytest.approx(billed, abs=2e-6)
                    assert booked == expected, f"{model}, {cache}, {ending}"
                    if form == "grid":
                        await asyncio.sleep(2)  # the provider gateway saves once a second
                        assert gateway.paid_at_provider() - paid_before == expected, (
                            f"{model}, {cache}, {ending}"
                        )

        for _ in range(3):
            calls = [Call(chance.choice(list(rates)), prompt(chance, 60_000), 0, 10, False) for _ in range(6)]
            statuses = await asyncio.gather(*map(gateway.ask, calls))
        assert set(statuses) == {503}
        bill = gateway.vendor.bill
        assert sum(bill) + gateway.vendor.probes_usd == pytest.approx(CAP_USD, abs=max(bill))


@pytest.mark.parametrize("form", FORMS)
@in_virtual_time
async def test_openrouter_is_read_on_only_where_it_bills_the_whole_stream(tmp_path, form):
    rates = dict.fromkeys(
        ("google/gemini-2.5-pro", "openai/gpt-5.1"), (2, 10, 2)
    )  # no discount for a stopped prompt
    typed = {model: {"input_price": 2, "output_price": 10} for model in rates}
    async with PricedGateway(tmp_path, OPENROUTER, typed, 100) as gateway:
        await gateway.start(form, rates, reports_cost=True)
        text = prompt(random.Random(1), 5000)
        for model in rates:
            _, whole, _ = await settle(gateway, call := Call(model, text, 0, 600, True))
            _, billed, booked = await settle(gateway, call, stop_after_s=2)
            assert (billed == whole) is model.startswith("google/")
            assert booked == pytest.approx(billed, rel=0.1)


@pytest.mark.parametrize("form", FORMS)
@in_virtual_time
async def test_an_api_that_never_answers_uses_up_no_budget(tmp_path, form):
    rates, typed = contract("listed", 1)
    async with PricedGateway(tmp_path, OPENAI, typed, CAP_USD) as gateway:
        await gateway.start(form, rates)
        assert await gateway.ask(Call("gpt-5.1", "word" * 100, 10**6, 0, False)) == 504
        await asyncio.sleep(TIMEOUT_S + 2)
        spend = await gateway.spend()
        assert (spend["usd"], spend["unpriced_requests"]) == (0, 1)
