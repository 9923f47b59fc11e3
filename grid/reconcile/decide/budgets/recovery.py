"""Recover this site's earlier spend from its peers, after its ledger was lost or rolled back.

Peers return two things. A *receipt* is an earlier leader's total with its time. An *echo* is the peer's slot
for this site, which has no time. To either, the site adds only spend
that certainly came later, so the result stays a lower bound.
"""

from collections.abc import Iterable

from grid.mesh.spend_codec import ALL_TIME, Amounts, Receipt, SpendGossip, Stamp
from grid.reconcile.decide.budgets.history import SpendHistory
from grid.reconcile.decide.budgets.periods import LAG_S
from grid.reconcile.decide.budgets.slots import SlotTable
from grid.reconcile.decide.budgets.sources import SourceTable
from praxis_frozen import Frozen


class Answers(Frozen):
    """The copies of this site's earlier spend that its peers have sent back."""

    receipts: list[Receipt]
    echoes: list[Amounts]


def usable_answers(
    site: str, peers: Iterable[SpendGossip], leader_since: int, unix_now: float, *, is_recovering: bool
) -> Answers:
    """Collect the copies of *site*'s earlier spend that *peers* have sent back.

    Unless *is_recovering* is set, a peer that has just heard from a second leader of this site is skipped.

    A leader that is cut off from the API goes on counting until it notices its successor. Its total may
    include spend that our next read of a gateway will add. We therefore ignore such a peer for LAG_S, by when
    we have read that spend ourselves. A recovering site cannot wait, because it gives up after that time.
    """
    answers = Answers([], [])
    for gossip in peers:
        receipts = gossip.receipts.get(site, ())
        has_heard_rival = any(_is_from_recent_rival(each.stamp, leader_since, unix_now) for each in receipts)
        if has_heard_rival and not is_recovering:
            continue
        answers.receipts.extend(receipts)
        if site in gossip.held:
            answers.echoes.append(gossip.held[site])
    return answers


def _is_from_recent_rival(stamp: Stamp, leader_since: int, unix_now: float) -> bool:
    return stamp.counted_at >= leader_since and abs(unix_now - stamp.counted_at) < LAG_S


def take_back(
    table: SlotTable, sources: SourceTable, history: SpendHistory, answers: Answers, *, is_recovering: bool
) -> int:
    """Restore this site's lost spend, by raising its totals to the copies that peers have sent back.

    Spend that certainly happened after a copy was made is added on top of it. Returns the increase in
    all-time spend, in millionths of a dollar.

    Args:
        is_recovering: True if this leader has a new ledger, and has gossiped no spend yet.
    """
    before = dict(table.slots[table.site])
    # Echoes come first: a slot that a receipt has raised could hide that an echo is not our own.
    if answers.echoes:
        _take_echoes(
            table, answers.echoes, history.spent_since(history.leader_since), is_recovering=is_recovering
        )
    for receipt in answers.receipts:
        # Times are whole seconds, and spend in the receipt's own second may be part of it.
        spent_later = history.spent_since(receipt.stamp.counted_at + 1)
        for key, total in table.in_use(receipt.cents):
            table.raise_to(table.site, key, total + spent_later[key])
    if table.slots[table.site] != before:
        _forget_unread_sources(sources, history)
    return _all_time_total(table.slots[table.site]) - _all_time_total(before)


def _all_time_total(slots: Amounts) -> int:
    return sum(amount for (period, _), amount in slots.items() if period == ALL_TIME)


def _take_echoes(
    table: SlotTable, echoes: list[Amounts], spent_under_leader: Amounts, *, is_recovering: bool
) -> None:
    """Raise this site's spend totals to each peer's copy (echo) of them, plus the spend under this leader.

    Only an echo that is certainly from an earlier leader is used. That is certain if we have gossiped nothing
    yet (*is_recovering*), or if the echo exceeds our own total. Any other echo may be our own gossip, and is
    ignored.
    """
    before = dict(table.slots[table.site])
    for cents in echoes:
        for key, echo in table.in_use(cents):
            is_from_earlier_leader = is_recovering or echo > before.get(key, 0)
            if is_from_earlier_leader:
                table.raise_to(table.site, key, echo + spent_under_leader.get(key, 0))


def _forget_unread_sources(sources: SourceTable, history: SpendHistory) -> None:
    """Forget the last stored spend report of each gateway process that this leader has not read yet.

    Spend that was recovered from peers may already include what those gateways spent. Their next report then
    only sets a new baseline, so nothing counts twice.
    """
    for source in list(sources.sources):
        if not history.is_read_by_leader(source):
            sources.forget(source)
    sources.forgotten_before = max(sources.forgotten_before, history.leader_since)
