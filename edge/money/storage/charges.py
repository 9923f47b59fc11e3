"""Itemised charges in the usage file: which upstream was paid, for which tokens, and on what evidence.

These tables stand beside `usage`, which has the totals. Every function that takes a database blocks.
"""

from dataclasses import dataclass, field
from enum import StrEnum
from typing import TYPE_CHECKING, Final, NamedTuple

from edge.config.spending import Price
from edge.money.prices.price_list import TEXT_UNITS
from edge.money.prices.units import Units
from edge.money.storage.usage_file import ROUNDING_USD, Amounts, UsageKey, add_rows

if TYPE_CHECKING:
    import sqlite3

_ADD_UNPRICED: Final = """
    INSERT INTO unpriced VALUES (?, ?, ?, ?, ?, ?, ?, ?, ?)
    ON CONFLICT (day, tenant, key, model, is_paid, billed_as, account, basis) DO UPDATE SET
        requests = requests + excluded.requests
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
    """How a charge was determined: from a reported cost, from reported tokens, or by estimate.

    The basis decides whether the charge can be priced again later. The values are stored in the usage file.
    """

    COST = "cost"  # the API reported the USD
    TOKENS = "tokens"  # the API reported the tokens
    DETAILED = "detailed"  # the same, with what is not kept: media, a tier, tools, length or a rename
    ESTIMATE = "estimate"  # the gateway estimated the tokens
    DETAILED_ESTIMATE = "detailed_estimate"  # the same, with such details
    RUNNING = "running"  # an estimate for a request that runs, or ran when its gateway was killed
    SHARE = "share"  # a key's share of what was booked without a record of the evidence


class ChargeKey(NamedTuple):
    """The identity of a row of charges.

    Attributes:
        usage: The day, tenant, key and model.
        billed_as: The upstream that was paid, as in `Payee`.
        account: The account that paid; empty without one.
        basis: How the amount was determined, such as from a reported cost or by estimate.
    """

    usage: UsageKey
    billed_as: str
    account: str
    basis: Basis


@dataclass(slots=True)
class Charge:
    """The tokens and the cost of one request, or the sum for several.

    Attributes:
        input_tokens: The whole prompt, including the cached parts.
        output_tokens: The generated tokens, including reasoning.
        cache_read_tokens: The part of the prompt that was read from a cache.
        cache_write_tokens: The part of the prompt that was written to a cache.
        long_cache_write_tokens: The part of those writes that lasts an hour or more.
        usd: The cost, as far as it is known.
        unpriced_requests: The requests whose cost is missing from `usd`, wholly or in part.
    """

    input_tokens: int = 0
    output_tokens: int = 0
    cache_read_tokens: int = 0
    cache_write_tokens: int = 0
    long_cache_write_tokens: int = 0
    usd: float = 0.0
    unpriced_requests: int = 0

    def add(self, other: Charge, sign: int = 1) -> None:
        """Add *other* to this charge, or subtract it with a *sign* of -1."""
        self.input_tokens += sign * other.input_tokens
        self.output_tokens += sign * other.output_tokens
        self.cache_read_tokens += sign * other.cache_read_tokens
        self.cache_write_tokens += sign * other.cache_write_tokens
        self.long_cache_write_tokens += sign * other.long_cache_write_tokens
        self.usd += sign * other.usd
        self.unpriced_requests += sign * other.unpriced_requests

    @property
    def token_counts(self) -> tuple[int, int, int, int, int]:
        """The input, output, cache read, cache write and long cache write token counts."""
        cached = (self.cache_read_tokens, self.cache_write_tokens, self.long_cache_write_tokens)
        return (self.input_tokens, self.output_tokens, *cached)

    @property
    def units(self) -> Units:
        """The token counts under the names of a price list's units."""
        return {unit: getattr(self, f"{name}_tokens") for name, unit in TEXT_UNITS.items()}

    @property
    def is_empty(self) -> bool:
        """Whether the charge has no tokens, USD or unpriced requests, as after it was subtracted."""
        return not (any(self.token_counts) or self.unpriced_requests or abs(self.usd) > ROUNDING_USD)

    def usd_at(self, price: Price) -> float:
        """Return what these tokens cost as plain text at *price*."""
        return price.micro_usd(*self.token_counts) / 1e6


@dataclass(slots=True)
class Entries:
    """Additions to the usage file that have yet to be written.

    Attributes:
        rows: The additions to the totals. Their USD are the sums of `charges`.
        charges: The additions to the itemised charges.
    """

    rows: dict[UsageKey, Amounts] = field(default_factory=dict)
    charges: dict[ChargeKey, Charge] = field(default_factory=dict)

    def count(self, usage_key: UsageKey, amounts: Amounts, sign: int = 1) -> None:
        """Add *amounts* to a row of totals, or subtract them with a *sign* of -1."""
        self.rows.setdefault(usage_key, Amounts()).add(amounts, sign)

    def charge(self, key: ChargeKey, charge: Charge, sign: int = 1) -> None:
        """Add a charge, and its USD to the totals. A *sign* of -1 subtracts both."""
        self.charges.setdefault(key, Charge()).add(charge, sign)
        self.count(key.usage, Amounts(usd=charge.usd), sign)

    def add(self, other: Entries) -> None:
        """Merge *other* into these entries."""
        for usage_key, amounts in other.rows.items():
            self.count(usage_key, amounts)
        for key, charge in other.charges.items():
            self.charges.setdefault(key, Charge()).add(charge)


def book(database: sqlite3.Connection, entries: Entries) -> None:
    """Write the usage totals and charges in *entries* to the usage file, within the caller's transaction."""
    add_rows(database, entries.rows)
    for (usage_key, billed_as, account, basis), charge in entries.charges.items():
        key = (*usage_key, billed_as, account, basis.value)
        database.execute(_ADD_CHARGE, (*key, *charge.token_counts, charge.usd))
        if charge.unpriced_requests:
            database.execute(_ADD_UNPRICED, (*key, charge.unpriced_requests))
        database.execute(_ADD_SPENDING, (usage_key.day, usage_key.model, billed_as, charge.usd))
