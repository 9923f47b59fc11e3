"""The prices and caps that an InferenceProvider declares, as gossip and topologies carry them."""

from typing import Annotated, Final

from msgspec import Meta, Struct

LOWEST_PRICE: Final = 0.001
"""USD per million tokens. Every price per token is lower, so a lower price was probably meant as one."""
MAX_PRICE: Final = 1e6
MAX_USD: Final = 1e9
OTHER_MODELS: Final = ""
"""The `model` of the prices that apply to a provider's models without their own."""

_Name = Annotated[str, Meta(max_length=256)]
_Price = Annotated[float, Meta(ge=0, le=MAX_PRICE)]
_Usd = Annotated[float, Meta(ge=0, le=MAX_USD)]


class Prices(Struct, frozen=True, omit_defaults=True):
    """One model's prices in USD per million tokens, under the names of a gateway's `spending`.

    Attributes:
        vendor: The ID in `genai-prices` of the vendor at the provider's endpoint, whose rates complete them.
        prefers_listing: True if they apply only where the vendor does not list the model.
        is_regional: True at a regional host of OpenAI, where listed rates may be higher.
        is_regional_vertex: The same at Vertex. It is a field of its own, because 0.15.0 applies OpenAI's
            markup to every model that has `is_regional`.
        is_uncapped: True at a paid API whose `spending` has no cap.
    """

    model: _Name
    input_price: _Price | None = None
    output_price: _Price | None = None
    cache_read_price: _Price | None = None
    cache_write_price: _Price | None = None
    long_cache_write_price: _Price | None = None
    listed_as: _Name | None = None
    vendor: _Name = ""
    prefers_listing: bool = False
    is_regional: bool = False
    is_regional_vertex: bool = False
    is_uncapped: bool = False

    @property
    def is_typed(self) -> bool:
        return self.input_price is not None and self.output_price is not None

    @property
    def is_free(self) -> bool:
        return self.input_price == self.output_price == 0

    @property
    def can_be_priced(self) -> bool:
        """Whether they are complete, or may be completed. A server at an unknown URL must ask for that."""
        return self.is_typed or bool(self.vendor or self.listed_as)


class BackendSpending(Struct, frozen=True, omit_defaults=True):
    """What a provider gateway enforces at one backend, for all its models and all edges together.

    Attributes:
        account: The account whose cap counts the backend's spend, as `SITE/PROVIDER`.
    """

    account: str
    usd_per_day: _Usd | None = None
    usd_per_month: _Usd | None = None
    read_after_hang_up: bool | None = None

    @property
    def has_cap(self) -> bool:
        return self.usd_per_day is not None or self.usd_per_month is not None


def prices_of(model: str, prices: tuple[Prices, ...]) -> Prices | None:
    """Return the entry of a provider's *prices* that applies to *model*, or None if it has none."""
    by_model = {each.model: each for each in prices}
    return by_model.get(model) or by_model.get(OTHER_MODELS)
