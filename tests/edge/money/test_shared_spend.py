"""How the spend of several gateways adds up, and counts once. No store runs."""

import pytest
from pydantic import TypeAdapter, ValidationError

from edge.money.caps import Reservation
from edge.money.copies import check_earlier_spend, withdraw_copy
from edge.money.month_totals import EARLIER, MonthTotals
from edge.money.prices.tariffs import UNPRICED, Payee, Payer
from edge.money.shares import (
    NO_STORE,
    Breakdown,
    Share,
    ShareTable,
    Sharing,
    for_all_gateways,
    item_of,
    paid_through,
)
from edge.money.storage.charges import Basis, Charge, ChargeKey, Entries, book
from edge.money.storage.schema import CORRECTION, UNNAMED
from edge.money.storage.usage_file import UsageKey

MONTH = "2027-01"
DAYS = YESTERDAY, TODAY, TOMORROW = "2027-01-14", "2027-01-15", "2027-01-16"
API = Payee("chat", "api")
ALICE = Payer("tenant", "alice")
OURS = Payer("account", "ours")
ITEM = item_of(ALICE, TODAY)


def hear(tables, scope, by_day, writer="other", prefix="store"):
    shares = [Share(item_of(scope, day), writer, 1, usd) for day, usd in zip(DAYS, by_day, strict=False)]
    ShareTable(tables, Sharing(prefix), MONTH).merge(shares)


def buy(tables, by_day, basis=Basis.TOKENS, account="ours"):
    entries = Entries()
    for day, usd in zip(DAYS, by_day, strict=False):
        entries.charge(
            ChargeKey(UsageKey(day, "alice", "", "chat", True), "api", account, basis), Charge(usd=usd)
        )
    book(tables, entries)


@pytest.mark.parametrize(
    ("own", "elsewhere", "corrections", "usd"),
    [({"a": 2}, {"a": 3}, {"a": -1}, 4), ({}, {"a": 3}, {}, 3), ({}, {}, {"a": 3}, 3), ({"a": 2}, {"a": -1}, {}, 2), ({"a": 2}, {}, {"a": -5}, 0)],
)  # fmt: skip
def test_only_a_correction_lowers_a_files_own_spend(own, elsewhere, corrections, usd):
    assert for_all_gateways(own, elsewhere, corrections) == {"a": usd}


def test_a_writers_highest_version_counts_and_a_files_own_share_does_not(tables):
    table = ShareTable(tables, Sharing("store", "me", 2, credited={ITEM: 5.0}), MONTH)
    ShareTable(tables, Sharing("store", "me", 1), MONTH).credit({ITEM: 5.0})
    assert table.credit({ITEM: -2.0, item_of(API, TODAY): 1e-12}) == [Share(ITEM, "me", 2, 3)]
    table.merge([Share(ITEM, "other", version, usd) for version, usd in [(1, 9), (3, 7), (2, 8), (3, 7)]])
    assert table.read() == [Share(ITEM, "me", 2, 3), Share(ITEM, "other", 3, 7)]
    assert (table.spent_elsewhere(), table.uncredited({ITEM: 4})) == ({ITEM: 7}, {ITEM: 1})
    books = {item_of(scope, TODAY): 4 for scope in (OURS, ALICE, API)}
    assert table.uncredited_of_kind("tenant", books) == {ITEM: 1}
    assert [item.scope for item in books] == [OURS, ALICE, API]


def test_a_new_month_keeps_the_shares_of_the_last(tables):
    months = [ShareTable(tables, Sharing("store"), month) for month in ("2026-11", "2026-12", MONTH)]
    for table in months:
        table.merge([Share(ITEM, "other", 1, 1.0)])
    months[-1].prune()
    assert [len(table.read()) for table in months] == [0, 1, 1]


@pytest.mark.parametrize(("kind", "content"), [(Share, 1.0), (Breakdown, "[]")])
def test_a_received_share_needs_a_writer_and_a_version_that_lua_can_compare(kind, content):
    read = TypeAdapter(kind).validate_python
    for version in (0, 2**53 - 1):
        assert read((ITEM, "w", version, content)).version == version
    for writer, version in [("", 1), ("w", -1), ("w", 2**53)]:
        with pytest.raises(ValidationError):
            read((ITEM, writer, version, content))


@pytest.mark.parametrize(("prefix", "today", "month"), [("store", 20, 230), (None, 2, 12)])
def test_a_cap_counts_ended_requests_at_all_gateways_of_its_store(tables, prefix, today, month):
    buy(tables, [6, 3, 5])
    here, there = [], []
    for scope in (API, ALICE):
        hear(tables, scope, [300, 30])
        hear(tables, scope, [-100, -10], CORRECTION)
        for other_store in ("another", "unrelated"):
            hear(tables, scope, [1000], prefix=other_store)
        here += [Reservation(day, scope, 50, 1, 0) for day in ("2026-12-31", YESTERDAY, TODAY)]
        there.append(Reservation(TODAY, scope, 50, 2, 0))
    totals = MonthTotals(tables, TODAY, prefix)
    assert totals.spend({API: "ours"}, here, there) == {API: (today, month), OURS: (today, month)}
    assert totals.of_tenant("alice", "", here, there) == {
        (TODAY, ALICE): today,
        (EARLIER, ALICE): month - today,
    }
    assert totals.unnamed_changes == 0


@pytest.mark.parametrize("day", ["2027-01-01", "2027-01-31"])
def test_a_budget_counts_both_ends_of_the_month(tables, day):
    entries = Entries()
    entries.charge(
        ChargeKey(UsageKey(day, "alice", "", "chat", True), "api", "", Basis.TOKENS), Charge(usd=1.0)
    )
    book(tables, entries)
    assert sum(MonthTotals(tables, TODAY, None).of_tenant("alice", "", [], []).values()) == 1


@pytest.mark.parametrize(
    ("basis", "usd", "estimated", "reporters"),
    [
        (Basis.ESTIMATE, 1, 1, set()),
        (Basis.TOKENS, 1, 0, set()),
        (Basis.COST, 1, 0, {API}),
        (Basis.COST, 0, 0, set()),
    ],
)
def test_what_the_month_shows_of_an_upstream(tables, basis, usd, estimated, reporters):
    buy(tables, [usd], basis)
    totals = MonthTotals(tables, TODAY, None)
    assert (sum(totals.estimated.values()), totals.cost_reporters) == (estimated, reporters)


GONE = Payee("gone", "gone")


@pytest.mark.parametrize(
    ("upstream", "paid_by", "stated", "counted"),
    [
        pytest.param(GONE, "ours", [], (7, 15), id="the account's removed upstream"),
        pytest.param(GONE, "theirs", [50, 50], (2, 3), id="another account's"),
        pytest.param(GONE, None, [1, 3], (5, 7), id="0.7.0 says that the account paid a part"),
        pytest.param(GONE, None, [50, 50], (7, 15), id="or more than it can have"),
        pytest.param(API, "ours", [50, 50], (7, 15), id="a configured upstream"),
        pytest.param(Payee("renamed", "api"), None, [50, 50], (7, 15), id="a renamed one"),
        pytest.param(Payee("own", UNPRICED), None, [50, 50], (2, 3), id="an own server"),
    ],
)
def test_what_an_account_counts_of_another_gateway(tables, upstream, paid_by, stated, counted):
    buy(tables, [1, 2])
    hear(tables, upstream, [7, 5])
    hear(tables, OURS, stated)
    if paid_by:
        ShareTable(tables, Sharing("store"), MONTH).merge([paid_through(paid_by, upstream, MONTH)])
    assert MonthTotals(tables, TODAY, "store").spend({API: "ours"}, [], [])[OURS] == counted


def bring(tables, own, **others):
    """Have this file, `m`, and other files of 0.6.0 join a store with their USD by day."""
    for scope in (ALICE, API, OURS):
        hear(tables, scope, own, UNNAMED + "m", NO_STORE)
        for name, by_day in {"m": own, **others}.items():
            hear(tables, scope, by_day, UNNAMED + name)


def counted(tables):
    earlier = check_earlier_spend(tables, "store", MONTH)
    stored = ShareTable(tables, Sharing("store"), MONTH).read()
    assert set(earlier.own) <= set(stored)
    return [share.amount for share in earlier.own if share.item.kind == "tenant"]


COPIES = {
    "no spend of its own": ([], {"a": [3]}, False, []),
    "the only file": ([3], {}, False, [3]),
    "an equal file": ([3], {"a": [3]}, True, [0]),
    "copied during its first day": ([2], {"z": [4]}, True, [0]),
    "the original": ([4], {"a": [2]}, False, [4]),
    "a copy that went on": ([3, 1, 1], {"a": [3, 2, 2]}, True, [0, 0, 1]),
    "a quieter gateway": ([1, 1], {"a": [3, 2]}, False, [0, 0]),
    "an original whose copy has withdrawn": ([3], {"a": [0], "z": [9]}, False, [3]),
    "a second copy": ([3], {"a": [0], "z": [3]}, True, [0]),
}


@pytest.mark.parametrize(("own", "others", "is_doubted", "left"), COPIES.values(), ids=COPIES)
def test_mark_copy_withdraws_only_what_another_file_covers(tables, own, others, is_doubted, left):
    bring(tables, own, **others)
    assert check_earlier_spend(tables, "store", MONTH).may_be_copy() == is_doubted
    changes = MonthTotals(tables, TODAY, "store").unnamed_changes
    assert [withdraw_copy(tables, TODAY), withdraw_copy(tables, TODAY)] == [sum(own) - sum(left), 0]
    assert counted(tables) == left
    assert (MonthTotals(tables, TODAY, "store").unnamed_changes > changes) == (left != own)
    assert not check_earlier_spend(tables, "store", MONTH).may_be_copy()


@pytest.mark.parametrize(("other", "left"), [("a", [0]), ("z", [3])])
def test_of_two_files_that_have_both_withdrawn_the_first_counts_again(tables, other, left):
    bring(tables, [3], **{other: [3]})
    withdraw_copy(tables, TODAY)
    tables.execute("UPDATE shares SET amount = 0 WHERE prefix = 'store'")
    assert counted(tables) == left


RENAMED, IDLE = Payee("renamed", API.billed_as), Payee("idle", "idle")
BOTH = {API: "ours", IDLE: "ours"}


@pytest.mark.parametrize("prefix", [None, "store"], ids=["spent here", "spent elsewhere"])
@pytest.mark.parametrize(
    ("saves", "usd"),
    [
        pytest.param([{RENAMED: "new"}], 3, id="renamed with its model"),
        pytest.param([BOTH, {IDLE: "ours"}, {IDLE: "new"}], 3, id="renamed after a removal"),
        pytest.param([BOTH, {IDLE: "next", GONE: "next"}, {GONE: "new"}], 3, id="renamed twice"),
        pytest.param([BOTH, {IDLE: "new", GONE: "ours"}], 0, id="the old account goes on"),
        pytest.param([BOTH | {GONE: "new"}, {IDLE: "new", GONE: "new"}], 0, id="another account was there"),
        pytest.param([BOTH, {Payee(API.model, "elsewhere"): "new"}], 0, id="another vendor"),
    ],
)
def test_a_renamed_account_keeps_its_spend(tables, prefix, saves, usd):
    if prefix is None:
        buy(tables, [1, 2])
    else:
        hear(tables, API, [1, 2])
        ShareTable(tables, Sharing("store"), MONTH).merge([paid_through("ours", API, MONTH)])
    for payees in saves:
        totals = MonthTotals(tables, TODAY, prefix)
        totals.remember_accounts(payees)
    assert totals.spend(saves[-1], [], []).get(Payer("account", "new"), (0, 0))[1] == usd
