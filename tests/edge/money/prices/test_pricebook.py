"""What an attempt costs, and which routes a tenant keeps once its budget is used up. No gateway runs."""

from dataclasses import replace

import pytest

from edge.chain import Chain, Step
from edge.config.spending import Price
from edge.config.vendors import bills_whole_streams
from edge.filters.grid_route.budget import over_budget, within_budget
from edge.filters.usage.filter import Usage
from edge.money.prices.price_list import PriceList
from edge.money.prices.pricebook import ModelPrices, PriceBook, Pricing
from tests.edge.kit import exchanges
from tests.edge.kit.filter_bench import FilterHarness
from tests.edge.kit.metering import PAID, Attempt
from tests.edge.kit.routing import KIND, MODEL, candidate, snapshot

FREE = replace(PAID, prices=PriceList({"input": 0.0, "output": 0.0}))
UNKNOWN = replace(PAID, prices=PriceList({}))
OWN = replace(candidate("east-a"), cluster="east")
EXTERNAL = replace(candidate("west-a"), cluster="west", external=True)


PRICING = {True: Pricing.FREE, False: Pricing.PRICED, None: Pricing.UNKNOWN}


def quota(usd, model=MODEL, reporters=()):
    prices = ModelPrices({model: Price(input=usd)})
    prices.cost_reporters.update(each.stable_id for each in reporters)
    return prices


def exhausted(**fields):
    routes = snapshot(OWN, EXTERNAL)
    return replace(
        routes,
        overlay=replace(routes.overlay, exhausted_tenants=frozenset({"alice", "ann@example.COM"}), **fields),
    )


@pytest.mark.parametrize(
    ("tariff", "reporters", "is_free"),
    [
        (None, [], None),
        (UNKNOWN, [], None),
        (PAID, [], False),
        (FREE, [], True),
        (FREE, [FREE.payee], False),
        (UNKNOWN, [UNKNOWN.payee], False),
    ],
)
def test_an_upstreams_own_prices(tariff, reporters, is_free):
    book = PriceBook({("east", MODEL): tariff} if tariff else {}, cost_reporters=set(reporters))
    assert book.terms(OWN, MODEL).pricing is PRICING[is_free]


@pytest.mark.parametrize(
    ("quotas", "route", "is_free"),
    [
        ([], OWN, None),
        ([quota(0, "other")], OWN, None),
        ([quota(0, "*")], OWN, True),
        ([quota(0), quota(1)], OWN, False),
        ([quota(1), quota(0), quota(1, "other")], OWN, True),
        ([quota(0)], EXTERNAL, None),
        ([quota(0, reporters=[OWN])], OWN, None),
        ([quota(0, reporters=[EXTERNAL])], OWN, True),
    ],
)
def test_the_prices_of_the_last_quota_that_has_any(quotas, route, is_free):
    assert PriceBook().terms(route, MODEL, quotas).pricing is PRICING[is_free]


@pytest.mark.parametrize(
    ("host", "model", "is_whole"),
    [
        ("team-1.ap-southeast-1.maas.aliyuncs.com", "m", True),
        ("dashscope-intl.aliyuncs.com", "m", True),
        ("api.tokenfactory.us-central1.nebius.com", "m", True),
        ("aiplatform.eu.rep.googleapis.com:443", "m", True),
        ("bedrock-runtime.us-east-1.amazonaws.com", "m", True),
        ("ec2-1-2-3-4.compute-1.amazonaws.com", "m", False),
        ("1234.cn-hangzhou.pai-eas.aliyuncs.com", "m", False),
        ("own.endpoints.huggingface.cloud", "m", False),
        ("notgroq.com", "m", False),
        ("api.groq.com.example.com", "m", False),
        ("api.featherless.ai", "m", False),
        ("openrouter.ai", "google/gemini-2.5-pro", True),
        ("openrouter.ai", "~google/gemini-pro-latest", True),
        ("openrouter.ai", "openai/gpt-4.1", False),
        ("relay.example.com", "google/gemini-2.5-pro", False),
    ],
)
def test_who_bills_a_whole_stream_after_a_hang_up(host, model, is_whole):
    assert bills_whole_streams(f"https://{host}/v1", (model,)) is is_whole


@pytest.mark.parametrize(
    ("own_usd", "external_usd", "clusters"),
    [(0, 0, {"east", "west"}), (0, 1, {"east"}), (1, 0, {"west"}), (0, None, {"east"}), (1, 1, None)],
)
def test_a_tenant_over_budget_keeps_what_is_known_to_be_free(tmp_path, own_usd, external_usd, clusters):
    bench = FilterHarness()
    paid = {} if external_usd is None else {MODEL: {"input_price": external_usd, "output_price": 0}}
    exchange = bench.exchange(bench.build(Usage, paid=paid, file=str(tmp_path / "usage.db")), body=b"{}")
    exchange.tenant, exchange.model = "alice", MODEL
    exchange.usage = Attempt({}).meter
    exchange.usage.quota_prices = (quota(own_usd),)
    kept = within_budget(exchange, exhausted(), MODEL)
    assert (kept and {each.cluster for each in kept.routes[KIND, MODEL].candidates}) == clusters
    assert kept is None or kept.is_derived is (len(clusters) == 1)


@pytest.mark.parametrize(
    ("tenant", "model", "path", "passes"),
    [
        ("bob", MODEL, "messages", True),
        ("alice", MODEL, "messages", False),
        ("alice", MODEL, "messages/count_tokens", True),
        ("Ann@Example.com", MODEL, "messages", False),
        ("Alice", MODEL, "messages", True),
        ("alice", "down", "messages", True),
        ("alice", "unknown", "messages", False),
    ],
)
def test_whom_a_budget_stops(tenant, model, path, passes):
    exchange, routes = Attempt({}, path).exchange, exhausted(unavailable_models=frozenset({"down"}))
    exchange.tenant, exchange.model = tenant, model
    assert within_budget(exchange, routes, model) is (routes if passes else None)


@pytest.mark.parametrize(("resets", "said"), [({}, b"up. Ask"), ({"alice": 86_400}, b"resets at 1970-01-02")])
def test_the_refusal_names_a_known_reset(resets, said):
    exchange = Attempt({}).exchange
    exchange.tenant = "alice"
    refusal = over_budget(exchange, exhausted(budget_resets=resets))
    assert refusal.status == 429
    assert said in refusal.body


@pytest.mark.parametrize("applies", [False, True])
def test_only_a_filter_that_applies_makes_a_route_free(tmp_path, applies):
    paid = {MODEL: {"input_price": 0, "output_price": 0}}
    usage = FilterHarness().build(Usage, paid=paid, file=str(tmp_path / "usage.db"))
    chain = Chain([Step("usage", usage, lambda _: applies)])
    exchange = exchanges.exchange(exchanges.request(body=b"{}"), chain=chain)
    exchange.tenant, exchange.model = "alice", MODEL
    assert (within_budget(exchange, exhausted(), MODEL) is not None) is applies


@pytest.mark.parametrize(
    ("priced", "api_clusters", "is_priced"),
    [("east", (), True), ("east", ("east-api",), False), ("east-b", ("east-api",), True)],
    ids=["the site's price", "unless it is meant for the site's API", "its own price"],
)
def test_a_models_later_server(priced, api_clusters, is_priced):
    later = replace(OWN, cluster="east-b", former_cluster="east", api_clusters=api_clusters)
    assert (PriceBook({(priced, MODEL): PAID}).tariff_of(later, MODEL) is PAID) == is_priced
