"""Look up vendors and models in the `genai-prices` package, to learn which APIs charge money.

Only the data in the installed package is used. It is imported on demand, since that takes half a second.
"""

import re
from collections.abc import Sequence
from dataclasses import dataclass, field
from itertools import product
from typing import TYPE_CHECKING

from grid.contract.vendor_urls import OTHER_ADDRESSES, vendor_form

if TYPE_CHECKING:
    from genai_prices.types import ModelInfo, Provider

# The vendors that go on generating after a hang-up, and bill the whole stream, with their hosts. The source
# is "Stream cancellation" at https://openrouter.ai/docs/api-reference/streaming. It also names Modal, which
# is left out because it runs its customers' own servers.
_BILL_WHOLE_STREAMS = {
    "AI21": r"api\.ai21\.com",
    "Alibaba": r"dashscope(-[a-z]+)?\.aliyuncs\.com",
    "AWS Bedrock": r"bedrock-(runtime|mantle)\.[a-z0-9-]+\.(amazonaws\.com|api\.aws)",
    "Featherless": r"api\.featherless\.ai",
    "Google": r"(generativelanguage|([a-z0-9-]+-)?aiplatform)\.googleapis\.com",
    "Groq": r"api\.groq\.com",
    "Hugging Face": r"router\.huggingface\.co",
    "MiniMax": r"api\.minimaxi?\.(com|io)",
    "Mistral": r"(api|codestral)\.mistral\.ai",
    "Nebius": r"api\.(studio|tokenfactory)\.nebius\.(ai|com)",
    "Perplexity": r"api\.perplexity\.ai",
    "SambaNova": r"api\.sambanova\.ai",
}
# Azure's regional addresses and national clouds, which `genai-prices` does not list.
_OTHER_AZURE_URL = re.compile(r"https?://[^/]+\.(api\.cognitive\.microsoft\.(com|us)|azure\.(us|cn))([:/]|$)")
_WHOLE_STREAM_HOST = re.compile(rf"({'|'.join(_BILL_WHOLE_STREAMS.values())})(:[0-9]+)?")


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


def bills_whole_streams(authority: str) -> bool:
    """Return whether the API at *authority*, a host with or without a port, ignores a client's hang-up."""
    return _WHOLE_STREAM_HOST.fullmatch(authority) is not None


def vendor_id(url: str | None) -> str:
    """Return the ID in `genai-prices` of the vendor at *url*, such as `openai`, or "" if it is unknown."""
    vendor = find_vendor(url) or find_vendor_by_alias(url)
    return "" if vendor is None else vendor.id


def is_azure(url: str | None) -> bool:
    """Return whether the API at *url* is Azure's, where requests name a deployment and not a model."""
    return vendor_id(url) == "azure" or _OTHER_AZURE_URL.match(url or "") is not None


def unknown_deployment(name: str) -> str:
    """Return the error for an Azure deployment under a limit, whose *name* may be another model's."""
    return (
        "a limit needs the price of this Azure deployment, and its name may be another model's. Add "
        f"`spending: {{listed_as: {name}}}`, with the name of the deployed model if that is not {name}"
    )


def find_vendor(url: str | None) -> Provider | None:
    """Return the `genai-prices` record of the vendor whose API is at *url*, or None if it is unknown."""
    url = vendor_form(url or "")
    if not url.startswith("https://"):  # no vendor serves plain HTTP, so spare the import
        return None
    from genai_prices.data_snapshot import get_snapshot

    try:
        return get_snapshot().find_provider(None, None, url)
    except LookupError:
        return None


def find_vendor_by_alias(url: str | None) -> Provider | None:
    """Return the vendor at *url* if `genai-prices` lists that API only under another address, else None."""
    for alias, listed in OTHER_ADDRESSES.items():
        if f"{vendor_form(url or '')}/".startswith(alias):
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
