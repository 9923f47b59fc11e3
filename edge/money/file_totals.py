"""Add up the rows of several usage files.

History that copies of a file have in common counts once, and the files' part of shared corrections is
included.

Every function blocks, and takes scratch copies of the files.
"""

from collections import defaultdict
from collections.abc import Mapping, Sequence
from operator import attrgetter
from typing import TYPE_CHECKING, Final

from edge.money import breakdowns
from edge.money.bill import known_months
from edge.money.books import read_upstream_books
from edge.money.runs import credit_run
from edge.money.shares import NO_STORE, Breakdown, Share, ShareTable, Sharing
from edge.money.storage.charges import Charge, Entries
from edge.money.storage.schema import CORRECTION
from edge.money.storage.usage_file import ESTIMATED_BASES, Amounts, UsageFileError, UsageKey, totals_in

if TYPE_CHECKING:
    import sqlite3

_CENT: Final = 0.01


def daily_totals(
    files: Mapping[sqlite3.Connection, str | None], since: str, until: str
) -> dict[UsageKey, Amounts]:
    """Add up the usage rows of several usage files by day, from *since* through *until*.

    *files* maps a scratch copy of each file to its store's key prefix, or None. Usage that copies of one file
    have in common counts once, and corrections from the store are applied. Raises UsageFileError if common
    spend of a cent or more cannot be separated.
    """
    totals: dict[UsageKey, Amounts] = defaultdict(Amounts)
    for database in files:
        for row, amounts in totals_in(database, since, until, daily=True).items():
            totals[row].add(amounts)
    twice_usd = _usd_of_common_runs(list(files), since, until) if len(files) > 1 else 0.0
    for day in {row.day for row in totals}:
        own: list[Breakdown] = []
        received: list[Breakdown] = []
        for database, prefix in files.items():
            own += breakdowns.read(database, NO_STORE, day, day)
            if prefix is not None:
                received += breakdowns.read(database, prefix, day, day)
        common = breakdowns.total(_repeated(own))
        _add(totals, common, -1)
        twice_usd -= sum(row.usd for row in common.rows.values())
        _add(totals, _own_part_of_corrections(breakdowns.newest(own), breakdowns.newest(own + received)), 1)
    if twice_usd >= _CENT:
        raise UsageFileError(
            f"these files are copies, and {twice_usd:.4f} USD that 0.7.0 booked would count twice: "
            "name one file, which has the whole bill if they share a store, "
            "or start after the copy with --since"
        )
    return totals


def _repeated[Versioned: (Share, Breakdown)](
    found: Sequence[Versioned],
) -> list[Versioned]:
    """Return the duplicates in *found*: all but the highest version for each item and writer."""
    seen = set()
    repeated = []
    for each in sorted(found, key=attrgetter("version"), reverse=True):
        if (each.item, each.writer) in seen:
            repeated.append(each)
        seen.add((each.item, each.writer))
    return repeated


def _usd_of_common_runs(files: list[sqlite3.Connection], since: str, until: str) -> float:
    shares: list[Share] = []
    for database in files:
        for month in known_months(database, since, until):
            credit_run(database, month, read_upstream_books(database, month, {}))
            for share in ShareTable(database, Sharing(NO_STORE), month).read():
                if share.item.kind == "upstream" and since <= share.item.day <= until:
                    shares.append(share)
    shares.sort(key=attrgetter("amount"), reverse=True)  # a correction changes a run, but not its version
    return sum(share.amount for share in _repeated(shares))


def _own_part_of_corrections(own: list[Breakdown], known: list[Breakdown]) -> Entries:
    corrections = [each for each in known if each.writer.startswith(CORRECTION)]
    corrected = {each.item for each in corrections}
    ours = breakdowns.total(each for each in own if each.item in corrected).charges
    booked = [each for each in known if each.item in corrected and not each.writer.startswith(CORRECTION)]
    everybodys = breakdowns.total(booked).charges
    entries = Entries()
    for key, change in breakdowns.total(corrections).charges.items():
        if key in ours and key in everybodys:
            part = _fraction(ours[key], everybodys[key])
            unpriced_requests = max(change.unpriced_requests, -ours[key].unpriced_requests)
            entries.charge(key, Charge(usd=change.usd * part, unpriced_requests=unpriced_requests))
    return entries


def _fraction(part: Charge, whole: Charge) -> float:
    if whole.usd > 0:
        return part.usd / whole.usd
    if any(whole.token_counts):
        return sum(part.token_counts) / sum(whole.token_counts)
    return part.unpriced_requests / max(1, whole.unpriced_requests)


def _add(totals: dict[UsageKey, Amounts], entries: Entries, sign: int) -> None:
    for row, amounts in entries.rows.items():
        if row in totals:
            totals[row].add(amounts, sign)
    for key, charge in entries.charges.items():
        if key.usage in totals:
            estimated_usd = charge.usd if key.basis in ESTIMATED_BASES else 0.0
            totals[key.usage].add(
                Amounts(estimated_usd=estimated_usd, unpriced_requests=charge.unpriced_requests), sign
            )
