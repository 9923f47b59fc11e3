"""What `reprice` changes, as "Corrections and renames" in docs/reference/spending.md states it."""

from contextlib import closing

import pytest

from edge.money import breakdowns, reservations
from edge.money.bill import read_bill
from edge.money.caps import Reservation
from edge.money.corrections.correction import (
    Correction,
    add_free_charges,
    at_prices,
    correct,
    is_running,
    read_charges,
    to_total,
)
from edge.money.corrections.earlier_charges import without_breakdown
from edge.money.corrections.shared_correction import SharedDay
from edge.money.liveness_lock import LivenessLock
from edge.money.prices.price_list import PriceList
from edge.money.prices.tariffs import UNPRICED, Payee, Payer
from edge.money.shares import UNPRICED_REQUESTS, Breakdown, Share, Sharing, gains_from
from edge.money.storage.charges import Basis, Charge, ChargeKey, Entries, book
from edge.money.storage.usage_file import Amounts, UsageFileError, UsageKey, add_rows, read_totals, writing
from edge.money.transaction import receive
from tests.edge.kit.metering import TYPED, WALL, listed

BEFORE, DAY, AFTER = "2027-01-14", "2027-01-15", "2027-01-16"
API = Payee("chat", "api")
MILLION = 10**6


def key(tenant="alice", basis=Basis.TOKENS, billed_as="api", model="chat", day=DAY, account="", is_paid=True):
    return ChargeKey(UsageKey(day, tenant, "", model, is_paid), billed_as, account, basis)


def entries_of(charges):
    entries = Entries()
    for charge_key, charge in charges.items():
        entries.count(charge_key.usage, Amounts(1, charge.input_tokens, charge.output_tokens))
        entries.charge(charge_key, charge)
    return entries


def prices_of(name):
    known = {"typed": TYPED, "unknown": PriceList({})}
    return known[name] if name in known else listed(name)


TEXT = Charge(MILLION, MILLION, usd=99.0)
UNPRICED_TEXT = Charge(MILLION, MILLION, unpriced_requests=3)
LONG_WRITE = Charge(MILLION, 0, 0, 1, 1, unpriced_requests=3)
KEPT = None
# Both sets of prices take 2 USD for a million prompt tokens. For output, gpt-4.1 takes 8 and the typed ones 10.
RECOMPUTED = {
    "reported tokens": (key(), TEXT, "typed", (12, 0)),
    "estimated tokens": (key(basis=Basis.ESTIMATE), TEXT, "gpt-4.1", (10, 0)),
    "unpriced tokens": (key(), UNPRICED_TEXT, "gpt-4.1", (10, 0)),
    "a renamed model": (key(model="old"), TEXT, "typed", (12, 0)),
    "a reported cost": (key(basis=Basis.COST), TEXT, "typed", (99, 0)),
    "media at listed prices": (key(basis=Basis.DETAILED), TEXT, "gpt-4.1", KEPT),
    "searches at typed prices": (key(basis=Basis.DETAILED), UNPRICED_TEXT, "typed", (12, 3)),
    "prices by the second": (key(), TEXT, "whisper-1", KEPT),
    "a long cache write without a rate": (key(), LONG_WRITE, "gpt-4.1", (2, 3)),
    "a long cache write at typed prices": (key(), LONG_WRITE, "typed", (2, 0)),
    "no tokens": (key(), Charge(usd=99.0), "typed", KEPT),
    "still no prices": (key(), TEXT, "unknown", KEPT),
    "an own server": (key(billed_as=UNPRICED), TEXT, "typed", KEPT),
    "unpriced at a removed upstream": (key(model="old", billed_as="old"), UNPRICED_TEXT, "typed", KEPT),
}


@pytest.mark.parametrize(("booked", "charge", "prices", "result"), RECOMPUTED.values(), ids=RECOMPUTED)
def test_only_what_token_totals_determine_is_priced_again(booked, charge, prices, result):
    after = at_prices({API: prices_of(prices)})({booked: charge}).get(booked)
    assert (after and (round(after.usd, 6), after.unpriced_requests)) == result


@pytest.mark.parametrize(
    ("booked", "prices", "why"),
    [
        (key(basis=Basis.SHARE), "typed", "does not say how"),
        (key(model="old", billed_as="old"), "typed", "which prices"),
        (key(billed_as="one of two"), "typed", "which prices"),
        (key(), "claude-sonnet-4-5", "long prompts cost more"),
        (key(), "deepseek-v4-pro", "depend on the hour"),
    ],
)
def test_a_day_that_needs_the_vendors_total(booked, prices, why):
    with pytest.raises(UsageFileError, match=why):
        at_prices({API: prices_of(prices), Payee("chat", "other"): TYPED})({booked: TEXT})


MIXED = {key(): Charge(usd=6.0), key(basis=Basis.ESTIMATE): Charge(usd=2.0)}
LACKING = {key("bob"): Charge(10, unpriced_requests=1)}
DOUBTFUL = {
    key(): Charge(600, usd=6.0),
    key("bob", Basis.ESTIMATE): Charge(200, usd=1.0),
    key("carol"): Charge(600, unpriced_requests=2),
    key("dave", Basis.DETAILED_ESTIMATE): Charge(100, usd=0.05, unpriced_requests=1),
}
TOTALS = {
    "less comes off the estimates": (MIXED | LACKING, 6.5, [6, 0.5, 0]),
    "all of the estimates": (MIXED, 6, [6, 0]),
    "and then off all in proportion": (MIXED, 5.6, [4.2, 1.4]),
    "more goes to the unpriced": (MIXED | LACKING, 21, [6, 2, 13]),
    "or to the estimates": (MIXED, 12, [6, 6]),
    "to both and a stall, by tokens": (DOUBTFUL, 15, [6, 2, 6, 1]),
    "which lowers none of them": (DOUBTFUL, 7.7, [6, 1, 0.6, 0.1]),
    "or else to all in proportion": ({key(): Charge(usd=6.0), key("bob"): Charge(usd=2.0)}, 12, [9, 3]),
    "but for a reported cost": ({key(): Charge(usd=6.0), key(basis=Basis.COST): Charge(usd=2.0)}, 5, [3, 2]),
    "an old charge without an upstream": ({key(): Charge(usd=6.0), key(basis=Basis.SHARE, billed_as=""): Charge(usd=2.0)}, 4, [3, 1]),
    "by tokens without USD": ({key(): Charge(15, 15), key("bob"): Charge(10)}, 2, [1.5, 0.5]),
    "by requests without tokens": ({key(): Charge(unpriced_requests=3), key("bob"): Charge(unpriced_requests=1)}, 2, [1.5, 0.5]),
    "evenly without either": ({key(): Charge(), key("bob"): Charge()}, 3, [1.5, 1.5]),
    "nothing for an own server": (LACKING | {key(is_paid=False): UNPRICED_TEXT}, 2, [2]),
    "unless it was charged": ({key(): Charge(usd=1.0), key(is_paid=False): Charge(usd=3.0)}, 2, [0.5, 1.5]),
    "or is the only one": ({key(is_paid=False): UNPRICED_TEXT}, 2, [2]),
}  # fmt: skip


@pytest.mark.parametrize(("charges", "total", "parts"), TOTALS.values(), ids=TOTALS)
def test_a_total_changes_the_least_certain_charges_first(charges, total, parts):
    corrected = to_total(total)(charges).values()
    assert [charge.usd for charge in corrected] == pytest.approx(parts)
    assert not any(charge.unpriced_requests for charge in corrected)


@pytest.mark.parametrize(
    ("day", "scope", "runs"),
    [(DAY, API, True), (BEFORE, API, False), (AFTER, API, False), (DAY, Payee("audio", "api"), False), (DAY, Payee("video", "api"), False), (DAY, Payer("tenant", "chat"), False)],
)  # fmt: skip
def test_which_reservation_is_of_the_corrected_day(day, scope, runs):
    assert is_running({1: [], 2: [Reservation(day, scope, 1, 1, 0)]}, DAY, "chat") == runs


def test_a_running_requests_estimate_is_corrected_only_once_its_gateway_is_dead(tmp_path):
    file = tmp_path / "usage.db"
    kept = {key(basis=Basis.DETAILED): Charge(usd=30.0, unpriced_requests=2)}
    with closing(LivenessLock(file)) as gateway:
        with writing(file) as database:
            book(database, entries_of({key(): TEXT, key(basis=Basis.RUNNING): Charge(usd=8.0)} | kept))
            reservations.store(database, gateway.id, [Reservation(DAY, API, 9, 8, 0)])
        gateway.announce()
        assert correct(file, DAY, "chat", at_prices({API: TYPED})) == (129, 42, 30, 2, 0)
    assert correct(file, DAY, "chat", to_total(43)) == (50, 43, 0, 0, 0)
    assert [row.usd for row in read_totals(file).values()] == [43]
    with pytest.raises(UsageFileError, match="no paid request"):
        correct(file, AFTER, "chat", to_total(1))


@pytest.mark.parametrize(("usd", "tenants"), [(0.0, ["alice", "bob"]), (1.0, [])])
def test_requests_without_a_cost_are_charged_only_if_none_has_one(tables, usd, tenants):
    add_rows(tables, {key().usage: Amounts(1, 7), key("bob").usage: Amounts(1, 7, usd=usd)})
    add_free_charges(tables, DAY, "chat")
    assert [each.usage.tenant for each in read_charges(tables, DAY, "chat")] == tenants


def hear(tables, charges, writer="0.8.0"):
    """Take another gateway's spend from the store. 0.7.0 sends no breakdowns."""
    entries = entries_of(charges)
    sent = [Share(item, writer, 1, usd) for item, usd in gains_from("2027-01", entries).items()]
    if writer != "0.7.0":
        for item, part in breakdowns.by_key(entries).items():
            sent.append(Breakdown(item, writer, 1, breakdowns.encode(part)))
    receive(tables, Sharing("store", received=sent), "2027-01")


def reprice(tables, usd=None, wall=WALL, runs=False):
    """Return the result, its shares, and each tenant's bill for the day."""
    rule = at_prices({API: TYPED}) if usd is None else to_total(usd)
    day = SharedDay(tables, "store", DAY)
    result, shares = day.correct("chat", rule, wall, is_total=usd is not None, is_running=runs)
    receive(tables, Sharing("store", received=shares), "2027-01")
    bill = read_bill(tables, "store", DAY, DAY, daily=False).tenants
    return result, shares, {tenant: round(amounts.usd, 6) for (_, tenant), amounts in bill.items()}


OTHER_MODELS = {key("carol", model=name): Charge(usd=1.0, unpriced_requests=1) for name in ("audio", "video")}
OTHER_DAYS = {key(day=day): Charge(usd=1.0) for day in (BEFORE, AFTER)}


@pytest.mark.parametrize(("runs", "bob"), [(True, 99), (False, 12)])
def test_a_shared_correction_changes_one_models_ended_requests(tables, runs, bob):
    hear(tables, {key(): TEXT, key("bob", Basis.RUNNING): TEXT} | OTHER_MODELS | OTHER_DAYS)
    result, _, bill = reprice(tables, runs=runs)
    assert (bill, result.elsewhere_usd) == ({"alice": 12, "bob": bob, "carol": 2}, 0)


def test_the_last_correction_counts_whatever_the_clocks_say(tables):
    hear(tables, {key(): TEXT})
    for usd, wall in [(5, WALL), (99, WALL - 60), (7, WALL - 60), (7, WALL + 1)]:
        result, shares, bill = reprice(tables, usd, wall)
        assert (result.after_usd, result.elsewhere_usd, bill) == (usd, 0, {"alice": usd})
    assert {share.version for share in shares} == {(WALL + 1) * MILLION}


@pytest.mark.parametrize(
    ("earlier", "bill"),
    [
        ({key(): Charge(usd=0.5), key("bob", Basis.ESTIMATE): Charge(usd=1.5)}, {"alice": 3, "bob": 3}),
        ({key("carol"): Charge(usd=2.0)} | OTHER_MODELS, {"alice": 2, "carol": 6}),
    ],
    ids=["one model", "one tenant"],
)
def test_a_total_covers_spend_without_breakdowns_and_its_account(tables, earlier, bill):
    hear(tables, {key(account="ours"): Charge(usd=1.0)})
    hear(tables, earlier, "0.7.0")
    assert reprice(tables)[0] == Correction(1, 1, 1, 0, elsewhere_usd=2)
    _, shares, after = reprice(tables, 6)
    assert after == bill
    assert [share.amount for share in shares if share.item.kind == "account"] == [3]


def test_unpriced_requests_without_breakdowns_are_still_reported(tables):
    hear(tables, {key(basis=Basis.DETAILED): UNPRICED_TEXT})
    hear(tables, {key(): Charge(usd=7.0, unpriced_requests=1)}, "0.7.0")
    assert reprice(tables)[0].unpriced_requests == 4


@pytest.mark.parametrize(
    ("earlier", "why"),
    [
        (OTHER_MODELS | OTHER_DAYS, "no gateway has"),
        ({key(): TEXT, key("bob", model="other"): TEXT}, "who spent 99"),
    ],
)
def test_a_total_that_cannot_be_divided_is_refused(tables, earlier, why):
    hear(tables, earlier, "0.7.0")
    with pytest.raises(UsageFileError, match=why):
        reprice(tables, 5)


@pytest.mark.parametrize("charge", [Charge(7), Charge(usd=0.5), Charge(unpriced_requests=1)])
def test_any_part_of_an_earlier_charge_needs_a_breakdown_once(tables, charge):
    entries = entries_of({key(): charge})
    book(tables, entries)
    assert without_breakdown(tables, DAY).charges == {key(): charge}
    breakdowns.record(tables, "me", entries)
    assert without_breakdown(tables, DAY).charges == {}


def test_a_correction_withdraws_what_a_gateway_has_since_corrected_itself(tables):
    hear(tables, {key(): UNPRICED_TEXT})
    reprice(tables)
    hear(tables, {key(): Charge(usd=12.0, unpriced_requests=-3)}, "its own reprice")
    _, shares, bill = reprice(tables)
    assert bill == {"alice": 12}
    assert [share.amount for share in shares if share.item.detail == UNPRICED_REQUESTS] == [0]


@pytest.mark.parametrize("has_copy_done_it", [False, True])
def test_earlier_charges_are_broken_down_by_only_one_copy_of_a_file(tables, has_copy_done_it):
    entries = entries_of({key(): TEXT})
    book(tables, entries)
    if has_copy_done_it:
        for item, part in breakdowns.by_key(entries).items():
            breakdowns.merge(tables, "store", [Breakdown(item, "the copy", 1, breakdowns.encode(part))])
    assert len(SharedDay(tables, "store", DAY).news) == (0 if has_copy_done_it else 1)
    assert reprice(tables)[2] == {"alice": 12}


TWO_VENDORS = {key(billed_as="api.one m"): Charge(usd=6.0), key(billed_as="api.two m"): Charge(usd=2.0)}


@pytest.mark.parametrize("upstream", [None, "api", "api.three"])
def test_a_total_must_be_one_upstreams(upstream):
    with pytest.raises(
        UsageFileError, match=r"--upstream 'api.one m' \(6.0000 USD\) or --upstream 'api.two m'"
    ):
        to_total(3, upstream)(TWO_VENDORS)


@pytest.mark.parametrize("upstream", ["api.two m", "api.t"])
def test_a_total_leaves_other_upstreams_alone(upstream):
    assert to_total(3, upstream)(TWO_VENDORS) == {key(billed_as="api.two m"): Charge(usd=3.0)}


@pytest.mark.parametrize("billed_as", ["vendor chat", UNPRICED])
@pytest.mark.parametrize(("priced", "usd"), [(Payee("chat", ""), [12]), (API, [])])
def test_a_sites_unpriced_api_gets_its_models_price_but_no_other_upstreams(billed_as, priced, usd):
    corrected = at_prices({priced: TYPED})({key(billed_as=billed_as): UNPRICED_TEXT})
    assert [charge.usd for charge in corrected.values()] == usd


def test_upstreams_on_one_bill_take_one_total():
    east, west, other = (
        key(billed_as=f"{name} m") for name in ("gateway-east", "gateway-west", "gateway-east-b")
    )
    charges = {east: Charge(usd=1.0), west: Charge(usd=3.0), other: Charge(usd=5.0)}
    assert to_total(8, "gateway-east", "gateway-west")(charges) == {
        east: Charge(usd=2.0),
        west: Charge(usd=6.0),
    }


def test_a_mistyped_price_is_corrected_although_short_prompts_add_up_to_a_long_one():
    prices = listed("claude-sonnet-4-5", "https://api.anthropic.com", input_price=3, output_price=15)
    rule = at_prices({API: prices})
    charges = {key(): Charge(250_000, 5000, usd=7.575), key(basis=Basis.DETAILED): Charge(250_000, usd=15.0)}
    assert {each: charge.usd for each, charge in rule(charges).items()} == {key(): pytest.approx(0.825)}
    with pytest.raises(UsageFileError, match="long prompts cost more"):
        rule({key(): UNPRICED_TEXT})
