"""Recognise a vendor's API by its URL, with the data in the `genai-prices` package."""

import re
from functools import lru_cache
from typing import Final
from urllib.parse import urlsplit

_REGIONAL_OPENAI: Final = r"[a-z]{2}\.api\.openai\.com([:/]|$)"
_OTHER_ADDRESSES: Final = {  # which the package does not list
    r"https://api\.together\.ai([:/]|$)": "together",
    f"https://{_REGIONAL_OPENAI}": "openai",
    r"https?://[^/]+\.(api\.cognitive\.microsoft\.(com|us)|azure\.(us|cn))([:/]|$)|.*\?api-version=": "azure",
}
_REGIONAL_VERTEX: Final = (
    r"((?!global-)[a-z0-9-]+-aiplatform|aiplatform\.[a-z0-9-]+\.rep)\.googleapis\.com([:/]|$)"
)
_CUSTOMERS_SERVER: Final = re.compile(
    r"https?://[^/]+\.("
    r"modal\.(run|direct)"
    r"|databricks\.com|azuredatabricks\.net"
    r"|azure-api\.(net|us|cn)"  # API Management
    r"|inference\.ml\.azure\.(us|cn)"  # Machine Learning's online endpoints
    r"|cloudapp\.(usgovcloudapi\.net|azure\.(com|us|cn))"  # virtual machines
    r"|googleapis\.com(:\d+)?/.*/endpoints/\d+"  # a model that is deployed on Vertex
    r")([:/]|$)"
)
_PLAIN: Final = re.compile(r"http://([^/:]+):80(/.*)?")
_PRIVATE_HOST: Final = re.compile(r"[^.]*|[0-9.]+|.*:.*|.*\.(svc|local|internal|localhost)")


@lru_cache(maxsize=1024)
def vendor_id(url: str) -> str:
    """Return the ID in `genai-prices` of the vendor at *url*, such as `openai`, or "" if it is unknown."""
    url = _with_lower_case_host(url)
    plain = _PLAIN.fullmatch(url)
    if plain is not None and not _PRIVATE_HOST.fullmatch(plain[1]):  # a stated port 80: a sidecar adds TLS
        url = f"https://{plain[1]}{plain[2] or ''}"
    for pattern, vendor in _OTHER_ADDRESSES.items():
        if re.match(pattern, url):
            return vendor
    if not url.startswith("https://"):  # no vendor serves plain HTTP, so spare the import
        return ""
    from genai_prices.data_snapshot import get_snapshot  # which takes half a second

    try:
        return get_snapshot().find_provider(None, None, url).id
    except LookupError:
        return ""


def _with_lower_case_host(url: str) -> str:
    return re.sub(r"^[^/]*//[^/?#]*", lambda origin: origin[0].lower(), url)


def is_vendors_api(url: str) -> bool:
    """Return whether *url* is a known vendor's own API, and not a server that it runs for a customer."""
    return bool(vendor_id(url)) and not _CUSTOMERS_SERVER.match(_with_lower_case_host(url))


def is_regional(url: str) -> bool:
    """Return whether *url* is at a regional host of OpenAI, such as eu.api.openai.com."""
    return re.match(f"https?://{_REGIONAL_OPENAI}", url, re.IGNORECASE) is not None


def is_regional_vertex(url: str) -> bool:
    """Return whether *url* is at a regional host of Vertex, such as aiplatform.eu.rep.googleapis.com."""
    return re.match(f"https?://{_REGIONAL_VERTEX}", url, re.IGNORECASE) is not None


@lru_cache(maxsize=1024)
def missing_tls(url: str) -> str:
    """Return an error message if the valid *url* is a known vendor's, with `http://` and no port, or ""."""
    parts = urlsplit(url.strip())
    host = parts.hostname or ""
    if parts.scheme != "http" or parts.port is not None or _PRIVATE_HOST.fullmatch(host):
        return ""
    if not vendor_id(f"https://{host}{parts.path}"):
        return ""
    return (
        f"would send keys and prompts to a vendor unencrypted: write https://{host}{parts.path}, or "
        f"http://{host}:80{parts.path} if a sidecar adds TLS"
    )
