"""The per-model prices of a `quota` filter, which apply where an upstream has no prices of its own."""

from collections.abc import Mapping, Sequence

from edge.config.spending import Price
from edge.money.prices.price_list import PriceList


class ModelPrices:
    """Prices by model. The name `*` covers all others.

    Attributes:
        cost_reporters: The stable IDs of the candidates that have reported a cost, which overrides these
            prices.
    """

    def __init__(self, prices: Mapping[str, Price]) -> None:
        self._lists = {name: PriceList(price.model_dump(exclude_none=True)) for name, price in prices.items()}
        self.cost_reporters: set[str] = set()

    def of(self, model: str) -> PriceList | None:
        """Return the prices of *model*; None if it has none."""
        return self._lists.get(model) or self._lists.get("*")


def last_prices(quotas: Sequence[ModelPrices], model: str) -> PriceList | None:
    """Return the prices of *model* from the last `quota` filter that prices it, or None."""
    for table in reversed(quotas):
        prices = table.of(model)
        if prices is not None:
            return prices
    return None
