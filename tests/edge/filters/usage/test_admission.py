"""When a paid request leaves, waits or is refused, as docs/reference/spending.md states it."""

from types import SimpleNamespace

import pytest

from edge.chain import Chain, Step, refuse
from edge.filters.secret_reader import FilterConfigError
from edge.filters.usage.filter import Usage
from edge.money.caps import Reservation
from edge.money.prices.tariffs import Payer
from edge.money.shares import Item, Share, Sharing
from edge.routing.decision import Reason
from tests.edge.kit.calls import SENT, WAITS, chain_of, used
from tests.edge.kit.filter_bench import FilterHarness
from tests.edge.kit.usage_gateway import FREE, PRICES

AT_CAP = "503 upstream_spending_cap"
AT_BUDGET = "429 budget_exhausted"
UNSAVED = "503 upstream_spending_unsaved"
CHANGED = "503 configuration_changed"
DOLLAR = used(200, 40)
DAILY = {"usd_per_day": 1}
MONTHLY = {"usd_per_month": 1}
CAP = {"spending": PRICES | DAILY}
ACCOUNT = {"spending": PRICES | {"account": "ours"}, "accounts": {"ours": DAILY}}
UNKNOWN = {"spending": {}, "upstream": {"billing": "unknown"}}
TODAY = "2027-01-01"


@pytest.mark.parametrize(
    ("limit", "alice", "bob", "tomorrow", "said"),
    [
        (CAP, AT_CAP, AT_CAP, SENT, "resets at 2027-01-02"),
        ({"spending": PRICES | MONTHLY}, AT_CAP, AT_CAP, AT_CAP, "resets at 2027-02-01"),
        (ACCOUNT, AT_CAP, AT_CAP, SENT, "resets at 2027-01-02"),
        (DAILY, AT_BUDGET, SENT, SENT, "daily budget of 1 USD"),
        (MONTHLY, AT_BUDGET, SENT, AT_BUDGET, "monthly budget of 1 USD"),
        ({"spending": PRICES | MONTHLY} | DAILY, AT_BUDGET, AT_CAP, AT_CAP, "resets at 2027-01-02"),
    ],
)
def test_whom_a_spent_dollar_stops(gateway, caplog, limit, alice, bob, tomorrow, said):
    gateway.load(**limit)
    gateway.ask().receive(DOLLAR).end()
    refused = gateway.ask()
    assert (refused.outcome, refused.headers["x-should-retry"]) == (alice, "false")
    assert said in refused.json["error"]["message"]
    assert gateway.ask(tenant="bob").outcome == bob
    assert caplog.messages == ["spending cap reached"] * (bob == AT_CAP)
    assert gateway.ask(cluster="west").outcome == SENT
    assert gateway.ask(path="messages/count_tokens").outcome == SENT
    gateway.clock.at += 86_400
    assert gateway.ask().outcome == tomorrow


@pytest.mark.parametrize(
    ("limit", "outcome"),
    [
        pytest.param({}, SENT, id="no limit"),
        pytest.param(DAILY, WAITS, id="a budget"),
        pytest.param({"usd_per_day": {"default": 1, "alice": None}}, SENT, id="the budget of others"),
        pytest.param(DAILY | {"spending": FREE}, SENT, id="a budget at a free server"),
        pytest.param({"spending": FREE | DAILY}, WAITS, id="a free server's cap"),
        pytest.param(DAILY | UNKNOWN, SENT, id="a budget at what may be an own server"),
        pytest.param(UNKNOWN | CAP, WAITS, id="that server's cap"),
        pytest.param(UNKNOWN | ACCOUNT, WAITS, id="that server's account"),
    ],
)
def test_only_a_request_under_a_limit_needs_the_file(gateway, limit, outcome):
    gateway.load(**limit)
    transactions = []
    gateway.journal.save_soon = lambda: transactions.append("due")
    call = gateway.begin()
    assert call.outcome == outcome
    assert bool(transactions) == gateway.journal.has_waiting == (outcome == WAITS)
    gateway.fail_to_save()
    assert call.outcome == (UNSAVED if outcome == WAITS else SENT)


@pytest.mark.parametrize(("limit", "refusal"), [(CAP, AT_CAP), (DAILY, AT_BUDGET)])
def test_a_request_waits_for_reservations_until_its_time_is_up(gateway, limit, refusal):
    gateway.load(**limit, wait_secs=10)
    running, early = gateway.ask(), gateway.ask()
    assert gateway.ask(decision=Reason.SPILL).outcome == refusal
    gateway.clock.at += 9
    late = gateway.ask()
    assert (early.outcome, late.outcome) == (WAITS, WAITS)
    gateway.clock.at += 2
    gateway.save()
    assert (early.outcome, early.headers["retry-after"], late.outcome) == (refusal, "5", WAITS)
    running.receive(used(1, 1)).end()
    gateway.save()
    assert late.outcome == SENT


@pytest.mark.parametrize(
    ("server", "cost", "second"),
    [({"spending": FREE}, 0.5, WAITS), (UNKNOWN, 0.5, WAITS), ({"spending": FREE}, 0, SENT), ({}, 0.5, SENT)],
)
def test_a_reported_cost_that_no_price_bounds_admits_one_request_at_a_time(gateway, server, cost, second):
    gateway.load(**server, usd_per_day=100)
    gateway.ask().receive(used(1, 1, cost=cost)).end()
    assert [gateway.ask().outcome, gateway.ask().outcome] == [SENT, second]


def test_a_reported_cost_is_remembered_after_a_restart(gateway):
    gateway.load(FREE, **DAILY)
    gateway.ask().receive(used(1, 1, cost=1)).end()
    gateway.save()
    gateway.harness = FilterHarness(gateway.clock)
    gateway.load(FREE, **DAILY)
    gateway.save()
    assert gateway.ask().outcome == AT_BUDGET


def spent_elsewhere(usd):
    return [Share(Item("tenant", "alice", "", TODAY), "other", 1, usd)]


def running_elsewhere(reserved_usd, charged_usd):
    return {7: [Reservation(TODAY, Payer("tenant", "alice"), reserved_usd, charged_usd, 0.0)]}


@pytest.mark.parametrize(
    ("store", "outcome"),
    [
        ({"received": spent_elsewhere(0.99)}, SENT),
        ({"received": spent_elsewhere(1.0)}, AT_BUDGET),
        ({"reservations": running_elsewhere(1.0, 0.0)}, WAITS),
        ({"received": spent_elsewhere(1.0), "reservations": running_elsewhere(1.0, 1.0)}, WAITS),
        ({"received": spent_elsewhere(0.6), "reservations": running_elsewhere(0.6, 0.6)}, SENT),
        ({"refuses": True}, WAITS),
        ({"refuses": True, "received": spent_elsewhere(1.0)}, AT_BUDGET),
    ],
)
def test_a_budget_counts_the_other_gateways(gateway, store, outcome):
    gateway.load(**DAILY)
    call = gateway.begin()
    gateway.save(Sharing("store", "me", 1, **store))
    assert call.outcome == outcome
    assert gateway.usd() == 0.1 * (call.outcome == SENT)


REVOKED = SimpleNamespace(on_recheck=lambda exchange: refuse(exchange, 401, "unauthorized"))
RELOADS = {
    "nothing changes": (lambda gateway: gateway.load(**CAP), SENT),
    "the cap is lifted": (lambda gateway: gateway.load(), SENT),
    "the cap becomes 0": (lambda gateway: gateway.load(PRICES | {"usd_per_day": 0}), AT_CAP),
    "the key is revoked": (lambda gateway: gateway.load(**CAP, before=[REVOKED]), "401 unauthorized"),
    "the upstream is gone": (lambda gateway: gateway.load(upstreams=[]), CHANGED),
    "the listener is gone": (lambda gateway: gateway.switch_to(None), CHANGED),
    "the filter no longer applies": (
        lambda gateway: gateway.switch_to(Chain([Step("usage", gateway.usage, lambda _: False)])),
        CHANGED,
    ),
    "the books are others": (
        lambda gateway: gateway.switch_to(
            chain_of(Usage.build(gateway.usage.options, FilterHarness().setup()))
        ),
        CHANGED,
    ),
}


@pytest.mark.parametrize(("reload", "outcome"), RELOADS.values(), ids=RELOADS)
def test_a_waiting_request_obeys_a_reload(gateway, reload, outcome):
    gateway.load(**CAP)
    journal = gateway.journal
    call = gateway.begin()
    reload(gateway)
    assert gateway.journal is journal
    gateway.save()
    assert gateway.usd() == (0.1 if outcome == SENT else 0)
    assert call.outcome == outcome


@pytest.mark.parametrize(
    ("path", "agent", "error_type", "pause"),
    [
        ("chat/completions", b"OpenAI/Python", "insufficient_quota", None),
        ("messages", b"claude-cli", "rate_limit_error", None),
        ("responses", b"codex_exec/0.177.0", "usage_limit_reached", "0"),
    ],
)
def test_each_client_is_refused_in_the_form_that_it_shows(gateway, path, agent, error_type, pause):
    gateway.load(PRICES | {"usd_per_day": 0}, usd_per_day={"default": None, "alice": 0})
    at_budget = gateway.ask(path=path, fields={b"user-agent": agent})
    assert at_budget.json["error"]["type"] == error_type
    assert ("budget of 0 USD" in at_budget.headers.get("x-codex-promo-message", "")) == (path == "responses")
    assert gateway.begin(path=path, tenant="bob").headers.get("retry-after") == pause


@pytest.mark.parametrize(
    "typo", [{"request_usage": ["*", "east", "eats"]}, {"upstream": {"cluster": "eats"}}]
)
def test_a_misspelt_cluster_is_refused(gateway, typo):
    with pytest.raises(FilterConfigError, match="no cluster 'eats'"):
        gateway.load(**typo)


@pytest.mark.parametrize(("server", "warns"), [({}, True), (UNKNOWN, False)])
def test_prices_with_a_file_that_cannot_be_written_get_a_warning(gateway, caplog, server, warns):
    gateway.load(**server, file="/nonexistent/usage.db")
    assert caplog.messages == ["the usage file cannot be written"] * warns


def test_another_programs_file_is_refused(gateway, tmp_path):
    (tmp_path / "notes").write_text("no database")
    with pytest.raises(FilterConfigError, match="notes"):
        gateway.load(file=str(tmp_path / "notes"))


@pytest.mark.parametrize(
    ("options", "where", "outcome"),
    [
        pytest.param({}, {}, "400 invalid_body", id="a priced server"),
        pytest.param({}, {"cluster": "west", "is_external": True}, "400 invalid_body", id="an unpriced API"),
        pytest.param({}, {"cluster": "west"}, SENT, id="an own server"),
        pytest.param({"spending": FREE}, {"is_external": True}, SENT, id="a free API"),
        pytest.param({"allow_background": True}, {}, SENT, id="it is allowed"),
    ],
)
def test_a_background_response_is_refused_where_it_costs_money(gateway, options, where, outcome):
    gateway.load(**{"allow_background": False, **options})
    assert gateway.ask({"input": "hi", "background": True}, path="responses", **where).outcome == outcome
    assert gateway.ask({"input": "hi", "background": False}, path="responses", **where).outcome == SENT


@pytest.mark.parametrize(("prices", "outcomes"), [(PRICES, [WAITS, WAITS, UNSAVED]), (FREE, [SENT] * 3)])
def test_only_a_paid_request_waits_for_the_store_and_then_gets_an_error_to_retry(gateway, prices, outcomes):
    gateway.load(prices | DAILY)
    call, seen = gateway.begin(), []
    for seconds in (0, 4, 2):
        gateway.clock.at += seconds
        gateway.save(Sharing("store", "me", 1, refuses=True))
        seen.append(call.outcome)
    assert seen == outcomes
    assert call.outcome == SENT or "x-should-retry" not in call.headers


@pytest.mark.parametrize(
    ("first", "second", "outcome"),
    [
        ("Ann@Example.com", "ann@example.com", AT_BUDGET),
        ("ann@example.com", "ANN@EXAMPLE.COM", AT_BUDGET),
        ("Alice", "alice", SENT),
        ("\N{KELVIN SIGN}im@example.com", "kim@example.com", SENT),
    ],
)
def test_the_spellings_of_an_address_share_a_budget(gateway, first, second, outcome):
    gateway.load(usd_per_day={"default": 1, "aNN@example.com": 1.5})
    running = gateway.ask(tenant=first)
    running.receive(used(1500, 0)).end()
    assert gateway.ask(tenant=second).outcome == outcome


def test_a_budget_names_an_address_in_any_spelling_and_counts_it_at_other_gateways(gateway):
    gateway.load(usd_per_day={"default": None, "Ann@example.com": 1})
    call = gateway.begin(tenant="ann@Example.com")
    shares = [
        Share(Item("tenant", name, "", TODAY), "other", 1, 0.5)
        for name in ("ANN@example.com", "ann@example.com")
    ]
    gateway.save(Sharing("store", "me", 1, received=shares))
    assert call.outcome == AT_BUDGET


def test_an_account_keeps_its_spend_if_it_is_renamed_and_then_its_upstream(gateway):
    def load(account, key):
        gateway.load(PRICES | {"account": account}, {"billed_as": key}, accounts={account: DAILY})

    load("first", "old key")
    gateway.ask().receive(DOLLAR).end()
    for key in ("old key", "new key"):
        load("second", key)
        assert gateway.ask().outcome == AT_CAP
