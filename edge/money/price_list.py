"""An upstream's prices: those that the operator typed, and for the rest those in `genai-prices`.

Only the data in the installed package is used. It is imported on demand, since that takes half a second.
"""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import dataclass, field
from datetime import UTC, datetime
from decimal import Decimal
from typing import TYPE_CHECKING, Final

from edge.config.spending import Price, Spending

if TYPE_CHECKING:
    from genai_prices.types import ModelInfo, TieredPrices

_PUBLISHED_NAMES: Final = {
    "input": "input_mtok",
    "output": "output_mtok",
    "cache_read": "cache_read_mtok",
    "cache_write": "cache_write_mtok",
    "long_cache_write": "cache_write_1h_mtok",
}


class UnknownPrice(Exception):
    """No price is published for a model, for the reason in the message."""


@dataclass(frozen=True, slots=True)
class Listing:
    """A model's entry in `genai-prices`."""

    vendor: str
    model: str
    info: ModelInfo = field(compare=False)

    def rates(self, wall: float) -> dict[str, Decimal | TieredPrices]:
        """Return the prices that hold at the Unix time *wall*, under the names of `Price`."""
        published = self.info.get_prices(datetime.fromtimestamp(wall, UTC))
        rates = {}
        for ours, theirs in _PUBLISHED_NAMES.items():
            rate = getattr(published, theirs)
            if rate is not None:
                rates[ours] = rate
        return rates


@dataclass(frozen=True, slots=True)
class PriceList:
    """typed: by the names of `Price`. listing: None if the input and output prices are both typed."""

    typed: dict[str, float]
    listing: Listing | None = None

    @property
    def is_free(self) -> bool:
        return self.listing is None and not any(self.typed.values())

    def price(self, prompt_tokens: int, wall: float) -> Price:
        """Return the prices of a request with such a prompt, at the Unix time *wall*."""
        rates = {"input": 0.0}
        if self.listing is not None:
            for name, rate in self.listing.rates(wall).items():
                rates[name] = _rate_for(rate, prompt_tokens)
        return Price(**rates | self.typed)

    def describe(self, wall: float) -> str:
        """Return the prices at the Unix time *wall*, with each long-context tier."""
        starts: set[int] = set()
        if self.listing is not None:
            for name, rate in self.listing.rates(wall).items():
                if name not in self.typed and not isinstance(rate, Decimal):
                    starts.update(tier.start for tier in rate.tiers)
        tiers = [self._describe_tier(0, wall)]
        for start in sorted(starts):
            tiers.append(f"above {start:,} prompt tokens: {self._describe_tier(start + 1, wall)}")
        return "; ".join(tiers)

    def _describe_tier(self, prompt_tokens: int, wall: float) -> str:
        parts = []
        for name, usd in self.price(prompt_tokens, wall).model_dump(exclude_none=True).items():
            parts.append(f"{name}_price {usd:g}" + (" (yours)" if name in self.typed else ""))
        return ", ".join(parts)


def find_prices(spending: Spending, url: str | None, names: Sequence[str], wall: float) -> PriceList:
    """Return the prices of the model that has one of *names* at *url*. Raises UnknownPrice."""
    typed = spending.typed_prices
    if "input" in typed and "output" in typed:
        return PriceList(typed)
    listing = _find_listing(url, names)
    is_free = not str(listing.info.get_prices(datetime.fromtimestamp(wall, UTC)))
    if not is_free and not listing.rates(wall):
        raise UnknownPrice(f"{listing.vendor} does not bill {listing.model} by tokens")
    return PriceList(typed, listing)


def _find_listing(url: str | None, names: Sequence[str]) -> Listing:
    """Behind an unknown address, such as a proxy's, a model is taken to have its maker's prices."""
    from genai_prices.data_snapshot import get_snapshot

    published = get_snapshot()
    try:
        vendor = published.find_provider(None, None, url)
    except LookupError:
        vendor = None
    for name in names:
        try:
            seller, info = published.find_provider_model(name, vendor, None, None)
        except LookupError:
            continue
        return Listing(seller.id, info.id, info)
    where = "" if vendor is None else f" at {vendor.id}"
    raise UnknownPrice(f"genai-prices has no price for {names[0]!r}{where}")


def _rate_for(rate: Decimal | TieredPrices, prompt_tokens: int) -> float:
    """A prompt beyond a tier's start has that tier's price for all its tokens."""
    if isinstance(rate, Decimal):
        return float(rate)
    reached = [tier.price for tier in rate.tiers if prompt_tokens > tier.start]
    return float(reached[-1] if reached else rate.base)
