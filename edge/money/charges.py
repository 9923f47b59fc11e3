"""What the USD in the usage file consist of: who was paid, for which tokens, and on what evidence.

These tables stand beside `usage`, so a release without them can still share the file. What such a release has
spent shows as the difference between `usage` and them. Every function that takes a database blocks.
"""

from __future__ import annotations

from dataclasses import astuple, dataclass, field
from enum import StrEnum
from typing import TYPE_CHECKING, Final, NamedTuple

from edge.config.spending import Price
from edge.money.usage_file import Amounts, UsageKey, add_rows

if TYPE_CHECKING:
    import sqlite3

_CREATE_SPENDING: Final = """
    CREATE TABLE IF NOT EXISTS spending (
        day TEXT, model TEXT, billed_as TEXT, usd REAL, PRIMARY KEY (day, model, billed_as)
    ) WITHOUT ROWID
"""
_CREATE_CHARGES: Final = """
    CREATE TABLE IF NOT EXISTS charges (
        day TEXT, tenant TEXT, key TEXT, model TEXT, is_paid INTEGER, billed_as TEXT, account TEXT,
        basis TEXT, input_tokens INTEGER, output_tokens INTEGER, cache_read_tokens INTEGER,
        cache_write_tokens INTEGER, long_cache_write_tokens INTEGER, usd REAL,
        PRIMARY KEY (day, tenant, key, model, is_paid, billed_as, account, basis)
    ) WITHOUT ROWID
"""
_ADD_SPENDING: Final = """
    INSERT INTO spending VALUES (?, ?, ?, ?)
    ON CONFLICT (day, model, billed_as) DO UPDATE SET usd = usd + excluded.usd
"""
_ADD_CHARGE: Final = """
    INSERT INTO charges VALUES (?, ?, ?, ?, ?, ?, ?, ?, ?, ?, ?, ?, ?, ?)
    ON CONFLICT (day, tenant, key, model, is_paid, billed_as, account, basis) DO UPDATE SET
        input_tokens = input_tokens + excluded.input_tokens,
        output_tokens = output_tokens + excluded.output_tokens,
        cache_read_tokens = cache_read_tokens + excluded.cache_read_tokens,
        cache_write_tokens = cache_write_tokens + excluded.cache_write_tokens,
        long_cache_write_tokens = long_cache_write_tokens + excluded.long_cache_write_tokens,
        usd = usd + excluded.usd
"""


class Basis(StrEnum):
    """The evidence for a charge. The values are stored."""

    COST = "cost"  # the API reported it
    TOKENS = "tokens"  # the API reported the tokens
    ESTIMATE = "estimate"
    RUNNING = "running"  # an estimate for a request that runs, or ran when its gateway was killed
    SHARE = "share"  # a key's share of what an earlier release booked for several upstreams together


class ChargeKey(NamedTuple):
    """What a charge is added to. account: empty without one."""

    usage: UsageKey
    billed_as: str
    account: str
    basis: Basis


@dataclass(slots=True)
class Charge:
    """Tokens and their USD. The input includes the cache's tokens, and the writes include the long ones."""

    input_tokens: int = 0
    output_tokens: int = 0
    cache_read_tokens: int = 0
    cache_write_tokens: int = 0
    long_cache_write_tokens: int = 0
    usd: float = 0.0

    def add(self, other: Charge, sign: int = 1) -> None:
        self.input_tokens += sign * other.input_tokens
        self.output_tokens += sign * other.output_tokens
        self.cache_read_tokens += sign * other.cache_read_tokens
        self.cache_write_tokens += sign * other.cache_write_tokens
        self.long_cache_write_tokens += sign * other.long_cache_write_tokens
        self.usd += sign * other.usd

    def usd_at(self, price: Price) -> float:
        cached = (self.cache_read_tokens, self.cache_write_tokens, self.long_cache_write_tokens)
        return price.micro_usd(self.input_tokens, self.output_tokens, *cached) / 1e6


@dataclass(slots=True)
class Entries:
    """Changes to the usage file. The USD of `rows` are the sums of `charges`."""

    rows: dict[UsageKey, Amounts] = field(default_factory=dict)
    charges: dict[ChargeKey, Charge] = field(default_factory=dict)

    def count(self, usage_key: UsageKey, amounts: Amounts, sign: int = 1) -> None:
        self.rows.setdefault(usage_key, Amounts()).add(amounts, sign)

    def charge(self, key: ChargeKey, charge: Charge, sign: int = 1) -> None:
        self.charges.setdefault(key, Charge()).add(charge, sign)
        self.count(key.usage, Amounts(usd=charge.usd), sign)

    def add(self, other: Entries) -> None:
        for usage_key, amounts in other.rows.items():
            self.count(usage_key, amounts)
        for key, charge in other.charges.items():
            self.charges.setdefault(key, Charge()).add(charge)


def create_tables(database: sqlite3.Connection) -> None:
    database.execute(_CREATE_SPENDING)
    database.execute(_CREATE_CHARGES)


def book(database: sqlite3.Connection, entries: Entries) -> None:
    add_rows(database, entries.rows)
    for (usage_key, billed_as, account, basis), charge in entries.charges.items():
        database.execute(_ADD_CHARGE, (*usage_key, billed_as, account, basis.value, *astuple(charge)))
        database.execute(_ADD_SPENDING, (usage_key.day, usage_key.model, billed_as, charge.usd))
