"""Read the URL of an OpenAI-compatible API, in the forms that vendors document and people paste."""

import re
from urllib.parse import urlsplit

from grid.contract.inference import PASTED_ENDPOINT
from praxis_frozen import Frozen

_PORTS = {"http": 80, "https": 443}
_VERSION = re.compile(r"/v[0-9]+([a-z]+[0-9]*)?(/|$)")
_HOST = re.compile(r"[a-z0-9_][a-z0-9_-]*(\.[a-z0-9_][a-z0-9_-]*)*|[0-9a-f:.]*:[0-9a-f:.]*")
_PATH = re.compile(r"(/[A-Za-z0-9_~:@-][A-Za-z0-9._~:@-]*)*")
_API_VERSION = re.compile(r"api-version=[A-Za-z0-9._-]{1,64}")
_DEPLOYMENT = re.compile(r"/openai/deployments/[^/]+$")
_FORM = "must be a URL such as http://10.0.0.5:8000 or https://api.example.com/v1"


class BaseUrl(Frozen):
    """The parsed base URL of an API.

    `path` precedes `/chat/completions`, and an IPv6 `host` has its brackets.

    query: Azure's `api-version=…`, or empty.
    """

    is_tls: bool
    host: str
    port: int
    path: str
    query: str = ""

    @property
    def address(self) -> str:
        return f"{self.host}:{self.port}"

    @property
    def authority(self) -> str:
        """The value of the Host header: the host, with the port unless that is the scheme's default."""
        return self.host if self.port == _PORTS["https" if self.is_tls else "http"] else self.address


def parse_base_url(url: str) -> BaseUrl:
    """Parse an API's base URL, adding `/v1` unless it has a version, an endpoint or `?api-version=`.

    A pasted endpoint such as `/chat/completions` is removed, and a bare Azure OpenAI host gets `/openai/v1`.
    Raises ValueError, which does not quote the URL, since it may hold a key by mistake.
    """
    try:
        parts = urlsplit(url.strip())
        port = parts.port
    except ValueError:
        raise ValueError(_FORM) from None
    has_other_query = bool(parts.query) and not _API_VERSION.fullmatch(parts.query)
    if "@" in parts.netloc or has_other_query or parts.fragment:
        raise ValueError(
            "must have no user, password or query but api-version; use api_key_file or api_key_env for a key"
        )
    path, endpoints = PASTED_ENDPOINT.subn("", parts.path.rstrip("/"))
    host = parts.hostname or ""
    if parts.scheme not in _PORTS or not _HOST.fullmatch(host) or port == 0 or not _PATH.fullmatch(path):
        raise ValueError(_FORM)
    if parts.scheme == "https" and (":" in host or "_" in host):
        raise ValueError("https needs an IPv4 address, or a host name without '_'")
    is_deployment = _DEPLOYMENT.search(path) is not None
    is_azure = host.endswith(".azure.com")
    if (is_deployment and not parts.query) or (is_azure and parts.query and not path):
        raise ValueError(
            "must end in /openai/v1 for Azure, or in /openai/deployments/NAME?api-version=VERSION"
        )
    if host.endswith(".openai.azure.com") and not path:
        path = "/openai/v1"
    if not endpoints and not parts.query and not _VERSION.search(path):
        path += "/v1"
    host = f"[{host}]" if ":" in host else host
    return BaseUrl(parts.scheme == "https", host, port or _PORTS[parts.scheme], path, parts.query)
