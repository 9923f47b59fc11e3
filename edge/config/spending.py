"""The price of a third party's model, and how much may be spent on it."""

from __future__ import annotations

from typing import Annotated

from pydantic import Field

from edge.config.strict import StrictModel

Usd = Annotated[float, Field(ge=0, le=1e9, allow_inf_nan=False)]


class Spending(StrictModel):
    """A paid model's price and caps. Days and months begin at 00:00 UTC.

    input_price: USD per million prompt tokens, cached or not.
    output_price: USD per million generated tokens.
    usd_per_day: the most that may be spent in a day; unlimited if unset.
    usd_per_month: the most that may be spent in a calendar month; unlimited if unset.
    """

    input_price: Annotated[float, Field(ge=0, le=1e6, allow_inf_nan=False)]
    output_price: Annotated[float, Field(ge=0, le=1e6, allow_inf_nan=False)]
    usd_per_day: Usd | None = None
    usd_per_month: Usd | None = None

    @property
    def has_cap(self) -> bool:
        return self.usd_per_day is not None or self.usd_per_month is not None

    def cost(self, input_tokens: int, output_tokens: int) -> float:
        """Return the price of so many tokens, in USD."""
        return (input_tokens * self.input_price + output_tokens * self.output_price) / 1e6
