"""Find a model's prices in the `genai-prices` package, which is imported on demand.

A vendor bills the name that it is sent, and clients may know the model by another. Operators and gateways
both choose a model's entry here, so that they agree on its price.
"""

import re
from collections.abc import Sequence
from contextlib import suppress
from dataclasses import field
from decimal import Decimal
from functools import lru_cache
from typing import TYPE_CHECKING, Final, Protocol

from msgspec import structs

from grid.contract.spending import Prices
from praxis_frozen import Frozen

if TYPE_CHECKING:
    from genai_prices.types import ModelInfo, ModelPrice, Provider

AZURE: Final = "azure"
"""The vendor whose customers name their deployments freely, so that a name does not show the model."""

_REPORT_COSTS: Final = frozenset(("openrouter", "perplexity", "x-ai"))
REGIONAL_MARKUP: Final = Decimal("1.1")
# Vertex's regional hosts add 10 % for the generally available Gemini 3 and later, and for Claude since 4.5.
_WITH_VERTEX_MARKUP: Final = re.compile(
    r"gemini-([3-9]|helium)(?!.*preview)|claude-((haiku|sonnet|opus)-(4-[5-9]|[5-9])|fable|mythos)"
)
# OpenAI's regional hosts add 10 % for models released since 2026-03-05. The package has no release dates, so
# these are the IDs of its older models.
_WITHOUT_REGIONAL_MARKUP: Final = frozenset(
    (
        "ada", "babbage", "babbage-002", "chatgpt-4o-latest", "chatgpt-image-latest", "codex-mini",
        "computer-use", "curie", "davinci", "davinci-002", "ft:gpt-3.5-turbo-", "ft:gpt-4o", "ft:gpt-4o-mini",
        "gpt-3.5-0301", "gpt-3.5-turbo", "gpt-3.5-turbo-0613", "gpt-3.5-turbo-1106", "gpt-3.5-turbo-16k",
        "gpt-3.5-turbo-instruct", "gpt-4", "gpt-4-32k", "gpt-4-turbo", "gpt-4-vision-preview", "gpt-4.1",
        "gpt-4.1-mini", "gpt-4.1-nano", "gpt-4.5-preview", "gpt-4o", "gpt-4o-2024-05-13",
        "gpt-4o-audio-preview", "gpt-4o-mini", "gpt-4o-mini-2024-07-18.ft-", "gpt-4o-mini-audio-preview",
        "gpt-4o-mini-realtime-preview", "gpt-4o-mini-transcribe", "gpt-4o-mini-tts",
        "gpt-4o-realtime-preview", "gpt-4o-search-preview", "gpt-4o-transcribe", "gpt-4o:extended", "gpt-5",
        "gpt-5-image", "gpt-5-image-mini", "gpt-5-mini", "gpt-5-nano", "gpt-5-pro", "gpt-5-search-api",
        "gpt-5.1", "gpt-5.1-codex-mini", "gpt-5.2", "gpt-5.2-pro", "gpt-5.3", "gpt-5.3-codex", "gpt-audio",
        "gpt-audio-mini", "gpt-image-1", "gpt-image-1-mini", "gpt-image-1.5", "gpt-oss-120b", "gpt-oss-20b",
        "gpt-oss-safeguard-20b", "gpt-realtime", "gpt-realtime-mini", "moderation", "o1", "o1-mini",
        "o1-preview", "o1-pro", "o3", "o3-deep-research", "o3-mini", "o3-pro", "o4-mini",
        "o4-mini-deep-research", "text-davinci-002", "text-davinci-003", "text-embedding-3-large",
        "text-embedding-3-small", "text-embedding-ada-002", "tts-1", "tts-1-hd", "whisper-1",
    )
)  # fmt: skip


class Listing(Frozen):
    """A model's entry in `genai-prices`.

    Attributes:
        vendor: The vendor's ID in `genai-prices`, such as `openai`.
        model: The model's ID in `genai-prices`.
        provider: The package's record of the vendor, which can read its usage reports.
        info: The package's record of the model, which has its prices.
        markup: The factor by which the host's token rates exceed the listed ones.
    """

    vendor: str
    model: str
    provider: Provider = field(compare=False, repr=False)
    info: ModelInfo = field(compare=False, repr=False)
    markup: Decimal = Decimal(1)


class TypedPrices(Protocol):
    """The prices that an operator has typed, in a gateway's file or in an InferenceProvider."""

    @property
    def input_price(self) -> float | None: ...
    @property
    def output_price(self) -> float | None: ...
    @property
    def cache_read_price(self) -> float | None: ...


def find_listing(vendor: str, names: Sequence[str], *, is_regional: bool = False) -> Listing | None:
    """Return the entry of *vendor* (if empty, the maker) for the first of the model *names* that has one.

    *is_regional* is True at a regional host of OpenAI or Vertex.
    """
    from genai_prices.data_snapshot import get_snapshot

    for name in names:
        # Gemini lists its models with this prefix, and takes them with or without it.
        for spelling in (name, name.removeprefix("models/")):
            with suppress(LookupError):
                seller, info = get_snapshot().find_provider_model(spelling, None, vendor or None, None)
                costs_more = is_regional and _has_regional_markup(seller.id, info.id)
                return Listing(
                    seller.id, info.id, seller, info, REGIONAL_MARKUP if costs_more else Decimal(1)
                )
    return None


def _has_regional_markup(vendor: str, model: str) -> bool:
    if vendor == "openai":
        return model not in _WITHOUT_REGIONAL_MARKUP
    return _WITH_VERTEX_MARKUP.match(model) is not None


def reports_costs(vendor: str, url: str = "") -> bool:
    """Return whether an API's answers are known to say what it bills, so that a cost of 0 means free."""
    return vendor in _REPORT_COSTS or url.startswith("https://api.deepinfra.com/")  # the package lacks it


def bills_by_name(vendor: str, name: str) -> bool:
    """Return whether sending *name* to *vendor* selects a listed price, which then replaces `listed_as`."""
    return vendor not in ("", AZURE) and find_listing(vendor, [name]) is not None


def as_sent(prices: Prices, name: str) -> Prices:
    """Return a model's declared *prices* for requests that reach the vendor as *name*."""
    if prices.is_free:
        return prices
    if bills_by_name(prices.vendor, name):
        if prices.prefers_listing:
            return Prices(
                prices.model,
                listed_as=name,
                vendor=prices.vendor,
                is_regional=prices.is_regional,
                is_regional_vertex=prices.is_regional_vertex,
            )
        return structs.replace(prices, listed_as=name)
    # `listed_as` keeps a gateway from looking up the client's name, which may be another model's.
    listed_as = prices.listed_as or (name if _is_looked_up(prices) else None)
    return structs.replace(prices, listed_as=listed_as, prefers_listing=False)


def listing_of(prices: Prices) -> Listing | None:
    """Return the entry that completes a model's declared *prices*, or None if none does."""
    if prices.is_free or not (prices.listed_as or _is_looked_up(prices)):
        return None
    is_regional = prices.is_regional or prices.is_regional_vertex
    return find_listing(prices.vendor, [prices.listed_as or prices.model], is_regional=is_regional)


def _is_looked_up(prices: Prices) -> bool:
    """Return whether the model's name may select a listing. At Azure, that only completes typed prices."""
    return prices.is_typed if prices.vendor == AZURE else bool(prices.vendor)


def lacks_cache_price(vendor: str, typed: TypedPrices) -> bool:
    """Return whether a model that *vendor* does not list needs a price for cache reads under a limit.

    Vendors' discounts run from half to a fortieth of the input price, so no ratio can stand in for it.
    """
    if not vendor or reports_costs(vendor) or typed.cache_read_price is not None:
        return False
    return bool(typed.input_price and typed.output_price) and lists_cache_rates(vendor)


def price_tables(info: ModelInfo) -> list[ModelPrice]:
    """Return a listed model's tables of prices, for all dates and tiers."""
    tables = [each.prices for each in info.prices] if isinstance(info.prices, list) else [info.prices]
    return tables + [variant.prices for variant in info.price_variants or ()]


@lru_cache(maxsize=128)
def lists_cache_rates(vendor: str) -> bool:
    """Return whether any of the vendor's listed models has a price for cache reads."""
    from genai_prices.data_snapshot import get_snapshot

    for info in get_snapshot().find_provider(None, vendor, None).models:
        if any(vars(table).get("cache_read_mtok") is not None for table in price_tables(info)):
            return True
    return False
