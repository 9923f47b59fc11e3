"""An upstream's price list: the configured prices, completed by those published in `genai-prices`.

The package computes what an ended request costs, with its media, tier and searches. That takes about a tenth
of a millisecond, so reservations and running requests use the plain rates of `PriceList.rates` instead.

A missing price is never taken for 0. A `Cost` says whether it covers all that was used.
"""

from collections.abc import Sequence
from copy import copy
from dataclasses import dataclass, field
from datetime import UTC, datetime
from decimal import Decimal
from functools import cached_property
from typing import TYPE_CHECKING, Final, NamedTuple

from edge.config.spending import Billing, Price, Spending
from edge.config.vendors import Listing, find_listing, find_vendor
from edge.money.prices.units import TOOL_CALLS, Tier, Units

if TYPE_CHECKING:
    from genai_prices.types import ModelPrice, TieredPrices

TEXT_UNITS: Final = {
    "input": "input_tokens",
    "output": "output_tokens",
    "cache_read": "cache_read_tokens",
    "cache_write": "cache_write_tokens",
    "long_cache_write": "cache_write_1h_tokens",
}
"""The `genai-prices` unit name for each price that an operator can configure."""

SPECIAL_TIERS: Final = frozenset(("flex", "priority", "fast", "ultrafast"))
"""The API service tiers, as in `service_tier: flex`, that are not billed at a model's standard prices."""

_BASE_UNITS: Final = ("input_tokens", "output_tokens", "input_characters", "audio_seconds")
_MAX_CACHED_RATES: Final = 64


class UnknownPrice(Exception):
    """No price is published for a model, for the reason in the message."""


class Cost(NamedTuple):
    """The cost of a request's usage.

    Attributes:
        usd: The sum of the parts that have a price.
        is_complete: True if every part of the usage has a price.
    """

    usd: float
    is_complete: bool


class Rates(NamedTuple):
    """The prices that hold at one time, in one tier and for one length of prompt.

    Attributes:
        text: The prices of text tokens.
        per_unit: The USD for one of each unit that has a price.
    """

    text: Price
    per_unit: dict[str, float]


@dataclass(frozen=True)
class PriceList:
    """The prices of one model at one upstream. They are unknown if none are configured or published.

    Attributes:
        typed: The prices in the configuration, under the names of `Price`. They override published prices in
            every service tier.
        listing: The published prices; None if there are none, or if input and output prices are configured.
    """

    typed: dict[str, float]
    listing: Listing | None = None
    _cache: dict[object, Rates] = field(default_factory=dict, init=False, compare=False, repr=False)

    @property
    def is_known(self) -> bool:
        """Whether any price is configured or published, even a price of 0."""
        return self.listing is not None or bool(self.typed)

    @property
    def lacks_output_price(self) -> bool:
        """Whether prices are configured without an output price, and none is published.

        That is enough for an embedding model, but not for a model that generates text.
        """
        return self.listing is None and bool(self.typed) and "output" not in self.typed

    def is_free(self, wall: float) -> bool:
        """Return whether the model has prices, and all of them are 0 at the Unix time *wall*."""
        return self.is_known and not any(self.rates(0, wall).per_unit.values())

    def cost(self, units: Units, tier: Tier, wall: float) -> Cost:
        """Return the cost of the usage counts *units*, in the service *tier* and at the Unix time *wall*.

        Usage without a price adds nothing, and the result is then marked as incomplete.
        """
        rates = self.rates(int(units.get("input_tokens", 0)), wall, tier)
        has_unpriced_output = self.lacks_output_price and bool(units.get("output_tokens"))
        if not any(rates.per_unit.values()):
            return Cost(0.0, self.is_known and not has_unpriced_output)
        is_complete = self._covers(units, tier, rates) and not has_unpriced_output
        if self.listing is not None:
            # The package refuses to infer the overlap of two units, so each one that has a price is stated.
            counts = {unit: units.get(unit, 0) for unit in rates.per_unit if unit != "requests"}
            try:
                return Cost(self._published_usd(self.listing, counts, tier, wall), is_complete)
            except ValueError:  # the counts contradict each other, so only the totals can be priced
                is_complete = False
        tokens = [int(units.get(unit, 0)) for unit in TEXT_UNITS.values()]
        return Cost(rates.text.micro_usd(*tokens) / 1e6, is_complete)

    def rates(self, prompt_tokens: int, wall: float, tier: Tier | None = None) -> Rates:
        """Return the prices for a prompt of that length at the Unix time *wall*."""
        tier = tier or {}
        thresholds_passed = sum(prompt_tokens > start for start in self.long_context_starts)
        key = (thresholds_passed, wall // 60, *tier.items())  # published prices change on the minute
        if key not in self._cache:
            if len(self._cache) >= _MAX_CACHED_RATES:
                self._cache.clear()
            self._cache[key] = self._look_up_rates(prompt_tokens, wall, tier)
        return self._cache[key]

    @cached_property
    def long_context_starts(self) -> list[int]:
        """The lengths of prompt above which a published price changes, at any date and in any tier."""
        if self.listing is None:
            return []
        info = self.listing.info
        tables = [each.prices for each in info.prices] if isinstance(info.prices, list) else [info.prices]
        tables += [variant.prices for variant in info.price_variants or ()]
        starts: set[int] = set()
        for table in tables:
            for rate in vars(table).values():
                starts.update(step.start for step in getattr(rate, "tiers", ()))
        return sorted(starts)

    def describe(self, wall: float) -> str:
        """Return the standard prices at the Unix time *wall* as text, with those for long prompts."""
        shorter = self.rates(0, wall)
        parts = [self._describe_rates(shorter)]
        for start in self.long_context_starts:
            longer = self.rates(start + 1, wall)
            if longer != shorter:
                parts.append(f"above {start:,} prompt tokens: {self._describe_rates(longer)}")
            shorter = longer
        return "; ".join(parts)

    def _describe_rates(self, rates: Rates) -> str:
        """Return *rates* as text, with those of tokens in USD per million."""
        parts = []
        for name, unit in TEXT_UNITS.items():
            if unit in rates.per_unit:
                source = " (yours)" if name in self.typed else ""
                parts.append(f"{name}_price {rates.per_unit[unit] * 1e6:g}{source}")
        for unit, usd in rates.per_unit.items():
            if not unit.endswith("_tokens"):
                parts.append(f"{unit} {usd:g} USD each")
            elif unit not in TEXT_UNITS.values():
                parts.append(f"{unit} {usd * 1e6:g}")
        return ", ".join(parts) or "free"

    def covers_long_writes(self, rates: Rates) -> bool:
        """Return whether writes to the one-hour prompt cache have a price in *rates*.

        A configured `cache_write` price covers them too, and so do prices that are entirely configured by
        hand.
        """
        return (
            self.listing is None or "cache_write" in self.typed or "cache_write_1h_tokens" in rates.per_unit
        )

    def _covers(self, units: Units, tier: Tier, rates: Rates) -> bool:
        """Return whether *rates* price enough of the usage in *units* for its cost to count as complete.

        There must be a price for each tool call, for one-hour cache writes and for a special service tier.
        There must also be a price per request, or one for a basic unit that was used, such as input tokens.
        """
        if any(unit in units and unit not in rates.per_unit for unit in TOOL_CALLS.values()):
            return False
        if units.get("cache_write_1h_tokens") and not self.covers_long_writes(rates):
            return False
        for name, value in tier.items():
            if (
                self.listing is not None
                and value in SPECIAL_TIERS
                and (name, value) not in self._listed_tiers
            ):
                return False
        has_priced_work = any(units.get(unit) and unit in rates.per_unit for unit in _BASE_UNITS)
        return has_priced_work or "requests" in rates.per_unit

    @cached_property
    def _listed_tiers(self) -> set[tuple[str, str]]:
        """The service tiers that have published prices, as (parameter, value) pairs.

        A reseller that borrows the model maker's entry has none.
        """
        listing = self.listing
        tiers: set[tuple[str, str]] = set()
        if listing is not None and any(model is listing.info for model in listing.provider.models):
            for variant in listing.info.price_variants or ():
                tiers.update(variant.when.items())
        return tiers

    def _published_usd(self, listing: Listing, counts: Units, tier: Tier, wall: float) -> float:
        """Compute the USD for *counts* with the `genai-prices` package. Raises ValueError."""
        from genai_prices import Usage

        model = copy(listing.info)
        model.prices = self._price_table(listing, tier, wall)
        return float(model.calc_price(Usage(**counts), listing.provider).total_price)

    def _price_table(self, listing: Listing, tier: Tier, wall: float) -> ModelPrice:
        """Return the published prices, overridden by the configured ones."""
        from genai_prices.types import ModelPrice

        context = dict(self._listed_tiers.intersection(tier.items()))
        published = listing.info.get_prices(datetime.fromtimestamp(wall, UTC), context)
        if not self.typed:
            return published
        table = dict(vars(published))
        for name, usd in self.typed.items():
            table[TEXT_UNITS[name].replace("_tokens", "_mtok")] = Decimal(str(usd))
        if "long_cache_write" in self.typed:  # the package wants a price for the unit that includes it
            table.setdefault("cache_write_mtok", table.get("input_mtok"))
        return ModelPrice(**table)

    def _look_up_rates(self, prompt_tokens: int, wall: float, tier: Tier) -> Rates:
        per_unit = {TEXT_UNITS[name]: usd / 1e6 for name, usd in self.typed.items()}
        if self.listing is not None:
            from genai_prices.data_units import unit_data

            table = vars(self._price_table(self.listing, tier, wall))
            for unit, definition in unit_data.items():
                rate = table.get(definition.get("price_key", unit))
                if rate is not None:
                    per_unit[unit] = _rate_for(rate, prompt_tokens) / definition["per"]
        text = {name: per_unit[unit] * 1e6 for name, unit in TEXT_UNITS.items() if unit in per_unit}
        return Rates(Price(**{"input": 0.0} | text | self.typed), per_unit)


def find_prices(
    spending: Spending, url: str | None, names: Sequence[str], billing: Billing = "priced"
) -> PriceList:
    """Return a model's price list: the prices in *spending*, completed by those in `genai-prices`.

    The model is looked up under *names*, at the vendor that *url* belongs to. Raises UnknownPrice if no input
    price is found although *billing* is `priced` or other prices are configured.
    """
    typed = spending.typed_prices
    if "input" in typed and "output" in typed:
        return PriceList(typed)
    listing = None if billing == "unknown" else find_listing(url, names)
    if listing is None and "input" not in typed and (billing == "priced" or typed):
        vendor = find_vendor(url)
        where = "" if vendor is None else f" at {vendor.id}"
        raise UnknownPrice(f"genai-prices has no price for {names[0]!r}{where}")
    return PriceList(typed, listing)


def _rate_for(rate: Decimal | TieredPrices, prompt_tokens: int) -> float:
    """Return the price from *rate* that applies to a prompt of *prompt_tokens* tokens.

    If the price has steps by prompt length, the last step that the prompt exceeds applies to all its tokens.
    """
    if isinstance(rate, Decimal):
        return float(rate)
    reached = [step.price for step in rate.tiers if prompt_tokens > step.start]
    return float(reached[-1] if reached else rate.base)
