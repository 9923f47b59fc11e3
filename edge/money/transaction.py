"""The transaction that adds a process's usage to the file, and checks and reserves for its paid requests.

Its two tables stand beside `usage`, so a release without them can still share the file. What such a release
has spent shows as the difference between `usage` and `spending`.
"""

from __future__ import annotations

import os
from dataclasses import dataclass, replace
from pathlib import Path
from typing import TYPE_CHECKING, Final

from edge.money.caps import Claim, Costs, Reservation, Spend, Verdict, decide, settled, spend_by_payee
from edge.money.liveness_lock import LivenessLock
from edge.money.tariffs import ANY_EXTERNAL, Payee
from edge.money.usage_file import (
    ROUNDING_USD,
    Amounts,
    UsageFileError,
    UsageKey,
    add_rows,
    spent_by_model,
    writing,
)

if TYPE_CHECKING:
    import sqlite3

_CREATE_SPENDING: Final = """
    CREATE TABLE IF NOT EXISTS spending (
        day TEXT, model TEXT, billed_as TEXT, usd REAL, PRIMARY KEY (day, model, billed_as)
    ) WITHOUT ROWID
"""
_CREATE_RESERVATIONS: Final = """
    CREATE TABLE IF NOT EXISTS reservations (
        process INTEGER, day TEXT, model TEXT, billed_as TEXT,
        reserved_usd REAL, charged_usd REAL, since REAL
    )
"""
_ADD_COST: Final = """
    INSERT INTO spending VALUES (?, ?, ?, ?)
    ON CONFLICT (day, model, billed_as) DO UPDATE SET usd = usd + excluded.usd
"""
_RELEASE: Final = "DELETE FROM reservations WHERE process = ?"
_RESERVE: Final = "INSERT INTO reservations VALUES (?, ?, ?, ?, ?, ?, ?)"
_RESERVED: Final = "SELECT * FROM reservations ORDER BY rowid"
_SPENT: Final = "SELECT day, model, billed_as, usd FROM spending WHERE day >= ? AND usd > 0"


@dataclass(frozen=True, slots=True)
class Batch:
    """What one process brings to the transaction."""

    today: str
    rows: dict[UsageKey, Amounts]
    costs: Costs
    running: list[Reservation]
    claims: list[Claim]
    payees: frozenset[Payee]


@dataclass(frozen=True, slots=True)
class CommitResult:
    """The transaction's result. month: what this month's ended requests cost, in all processes."""

    today: str
    month: Costs
    spend: dict[Payee, Spend]
    verdicts: dict[Claim, Verdict]
    is_new_file: bool = False


def commit(file: Path, liveness_lock: LivenessLock, batch: Batch) -> CommitResult:
    """Write all of *batch* or none. Blocks; raises UsageFileError."""
    is_new_file = not os.path.lexists(file)
    try:
        with writing(file) as database:
            database.execute(_CREATE_SPENDING)
            database.execute(_CREATE_RESERVATIONS)
            _book(database, batch.rows, batch.costs)
            statement = _check_and_reserve(database, liveness_lock, batch)
    except OSError as error:
        raise UsageFileError(f"a lock file beside {file} cannot be used: {error.strerror}") from None
    return replace(statement, is_new_file=is_new_file)


def _check_and_reserve(
    database: sqlite3.Connection, liveness_lock: LivenessLock, batch: Batch
) -> CommitResult:
    today = batch.today
    by_process = _read_reservations(database)
    own_before = by_process.pop(liveness_lock.id, [])
    reservations = list(batch.running)
    for process, theirs in by_process.items():
        if liveness_lock.is_running(process):
            reservations += theirs
        else:  # what its requests were charged stays
            database.execute(_RELEASE, (process,))

    booked = _read_costs(database, since=f"{today[:7]}-01") if batch.payees else {}
    month = settled(booked, reservations)
    spend = spend_by_payee(month, batch.payees, today)
    verdicts, added = decide(batch.claims, spend, reservations, today)

    for claim, verdict in verdicts.items():
        if verdict is Verdict.ADMITTED:
            row = {claim.usage_key._replace(day=today): Amounts(usd=claim.charged_usd)}
            _book(database, row, {(today, claim.tariff.payee): claim.charged_usd})
    own = batch.running + added
    if own:
        liveness_lock.announce()
    if own != own_before:  # so that waiting writes nothing to the disk
        database.execute(_RELEASE, (liveness_lock.id,))
        database.executemany(_RESERVE, [(liveness_lock.id, day, *payee, *rest) for day, payee, *rest in own])
    return CommitResult(today, month, spend, verdicts)


def _book(database: sqlite3.Connection, rows: dict[UsageKey, Amounts], costs: Costs) -> None:
    add_rows(database, rows)
    database.executemany(_ADD_COST, [(day, *payee, usd) for (day, payee), usd in costs.items()])


def _read_reservations(database: sqlite3.Connection) -> dict[int, list[Reservation]]:
    by_process: dict[int, list[Reservation]] = {}
    for process, day, model, billed_as, *rest in database.execute(_RESERVED):
        by_process.setdefault(process, []).append(Reservation(day, Payee(model, billed_as), *rest))
    return by_process


def _read_costs(database: sqlite3.Connection, since: str) -> Costs:
    costs: Costs = {}
    without_payee = spent_by_model(database, since)
    for day, model, billed_as, usd in database.execute(_SPENT, (since,)):
        costs[day, Payee(model, billed_as)] = usd
        without_payee[day, model] = without_payee.get((day, model), 0.0) - usd
    for (day, model), usd in without_payee.items():
        if usd > ROUNDING_USD:
            key = (day, Payee(model, ANY_EXTERNAL))
            costs[key] = costs.get(key, 0.0) + usd
    return costs
