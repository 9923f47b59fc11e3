"""The usage file: an SQLite table of totals by day, key and model, to which several processes can add.

Every function blocks, and raises UsageFileError.
"""

from collections.abc import Iterable, Mapping
from dataclasses import dataclass
from operator import attrgetter
from pathlib import Path
from typing import TYPE_CHECKING, Any, Final, NamedTuple

from edge.money.storage.connection import UsageFileError, is_writable, reading, writing
from edge.money.storage.schema import has_table

if TYPE_CHECKING:
    import sqlite3

__all__ = [
    "DRIFT_USD",
    "ESTIMATED_BASES",
    "LAST_DAY",
    "ROUNDING_USD",
    "Amounts",
    "UsageFileError",
    "UsageKey",
    "add_rows",
    "is_writable",
    "months_in",
    "read_cost_reporters",
    "read_totals",
    "totals_in",
    "writing",
]

ROUNDING_USD: Final = 1e-9
"""The largest USD amount that is treated as zero, to allow for floating-point rounding."""
DRIFT_USD: Final = 1e-6
"""The tolerance in USD for comparing two sums of the same charges, which differ by rounding."""

ESTIMATED_BASES: Final = ("estimate", "detailed_estimate", "running")
"""The values of `edge.money.storage.charges.Basis` for charges that no API reported."""

LAST_DAY: Final = "9999-12-31"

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
    GROUP BY tenant, key, model, is_paid
    HAVING sum(requests) > 0 OR sum(usd) > {ROUNDING_USD}
    ORDER BY tenant, key, model, is_paid
"""  # noqa: S608 - only a constant is inserted
_DAILY_TOTALS: Final = f"""
    SELECT day, tenant, key, model, is_paid, requests, input_tokens, output_tokens,
        cache_read_tokens, cache_write_tokens, estimated_tokens, usd
    FROM usage WHERE day BETWEEN :since AND :until AND (requests > 0 OR usd > {ROUNDING_USD})
    ORDER BY day, tenant, key, model, is_paid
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
_MONTHS: Final = "SELECT DISTINCT substr(day, 1, 7) FROM usage WHERE day BETWEEN ? AND ?"
_COST_REPORTERS: Final = (
    "SELECT DISTINCT model, billed_as FROM charges WHERE day >= ? AND basis = 'cost' AND usd > 0"
)


class UsageKey(NamedTuple):
    """The identity of a row of totals.

    Attributes:
        day: The date in UTC, such as `2026-12-31`.
        tenant: Who sent the requests; empty without authentication.
        key: The ID of the client's key; empty without one.
        model: The model's name as clients know it. For a logical model, it is the real model that answered.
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
        cache_write_tokens: The part of the input that was written to a cache.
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


def add_rows(database: sqlite3.Connection, rows: Mapping[UsageKey, Amounts]) -> None:
    """Add *rows* to the totals, within the caller's transaction."""
    database.executemany(_ADD, [(*usage_key, *_columns(amounts)) for usage_key, amounts in rows.items()])


def read_totals(
    file: Path, since: str = "", until: str = "", *, daily: bool = False
) -> dict[UsageKey, Amounts]:
    """Return the usage totals for the days from *since* through *until*.

    Unless *daily* is set, the days are added up, and each row's key has its first day of use.
    """
    with reading(file) as database:
        if database is None:
            return {}
        database.execute("BEGIN")  # so that all queries see the same requests
        return totals_in(database, since, until, daily=daily)


def totals_in(
    database: sqlite3.Connection, since: str, until: str, *, daily: bool
) -> dict[UsageKey, Amounts]:
    """Return the usage totals for the days from *since* through *until*, from an open usage file.

    This is `read_totals` within the caller's transaction.
    """
    days = {"since": since, "until": until or LAST_DAY, "daily": daily}
    rows = database.execute(_DAILY_TOTALS if daily else _TOTALS, days)
    totals = {UsageKey(row[0], row[1], row[2], row[3], bool(row[4])): Amounts(*row[5:]) for row in rows}
    groups: Mapping[Any, Amounts] = totals if daily else {(None, *key[1:]): totals[key] for key in totals}
    tables = {name for (name,) in database.execute("SELECT name FROM sqlite_master")}
    for *group, usd in database.execute(_ESTIMATED, days) if "charges" in tables else ():
        if usd > ROUNDING_USD and (amounts := groups.get(tuple(group))) is not None:
            amounts.estimated_usd = usd
    for *group, count in database.execute(_UNPRICED, days) if "unpriced" in tables else ():
        if (amounts := groups.get(tuple(group))) is not None:
            amounts.unpriced_requests = count
    return totals


def months_in(databases: Iterable[sqlite3.Connection], since: str, until: str) -> list[tuple[str, str]]:
    """Split the days from *since* through *until* into the months that have usage, as (since, until).

    A report that reads one month at a time needs no more memory for a year.
    """
    months = {month for each in databases for (month,) in each.execute(_MONTHS, (since, until))}
    return [(max(since, f"{month}-01"), min(until, f"{month}-31")) for month in sorted(months)]


def read_cost_reporters(file: Path, since: str) -> list[tuple[str, str]]:
    """Return the model and `billed_as` of each upstream that has reported a cost *since* that day."""
    with reading(file) as database:
        if database is None or not has_table(database, "charges"):
            return []
        return database.execute(_COST_REPORTERS, (since,)).fetchall()
