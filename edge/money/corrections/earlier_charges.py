"""Add per-key usage breakdowns for the usage file's charges that have none, as those of 0.7.0.

This cannot be done when the file is opened, because it needs the gateway's runs as a store counts them.

With them, any gateway can correct those days. Two copies of a file must not both add the charges that they
have in common. So a day's breakdowns are named after the first run (see `edge.money.runs`) that spent
anything on that day or later. Copies share that run only if they were made after it began. If both then
served on that day, the larger breakdown of a key counts.

Every function blocks, and runs within the caller's transaction.
"""

import hashlib
from typing import TYPE_CHECKING, Final

from edge.money import breakdowns
from edge.money.corrections.correction import Charges, read_charges
from edge.money.shares import NO_STORE, Breakdown
from edge.money.storage.charges import Charge, Entries
from edge.money.storage.schema import UNNAMED
from edge.money.storage.usage_file import DRIFT_USD

if TYPE_CHECKING:
    import sqlite3

_FIRST_RUN: Final = """
    SELECT writer FROM shares WHERE prefix = ? AND day >= ? AND writer != ''
    ORDER BY day, version, writer LIMIT 1
"""
_DAYS_OF_NAMED_RUNS: Final = """
    SELECT day FROM shares WHERE prefix = ? AND month = ? GROUP BY day HAVING NOT max(writer LIKE ?)
"""


def break_down_month(database: sqlite3.Connection, month: str) -> None:
    """Backfill the per-key usage breakdowns for the days of *month* that release 0.7.0 recorded.

    Days that do not say which gateway run recorded them are left to `reprice`.
    """
    for (day,) in database.execute(_DAYS_OF_NAMED_RUNS, (NO_STORE, month, f"{UNNAMED}%")).fetchall():
        break_down(database, day, without_breakdown(database, day))


def without_breakdown(database: sqlite3.Connection, day: str) -> Entries:
    """Return the file's charges on *day* that no breakdown (a process's record for a key) covers."""
    charges: Charges = {}
    for (model,) in database.execute("SELECT DISTINCT model FROM charges WHERE day = ?", (day,)).fetchall():
        charges |= read_charges(database, day, model)
    # A process of 0.7.0 on the same file may have taken back an estimate that was recorded.
    for key, recorded in breakdowns.total(breakdowns.read(database, NO_STORE, day, day)).charges.items():
        charges.setdefault(key, Charge()).add(recorded, -1)
    entries = Entries()
    for key, charge in charges.items():
        if any(charge.token_counts) or charge.unpriced_requests or abs(charge.usd) > DRIFT_USD:
            entries.charges[key] = charge
    return entries


def break_down(database: sqlite3.Connection, day: str, entries: Entries) -> list[Breakdown]:
    """Save old charges of *day* as per-key usage breakdowns, and return those to send to the store.

    *entries* are the charges that `without_breakdown` found.
    """
    if not entries.charges:
        return []
    writer = _writer(database, day, entries)
    added = []
    for of_key in breakdowns.by_key(entries).values():
        size = sum(sum(charge.token_counts) + round(charge.usd * 1e6) for charge in of_key.charges.values())
        added += breakdowns.record(database, writer, of_key, version_step=max(1, size))
    return added


def _writer(database: sqlite3.Connection, day: str, entries: Entries) -> str:
    run = database.execute(_FIRST_RUN, (NO_STORE, day)).fetchone()
    if run is None:  # the last run has no shares until the next start
        run = database.execute("SELECT name FROM run").fetchone()
    has_shares = any(charge.usd or charge.unpriced_requests for charge in entries.charges.values())
    if run is not None and has_shares:
        return f"earlier-{run[0]}"
    return hashlib.sha256(repr(entries).encode()).hexdigest()[:16]  # equal charges are taken for a copy
