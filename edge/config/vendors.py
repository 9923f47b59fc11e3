"""Look up vendors and models in the `genai-prices` package, to learn which APIs charge money.

Only the data in the installed package is used. It is imported on demand, since that takes half a second.
"""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import dataclass, field
from itertools import product
from typing import TYPE_CHECKING

if TYPE_CHECKING:
    from genai_prices.types import ModelInfo, Provider

_OTHER_ADDRESSES = {"https://api.together.ai/": "https://api.together.xyz/"}


@dataclass(frozen=True, slots=True)
class Listing:
    """A model's entry in `genai-prices`.

    Attributes:
        vendor: The vendor's ID in `genai-prices`, such as `openai`.
        model: The model's ID in `genai-prices`.
        provider: The package's record of the vendor, which can read its usage reports.
        info: The package's record of the model, which has its prices.
    """

    vendor: str
    model: str
    provider: Provider = field(compare=False, repr=False)
    info: ModelInfo = field(compare=False, repr=False)


def find_vendor(url: str | None) -> Provider | None:
    """Return the `genai-prices` record of the vendor whose API is at *url*, or None if it is unknown."""
    if url is None or not url.startswith("https://"):  # no vendor serves plain HTTP, so spare the import
        return None
    from genai_prices.data_snapshot import get_snapshot

    try:
        return get_snapshot().find_provider(None, None, url)
    except LookupError:
        return None


def find_vendor_by_alias(url: str | None) -> Provider | None:
    """Return the vendor at *url* if `genai-prices` lists that API only under another address, else None."""
    for alias, listed in _OTHER_ADDRESSES.items():
        if f"{url}/".startswith(alias):
            return find_vendor(listed)
    return None


def find_listing(url: str | None, names: Sequence[str]) -> Listing | None:
    """Return the `genai-prices` entry for the first of the model *names* that has one, or None.

    The vendor is the one at *url*. For an unknown address, such as a relay's, it is the model's maker.
    """
    from genai_prices.data_snapshot import get_snapshot

    vendors = [find_vendor(url)]
    aliased = find_vendor_by_alias(url)
    if aliased is not None:
        vendors.insert(0, aliased)
    # Gemini lists its models with this prefix, and takes them with or without it.
    plain_names = [name.removeprefix("models/") for name in names if name.startswith("models/")]
    for vendor, name in product(vendors, [*names, *plain_names]):
        try:
            seller, info = get_snapshot().find_provider_model(name, vendor, None, None)
        except LookupError:
            continue
        return Listing(seller.id, info.id, seller, info)
    return None
