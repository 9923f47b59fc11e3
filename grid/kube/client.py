"""KubeApi implemented with the `kubernetes` package's kubeconfig, authentication and HTTP transport.

Objects stay plain dicts, because the generated models cost a second of start-up and tens of megabytes.
"""

import asyncio
import math
import os
import ssl
from collections.abc import AsyncIterator, Awaitable, Callable, Mapping
from typing import Any, cast
from urllib.parse import urlencode

import aiohttp
import msgspec
import yaml
from kubernetes.aio import client, config

from grid.kube.api import FIELD_MANAGER, WATCH_S, Document, KubeError, ObjectList, ResourceKind, WatchEvent

# Unlike `json`, msgspec shares repeated keys between documents, which saves memory.
_document = msgspec.json.Decoder(dict[str, Any]).decode
DEADLINE_S = 10.0
# A stream that is silent for this much longer than WATCH_S counts as broken.
QUIET_S = 10.0
# Limit for one watch event. etcd limits an object to 1.5 MiB.
_MAX_LINE = 4 * 1024 * 1024
_RELOAD_EVERY_S = 2.0
_PAGE = 500
_JSON = "application/json"
_APPLY = "application/apply-patch+yaml"


class KubeClient:
    """A connection to one API server. Call `close` when done."""

    def __init__(self, api: Any, reload: Callable[[], Awaitable[Any]]) -> None:
        self._api = api
        self._reload = reload
        self._reloaded_at = -math.inf
        self._retired: list[tuple[float, Any]] = []

    async def close(self) -> None:
        for _, api in self._retired:
            await api.close()
        await self._api.close()

    async def _reload_credentials(self) -> None:
        """Reload the API credentials from token files, certificates and exec plugins, for later requests.

        This happens at most every two seconds. The old credentials stay if loading fails, or if the
        kubeconfig points to another API server.
        """
        now = asyncio.get_running_loop().time()
        if now - self._reloaded_at < _RELOAD_EVERY_S:
            return
        self._reloaded_at = now
        # A replaced client stays open until its watches have ended.
        while self._retired and now - self._retired[0][0] > 2 * WATCH_S:
            await self._retired.pop(0)[1].close()
        try:
            async with asyncio.timeout(DEADLINE_S):
                api = await self._reload()
        except KubeError, TimeoutError:
            return
        # The kubeconfig's current context may have been switched to another cluster since the start. The
        # client must stay with its own API server, so credentials for another one are discarded.
        if api.configuration.host == self._api.configuration.host:
            api, self._api = self._api, api
        self._retired.append((now, api))

    async def get(self, kind: ResourceKind, name: str, namespace: str = "") -> Document:
        return _object(await self._call("GET", kind.path(namespace, name)))

    async def list(
        self,
        kind: ResourceKind,
        namespace: str = "",
        selector: Mapping[str, str] | None = None,
        name: str = "",
    ) -> ObjectList:
        items: list[Document] = []
        token = ""
        while True:
            query = {
                **_selector_query(selector, name),
                "limit": str(_PAGE),
                **({"continue": token} if token else {}),
            }
            page = await self._call("GET", kind.path(namespace), query)
            metadata = page.get("metadata") or {}
            if "items" not in page or not metadata.get("resourceVersion"):
                raise KubeError(0, "the response is not a Kubernetes list")
            items += page["items"] or ()
            token = metadata.get("continue") or ""
            if not token:
                if not all(map(_is_object, items)):
                    raise KubeError(0, "the response is not a Kubernetes list")
                return ObjectList(tuple(items), str(metadata["resourceVersion"]))

    async def watch(
        self,
        kind: ResourceKind,
        resource_version: str,
        namespace: str = "",
        selector: Mapping[str, str] | None = None,
        name: str = "",
    ) -> AsyncIterator[WatchEvent]:
        query = {
            **_selector_query(selector, name),
            "watch": "true",
            "allowWatchBookmarks": "true",
            "resourceVersion": resource_version,
            "timeoutSeconds": str(WATCH_S),
        }
        limits = aiohttp.ClientTimeout(total=None, sock_connect=DEADLINE_S, sock_read=WATCH_S + QUIET_S)
        response = await self._open("GET", kind.path(namespace), query, limits=limits)
        try:
            async for line in _lines(response):
                yield _parse_event(line)
        finally:
            response.close()

    async def apply(self, kind: ResourceKind, document: Document, subresource: str = "") -> Document:
        metadata = document["metadata"]
        whole = {"apiVersion": kind.api_version, "kind": kind.name, **document}
        query = {"fieldManager": FIELD_MANAGER, "force": "true"}
        path = kind.path(metadata.get("namespace", ""), metadata["name"], subresource)
        return _object(await self._call("PATCH", path, query, whole, _APPLY))

    async def create(self, kind: ResourceKind, document: Document) -> Document:
        whole = {"apiVersion": kind.api_version, "kind": kind.name, **document}
        path = kind.path(document["metadata"].get("namespace", ""))
        return _object(await self._call("POST", path, {"fieldManager": FIELD_MANAGER}, whole))

    async def replace(self, kind: ResourceKind, document: Document) -> Document:
        metadata = document["metadata"]
        whole = {"apiVersion": kind.api_version, "kind": kind.name, **document}
        path = kind.path(metadata.get("namespace", ""), metadata["name"])
        return _object(await self._call("PUT", path, {"fieldManager": FIELD_MANAGER}, whole))

    async def delete(self, kind: ResourceKind, name: str, namespace: str = "", version: str = "") -> None:
        options = {"preconditions": {"resourceVersion": version}} if version else None
        try:
            await self._call("DELETE", kind.path(namespace, name), body=options)
        except KubeError as error:
            if not error.is_missing:
                raise

    async def _call(
        self,
        method: str,
        path: str,
        query: Mapping[str, str] | None = None,
        body: Document | None = None,
        content_type: str = _JSON,
    ) -> Document:
        limits = aiohttp.ClientTimeout(total=DEADLINE_S)
        response = await self._open(method, path, query or {}, body, content_type, limits=limits)
        try:
            found: Document = _document(await response.read())
        except (aiohttp.ClientError, TimeoutError, msgspec.MsgspecError) as error:
            raise KubeError(0, type(error).__name__) from None
        finally:
            response.release()
        return found

    async def _open(
        self,
        method: str,
        path: str,
        query: Mapping[str, str],
        body: Document | None = None,
        content_type: str = _JSON,
        *,
        limits: aiohttp.ClientTimeout,
    ) -> aiohttp.ClientResponse:
        """Send a request and return the response with its body unread. Raises KubeError on failure."""
        settings = self._api.configuration
        headers = {**self._api.default_headers, "Accept": _JSON, "Content-Type": content_type}
        for auth in (await settings.auth_settings()).values():
            if auth["value"]:
                headers[auth["key"]] = auth["value"]
        url = settings.host + path + (f"?{urlencode(query)}" if query else "")
        plain_body = self._api.sanitize_for_serialization(body)
        try:
            response = await _send(
                self._api, method, url, headers=headers, body=plain_body, _request_timeout=limits
            )
        except client.ApiException as error:
            raise KubeError(int(error.status or 0), str(error.reason)) from None
        except aiohttp.ClientConnectorError as error:
            why = (
                "its certificate is not trusted"
                if isinstance(error, aiohttp.ClientSSLError)
                else "no connection"
            )
            raise KubeError(0, f"cannot reach the API server at {error.host}:{error.port}: {why}") from None
        except (aiohttp.ClientError, TimeoutError, OSError) as error:
            raise KubeError(0, type(error).__name__) from None
        if response.status >= 400:
            failure = await _api_error(response)
            # Tokens and client certificates expire, and a newer one may be on disk or come from an exec
            # plugin.
            if failure.status == 401:
                await self._reload_credentials()
            raise failure
        return response


async def _send(api: Any, method: str, url: str, **options: Any) -> aiohttp.ClientResponse:
    """Send a request through the `kubernetes` library, and return the response with its body unread."""
    return cast("aiohttp.ClientResponse", (await api.rest_client.request(method, url, **options)).response)


async def connect(context: str = "", kubeconfig: str = "") -> KubeClient:
    """Connect with a kubeconfig or context, or else the Pod's service account.

    Raises KubeError if the configuration is missing or invalid.
    """
    return KubeClient(await _load(context, kubeconfig), lambda: _load(context, kubeconfig))


async def _load(context: str, kubeconfig: str) -> Any:
    settings = client.Configuration()
    settings.retries = None  # callers do their own backoff
    settings.disable_strict_ssl_verification = True  # kubectl accepts a CA without key identifiers
    try:
        if context or kubeconfig:
            await config.load_kube_config(kubeconfig or None, context or None, client_configuration=settings)
        elif "KUBERNETES_SERVICE_HOST" in os.environ:
            config.load_incluster_config(settings)
        else:
            raise KubeError(0, "not running in a Pod: pass --kubeconfig or --context")
        return client.ApiClient(configuration=settings)
    except ssl.SSLError as error:
        raise KubeError(
            0, f"invalid certificates in {kubeconfig or 'the kubeconfig'}: {error.reason}"
        ) from None
    except (config.ConfigException, OSError) as error:
        raise KubeError(0, str(error)) from None
    except yaml.YAMLError, TypeError, KeyError, ValueError, AttributeError:
        # The file is malformed. Omit the library's message, which may quote secrets.
        raise KubeError(0, f"{kubeconfig or '$KUBECONFIG'} is not a valid kubeconfig") from None


async def _api_error(response: aiohttp.ClientResponse) -> KubeError:
    """Build a KubeError from the Status body, falling back to the HTTP reason."""
    reason, message = str(response.reason), ""
    try:
        body = _document(await response.read())
        reason, message = str(body.get("reason") or reason), str(body.get("message") or "")
    except aiohttp.ClientError, TimeoutError, msgspec.MsgspecError:
        pass
    finally:
        response.release()
    wait = response.headers.get("Retry-After", "")
    return KubeError(response.status, reason, float(wait) if wait.isdigit() else None, message)


async def _lines(response: aiohttp.ClientResponse) -> AsyncIterator[bytes]:
    """Yield the lines of a watch stream, which may exceed aiohttp's line buffer."""
    buffer = bytearray()
    try:
        async for chunk in response.content.iter_any():
            buffer += chunk
            *whole, rest = buffer.split(b"\n")
            buffer = bytearray(rest)
            for line in whole:
                if line.strip():
                    yield bytes(line)
            if len(buffer) > _MAX_LINE:
                raise KubeError(0, "watch event is too large")
    except (aiohttp.ClientError, TimeoutError, asyncio.IncompleteReadError) as error:
        raise KubeError(0, type(error).__name__) from None


def _parse_event(line: bytes) -> WatchEvent:
    try:
        event = _document(line)
        verb, document = str(event["type"]), event["object"]
    except msgspec.MsgspecError, KeyError:
        raise KubeError(0, "malformed watch event") from None
    if not isinstance(document, dict):
        raise KubeError(0, "malformed watch event")
    if verb == "ERROR":
        raise KubeError(int(document.get("code") or 0), str(document.get("reason") or "Error"))
    if verb != "BOOKMARK" and not _is_object(document):
        raise KubeError(0, "malformed watch event")
    return WatchEvent(verb, document)


def _object(document: Document) -> Document:
    """Return *document*, or raise KubeError if it is no Kubernetes object.

    A proxy may return 200 with other JSON.
    """
    if not _is_object(document):
        raise KubeError(0, "the response is not a Kubernetes object")
    return document


def _is_object(document: Any) -> bool:
    metadata = document.get("metadata") if isinstance(document, dict) else None
    return isinstance(metadata, dict) and "name" in metadata


def _selector_query(selector: Mapping[str, str] | None, name: str) -> dict[str, str]:
    query = {"fieldSelector": f"metadata.name={name}"} if name else {}
    if selector:
        query["labelSelector"] = ",".join(f"{label}={value}" for label, value in sorted(selector.items()))
    return query
