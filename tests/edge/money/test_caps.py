"""Which paid requests leave, wait or are refused, and whose caps count them. No gateway runs."""

from dataclasses import replace
from datetime import datetime

import pytest
from hypothesis import given
from hypothesis import strategies as st

from edge.config.spending import Caps, Spending
from edge.money import periods
from edge.money.caps import Claim, Outage, Reservation, Spend, decide, reached_caps, settled, spend_by_scope
from edge.money.prices.price_list import PriceList
from edge.money.prices.tariffs import UNPRICED, Payee, Payer, Tariff, TenantBudgets
from edge.money.storage.charges import Basis, Charge, ChargeKey, Entries
from edge.money.storage.usage_file import Amounts, UsageKey

YESTERDAY, TODAY, TOMORROW = "2027-01-14", "2027-01-15", "2027-01-16"
API = Payee("chat", "api")
RELAY = Payee("chat", "relay")
EXTERNAL = Payee("coder", "")
ALICE = Payer("tenant", "alice")
ACCOUNT = Payer("account", "ours")
UNLIMITED = Tariff("cluster", API, Spending(), PriceList({}))
LIMITED = replace(
    UNLIMITED,
    spending=Spending(usd_per_day=10, account="ours"),
    account_caps=Caps(usd_per_month=100),
    budgets=TenantBudgets({"default": None, "alice": 5}),
)


def claim(usd, tenant="bob", tariff=LIMITED):
    row = UsageKey(TODAY, tenant, "key", "chat", True)
    return Claim(tariff, row, tariff.caps_for(tenant), usd, Charge(usd=0.5), arrived_at=100.0)


def running(usd, scope=API):
    return Reservation(TODAY, scope, usd, 0.5, 0.0)


def waiting(usd, since, scope=API):
    return Reservation(TODAY, scope, usd, 0.0, since)


@pytest.mark.parametrize(
    ("caps", "spend", "is_reached", "fills_month"),
    [
        (Caps(), Spend(1e6, 1e6), False, False),
        (Caps(usd_per_day=0), Spend(), True, False),
        (Caps(usd_per_month=0), Spend(), True, True),
        (Caps(usd_per_day=0.01, usd_per_month=0.01), Spend(), False, False),
        (Caps(usd_per_day=5), Spend(4.99, 50), False, False),
        (Caps(usd_per_day=5), Spend(5, 5), True, False),
        (Caps(usd_per_day=5, usd_per_month=50), Spend(0, 49.99), False, False),
        (Caps(usd_per_day=5, usd_per_month=50), Spend(0, 70), True, True),
        pytest.param(Caps(usd_per_month=0.8), Spend(0, 0.7 + 0.1), True, True, id="rounding leaves no room"),
    ],
)
def test_when_a_cap_is_used_up(caps, spend, is_reached, fills_month):
    assert reached_caps({API: caps}, {API: spend}) == ([API] if is_reached else [])
    assert spend.fills_month(caps) is fills_month


@pytest.mark.parametrize(
    ("claims", "spend", "held", "expected"),
    [
        pytest.param([claim(50)], {API: Spend(9.99, 9.99)}, [], "ADMITTED", id="one request may pass the cap"),
        pytest.param([claim(1)], {API: Spend(10, 10)}, [], "CAPPED", id="the upstream's cap"),
        pytest.param([claim(1)], {ACCOUNT: Spend(0, 100)}, [], "CAPPED", id="the account's cap"),
        pytest.param([claim(1, "alice"), claim(1)], {ALICE: Spend(5, 5)}, [], "CAPPED ADMITTED", id="a budget stops only its tenant"),
        pytest.param([claim(5), claim(5), claim(5)], {}, [], "ADMITTED ADMITTED WAIT", id="parallel requests"),
        pytest.param([claim(1)], {API: Spend(4, 4)}, [running(5.99)], "ADMITTED", id="reservations leave a cent"),
        pytest.param([claim(1)], {API: Spend(4, 4)}, [running(3), running(3)], "WAIT", id="reservations leave nothing"),
        pytest.param([claim(1)], {}, [running(10, RELAY)], "ADMITTED", id="another upstream's reservation"),
        pytest.param([claim(1)], {}, [running(1, ALICE), running(10, Payee("old", "api"))], "WAIT", id="reserved before a rename"),
        pytest.param([claim(1)], {}, [running(100, ACCOUNT)], "WAIT", id="reserved through the account"),
        pytest.param([claim(1, "alice"), claim(1)], {}, [running(5, ALICE)], "WAIT_FOR_BUDGET ADMITTED", id="a full budget delays nobody else"),
        pytest.param([claim(3)], {}, [waiting(6, since=99)], "ADMITTED", id="an older request still fits"),
        pytest.param([claim(4), claim(1)], {}, [waiting(6, since=99)], "WAIT WAIT", id="nobody takes an older request's turn"),
        pytest.param([claim(4)], {}, [waiting(10, since=100), waiting(10, since=101)], "ADMITTED", id="those that wait are no older"),
        pytest.param([claim(1, tariff=replace(LIMITED, payee=EXTERNAL)), claim(1)], {}, [], "WAIT ADMITTED", id="a reload removed the upstream"),
    ],
)  # fmt: skip
def test_who_may_leave(claims, spend, held, expected):
    verdicts, _ = decide(claims, spend, held, [API, RELAY], TODAY)
    assert [verdicts[each].name for each in claims] == expected.split()


@pytest.mark.parametrize(
    ("held", "added"),
    [
        ([], [running(6), running(6, ACCOUNT), running(6, ALICE), waiting(2, 100, ALICE)]),
        ([running(10)], [waiting(6, 100)]),
        ([running(10), running(5, ALICE)], [waiting(6, 100, ALICE)]),
    ],
    ids=["a running request, in each scope", "only the oldest that waits", "only the tenant's own budget"],
)
def test_what_is_reserved(held, added):
    assert decide([claim(6, "alice"), claim(2, "alice")], {}, held, [API], TODAY)[1] == added


@pytest.mark.parametrize(
    ("paid", "past_accounts", "scopes"),
    [
        pytest.param(API, {}, {API, ACCOUNT}, id="an upstream and its account"),
        pytest.param(RELAY, {}, {RELAY}, id="no account"),
        pytest.param(RELAY, {RELAY: {"old"}}, {RELAY, Payer("account", "old")}, id="the account that paid keeps it"),
        pytest.param(API, {API: {"old"}}, {API, ACCOUNT, Payer("account", "old")}, id="a renamed account"),
        pytest.param(Payee("old", "api"), {}, {API, ACCOUNT}, id="a renamed model"),
        pytest.param(Payee("chat", "gone"), {}, {API, RELAY, ACCOUNT}, id="a removed upstream"),
        pytest.param(Payee("chat", ""), {}, {API, RELAY, ACCOUNT}, id="an unnamed upstream"),
        pytest.param(Payee("old", ""), {}, set(), id="a removed model"),
        pytest.param(Payee("chat", UNPRICED), {}, set(), id="no tariff"),
        pytest.param(ALICE, {}, {ALICE}, id="a tenant"),
    ],
)  # fmt: skip
def test_whose_caps_count_a_payment(paid, past_accounts, scopes):
    if isinstance(paid, Payee):  # names from the file are equal to those configured, but not identical
        paid = Payee(paid.model.encode().decode(), paid.billed_as.encode().decode())
    month = {(YESTERDAY, paid): 1.0, (TODAY, paid): 2.0, (TOMORROW, paid): 4.0}
    configured = {API: "ours", RELAY: "", EXTERNAL: ""}
    expected = dict.fromkeys(configured, Spend(0, 0)) | dict.fromkeys(scopes, Spend(6, 7))
    assert spend_by_scope(month, configured, past_accounts, TODAY) == expected


@given(
    st.lists(st.integers(0, 25), min_size=1, max_size=4)
    | st.tuples(st.integers(0, 100), st.just(0), st.just(0))
)
def test_the_shares_of_an_outage_and_the_running_requests_fit_under_the_cap(running_usd):
    total = 0.0
    for own_usd in running_usd:
        elsewhere = sum(running_usd) - own_usd
        outage = Outage(len(running_usd), {}, {ALICE: Spend(elsewhere, elsewhere)})
        total += max(own_usd, outage.room(ALICE, Caps(usd_per_day=100), Spend()))
    assert 50 < total <= 100


def test_the_estimates_of_running_requests_are_not_spent_yet():
    booked = {(TODAY, API): 3.0, (YESTERDAY, API): 3.0, (TODAY, ALICE): 0.25}
    held = [running(9), running(9), running(9, ALICE), running(9, RELAY)]
    assert settled(booked, held) == {(TODAY, API): 2, (YESTERDAY, API): 3, (TODAY, ALICE): 0}


def test_a_charge_ahead_can_be_taken_back_whole():
    entries, request, charge = Entries(), claim(9), Charge(100, 20, 30, 7, 5, usd=0.5, unpriced_requests=3)
    row = request.usage_key._replace(day=TOMORROW)
    key = ChargeKey(row, "api", "ours", Basis.RUNNING)
    request.charge_ahead(entries, TOMORROW, charge)
    assert entries == Entries({row: Amounts(1, 100, 20, 30, 7, estimated_tokens=120, usd=0.5)}, {key: charge})
    request.charge_ahead(entries, TOMORROW, charge, -1)
    assert entries == Entries({row: Amounts()}, {key: Charge()})


@pytest.mark.parametrize(
    ("settings", "has_cap", "limits_bob"),
    [
        ({}, False, False),
        ({"spending": Spending(usd_per_day=0)}, True, True),
        ({"spending": Spending(account="ours"), "account_caps": Caps(usd_per_month=1)}, True, True),
        ({"budgets": TenantBudgets(per_day={"default": 1})}, True, True),
        ({"budgets": TenantBudgets(per_month={"default": 1})}, True, True),
        ({"budgets": TenantBudgets(per_month={"default": 1, "bob": None})}, True, False),
    ],
)
def test_which_requests_are_limited(settings, has_cap, limits_bob):
    tariff = replace(UNLIMITED, **settings)
    assert (tariff.has_cap, claim(1, tariff=tariff).is_limited) == (has_cap, limits_bob)


def test_an_upstream_with_a_tariff_bills_and_is_asked_for_usage_by_default():
    assert (UNLIMITED.is_known_to_bill, UNLIMITED.request_usage) == (True, True)


@pytest.mark.parametrize("clock", ["00:00:00", "23:59:59.9"])
@pytest.mark.parametrize(
    ("today", "tomorrow", "last_month", "next_month"),
    [
        ("2027-01-01", "2027-01-02", "2026-12", "2027-02"),
        ("2027-02-28", "2027-03-01", "2027-01", "2027-03"),
        ("2028-02-28", "2028-02-29", "2028-01", "2028-03"),
        ("2027-12-31", "2028-01-01", "2027-11", "2028-01"),
    ],
)
def test_periods_begin_at_midnight_in_utc(today, clock, tomorrow, last_month, next_month):
    wall = datetime.fromisoformat(f"{today}T{clock}Z").timestamp()
    assert (periods.day_of(wall), periods.first_of_month(wall)) == (today, f"{today[:7]}-01")
    assert periods.month_before(today[:7]) == last_month
    assert periods.format_time(periods.end_of_day(wall)) == f"{tomorrow}T00:00:00Z"
    assert periods.format_time(periods.end_of_month(wall)) == f"{next_month}-01T00:00:00Z"
