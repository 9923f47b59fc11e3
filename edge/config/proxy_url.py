"""Read an egress proxy's URL, from a setting or from HTTPS_PROXY and NO_PROXY."""

import ipaddress
from base64 import b64encode
from collections.abc import Mapping
from dataclasses import field
from typing import Annotated
from urllib.parse import unquote_to_bytes, urlsplit

from pydantic import AfterValidator

from praxis_frozen import Frozen

FROM_ENVIRONMENT = "environment"
NO_PROXY = "none"
_FORM = "must be a URL such as http://proxy.example.com:3128"


class ProxyUrl(Frozen):
    """An egress proxy's address. `authorization` is the Proxy-Authorization value, or empty."""

    host: str
    port: int
    authorization: str = field(default="", repr=False)


def parse_proxy_url(url: str) -> ProxyUrl:
    """Parse an `http://` proxy URL, with an optional user and password.

    Raises ValueError, which does not quote the URL, since it may hold a password.
    """
    try:
        parts = urlsplit(url.strip() if "://" in url else f"http://{url.strip()}")
        port = parts.port
    except ValueError:
        raise ValueError(_FORM) from None
    if parts.scheme != "http" or not parts.hostname or port == 0 or parts.path.strip("/") or parts.query:
        raise ValueError(_FORM)
    if parts.username is None:
        return ProxyUrl(parts.hostname, port or 80)
    credentials = unquote_to_bytes(f"{parts.username}:{parts.password or ''}")
    return ProxyUrl(parts.hostname, port or 80, f"Basic {b64encode(credentials).decode()}")


def choose_proxy(setting: str | None, host: str, port: int, environ: Mapping[str, str]) -> ProxyUrl | None:
    """Return the egress proxy through which to reach *host*, or None to connect directly.

    *setting* is a proxy URL, `none` or `environment`. The last uses HTTPS_PROXY, except for hosts in
    NO_PROXY, private addresses and names without a dot. Raises ValueError for an invalid proxy URL.
    """
    if setting is None or setting == NO_PROXY:
        return None
    if setting != FROM_ENVIRONMENT:
        return parse_proxy_url(setting)
    url = environ.get("https_proxy") or environ.get("HTTPS_PROXY")
    exceptions = environ.get("no_proxy") or environ.get("NO_PROXY") or ""
    if not url or _is_local(host) or _is_excepted(host.lower(), port, exceptions):
        return None
    try:
        return parse_proxy_url(url)
    except ValueError:
        raise ValueError(f"HTTPS_PROXY {_FORM}; or set proxy: none") from None


def _is_local(host: str) -> bool:
    try:
        return not ipaddress.ip_address(host).is_global
    except ValueError:
        return "." not in host


def _is_excepted(host: str, port: int, exceptions: str) -> bool:
    for entry in exceptions.lower().replace(",", " ").split():
        name = entry.removesuffix(f":{port}").removeprefix("*.").removeprefix(".")
        if name in ("*", host) or host.endswith(f".{name}"):
            return True
    return False


def _check_setting(setting: str) -> str:
    if setting in (FROM_ENVIRONMENT, NO_PROXY):
        return setting
    if "://" not in setting:
        raise ValueError(f"{_FORM}, `environment` or `none`")
    if parse_proxy_url(setting).authorization:
        raise ValueError(
            "must have no user or password: put such a URL in HTTPS_PROXY, and set `environment`"
        )
    return setting


ProxySetting = Annotated[str, AfterValidator(_check_setting)]
