"""The HTTP transport under the `kubernetes` library's ApiClient, which sends requests as kubectl would.

Versions 36 and 37 of the library build requests differently, but both pass them to a urllib3 pool manager,
which this module replaces.
"""

import json
import re
import ssl
from collections.abc import Iterable, Mapping
from contextlib import suppress
from typing import Any

import urllib3
from kubernetes.client import Configuration
from kubernetes.client.rest import should_bypass_proxies
from urllib3.contrib.socks import SOCKSProxyManager

CONNECT_TIMEOUT_S = 5.0
_TIMEOUT = urllib3.Timeout(connect=CONNECT_TIMEOUT_S, read=30.0)
_NOT_PRINTABLE_IN_YAML = re.compile(r"[\x7f-\x9f\u2028\u2029\ud800-\udfff\ufeff\ufffe\uffff]")


class KubectlTransport:
    """A pool manager that never retries, has a default timeout, and adds *headers* to each request."""

    def __init__(
        self, settings: Configuration, tls: ssl.SSLContext, headers: Iterable[tuple[str, str]]
    ) -> None:
        self._pools = _pool_manager(settings, tls)
        self._headers = tuple(headers)

    def request(
        self,
        method: str,
        url: str,
        *,
        headers: Mapping[str, str] | None = None,
        body: Any = None,
        timeout: urllib3.Timeout | float | None = None,
        **options: Any,
    ) -> urllib3.BaseHTTPResponse:
        fields = urllib3.HTTPHeaderDict(headers)
        fields.extend(self._headers)
        if body and fields.get("Content-Type") == "application/apply-patch+yaml":
            with suppress(ValueError):  # it is YAML already
                body = _yaml_compatible_json(json.loads(body))
        return self._pools.request(
            method, url, headers=fields, body=body, timeout=timeout or _TIMEOUT, **options
        )

    def clear(self) -> None:
        """Close the idle connections now.

        urllib3 would wait until their last response is garbage-collected.
        """
        pools = [self._pools.pools.get(key) for key in self._pools.pools.keys()]  # noqa: SIM118 - it cannot be iterated
        self._pools.clear()
        for pool in filter(None, pools):
            pool.close()

    def __getattr__(self, name: str) -> Any:
        return getattr(self._pools, name)


def proxy_for(settings: Configuration) -> str | None:
    """Return the proxy through which the server is reached, if any."""
    if not settings.proxy or (settings.no_proxy and should_bypass_proxies(settings.host, settings.no_proxy)):
        return None
    return str(settings.proxy)


def _pool_manager(settings: Configuration, tls: ssl.SSLContext) -> urllib3.PoolManager:
    options: dict[str, Any] = {
        "ssl_context": tls,
        "cert_reqs": tls.verify_mode,
        "retries": False,
        "maxsize": 16,
    }
    if settings.tls_server_name:
        options["server_hostname"] = settings.tls_server_name
    proxy = proxy_for(settings)
    if proxy is None:
        return urllib3.PoolManager(**options)
    if proxy.startswith("socks"):
        return SOCKSProxyManager(proxy, **options)
    return urllib3.ProxyManager(proxy, proxy_headers=settings.proxy_headers, **options)


def _yaml_compatible_json(document: Any) -> bytes:
    """Encode the body of a server-side apply as JSON that is also valid YAML.

    The server parses the body as YAML, which rejects the escaped surrogate pairs that JSON uses for
    characters such as emoji.
    """
    text = json.dumps(document, ensure_ascii=False)
    return _NOT_PRINTABLE_IN_YAML.sub(lambda match: f"\\u{ord(match[0]):04x}", text).encode()
