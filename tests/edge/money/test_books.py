"""What a transaction books, reserves and shares, and what a report reads of it."""

from contextlib import closing
from dataclasses import replace

import pytest

from edge.config.spending import Spending
from edge.money import breakdowns, reservations
from edge.money.books import upstream_costs
from edge.money.caps import Admission, Claim, Reservation
from edge.money.file_totals import daily_totals
from edge.money.liveness_lock import LivenessLock
from edge.money.prices.price_list import PriceList
from edge.money.prices.tariffs import ANY_EXTERNAL, Payee, Payer, Tariff
from edge.money.shares import Breakdown, Sharing
from edge.money.storage.charges import Basis, Charge, ChargeKey, Entries, book
from edge.money.storage.schema import CORRECTION
from edge.money.storage.usage_file import Amounts, UsageKey, add_rows, totals_in
from edge.money.transaction import Batch, commit, commit_past_month

DAY = "2027-01-31"
PAYEE = Payee("m", "api")
ROW = UsageKey(DAY, "alice", "k", "m", is_paid=True)
OWN, SIBLING, DEAD, REMOTE = range(4)


@pytest.fixture
def lock(tmp_path):
    """The lock of the process OWN, beside a SIBLING that runs."""
    with (
        closing(LivenessLock(tmp_path / "usage.db")) as own,
        closing(LivenessLock(tmp_path / "usage.db")) as sibling,
    ):
        own.id = OWN
        sibling.id = SIBLING
        sibling.announce()
        yield own


def one_request(charge):
    entries = Entries()
    entries.count(ROW, Amounts(1))
    entries.charge(ChargeKey(ROW, "api", "", Basis.TOKENS), charge)
    return entries


def test_a_second_booking_adds_to_every_amount_of_a_charge(tables):
    for _ in range(2):
        book(tables, one_request(Charge(50, 4, 3, 2, 1, usd=0.5, unpriced_requests=1)))
    assert [row[-6:] for row in tables.execute("SELECT * FROM charges")] == [(100, 8, 6, 4, 2, 1.0)]
    assert totals_in(tables, "", "", daily=True) == {ROW: Amounts(2, usd=1.0, unpriced_requests=2)}


@pytest.mark.parametrize(
    ("amounts", "is_shown"),
    [
        pytest.param(Amounts(1), True, id="a free request"),
        pytest.param(Amounts(usd=0.01), True, id="a cost without a request"),
        pytest.param(Amounts(usd=1e-12), False, id="the rest of a charge that was taken back"),
    ],
)
def test_totals_leave_out_only_empty_rows(tables, amounts, is_shown):
    add_rows(tables, {ROW: amounts})
    assert totals_in(tables, "", "", daily=True) == ({ROW: amounts} if is_shown else {})


@pytest.mark.parametrize("scope", [PAYEE, Payer("tenant", "alice"), Payer("account", "ours")])
def test_a_process_removes_only_its_own_reservations_and_those_of_the_dead(tables, lock, scope):
    earlier, later = ([Reservation(DAY, scope, usd, 0.5, 0.0)] for usd in (1.0, 2.0))
    for process in (OWN, SIBLING, DEAD):
        reservations.store(tables, process, earlier)
    reservations.store(tables, OWN, later)
    for _ in range(2):  # the first reading deletes
        assert reservations.read_live(tables, lock) == {OWN: later, SIBLING: earlier}


@pytest.mark.parametrize(("in_store", "verdict"), [(SIBLING, Admission.ADMITTED), (REMOTE, Admission.WAIT)])
def test_a_reservation_in_both_the_file_and_the_store_counts_once(
    tables, memory_connection, tmp_path, lock, in_store, verdict
):
    held = [Reservation(DAY, PAYEE, 6.0, 0.0, 0.0)]
    reservations.store(tables, SIBLING, held)
    tariff = Tariff("api", PAYEE, Spending(usd_per_month=10), PriceList({}))
    claim = Claim(tariff, ROW, tariff.caps_for("alice"), 1.0, Charge(), arrived_at=1.0)
    batch = Batch(DAY, Entries(), [], [claim], {PAYEE: ""})
    sharing = Sharing("p", "me", 1, reservations={in_store: held})
    result = commit(tmp_path / "usage.db", lock, batch, sharing, connection=memory_connection)
    assert result.verdicts == {claim: verdict}


@pytest.mark.parametrize("sends_all", [False, True])
def test_a_month_that_ended_before_the_file_joined_is_not_shared(tables, memory_connection, sends_all):
    entries = one_request(Charge(usd=1.0))
    book(tables, entries)
    breakdowns.record(tables, "me", entries)
    assert commit_past_month(memory_connection, DAY[:7], Sharing("p", "me", 1, sends_all=sends_all)) == []


@pytest.mark.parametrize(
    ("ours", "theirs"),
    [
        pytest.param(Charge(5, usd=1.0), Charge(5, usd=3.0), id="by cost"),
        pytest.param(Charge(1, unpriced_requests=1), Charge(3, unpriced_requests=1), id="by tokens"),
        pytest.param(Charge(unpriced_requests=1), Charge(unpriced_requests=3), id="by requests"),
    ],
)
def test_a_file_with_a_quarter_of_the_usage_bears_a_quarter_of_a_correction(tables, ours, theirs):
    book(tables, one_request(ours))
    (own,) = breakdowns.record(tables, "me", one_request(ours))
    change = Charge(usd=8.0, unpriced_requests=-ours.unpriced_requests - theirs.unpriced_requests)
    received = {"other": one_request(theirs), CORRECTION + "1": replace(one_request(change), rows={})}
    for writer, entries in received.items():
        breakdowns.merge(tables, "p", [Breakdown(own.item, writer, 1, breakdowns.encode(entries))])
    assert daily_totals({tables: "p"}, DAY, DAY) == {ROW: Amounts(1, usd=ours.usd + 2.0)}


@pytest.mark.parametrize(("total", "rest"), [(2.0, {}), (5.0, {(DAY, Payee("m", ANY_EXTERNAL)): 3.0})])
def test_a_cost_that_names_only_its_model_still_counts(total, rest):
    named = {(DAY, PAYEE): 2.0}
    assert upstream_costs(named, {(DAY, "m"): total}) == named | rest


def test_a_tenant_is_told_of_its_unpriced_requests(tables, memory_connection, tmp_path, lock):
    batch = Batch(DAY, one_request(Charge(5, unpriced_requests=1)), [], [], {PAYEE: ""}, frozenset({"alice"}))
    result = commit(tmp_path / "usage.db", lock, batch, connection=memory_connection)
    assert sum(result.unpriced["alice"].values()) == 1
