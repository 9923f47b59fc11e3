"""Recognise a vendor's API under an `http://` URL, which would send its key over the internet unencrypted.

Such a URL is right only behind a sidecar that adds TLS. A stated port says that this is meant.
"""

import re
from functools import lru_cache
from typing import Final
from urllib.parse import urlsplit

OTHER_ADDRESSES: Final = {"https://api.together.ai/": "https://api.together.xyz/"}
"""The addresses of vendors that `genai-prices` lists under another."""

_PLAIN: Final = re.compile(r"http://([^/:]+):80(/.*)?")
_PRIVATE_HOST: Final = re.compile(r"[^.]*|[0-9.]+|.*:.*|.*\.(svc|local|internal|localhost)")


def vendor_form(url: str) -> str:
    """Return the `https://` URL that a sidecar makes of `http://HOST:80`, and any other *url* unchanged."""
    plain = _PLAIN.fullmatch(url)
    if plain is None or _PRIVATE_HOST.fullmatch(plain[1]):
        return url
    return f"https://{plain[1]}{plain[2] or ''}"


@lru_cache(maxsize=1024)
def missing_tls(url: str) -> str:
    """Return an error message if the valid *url* is a known vendor's, with `http://` and no port, or ""."""
    parts = urlsplit(url.strip())
    host = parts.hostname or ""
    if parts.scheme != "http" or parts.port is not None or _PRIVATE_HOST.fullmatch(host):
        return ""
    from genai_prices.data_snapshot import get_snapshot  # which takes half a second

    try:
        get_snapshot().find_provider(
            None, None, OTHER_ADDRESSES.get(f"https://{host}/", f"https://{host}{parts.path}")
        )
    except LookupError:
        return ""
    return (
        f"would send keys and prompts to a vendor unencrypted: write https://{host}{parts.path}, or "
        f"http://{host}:80{parts.path} if a sidecar adds TLS"
    )
