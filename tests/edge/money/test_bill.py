"""The bill of all gateways, from a usage file in memory."""

import sqlite3
from contextlib import closing

import pytest

from edge.money.bill import involves_other_gateways, last_prefix, read_bill
from edge.money.shares import ESTIMATED, UNPRICED_REQUESTS, Item, Share, ShareTable, Sharing
from edge.money.storage import schema
from edge.money.storage.charges import Basis, Charge, ChargeKey, Entries, book
from edge.money.storage.usage_file import Amounts, UsageKey

DECEMBER, FIRST, SECOND, FEBRUARY = "2026-12-31", "2027-01-01", "2027-01-02", "2027-02-01"


@pytest.fixture
def database():
    """A file in which Alice has spent 1, 2, 4 and 8 USD on the four days."""
    entries = Entries()
    for day, usd in {DECEMBER: 1.0, FIRST: 2.0, SECOND: 4.0, FEBRUARY: 8.0}.items():
        row = UsageKey(day, "alice", "key", "chat", True)
        entries.charge(ChargeKey(row, "api", "ours", Basis.TOKENS), Charge(usd=usd))
    with closing(sqlite3.connect(":memory:")) as opened:
        schema.create(opened)
        book(opened, entries)
        yield opened


def receive(database, kind, name, detail, amount, writer="other"):
    share = Share(Item(kind, name, detail, SECOND), writer, 1, amount)
    ShareTable(database, Sharing("store"), "2027-01").merge([share])


@pytest.mark.parametrize(
    ("since", "until", "daily", "usd", "own_months"),
    [
        (DECEMBER, FEBRUARY, False, {"": 31}, ["2026-12", "2027-02"]),
        (FIRST, SECOND, True, {FIRST: 2, SECOND: 20}, []),
        (FIRST, FIRST, False, {"": 2}, []),
        (SECOND, SECOND, False, {"": 20}, []),
    ],
)
def test_the_bill_adds_the_other_gateways_within_its_days(database, since, until, daily, usd, own_months):
    receive(database, "tenant", "alice", "", 16)
    receive(database, "upstream", "chat", "api", 16)
    bill = read_bill(database, "store", since, until, daily=daily)
    assert bill.tenants == {(day, "alice"): Amounts(usd=amount) for day, amount in usd.items()}
    assert bill.upstreams == {(day, "chat", "api"): amount for day, amount in usd.items()}
    assert (bill.shared_months, bill.own_months, bill.is_current) == (["2027-01"], own_months, False)


@pytest.mark.parametrize(
    ("detail", "amount", "writer", "rows"),
    [
        (ESTIMATED, 3, "other", [Amounts(usd=4, estimated_usd=3)]),
        (UNPRICED_REQUESTS, 3, "other", [Amounts(usd=4, unpriced_requests=3)]),
        ("what a later release adds", 3, "other", [Amounts(usd=4)]),
        ("", -3, "other", [Amounts(usd=4)]),
        ("", -3, schema.CORRECTION, [Amounts(usd=1)]),
        ("", -4, schema.CORRECTION, []),
    ],
)
def test_what_a_share_changes(database, detail, amount, writer, rows):
    receive(database, "tenant", "alice", detail, amount, writer)
    assert list(read_bill(database, "store", SECOND, SECOND, daily=False).tenants.values()) == rows


def test_a_copy_of_this_file_that_has_joined_the_store_counts_once(database):
    database.execute("INSERT INTO run VALUES ('same run')")
    receive(database, "upstream", "chat", "api", 4, "same run")
    assert read_bill(database, "store", SECOND, SECOND, daily=False).upstreams == {("", "chat", "api"): 4}


def test_a_file_knows_its_store_and_the_days_of_other_gateways(database):
    assert last_prefix(database) is None
    receive(database, "upstream", "chat", "api", 16)
    assert last_prefix(database) == "store"
    assert [involves_other_gateways(database, day, "chat") for day in (FIRST, SECOND)] == [False, True]
