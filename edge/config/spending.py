"""Prices, for quotas and caps alike, and how much may be spent at one upstream."""

from __future__ import annotations

from typing import Annotated

from pydantic import Field

from edge.config.strict import StrictModel

Usd = Annotated[float, Field(ge=0, le=1e9, allow_inf_nan=False)]
UsdPerMillion = Annotated[float, Field(ge=0, le=1e6, allow_inf_nan=False)]


class Price(StrictModel):
    """A model's prices. A cost that the API reports is used instead.

    input: USD per million prompt tokens.
    output: USD per million generated tokens.
    cache_read: USD per million prompt tokens read from a cache; `input` if unset.
    cache_write: USD per million prompt tokens written to a cache; `input` if unset.
    long_cache_write: the same for a cache that lasts an hour or more; `cache_write` if unset.
    """

    input: UsdPerMillion
    output: UsdPerMillion = 0.0
    cache_read: UsdPerMillion | None = None
    cache_write: UsdPerMillion | None = None
    long_cache_write: UsdPerMillion | None = None

    def micro_usd(self, prompt: int, output: int, read: int = 0, written: int = 0, long: int = 0) -> float:
        """Return the cost. *read* and *written* are parts of *prompt*, and *long* is part of *written*."""
        read_price = self.input if self.cache_read is None else self.cache_read
        write_price = self.input if self.cache_write is None else self.cache_write
        long_price = write_price if self.long_cache_write is None else self.long_cache_write
        cached = read * read_price + (written - long) * write_price + long * long_price
        return (prompt - read - written) * self.input + cached + output * self.output

    def most_micro_usd(self, prompt: int, output: int) -> float:
        """Return the cost if the whole prompt has its highest price."""
        highest = max(self.input, self.cache_write or 0.0, self.long_cache_write or 0.0)
        return prompt * highest + output * self.output


class Spending(StrictModel):
    """Prices and caps. A cost that the API reports replaces the prices. Days and months begin at 00:00 UTC.

    input_price: USD per million prompt tokens.
    output_price: USD per million generated tokens.
    cache_read_price: USD per million prompt tokens read from a cache; `input_price` if unset.
    cache_write_price: USD per million prompt tokens written to a cache; `input_price` if unset.
    long_cache_write_price: the same for a cache that lasts an hour or more; `cache_write_price` if unset.
    usd_per_day: the most that may be spent in a day; unlimited if unset.
    usd_per_month: the most that may be spent in a calendar month; unlimited if unset.
    """

    input_price: UsdPerMillion
    output_price: UsdPerMillion
    cache_read_price: UsdPerMillion | None = None
    cache_write_price: UsdPerMillion | None = None
    long_cache_write_price: UsdPerMillion | None = None
    usd_per_day: Usd | None = None
    usd_per_month: Usd | None = None

    @property
    def has_cap(self) -> bool:
        return self.usd_per_day is not None or self.usd_per_month is not None

    @property
    def price(self) -> Price:
        return Price(
            input=self.input_price,
            output=self.output_price,
            cache_read=self.cache_read_price,
            cache_write=self.cache_write_price,
            long_cache_write=self.long_cache_write_price,
        )

    def cost(self, input_tokens: int, output_tokens: int) -> float:
        """Return the price of so many uncached tokens, in USD."""
        return self.price.micro_usd(input_tokens, output_tokens) / 1e6
