"""The usage file: an SQLite table of totals by day, key and model, to which several processes can add.

Every function blocks, and raises UsageFileError. A connection lasts for one call, so none crosses a fork.
"""

from __future__ import annotations

import os
from collections.abc import Iterator, Mapping
from contextlib import closing, contextmanager
from dataclasses import dataclass
from operator import attrgetter
from pathlib import Path
from typing import TYPE_CHECKING, Final, NamedTuple

if TYPE_CHECKING:
    import sqlite3

ROUNDING_USD: Final = 1e-9
"""What floating point may leave of a charge that was taken back."""

_VERSION: Final = 1
_LOCK_WAIT_S: Final = 5.0
_CREATE: Final = """
    CREATE TABLE usage (
        day TEXT, tenant TEXT, key TEXT, model TEXT, is_paid INTEGER,
        requests INTEGER, input_tokens INTEGER, output_tokens INTEGER, cache_read_tokens INTEGER,
        cache_write_tokens INTEGER, estimated_tokens INTEGER, usd REAL,
        PRIMARY KEY (day, tenant, key, model, is_paid)
    ) WITHOUT ROWID
"""
_ADD: Final = """
    INSERT INTO usage VALUES (?, ?, ?, ?, ?, ?, ?, ?, ?, ?, ?, ?)
    ON CONFLICT (day, tenant, key, model, is_paid) DO UPDATE SET
        requests = requests + excluded.requests,
        input_tokens = input_tokens + excluded.input_tokens,
        output_tokens = output_tokens + excluded.output_tokens,
        cache_read_tokens = cache_read_tokens + excluded.cache_read_tokens,
        cache_write_tokens = cache_write_tokens + excluded.cache_write_tokens,
        estimated_tokens = estimated_tokens + excluded.estimated_tokens,
        usd = usd + excluded.usd
"""
_TOTALS: Final = f"""
    SELECT min(day), tenant, key, model, is_paid, sum(requests), sum(input_tokens), sum(output_tokens),
        sum(cache_read_tokens), sum(cache_write_tokens), sum(estimated_tokens), sum(usd)
    FROM usage WHERE day BETWEEN :since AND :until
    GROUP BY CASE WHEN :daily THEN day END, tenant, key, model, is_paid
    HAVING sum(requests) > 0 OR sum(usd) > {ROUNDING_USD}
    ORDER BY CASE WHEN :daily THEN day END, tenant, key, model, is_paid
"""  # noqa: S608 - only a constant is inserted
_ESTIMATED: Final = """
    SELECT CASE WHEN :daily THEN day END AS period, tenant, key, model, is_paid, sum(usd)
    FROM charges WHERE day BETWEEN :since AND :until AND basis IN ('estimate', 'running')
    GROUP BY period, tenant, key, model, is_paid
"""
_columns: Final = attrgetter(
    "requests", "input_tokens", "output_tokens", "cache_read_tokens", "cache_write_tokens",
    "estimated_tokens", "usd",
)  # fmt: skip
_SPENT: Final = "SELECT day, model, sum(usd) FROM usage WHERE day >= ? AND usd > 0 GROUP BY day, model"
_LAST_DAY: Final = "9999-12-31"


class UsageFileError(Exception):
    """The usage file cannot be used, for the reason in the message."""


class UsageKey(NamedTuple):
    """What a row counts. day: in UTC, as `2026-12-31`. key: its ID; empty without one."""

    day: str
    tenant: str
    key: str
    model: str
    is_paid: bool


@dataclass(slots=True)
class Amounts:
    """A row's totals. The estimated tokens are part of the input and output.

    estimated_usd: the part of `usd` that no API reported. The file keeps it in `edge.money.charges`.
    """

    requests: int = 0
    input_tokens: int = 0
    output_tokens: int = 0
    cache_read_tokens: int = 0
    cache_write_tokens: int = 0
    estimated_tokens: int = 0
    usd: float = 0.0
    estimated_usd: float = 0.0

    def add(self, other: Amounts, sign: int = 1) -> None:
        self.requests += sign * other.requests
        self.input_tokens += sign * other.input_tokens
        self.output_tokens += sign * other.output_tokens
        self.cache_read_tokens += sign * other.cache_read_tokens
        self.cache_write_tokens += sign * other.cache_write_tokens
        self.estimated_tokens += sign * other.estimated_tokens
        self.usd += sign * other.usd
        self.estimated_usd += sign * other.estimated_usd


Spent = dict[tuple[str, str], float]
"""USD by day and model."""


def add_usage(file: Path, rows: Mapping[UsageKey, Amounts]) -> None:
    """Add all of *rows* or none."""
    with writing(file) as database:
        add_rows(database, rows)


def add_rows(database: sqlite3.Connection, rows: Mapping[UsageKey, Amounts]) -> None:
    database.executemany(_ADD, [(*usage_key, *_columns(amounts)) for usage_key, amounts in rows.items()])


@contextmanager
def writing(file: Path) -> Iterator[sqlite3.Connection]:
    """Run one transaction while no other process writes. A new file is private, since it names tenants."""
    try:
        if not file.exists():
            file.touch(0o600)
    except OSError as error:
        raise UsageFileError(f"{file} cannot be created: {error.strerror}") from None
    with _connect(file) as database:
        database.execute("BEGIN IMMEDIATE")
        if not _has_table(database, file):
            database.execute(_CREATE)
            database.execute(f"PRAGMA user_version = {_VERSION}")
        yield database
        database.execute("COMMIT")


def read_totals(
    file: Path, since: str = "", until: str = "", *, daily: bool = False
) -> dict[UsageKey, Amounts]:
    """Return the totals of the days from *since* through *until*. Each row has its first day of use."""
    days = {"since": since, "until": until or _LAST_DAY, "daily": daily}
    with _reading(file) as database:
        if database is None:
            return {}
        database.execute("BEGIN")  # so that both queries see the same requests
        rows = database.execute(_TOTALS, days).fetchall()
        has_charges = database.execute("SELECT 1 FROM sqlite_master WHERE name = 'charges'").fetchone()
        estimates = database.execute(_ESTIMATED, days).fetchall() if has_charges else []
    estimated_usd = {tuple(names): usd for *names, usd in estimates if usd > ROUNDING_USD}
    totals = {}
    for day, tenant, key, model, is_paid, *columns in rows:
        amounts = Amounts(*columns)
        amounts.estimated_usd = estimated_usd.get((day if daily else None, tenant, key, model, is_paid), 0.0)
        totals[UsageKey(day, tenant, key, model, bool(is_paid))] = amounts
    return totals


def read_spent(file: Path, since: str) -> Spent:
    with _reading(file) as database:
        return {} if database is None else spent_by_model(database, since)


def spent_by_model(database: sqlite3.Connection, since: str) -> Spent:
    return {(day, model): usd for day, model, usd in database.execute(_SPENT, (since,))}


def is_writable(file: Path) -> bool:
    """SQLite also needs the directory, for its journal."""
    return os.access(file.parent, os.W_OK) and (not file.exists() or os.access(file, os.W_OK))


@contextmanager
def _reading(file: Path) -> Iterator[sqlite3.Connection | None]:
    """Yield None if nothing has been saved yet."""
    if not os.path.lexists(file):
        yield None
        return
    with _connect(file) as database:
        yield database if _has_table(database, file) else None


def _has_table(database: sqlite3.Connection, file: Path) -> bool:
    """Return False for an empty file, and refuse another program's or a later version's."""
    (version,) = database.execute("PRAGMA user_version").fetchone()
    if version == _VERSION:
        return True
    if version == 0 and database.execute("SELECT 1 FROM sqlite_master").fetchone() is None:
        return False
    raise UsageFileError(f"{file} is not a usage file of this version: move it away, or name another file")


@contextmanager
def _connect(file: Path) -> Iterator[sqlite3.Connection]:
    try:
        import sqlite3  # some builds of Python lack it, and a gateway without a usage file runs there too
    except ImportError:
        raise UsageFileError(f"{file} needs a Python with the sqlite3 module") from None
    try:
        with closing(sqlite3.connect(file, timeout=_LOCK_WAIT_S, isolation_level=None)) as database:
            yield database
    except sqlite3.Error as error:
        raise UsageFileError(f"{file} cannot be used as the usage file: {error}") from None
