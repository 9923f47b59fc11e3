"""Build a `kubernetes` ApiClient for a kubeconfig context, and correct it where it differs from kubectl."""

import base64
import json
import re
import ssl
import tempfile
from collections.abc import Iterator, Mapping
from dataclasses import replace
from ipaddress import ip_address
from pathlib import Path
from typing import Any, cast
from urllib.parse import quote, unquote, urlsplit
from urllib.request import getproxies_environment

import urllib3
from kubernetes.client import ApiClient, ApiException, Configuration
from kubernetes.config.config_exception import ConfigException
from kubernetes.config.kube_config import KubeConfigLoader

from forge.errors import ForgeError
from forge.host.kube.kubeconfig import InvalidKubeconfig, KubeContext
from forge.host.kube.transport import CONNECT_TIMEOUT_S, KubectlTransport, proxy_for
from forge.tls import client_context

__all__ = ["CONNECT_TIMEOUT_S", "ContextApiClient", "connection_failure"]


class ContextApiClient(ApiClient):
    """A Kubernetes ApiClient for one kubeconfig context, which never retries a request.

    It runs no `exec` credential plugin, so the caller must first resolve one with exec_plugin.py.
    """

    def __init__(self, context: KubeContext) -> None:
        """Build the client from a kubeconfig context. Raises InvalidKubeconfig."""
        try:
            configuration, tls = _load(context)
            super().__init__(configuration)
            _configure_proxy(configuration, context.cluster.get("proxy-url"))
            self._impersonation = tuple(_impersonation_headers(context.user))
            transport = KubectlTransport(configuration, tls, self._impersonation)
            self.rest_client.pool_manager = cast("urllib3.PoolManager", transport)
        except ssl.SSLError:
            raise InvalidKubeconfig("a certificate or key is not valid PEM, or they do not match") from None
        except (ConfigException, OSError, ValueError, TypeError, AttributeError) as error:
            raise InvalidKubeconfig(str(error)) from None
        self.user_agent = "praxis-forge"
        self._tls = tls

    def websocket_options(self) -> tuple[str, dict[str, Any]]:
        """Return the server's URL, and the arguments with which aiohttp connects as this client does."""
        settings = self.configuration
        tokens = [(auth["key"], auth["value"]) for auth in settings.auth_settings().values() if auth["value"]]
        return settings.host.rstrip("/"), {
            "headers": [("User-Agent", self.user_agent), *tokens, *self._impersonation],
            "ssl": self._tls,
            "server_hostname": settings.tls_server_name or None,
            "proxy": proxy_for(settings),
            "proxy_headers": settings.proxy_headers,
        }


def connection_failure(error: BaseException) -> str:
    """Describe a transport error in one line, by its root cause."""
    prefix = "proxy: " if isinstance(error, urllib3.exceptions.ProxyError) else ""
    while isinstance(error, ApiException | urllib3.exceptions.HTTPError):
        cause = error.__cause__ or error.__context__
        if cause is None or isinstance(cause, ForgeError):  # the request was made while that was handled
            break
        error = cause
    if isinstance(error, ssl.SSLCertVerificationError):
        return f"{prefix}the server certificate is not trusted: {error.verify_message}"
    return prefix + (str(getattr(error, "strerror", None) or error) or type(error).__name__)


def _load(context: KubeContext) -> tuple[Configuration, ssl.SSLContext]:
    if "://" not in context.server:  # kubectl uses plain HTTP then, and sends no credentials
        context = replace(context.with_server(f"http://{context.server}"), user={})
    if not context.server.startswith(("https://", "http://")):
        raise ValueError(f"the server is not an HTTP or HTTPS URL: {context.server}")
    user = {**context.user, "token": _token(context.user), "tokenFile": "", "auth-provider": "", "exec": ""}
    configuration = Configuration()
    with tempfile.TemporaryDirectory(prefix="praxis-") as directory:
        cluster = _with_files(context.cluster, Path(directory))
        context = replace(context, cluster=cluster, user=_with_files(user, Path(directory)))
        KubeConfigLoader(json.loads(context.text())).load_and_set(configuration)
        tls = _tls_context(configuration)
    configuration.ssl_ca_cert = configuration.cert_file = configuration.key_file = None
    configuration.refresh_api_key_hook = None
    configuration.proxy = ""  # the library would fail on some that kubectl accepts
    return configuration, tls


def _with_files(fields: Mapping[str, Any], directory: Path) -> dict[str, Any]:
    """Return the fields that are set, with each inline certificate or key moved to a file in *directory*.

    The library would write such files itself, but it keeps them until exit, so a killed Forge would leave
    keys behind. It also lists them in one table for all threads, which has no lock.
    """
    result = {name: value for name, value in fields.items() if value}
    for name in ("certificate-authority", "client-certificate", "client-key"):
        if data := result.pop(f"{name}-data", None):
            (directory / name).write_bytes(base64.b64decode(data))
            result[name] = str(directory / name)
    return result


def _token(user: Mapping[str, Any]) -> str:
    token = user.get("token")
    if (file := user.get("tokenFile")) and (not token or Path(file).exists()):
        token = Path(file).read_text("utf-8")
    if not token and (provider := user.get("auth-provider")):
        if provider.get("name") != "oidc":
            raise ValueError(f"kubectl no longer supports auth-provider {provider.get('name')!r}; use `exec`")
        # Never refreshed here: that would use up the refresh token in the user's own kubeconfig.
        token = (provider.get("config") or {}).get("id-token")
    token = str(token or "").strip()
    if not re.fullmatch("[!-~]*", token):
        raise ValueError("the token contains invalid characters")
    return token


def _tls_context(configuration: Configuration) -> ssl.SSLContext:
    tls = client_context(configuration.ssl_ca_cert)
    if not configuration.verify_ssl:
        tls.check_hostname, tls.verify_mode = False, ssl.CERT_NONE
        urllib3.disable_warnings(urllib3.exceptions.InsecureRequestWarning)
    if configuration.cert_file:
        tls.load_cert_chain(configuration.cert_file, configuration.key_file, password="")
    return tls


def _configure_proxy(configuration: Configuration, proxy: str | None) -> None:
    """Set the client's proxy, by kubectl's rules.

    *proxy*, the kubeconfig's `proxy-url`, is always used. Without it, HTTPS_PROXY (HTTP_PROXY for an http://
    server) is used, unless NO_PROXY matches or the server is on this machine.
    """
    server = urlsplit(configuration.host)
    if proxy:
        configuration.no_proxy = ""
    elif not _is_local(server.hostname or ""):
        proxy = getproxies_environment().get(server.scheme)
    if not proxy:
        return
    url = urlsplit(proxy if "://" in proxy else f"http://{proxy}")
    if url.scheme.startswith("socks5"):
        url = url._replace(scheme="socks5h")  # the proxy resolves the server's name
    elif url.username:
        login, _, address = url.netloc.rpartition("@")
        configuration.proxy_headers = urllib3.make_headers(proxy_basic_auth=unquote(login))
        url = url._replace(netloc=address)
    configuration.proxy = url.geturl()
    try:
        urllib3.util.parse_url(url.geturl())
    except ValueError:
        raise ValueError("the proxy URL is invalid") from None  # not quoted: it may contain a password


def _is_local(host: str) -> bool:
    try:
        return ip_address(host).is_loopback or ip_address(host).is_unspecified
    except ValueError:
        return host == "localhost"


def _impersonation_headers(user: Mapping[str, Any]) -> Iterator[tuple[str, str]]:
    if not user.get("as"):
        return
    yield "Impersonate-User", str(user["as"])
    if user.get("as-uid"):
        yield "Impersonate-Uid", str(user["as-uid"])
    yield from (("Impersonate-Group", str(group)) for group in user.get("as-groups") or ())
    for key, values in (user.get("as-user-extra") or {}).items():
        yield from ((f"Impersonate-Extra-{quote(key, safe='')}", str(value)) for value in values)
