"""The rules of each part of a spend ledger. The sum must stay a lower bound: see docs/architecture/mesh.md."""

from collections import Counter
from datetime import datetime

import pytest

from grid.contract.status import SpendReport
from grid.crd.spend import SiteSpend, SpendRecovery, SpendSource
from grid.mesh.spend_codec import ALL_TIME, Receipt, SpendGossip, Stamp
from grid.reconcile.decide.budgets.history import SpendHistory
from grid.reconcile.decide.budgets.periods import Period, period_at
from grid.reconcile.decide.budgets.receipts import ReceiptTable
from grid.reconcile.decide.budgets.recovery import Answers, take_back, usable_answers
from grid.reconcile.decide.budgets.slots import SlotTable
from grid.reconcile.decide.budgets.sources import SourceTable, hash_tenants

CENT = 10_000
LEADER_SINCE = 1000
PERIOD = Period("2027-01-15/daily", 1000, 2000)
EVER, TODAY = (ALL_TIME, "acme"), (PERIOD.name, "acme")
MANY = [(ALL_TIME, str(number)) for number in range(8192)]


def history(spent=None, **read_since):
    by_time = {at: Counter({EVER: cents * CENT}) for at, cents in (spent or {}).items()}
    return SpendHistory(LEADER_SINCE, "", by_time, read_since, LEADER_SINCE)


def slots(keys=(EVER, TODAY), **sites):
    """Return the table of the site `here`, from cents by site."""
    table = SlotTable("here", set(keys))
    for site, cents in sites.items():
        table.slots[site] = {key: int(amount * CENT) for key, amount in cents.items()}
    return table


def midnight(date):
    return datetime.fromisoformat(f"{date}T00:00Z").timestamp()


@pytest.mark.parametrize(
    ("kind", "first", "following"),
    [("daily", "2026-12-31", "2027-01-01"), ("weekly", "2026-12-28", "2027-01-04"), ("monthly", "2026-12-01", "2027-01-01"), ("monthly", "2028-02-01", "2028-03-01")],
)  # fmt: skip
def test_a_period_has_its_start_and_not_its_end(kind, first, following):
    start, end = midnight(first), midnight(following)
    period = period_at(kind, start)
    assert period == period_at(kind, end - 1) == Period(f"{first}/{kind}", start, end)
    assert [at in period for at in (start - 1, start, end - 1, end, end + 1)] == [
        False,
        True,
        True,
        False,
        False,
    ]


@pytest.mark.parametrize(
    ("started_at", "read_since", "earliest"),
    [(500, {}, 500), (500, {"gw": 700}, 700), (2000, {}, LEADER_SINCE), (2001, {}, 0)],
    ids=["its gateway's start", "the last leader that read it", "this leader", "a start in the future"],
)
def test_the_earliest_time_of_new_spend(started_at, read_since, earliest):
    known = history(**read_since)
    known.record(SpendReport(source="gw", started_at=started_at, micro_usd={}), {EVER: 5}, 2000)
    assert [known.spent_since(earliest + step)[EVER] for step in (-1, 0, 1)] == [5, 5, 0]


def test_a_new_leader_drops_the_future_and_the_reads_for_other_tenants():
    known = history({999: 1, 1000: 1, 1001: 1}, before=999, now=1000, after=1001)
    assert [source for source in known.read_since if known.is_read_by_leader(source)] == ["now"]
    known.drop_future()
    assert (list(known.spent), list(known.read_since)) == ([999, 1000], ["before", "now"])
    for stored_for, tenants in ("aa", "ab", "ba"):
        stored = SpendRecovery(read_since={"gw": 1}, tenants_hash=hash_tenants(stored_for))
        assert bool(SpendHistory.load(stored, 2, tenants).read_since) == (stored_for == tenants)


@pytest.mark.parametrize(
    ("sizes", "kept"), [([1] * 33, list(range(32, 0, -1))), ([1, 4095, 1], [2, 1]), ([1, 0], [0])]
)
def test_a_full_status_keeps_the_latest_spend(sizes, kept):
    known = history()
    known.spent = {at: Counter(MANY[:size]) for at, size in enumerate(sizes)}
    assert [each.since for each in known.stored_spend(set(MANY))] == kept


def test_a_full_status_keeps_the_reads_of_running_gateways_and_the_latest():
    known = history(**{str(at): at for at in range(257)})
    assert known.read_since.keys() - known.stored_reads({"0"}).keys() == {"1"}


def said(leader, at_ms=1, cents=1, **more):
    return SpendGossip({EVER: cents}, stamp=Stamp(leader, at_ms), **more)


@pytest.mark.parametrize(
    ("heard", "offered"),
    [
        pytest.param([said(1)], [], id="the current leader"),
        pytest.param([said(1, 1, 3), said(1, 5, 7), said(1, 4, 6), said(2)], [(1, 7)], id="the latest total"),
        pytest.param([said(1), said(2, taken=frozenset([Stamp(1, 1)]))], [], id="taken"),
        pytest.param(
            [said(1, is_recovering=True), SpendGossip({EVER: 1}), said(2)], [], id="no total or no time"
        ),
        pytest.param([said(n) for n in (1, 2, 3, 4, 5, 1)], [(2, 1), (3, 1), (5, 1)], id="four at most"),
    ],
)
def test_which_receipts_a_peer_is_offered(heard, offered):
    table = ReceiptTable((), {EVER})
    for gossip in heard:
        table.merge("east", gossip)
    by_site = ReceiptTable(table.stored(), {EVER}).offered({"old": SpendGossip(), "east": heard[-1]})
    assert [(each.stamp.leader_since, each.cents[EVER]) for each in by_site.get("east", ())] == offered


def test_a_full_status_keeps_the_receipts_that_fit():
    table = ReceiptTable((), set(MANY))
    for site, size in {"a": 4095, "b": 2, "c": 1, "d": 1}.items():
        table.merge(site, SpendGossip(dict.fromkeys(MANY[:size], 1), stamp=Stamp(1, 1)))
    assert [each.site for each in table.stored()] == ["a", "c"]


@pytest.mark.parametrize(
    ("counted_at", "now", "is_recovering", "is_used"),
    [(999, 1001, False, True), (1000, 1014, False, False), (1000, 1015, False, True), (1020, 1010, False, False), (1020, 1000, False, True), (1000, 1001, True, True)],
)  # fmt: skip
def test_a_peer_that_has_just_heard_a_rival_leader_is_ignored_for_15_s(
    counted_at, now, is_recovering, is_used
):
    receipt = Receipt(Stamp(1, counted_at * 1000), {EVER: 1})
    peers = [SpendGossip(receipts={"here": (receipt,)}), SpendGossip(held={"here": {EVER: 2}})]
    answers = usable_answers("here", peers, LEADER_SINCE, now, is_recovering=is_recovering)
    assert answers == Answers([receipt] * is_used, [{EVER: 2}])


@pytest.mark.parametrize(
    ("cents", "counted_at", "is_recovering", "total"),
    [
        pytest.param(20, 900, False, 30, id="a receipt from before both"),
        pytest.param(20, 901, False, 23, id="a receipt from the same second"),
        pytest.param(2, 1000, False, 10, id="a lower receipt"),
        pytest.param(11, None, False, 14, id="a higher echo"),
        pytest.param(10, None, False, 10, id="an echo that may be our own"),
        pytest.param(9, None, False, 10, id="or our own from earlier"),
        pytest.param(9, None, True, 12, id="an echo before we have spoken"),
    ],
)
def test_only_spend_that_certainly_came_later_is_added_to_an_answer(cents, counted_at, is_recovering, total):
    table = slots(here={EVER: 10})
    known = history({901: 7, LEADER_SINCE: 3}, read=LEADER_SINCE)
    baselines = {name: SpendSource(source=name, started_at=1, micro_usd={}) for name in ("read", "unread")}
    sources = SourceTable(baselines, 0, {"acme"}, {}, 0)
    answers = Answers([], [{EVER: cents}])
    if counted_at:
        answers = Answers([Receipt(Stamp(1, counted_at * 1000), {EVER: cents})], [])
    assert take_back(table, sources, known, answers, is_recovering=is_recovering) == (total - 10) * CENT
    assert list(baselines) == (["read", "unread"] if total == 10 else ["read"])


def test_a_periods_spend_is_taken_back_but_not_reported_twice():
    table, answers = slots(), Answers([], [{EVER: 5, TODAY: 2}])
    assert (
        take_back(table, SourceTable({}, 0, (), {}, 0), history(), answers, is_recovering=False) == 5 * CENT
    )
    assert table.slots["here"] == {EVER: 5 * CENT, TODAY: 2 * CENT}


def test_gossip_only_raises_the_slots_of_other_sites():
    table = slots(west={EVER: 9})
    held = {"here": {EVER: 5}, "west": {EVER: 5, TODAY: 2, (ALL_TIME, "unknown"): 1}}
    table.merge("east", SpendGossip({EVER: 3, TODAY: 0}, held, extended=True))
    assert table.slots == slots(west={EVER: 9, TODAY: 2}, east={EVER: 3}).slots


@pytest.mark.parametrize(
    ("peers", "held"),
    [
        pytest.param({}, {"east": {EVER: 5, TODAY: 1}}, id="it is gone"),
        pytest.param({"east": SpendGossip({EVER: 5, TODAY: 2}, extended=True)}, {}, id="it knows"),
        pytest.param({"east": SpendGossip({EVER: 4}, extended=True)}, {"east": {EVER: 5, TODAY: 1}}, id="it says less"),
        pytest.param({"east": SpendGossip({EVER: 4})}, {"east": {TODAY: 1}}, id="it has no periods"),
        pytest.param({"east": SpendGossip(), "new": SpendGossip(is_recovering=True)}, {"east": {EVER: 5, TODAY: 1}, "new": {}}, id="another asks"),
    ],
)  # fmt: skip
def test_which_whole_cents_of_a_site_are_passed_on(peers, held):
    table = slots(here={EVER: 1}, east={EVER: 5.5, TODAY: 1, (ALL_TIME, "removed"): 1}, west={EVER: 0.5})
    assert table.held(peers, turn=0) == held


def test_in_full_gossip_the_site_that_asks_comes_first_and_gone_ones_take_turns():
    one, two = (dict.fromkeys(MANY[:size], 1) for size in (1, 2))
    table = slots(MANY, a=two, b=one, c=one, z=dict.fromkeys(MANY[:4095], 1))
    peers = {"a": SpendGossip(), "z": SpendGossip(is_recovering=True)}
    assert [sorted(table.held(peers, turn)) for turn in range(2)] == [["b", "z"], ["c", "z"]]


def test_old_periods_go_except_this_sites_latest():
    older, old, removed = ("2027-01-13/daily", "acme"), ("2027-01-14/daily", "acme"), (ALL_TIME, "removed")
    table = slots(
        **dict.fromkeys(("east", "here", "west"), dict.fromkeys((EVER, TODAY, old, older, removed), 1))
    )
    table.drop_old_periods()
    assert table.slots["east"].keys() == table.slots["west"].keys() == {EVER, TODAY, removed}
    assert table.slots["here"].keys() == {EVER, TODAY, old, removed}


@pytest.mark.parametrize(
    ("room", "kept"), [(1, ["here"]), (2, ["here"]), (3, ["here", "east"]), (9, ["here", "east", "west"])]
)
def test_a_full_status_keeps_this_sites_slots_first(monkeypatch, room, kept):
    monkeypatch.setattr("grid.reconcile.decide.budgets.slots.MAX_ENTRIES", room)
    table = slots(here={EVER: 1, TODAY: 1}, east={EVER: 1}, idle={}, west={EVER: 1})
    assert [each.site for each in table.stored()] == kept


def test_a_stored_ledger_with_period_starts_keeps_its_totals():
    periods = {TODAY[0]: {"acme": 2}}
    stored = {"site": "east", "microUsd": {"acme": 5}, "periods": periods, "periodStarts": periods}
    table = slots()
    table.load([SiteSpend.model_validate(stored)])
    assert table.slots["east"] == {EVER: 5, TODAY: 2}
