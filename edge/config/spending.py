"""Configuration models of prices, spending caps and budgets."""

from collections.abc import Mapping
from typing import Annotated, Literal

from pydantic import BeforeValidator, Field

from edge.config.strict import StrictModel
from edge.config.values import AnyTenant, ModelName, Name
from grid.contract.names import limited_name

Usd = Annotated[float, Field(ge=0, le=1e9, allow_inf_nan=False)]
UsdPerMillion = Annotated[float, Field(ge=0, le=1e6, allow_inf_nan=False)]
Billing = Literal["priced", "if_listed", "unknown"]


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
        """Return the cost of these token counts, in millionths of a USD.

        *read* and *written* are the cache reads and writes within *prompt*. *long* is the part of *written*
        that went to a long-lived cache.
        """
        read_price = self.input if self.cache_read is None else self.cache_read
        write_price = self.input if self.cache_write is None else self.cache_write
        long_price = write_price if self.long_cache_write is None else self.long_cache_write
        cached = read * read_price + (written - long) * write_price + long * long_price
        return (prompt - read - written) * self.input + cached + output * self.output


class Caps(StrictModel):
    """The most that may be spent. Days and months begin at 00:00 UTC.

    usd_per_day: the most that may be spent in a day; unlimited if unset.
    usd_per_month: the most that may be spent in a calendar month; unlimited if unset.
    """

    usd_per_day: Usd | None = None
    usd_per_month: Usd | None = None

    @property
    def has_cap(self) -> bool:
        return self.usd_per_day is not None or self.usd_per_month is not None


class Spending(Caps):
    """Prices and caps. A cost that the API reports replaces the prices. Days and months begin at 00:00 UTC.

    At a known vendor, `genai-prices` has the unset rates. Input and output prices of 0 mean free.
    For an embedding model that it does not list, set `output_price: 0`.

    input_price: USD per million prompt tokens.
    output_price: USD per million generated tokens.
    cache_read_price: USD per million prompt tokens read from a cache; else as listed, or `input_price`.
        Under a limit, an unlisted text model needs it if its vendor lists cache rates and reports no cost.
    cache_write_price: USD per million prompt tokens cached; else as listed, or `input_price`.
    long_cache_write_price: the same for a cache of an hour or more; else as listed, or `cache_write_price`.
    usd_per_day: the most that may be spent in a day; unlimited if unset.
    usd_per_month: the most that may be spent in a calendar month; unlimited if unset.
    account: the entry of `accounts` whose caps also count this spend.
    listed_as: the model's name in `genai-prices`, at Azure or if the name that is sent is not listed.
    read_after_hang_up: whether to read a stream to its end after the client has left, to get its usage. If
        unset, true at the vendors that are known to bill the whole answer. With true, a timeout also costs a
        whole answer.
    """

    input_price: UsdPerMillion | None = None
    output_price: UsdPerMillion | None = None
    cache_read_price: UsdPerMillion | None = None
    cache_write_price: UsdPerMillion | None = None
    long_cache_write_price: UsdPerMillion | None = None
    account: Name | None = None
    listed_as: ModelName | None = None
    read_after_hang_up: bool | None = None

    @property
    def needs_listing(self) -> bool:
        """Whether the input or the output price must come from `genai-prices`."""
        return self.input_price is None or self.output_price is None

    @property
    def typed_prices(self) -> dict[str, float]:
        """The prices that the user set explicitly, keyed by the field names of `Price`, such as `input`."""
        prices = {name: getattr(self, f"{name}_price") for name in Price.model_fields}
        return {name: usd for name, usd in prices.items() if usd is not None}


def _expand_budget(given: object) -> object:
    if given is None:
        return None
    if type(given) in (int, float):
        return {"default": given}
    if not isinstance(given, dict):
        raise ValueError("must be a number of USD such as 20, or numbers by tenant")
    if "default" not in given:
        raise ValueError("needs a default for the other tenants; null is unlimited")
    folded = {limited_name(str(name)) if "@" in str(name) else name: usd for name, usd in given.items()}
    if len(folded) < len(given):
        raise ValueError("has one address twice: letter case is ignored, so keep one entry")
    return folded


Budgets = Annotated[dict[AnyTenant, Usd | None] | None, BeforeValidator(_expand_budget)]
"""The type of a budget setting: USD by tenant, with a `default` entry for the other tenants."""


def limits_anyone(budgets: Mapping[str, float | None] | None) -> bool:
    """Return whether a budget setting has a number for any tenant."""
    return any(usd is not None for usd in (budgets or {}).values())
