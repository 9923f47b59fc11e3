"""An upstream's price list: the configured prices, completed by those published in `genai-prices`.

The package computes what an ended request costs, with its media, tier and searches. That takes about a tenth
of a millisecond, so reservations and running requests use the plain rates of `PriceList.rates` instead.

A missing price is never taken for 0. A `Cost` says whether it covers all that was used.
"""

from copy import copy
from dataclasses import field
from datetime import UTC, datetime
from decimal import Decimal
from functools import cache, cached_property
from typing import TYPE_CHECKING, Final, NamedTuple

from edge.config.spending import Price
from edge.money.prices.units import TOOL_CALLS, Tier, Units
from grid.contract.listings import REGIONAL_MARKUP, Listing, lists_cache_rates, price_tables
from praxis_frozen import Frozen

if TYPE_CHECKING:
    from genai_prices.types import ModelPrice

TEXT_UNITS: Final = {
    "input": "input_tokens",
    "output": "output_tokens",
    "cache_read": "cache_read_tokens",
    "cache_write": "cache_write_tokens",
    "long_cache_write": "cache_write_1h_tokens",
}
"""The `genai-prices` unit name for each price that an operator can configure."""

SPECIAL_TIERS: Final = frozenset(("flex", "priority", "fast", "ultrafast", "us"))
"""The values, as in `service_tier: flex` or `inference_geo: us`, that have other than standard prices."""

_KEYS: Final = {name: unit.replace("_tokens", "_mtok") for name, unit in TEXT_UNITS.items()}
_BASE_UNITS: Final = ("input_tokens", "output_tokens", "input_characters", "audio_seconds")
_US_ONLY: Final = ("inference_geo", "us")
_MAX_CACHED_RATES: Final = 64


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
        table: The same under the keys of `genai-prices`; empty without published prices.
    """

    text: Price
    per_unit: dict[str, float]
    table: dict[str, Decimal]


class PriceList(Frozen):
    """The prices of one model at one upstream. They are unknown if none are configured or published.

    Attributes:
        typed: The prices in the configuration, under the names of `Price`. Each replaces one standard rate,
            and scales that rate for long prompts and other tiers.
        listing: The published prices; None if there are none.
        is_at_vendor: True at a known vendor, which may have its own rates for caches and tiers.
    """

    typed: dict[str, float]
    listing: Listing | None = None
    is_at_vendor: bool = False
    _cache: dict[object, Rates] = field(default_factory=dict, init=False, compare=False, repr=False)

    def __post_init__(self) -> None:
        if self.listing is not None:
            _load_calculator()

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
                return Cost(_published_usd(self.listing, rates, counts), is_complete)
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
        starts: set[int] = set()
        for table in price_tables(self.listing.info):
            for rate in vars(table).values():
                starts.update(step.start for step in getattr(rate, "tiers", ()))
        return sorted(starts)

    def describe(self, wall: float) -> str:
        """Return the standard prices at the Unix time *wall* as text, with those for long prompts."""
        shorter = self.rates(0, wall)
        parts = [self._describe_rates(0, wall)]
        for start in self.long_context_starts:
            longer = self.rates(start + 1, wall)
            if longer != shorter:
                parts.append(f"above {start:,} prompt tokens: {self._describe_rates(start + 1, wall)}")
            shorter = longer
        return "; ".join(parts)

    def _describe_rates(self, prompt_tokens: int, wall: float) -> str:
        """Return the rates for a prompt of that length as text, with those of tokens in USD per million."""
        rates = self.rates(prompt_tokens, wall)
        listed = PriceList({}, self.listing).rates(prompt_tokens, wall)
        parts = []
        for name, unit in TEXT_UNITS.items():
            if unit in rates.per_unit:
                source = self._source(name, rates, listed)
                parts.append(f"{name}_price {rates.per_unit[unit] * 1e6:g}{source}")
        for unit, usd in rates.per_unit.items():
            if not unit.endswith("_tokens"):
                parts.append(f"{unit} {usd:g} USD each")
            elif unit not in TEXT_UNITS.values():
                parts.append(f"{unit} {usd * 1e6:g}")
        return ", ".join(parts) or "free"

    def _source(self, name: str, rates: Rates, listed: Rates) -> str:
        """Return a note on where the price *name* in *rates* comes from; empty if it is as *listed*."""
        key = _KEYS[name]
        rate, typed = rates.table.get(key), self.typed.get(name)
        if typed is not None and (rate is None or float(rate) == typed):
            return " (yours)"
        if rate is None or rate == listed.table.get(key):
            return ""
        if typed:
            return f" (yours times the listed {float(rate) / typed:g})"
        return " (from your input_price)" if "input" in self.typed else " (as input_price)"

    def covers_caches(self, units: Units, rates: Rates) -> bool:
        """Return whether the reads and writes of a prompt cache in *units* have a price in *rates*.

        The input price covers them at an unknown URL, and at a vendor that lists no cache rates. A configured
        `cache_write` price also covers writes to the one-hour cache.
        """
        long_writes = units.get("cache_write_1h_tokens", 0)
        used = {}
        has_cache_rates = self.listing is None or lists_cache_rates(self.listing.vendor)
        if self.is_at_vendor and has_cache_rates and rates.text.input:
            used["cache_read_tokens"] = units.get("cache_read_tokens", 0)
            used["cache_write_tokens"] = units.get("cache_write_tokens", 0) - long_writes
        if (self.is_at_vendor or self.listing is not None) and "cache_write" not in self.typed:
            used["cache_write_1h_tokens"] = long_writes
        return all(unit in rates.per_unit for unit, count in used.items() if count > 0)

    def _covers(self, units: Units, tier: Tier, rates: Rates) -> bool:
        """Return whether *rates* price enough of the usage in *units* for its cost to count as complete.

        There must be a price for each tool call, for each use of a cache and for a special service tier.
        There must also be a price per request, or one for a basic unit that was used, such as input tokens.
        """
        if any(unit in units and unit not in rates.per_unit for unit in TOOL_CALLS.values()):
            return False
        if not self.covers_caches(units, rates):
            return False
        has_tiers = self.is_at_vendor or self.listing is not None
        for name, value in tier.items():
            if has_tiers and value in SPECIAL_TIERS and (name, value) not in self._listed_tiers:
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
            if listing.vendor == "anthropic":
                tiers.add(_US_ONLY)
        return tiers

    def _look_up_rates(self, prompt_tokens: int, wall: float, tier: Tier) -> Rates:
        if self.listing is None:
            per_unit = {TEXT_UNITS[name]: usd / 1e6 for name, usd in self.typed.items()}
            return Rates(Price(**{"input": 0.0} | self.typed), per_unit, {})
        from genai_prices.data_units import unit_data

        when, context = datetime.fromtimestamp(wall, UTC), dict(self._listed_tiers.intersection(tier.items()))
        info, markup = self.listing.info, self.listing.markup
        if self.listing.vendor == "anthropic" and _US_ONLY in context.items():
            markup = REGIONAL_MARKUP
            del context[_US_ONLY[0]]
        table = _rates_for(info.get_prices(when, context), prompt_tokens, markup)
        _apply_typed(self.typed, table, _rates_for(info.get_prices(when, {}), 0, markup))
        per_unit = {}
        for unit, definition in unit_data.items():
            rate = table.get(definition.get("price_key", unit))
            if rate is not None:
                per_unit[unit] = float(rate) / definition["per"]
        text = {name: float(table[key]) for name, key in _KEYS.items() if key in table}
        return Rates(Price(**{"input": 0.0} | text), per_unit, table)


def _apply_typed(typed: dict[str, float], table: dict[str, Decimal], standard: dict[str, Decimal]) -> None:
    """Put the *typed* prices into *table*, the listed rates of one service tier and one length of prompt."""
    listed_input = table.get("input_mtok")
    for name, usd in typed.items():
        key, rate = _KEYS[name], Decimal(str(usd))
        # A typed price names the standard rate. Other tiers and lengths keep their listed ratio to it.
        if key in table and standard.get(key):
            rate = rate * table[key] / standard[key]
        elif rate and key in table and key in standard:  # there is no ratio to a listed 0
            rate = max(rate, table[key])
        table[key] = rate
    if "input" in typed and listed_input:
        # After a discount, a cache must not cost more than the input, apart from its premium for writing.
        for name in ("cache_read", "cache_write", "long_cache_write"):
            key = _KEYS[name]
            if key in table and name not in typed:
                table[key] = min(table[key], table["input_mtok"] * max(Decimal(1), table[key] / listed_input))
    if "long_cache_write" in typed:  # the package wants a price for the unit that includes it
        table.setdefault("cache_write_mtok", table.get("input_mtok", Decimal()))


def _rates_for(prices: ModelPrice, prompt_tokens: int, markup: Decimal) -> dict[str, Decimal]:
    """Return the rates for a prompt of this length. Past a threshold, all tokens cost the higher rate."""
    table = {}
    for key, rate in vars(prices).items():
        if isinstance(rate, Decimal):
            table[key] = rate
        elif rate is not None:
            reached = [step.price for step in rate.tiers if prompt_tokens > step.start]
            table[key] = reached[-1] if reached else rate.base
    return {key: rate * markup if key.endswith("_mtok") else rate for key, rate in table.items()}


@cache
def _load_calculator() -> None:
    """Compute a dummy price, so that the `genai-prices` library does its deferred imports now.

    That must not wait for the first paid answer, because an upgrade may have replaced their files by then.
    """
    from genai_prices import Usage
    from genai_prices.types import ModelPrice

    ModelPrice(input_mtok=Decimal(1)).calc_price(Usage(input_tokens=1))


def _published_usd(listing: Listing, rates: Rates, counts: Units) -> float:
    """Compute the USD for *counts* with the `genai-prices` package. Raises ValueError."""
    from genai_prices import Usage
    from genai_prices.types import ModelPrice

    model = copy(listing.info)
    model.prices = ModelPrice(**rates.table)
    return float(model.calc_price(Usage(**counts), listing.provider).total_price)
