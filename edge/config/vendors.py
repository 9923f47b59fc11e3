"""Which vendors bill a whole stream after its client has left."""

import re
from functools import lru_cache
from urllib.parse import urlsplit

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


@lru_cache(maxsize=1024)
def bills_whole_streams(url: str, names: tuple[str, ...]) -> bool:
    """Return whether the API at *url* ignores a client's hang-up, for a model with one of these *names*."""
    host = urlsplit(url).hostname or ""
    if f".{host}".endswith(".openrouter.ai"):
        return any(name.lstrip("~").startswith(_OPENROUTER_PREFIXES) for name in names)
    return _BILLS_WHOLE_STREAMS.fullmatch(host) is not None
