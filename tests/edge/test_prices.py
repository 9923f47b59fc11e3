"""Published prices, the warnings about typed ones, and the correction of a day's books."""

import asyncio
import json
import sqlite3
import time
from contextlib import closing

import pytest

from edge.keys.key_store import create_key
from edge.main import main
from edge.money.corrections.correction import correct, to_total
from edge.money.periods import day_of
from edge.money.storage.charges import Basis, Charge, ChargeKey, Entries, book
from edge.money.storage.usage_file import UsageKey, read_totals, writing
from tests.edge.kit.in_process_gateway import write
from tests.edge.kit.short_form_gateway import Office, in_virtual_time
from tests.edge.kit.two_hops import response
from tests.kit.backends import backend

pytestmark = pytest.mark.slow

# An answer has 11 input and 7 output tokens, and so costs 0.25 USD.
PRICE = {"input_price": 10_000, "output_price": 20_000}
ANTHROPIC = "https://api.anthropic.com/v1"


def usd_by_tenant(folder):
    return {key.tenant: each.usd for key, each in read_totals(folder / "praxis.usage.db").items()}


@in_virtual_time
async def test_a_long_prompt_is_booked_at_its_tier_and_not_repriced_below_it(tmp_path, capfd):
    body = json.dumps({"usage": {"input_tokens": 300_000, "output_tokens": 1000}}).encode()
    async with backend(response(200, body=body)) as api, Office(tmp_path) as office:
        server = {"url": f"http://127.0.0.1:{api.port}", "model": "claude-sonnet-4-5"}
        office.model["servers"] = [server | {"spending": {"usd_per_day": 100}}]
        await office.start()
        await office.ask(path=b"/v1/messages")
    assert usd_by_tenant(tmp_path) == {"alice": pytest.approx(0.3 * 6 + 0.001 * 22.5)}
    booked = usd_by_tenant(tmp_path)
    assert reprice(tmp_path) == 0
    assert "1.8225 USD were kept" in capfd.readouterr().out
    assert usd_by_tenant(tmp_path) == booked


def check(folder, capfd, server, top=""):
    create_key(folder / "keys.json", "alice")
    (folder / "api.key").write_text("secret")
    text = f"keys_file: keys.json\n{top}\nmodels:\n  - name: m\n    servers:\n      - {{{server}}}\n"
    code = main(["-t", "-c", str(write(folder, text))])
    return code, *capfd.readouterr()


@pytest.mark.parametrize(
    ("server", "top", "printed"),
    [
        (f"url: '{ANTHROPIC}', model: claude-sonnet-4-5, spending: {{usd_per_day: 5}}", "", "above 200,000 prompt tokens: input_price 6,"),
        (f"url: '{ANTHROPIC}', model: claude-sonnet-4-5, spending: {{input_price: 2}}", "", "input_price 2 (yours), output_price 15,"),
        (f"url: '{ANTHROPIC}', model: claude-sonnet-4-5, api_key_file: api.key", "usd_per_day: 5", "anthropic's claude-sonnet-4-5"),
        ("url: 'https://x.openai.azure.com/openai/deployments/gpt-4o?api-version=1', spending: {usd_per_day: 5, listed_as: gpt-4.1}", "", "azure's gpt-4.1"),
    ],
    ids=["a cap", "one typed price", "a budget", "a deployment"],
)  # fmt: skip
def test_validation_prints_the_prices_that_it_took(tmp_path, capfd, server, top, printed):
    code, out, err = check(tmp_path, capfd, server, top)
    assert (code, err) == (0, "")
    assert printed in out


@pytest.mark.parametrize(
    ("server", "top", "said"),
    [
        (f"url: '{ANTHROPIC}', model: gpt-4o, spending: {{usd_per_day: 5}}", "", "no price for 'gpt-4o' at anthropic"),
        ("url: 'https://api.openai.com', api_key_file: api.key", "usd_per_day: 5", "no price for 'm'"),
    ],
)  # fmt: skip
def test_a_cap_without_any_price_is_refused(tmp_path, capfd, server, top, said):
    code, _, err = check(tmp_path, capfd, server, top)
    assert code == 1
    assert said in err
    assert ": models[0].servers[0]" in err


@pytest.mark.parametrize(
    ("spending", "top", "code", "said"),
    [
        ("input_price: 0.000003, output_price: 15", "", 0, "input_price: looks like a price per token"),
        ("input_price: 3, output_price: 1.5e-5", "usd_per_day: 1", 1, "so write `output_price: 15`"),
        ("input_price: 3, output_price: 1.5e-5, usd_per_month: 1", "", 1, "so write `output_price: 15`"),
        ("input_price: 3, output_price: 15, usd_per_day: ", "", 1, "spending.usd_per_day: is empty"),
        ("input_price: 3, output_price: 15", "usd_per_day:", 1, "`usd_per_day: null` for no limit"),
        ("input_price: 3, output_price: 15", "usd_per_day:\n  default: 5\n  alice:", 1, "usd_per_day.alice: is empty"),
        ("input_price: 3, output_price: 15", "tokens_per_day:\n  default:", 1, "tokens_per_day.default: is empty"),
        ("input_price: 3, output_price: 15, account: ", "", 1, "spending.account: is empty"),
        ("input_price: 3, output_price: 15", "accounts: {ours: {usd_per_day: 5}}", 1, "limits nothing: add `account: ours` to the spending of m"),
        ("input_price: 3, output_price: 15, usd_per_day: null, account: null", "usd_per_month: null", 0, ""),
        ("input_price: 0, output_price: 0.02, cache_read_price: 0.0028", "usd_per_day: {default: null}", 0, ""),
    ],
)  # fmt: skip
def test_validation_refuses_a_limit_that_would_not_hold(tmp_path, capfd, spending, top, code, said):
    found, out, err = check(tmp_path, capfd, f"url: 'http://127.0.0.1:1', spending: {{{spending}}}", top)
    assert (found, out, err.count("\n")) == (code, "", 1 if said else 0)
    assert said in err


@pytest.mark.parametrize(
    ("url", "code", "said"),
    [
        ("http://api.openai.com/v1", 1, "write https://api.openai.com/v1, or http://api.openai.com:80/v1"),
        ("http://api.together.ai/v1", 1, "unencrypted"),
        ("http://api.openai.com:80/v1", 0, "openai's gpt-4o"),
        ("http://api.openai.com:8000/v1", 0, ""),
        ("http://api.moonshot.svc.cluster.local", 0, ""),
        ("http://gpu.example.com", 0, ""),
    ],
)
def test_a_vendors_url_without_tls_needs_a_port(tmp_path, capfd, url, code, said):
    found, out, err = check(tmp_path, capfd, f"url: '{url}', model: gpt-4o", "")
    assert (found, bool(out + err)) == (code, bool(said))
    assert said in out + err


def test_validation_warns_of_a_budget_without_prices(tmp_path, capfd):
    code, _, err = check(tmp_path, capfd, "url: 'http://127.0.0.1:1'", "usd_per_month: 5")
    assert code == 0
    assert "praxis.yaml:2:1: usd_per_month: limits nothing" in err


def reprice(folder, *arguments, model="llama"):
    return main(["reprice", "-c", str(folder / "praxis.yaml"), day_of(time.time()), model, *arguments])


def forget_charges(folder):
    """Leave what a release that did not itemise would have written."""
    with closing(sqlite3.connect(folder / "praxis.usage.db")) as database, database:
        database.execute("DELETE FROM charges")
        database.execute("DROP TABLE itemised")


@pytest.mark.parametrize(
    ("arguments", "is_itemised"), [([], True), (["--usd", "0.5"], True), (["--usd", "0.5"], False)]
)
@in_virtual_time
async def test_a_mistyped_price_is_corrected_while_the_gateway_runs(tmp_path, capfd, arguments, is_itemised):
    spending = PRICE | {"output_price": 1_000_000, "usd_per_month": 10}
    async with Office(tmp_path) as office:
        bob = create_key(tmp_path / "keys.json", "bob")
        await office.add(spending=spending)
        await office.start(usd_per_day=5)
        statuses = [(await office.ask(key=key)).status for key in (None, bob, None)]
        spending.update(PRICE)
        await office.reload()
        if not is_itemised:
            forget_charges(tmp_path)
            assert reprice(tmp_path) == 1
        assert reprice(tmp_path, *arguments) == 0
        statuses.append((await office.ask()).status)
    assert statuses == [200, 200, 429, 200]
    assert "14.2200 USD are now 0.5000" in capfd.readouterr().out
    assert usd_by_tenant(tmp_path) == pytest.approx({"alice": 0.5, "bob": 0.25})


@pytest.mark.parametrize(
    ("bill", "alice", "bob"),
    [(4.01, 4, 0.01), (5, 4, 1), (10, 4, 6), (2, 0.8, 1.2), (20, 4, 16)],
)
def test_a_bill_changes_the_estimates_first(tmp_path, bill, alice, bob):
    entries = Entries()
    for tenant, basis, usd in [("alice", Basis.TOKENS, 4), ("bob", Basis.ESTIMATE, 6)]:
        usage = UsageKey("2027-01-15", tenant, "key", "llama", True)
        entries.charge(ChargeKey(usage, "api", "", basis), Charge(10, 10, usd=usd))
    with writing(tmp_path / "praxis.usage.db") as database:
        book(database, entries)
    correct(tmp_path / "praxis.usage.db", "2027-01-15", "llama", to_total(bill))
    assert usd_by_tenant(tmp_path) == pytest.approx({"alice": alice, "bob": bob})


@in_virtual_time
async def test_a_correction_leaves_a_running_request_to_its_end(tmp_path):
    async with Office(tmp_path) as office:
        await office.add(spending=PRICE | {"usd_per_day": 100})
        await office.start()
        await office.ask()
        running = office.later("work 5", max_tokens=100)
        await asyncio.sleep(2)
        assert reprice(tmp_path, "--usd", "1") == 0
        await running
    assert usd_by_tenant(tmp_path) == pytest.approx({"alice": 1.25})


@pytest.mark.parametrize("is_itemised", [True, False])
@in_virtual_time
async def test_each_upstream_is_corrected_by_its_own_prices(tmp_path, capfd, is_itemised):
    mistyped = PRICE | {"output_price": 1_000_000, "usd_per_day": 1}
    async with Office(tmp_path) as office:
        server = await office.add(spending=mistyped)
        await office.add_fallback(spending={"input_price": 0, "output_price": 10_000})
        await office.start()
        for _ in range(2):
            await office.ask()
        mistyped.update(PRICE)
        await office.reload()
    if not is_itemised:
        forget_charges(tmp_path)
        assert reprice(tmp_path) == 1
        assert "give its total with --usd" in capfd.readouterr().err
    assert reprice(tmp_path, "--usd", "0.32") == 1
    total = ["--usd", "0.25", "--upstream", f"127.0.0.1:{server.port}/"]
    assert reprice(tmp_path, *([] if is_itemised else total)) == 0
    assert reprice(tmp_path, model="lama") == 1
    assert usd_by_tenant(tmp_path) == pytest.approx({"alice": 0.32})
