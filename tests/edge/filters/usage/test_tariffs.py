"""Where the `usage` filter takes its prices from, and what they oblige it to."""

import time

import pytest

from edge.filters.usage.filter import Usage
from edge.filters.usage.journal import Journal
from edge.filters.usage.options import Options
from edge.filters.usage.tariffs import read_price_book
from edge.main import main
from edge.money.caps import Spend, spend_by_scope
from edge.money.prices.tariffs import Payer
from grid.contract.spending import BackendSpending, Prices
from grid.contract.topology import Upstream, UpstreamCredential


@pytest.mark.parametrize(
    ("price", "spending", "needs_books"),
    [(1, None, True), (1, BackendSpending("east/vendor", usd_per_day=5), False), (0, None, False)],
)
def test_a_providers_prices_need_a_writable_usage_file_only_at_an_edge(price, spending, needs_books):
    prices = (Prices("chat", price, price),)
    backend = Upstream("vendor", "127.0.0.1:1", "plaintext", prices=prices, spending=spending)
    assert (
        Usage(Options(), Journal(None), time.time, read_price_book(Options(), {}, [backend])).needs_books()
        == needs_books
    )


def provider(name, address="api:443", secret="key", site="east"):
    return Upstream(
        f"backend-{name}",
        address,
        "plaintext",
        credential=UpstreamCredential("bearer_token", secret, "token"),
        prices=(Prices("chat", 1, 1),),
        spending=BackendSpending(f"{site}/{name}", usd_per_month=5),
    )


@pytest.mark.parametrize(
    ("before", "after", "counted_usd"),
    [
        pytest.param([provider("a")], [provider("b")], [3], id="renamed"),
        pytest.param([provider("a")], [provider("a", "new:443", "new")], [3], id="a new URL and key"),
        pytest.param([provider("a")], [provider("b", address="new:443")], [0], id="replaced by another vendor"),
        pytest.param([provider("a")], [provider("b", secret="new")], [0], id="replaced with another key"),
        pytest.param([provider("a")], [provider("a", site="west")], [0], id="another site of the store"),
        pytest.param([provider("a")], [provider("a"), provider("b")], [3, 0], id="a second cap on one key"),
        pytest.param([provider("a"), provider("b")], [provider("a"), provider("b")], [3, 0], id="two caps"),
        pytest.param([provider("a"), provider("b")], [provider("a")], [3], id="the second cap is removed"),
    ],
)  # fmt: skip
def test_which_providers_count_what_the_first_one_spent(before, after, counted_usd):
    day = "2027-01-15"
    paid, *_ = read_price_book(Options(), {}, before).declared.values()
    tariffs = read_price_book(Options(), {}, after).declared.values()
    accounts = {each.payee: each.account for each in tariffs}
    spend = spend_by_scope({(day, paid.payee): 3}, accounts, {paid.payee: {paid.account}}, day)
    assert [spend.get(Payer("account", each.account), Spend()).month for each in tariffs] == counted_usd


FULL_FORM = """
listeners: [{name: main, address: "127.0.0.1:4000", filter_chains: [main]}]
filter_chains:
  - name: main
    filters:
      - {filter: json_body_field, field: model, header: X-Model}
      - {filter: grid_route, local_site: s, candidates: [{name: gpt-4, site: s, cluster: api, external: true}]}
      - {filter: usage, file: usage.db, OPTIONS}
      - {filter: load_balancer}
clusters: [{name: api, endpoints: ["127.0.0.1:1"], tls: {sni: HOST}}]
"""
AZURE = "team.openai.azure.com"
CAPPED = "paid: {gpt-4: {usd_per_day: 5}}"


@pytest.mark.parametrize(
    ("host", "options", "code"),
    [
        (AZURE, CAPPED, 1),
        (AZURE, "paid: {gpt-4: {}}, usd_per_day: 5", 1),
        (AZURE, "paid: {gpt-4: {}}", 0),
        (AZURE, "paid: {gpt-4: {usd_per_day: 5, listed_as: gpt-4o}}", 0),
        (AZURE, "paid: {gpt-4: {usd_per_day: 5, input_price: 1, output_price: 1}}", 0),
        (AZURE, CAPPED + ", upstreams: [{cluster: api, model: gpt-4, spending: {listed_as: gpt-4o}}]", 0),
        ("api.openai.com", CAPPED, 0),
    ],
)
def test_a_limit_does_not_price_an_azure_deployment_by_its_name_in_paid(tmp_path, capfd, host, options, code):
    file = tmp_path / "praxis.yaml"
    file.write_text(FULL_FORM.replace("OPTIONS", options).replace("HOST", host))
    assert main(["-t", "-c", str(file)]) == code
    assert ("add `listed_as: gpt-4`" in capfd.readouterr().err) == bool(code)
