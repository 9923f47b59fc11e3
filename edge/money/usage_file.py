"""The usage file: an SQLite table of totals by day, key and model, to which several processes can add.

The file uses SQLite's write-ahead log, so a reader never holds up a paid request. Each transaction merges
that log into the file at once, so a copy of the file alone lacks charges only while a reader's query is open.

Every function blocks, and raises UsageFileError. A connection lasts for one call, so none crosses a fork.
"""

from __future__ import annotations

import os
from collections.abc import Iterator, Mapping
from contextlib import closing, contextmanager, suppress
from dataclasses import dataclass
from operator import attrgetter
from pathlib import Path
from typing import TYPE_CHECKING, Final, NamedTuple

if TYPE_CHECKING:
    import sqlite3

ROUNDING_USD: Final = 1e-9
"""What floating point may leave of a charge that was taken back."""

ESTIMATED_BASES: Final = ("estimate", "detailed_estimate", "running")
"""The values of `edge.money.charges.Basis` for charges that no API reported."""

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
_ESTIMATED: Final = f"""
    SELECT CASE WHEN :daily THEN day END AS period, tenant, key, model, is_paid, sum(usd)
    FROM charges WHERE day BETWEEN :since AND :until AND basis IN {ESTIMATED_BASES}
    GROUP BY period, tenant, key, model, is_paid
"""  # noqa: S608 - only a constant is inserted
_UNPRICED: Final = """
    SELECT CASE WHEN :daily THEN day END AS period, tenant, key, model, is_paid, sum(requests)
    FROM unpriced WHERE day BETWEEN :since AND :until
    GROUP BY period, tenant, key, model, is_paid
"""
_columns: Final = attrgetter(
    "requests", "input_tokens", "output_tokens", "cache_read_tokens", "cache_write_tokens",
    "estimated_tokens", "usd",
)  # fmt: skip
_SPENT: Final = "SELECT day, model, sum(usd) FROM usage WHERE day >= ? AND usd > 0 GROUP BY day, model"
_VERSION_AND_TABLES: Final = (
    "SELECT user_version, (SELECT count(*) FROM sqlite_master) FROM pragma_user_version"
)
_LAST_DAY: Final = "9999-12-31"


class UsageFileError(Exception):
    """The usage file cannot be used, for the reason in the message."""


class UsageKey(NamedTuple):
    """The identity of a row of totals.

    Attributes:
        day: The date in UTC, such as `2026-12-31`.
        tenant: Who sent the requests; empty without authentication.
        key: The ID of the client's key; empty without one.
        model: The name that the client used.
        is_paid: Whether a paid upstream answered.
    """

    day: str
    tenant: str
    key: str
    model: str
    is_paid: bool


@dataclass(slots=True)
class Amounts:
    """The totals in one row of the usage file.

    Attributes:
        requests: The number of requests.
        input_tokens: Their prompts, including the cached parts.
        output_tokens: The generated tokens.
        cache_read_tokens: The part of the input that was read from a cache.
        cache_write_tokens: The part that was written to a cache.
        estimated_tokens: The part of the input and output that no API reported.
        usd: The cost, as far as it is known.
        estimated_usd: The part of `usd` that no API reported. It is stored with the charges.
        unpriced_requests: The requests whose cost is not all in `usd`. It is stored with the charges.
    """

    requests: int = 0
    input_tokens: int = 0
    output_tokens: int = 0
    cache_read_tokens: int = 0
    cache_write_tokens: int = 0
    estimated_tokens: int = 0
    usd: float = 0.0
    estimated_usd: float = 0.0
    unpriced_requests: int = 0

    def add(self, other: Amounts, sign: int = 1) -> None:
        """Add *other* to these totals, or subtract it with a *sign* of -1."""
        self.requests += sign * other.requests
        self.input_tokens += sign * other.input_tokens
        self.output_tokens += sign * other.output_tokens
        self.cache_read_tokens += sign * other.cache_read_tokens
        self.cache_write_tokens += sign * other.cache_write_tokens
        self.estimated_tokens += sign * other.estimated_tokens
        self.usd += sign * other.usd
        self.estimated_usd += sign * other.estimated_usd
        self.unpriced_requests += sign * other.unpriced_requests


Spent = dict[tuple[str, str], float]
"""USD by day and model."""


def add_usage(file: Path, rows: Mapping[UsageKey, Amounts]) -> None:
    """Add all of *rows* or none."""
    with writing(file) as database:
        add_rows(database, rows)


def add_rows(database: sqlite3.Connection, rows: Mapping[UsageKey, Amounts]) -> None:
    """Add *rows* to the totals, within the caller's transaction."""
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
        _use_write_ahead_log(database, file)
        database.execute("BEGIN IMMEDIATE")
        if not _has_table(database, file):
            database.execute(_CREATE)
            database.execute(f"PRAGMA user_version = {_VERSION}")
        yield database
        database.execute("COMMIT")
        with suppress(database.Error):  # the transaction is safe in the log
            database.execute("PRAGMA wal_checkpoint(PASSIVE)")


def read_totals(
    file: Path, since: str = "", until: str = "", *, daily: bool = False
) -> dict[UsageKey, Amounts]:
    """Return the totals of the days from *since* through *until*. Each row has its first day of use."""
    days = {"since": since, "until": until or _LAST_DAY, "daily": daily}
    with _reading(file) as database:
        if database is None:
            return {}
        database.execute("BEGIN")  # so that all queries see the same requests
        rows = database.execute(_TOTALS, days).fetchall()
        tables = {name for (name,) in database.execute("SELECT name FROM sqlite_master")}
        estimates = database.execute(_ESTIMATED, days).fetchall() if "charges" in tables else []
        unpriced = database.execute(_UNPRICED, days).fetchall() if "unpriced" in tables else []
    unpriced_requests = {tuple(names): count for *names, count in unpriced}
    estimated_usd = {tuple(names): usd for *names, usd in estimates if usd > ROUNDING_USD}
    totals = {}
    for day, tenant, key, model, is_paid, *columns in rows:
        amounts = Amounts(*columns)
        group = (day if daily else None, tenant, key, model, is_paid)
        amounts.estimated_usd = estimated_usd.get(group, 0.0)
        amounts.unpriced_requests = unpriced_requests.get(group, 0)
        totals[UsageKey(day, tenant, key, model, bool(is_paid))] = amounts
    return totals


def read_spent(file: Path, since: str) -> Spent:
    """Return the USD by day and model, from the date *since* on."""
    with _reading(file) as database:
        return {} if database is None else spent_by_model(database, since)


def spent_by_model(database: sqlite3.Connection, since: str) -> Spent:
    """Return the USD by day and model in an open file, from the date *since* on."""
    return {(day, model): usd for day, model, usd in database.execute(_SPENT, (since,))}


def is_writable(file: Path) -> bool:
    """Return whether this process may write the file and its directory, where SQLite keeps its log."""
    return os.access(file.parent, os.W_OK) and (not os.path.lexists(file) or os.access(file, os.W_OK))


@contextmanager
def _reading(file: Path) -> Iterator[sqlite3.Connection | None]:
    """Open the file for reading. Yield None if nothing has been saved yet."""
    if not os.path.lexists(file):
        yield None
        return
    with _connect(file) as database:
        yield database if _has_table(database, file) else None


def _is_read_only_and_idle(file: Path) -> bool:
    """Return whether this process may not write the file, and no other has changes in a log beside it."""
    if is_writable(file):
        return False
    target = Path(os.path.realpath(file))
    has_log = any(os.path.lexists(f"{target}{suffix}") for suffix in ("-wal", "-journal"))
    return not has_log and not is_writable(target)


def _use_write_ahead_log(database: sqlite3.Connection, file: Path) -> None:
    """Switch a new file, or one of an earlier release, to the write-ahead log. The setting is stored."""
    if database.execute("PRAGMA journal_mode").fetchone() == ("wal",):
        return
    _has_table(database, file)  # another program's file must stay as it is
    with suppress(database.OperationalError):  # it is in use, so the next transaction tries again
        database.execute("PRAGMA journal_mode = WAL")


def _has_table(database: sqlite3.Connection, file: Path) -> bool:
    """Return whether the file has been set up. Refuse another program's or a later version's."""
    version, tables = database.execute(_VERSION_AND_TABLES).fetchone()
    if version == _VERSION:
        return True
    if version == 0 and tables == 0:
        return False
    raise UsageFileError(f"{file} is not a usage file of this version: move it away, or name another file")


@contextmanager
def _connect(file: Path) -> Iterator[sqlite3.Connection]:
    """Open the file, and turn SQLite's errors into UsageFileError."""
    try:
        import sqlite3  # some builds of Python lack it, and a gateway without a usage file runs there too
    except ImportError:
        raise UsageFileError(f"{file} needs a Python with the sqlite3 module") from None
    uri = file.absolute().as_uri()
    if _is_read_only_and_idle(file):
        uri += "?immutable=1"  # SQLite could not create a log, or would leave one that the gateway cannot use
    try:
        with closing(sqlite3.connect(uri, uri=True, timeout=_LOCK_WAIT_S, isolation_level=None)) as database:
            yield database
    except sqlite3.Error as error:
        raise UsageFileError(f"{file} cannot be used as the usage file: {error}") from None
