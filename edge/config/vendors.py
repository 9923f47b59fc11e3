"""How vendors bill, and their models in the `genai-prices` package, which is imported on demand."""

import re
from collections.abc import Sequence
from contextlib import suppress
from dataclasses import dataclass, field
from functools import lru_cache
from typing import TYPE_CHECKING
from urllib.parse import urlsplit

if TYPE_CHECKING:
    from genai_prices.types import ModelInfo, Provider

# The domains of the vendors that go on generating after a hang-up, and bill the whole stream. The source is
# "Stream cancellation" at https://openrouter.ai/docs/api-reference/streaming. A domain that also hosts
# customers' own servers, such as amazonaws.com or Modal's, is narrowed to the vendor's API or left out.
_BILLS_WHOLE_STREAMS = re.compile(
    r"(.*\.)?(ai21\.com|(maas|dashscope(-[a-z]+)?)\.aliyuncs\.com|googleapis\.com|groq\.com|mistral\.ai"
    r"|bedrock-(runtime|mantle)(-fips)?\.[a-z0-9-]+\.((vpce\.)?amazonaws\.com|api\.aws)|minimaxi?\.(com|io)"
    r"|router\.huggingface\.co|nebius\.(ai|com)|perplexity\.ai|sambanova\.ai)"
)
_OPENROUTER_PREFIXES = (
    "ai21/",
    "amazon/",
    "google/",
    "minimax/",
    "mistralai/",
    "perplexity/",
    "qwen/",
)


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


@lru_cache(maxsize=1024)
def bills_whole_streams(url: str, names: tuple[str, ...]) -> bool:
    """Return whether the API at *url* ignores a client's hang-up, for a model with one of these *names*."""
    host = urlsplit(url).hostname or ""
    if f".{host}".endswith(".openrouter.ai"):
        return any(name.lstrip("~").startswith(_OPENROUTER_PREFIXES) for name in names)
    return _BILLS_WHOLE_STREAMS.fullmatch(host) is not None


def find_listing(vendor: str, names: Sequence[str]) -> Listing | None:
    """Return the entry of *vendor* (if empty, the maker) for the first of the model *names* that has one."""
    from genai_prices.data_snapshot import get_snapshot

    for name in names:
        # Gemini lists its models with this prefix, and takes them with or without it.
        for spelling in (name, name.removeprefix("models/")):
            with suppress(LookupError):
                seller, info = get_snapshot().find_provider_model(spelling, None, vendor or None, None)
                return Listing(seller.id, info.id, seller, info)
    return None
