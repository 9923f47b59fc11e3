"""KubeApi implemented with the `kubernetes` package's kubeconfig, authentication and HTTP transport.

Objects stay plain dicts, because the generated models cost a second of start-up and tens of megabytes.
"""

from __future__ import annotations

import asyncio
import os
import ssl
from collections.abc import AsyncIterator, Mapping
from typing import Any

import aiohttp
import msgspec
import yaml
from kubernetes.aio import client, config

from grid.kube.port import FIELD_MANAGER, Change, Document, Kind, KubeFault, Listed

# Unlike `json`, msgspec shares repeated keys between documents, which saves memory.
_document = msgspec.json.Decoder(dict[str, Any]).decode
DEADLINE_S = 10.0
# The server ends a watch after WATCH_S. A stream that is silent for QUIET_S longer counts as broken.
WATCH_S = 60
QUIET_S = 10.0
# Limit for one watch event. etcd limits an object to 1.5 MiB.
_MAX_LINE = 4 * 1024 * 1024
_PAGE = 500
_JSON = "application/json"
_APPLY = "application/apply-patch+yaml"


class Client:
    """A connection to one API server. Call `close` when done."""

    def __init__(self, api: Any) -> None:
        self._api = api

    async def close(self) -> None:
        await self._api.close()

    async def get(self, kind: Kind, name: str, namespace: str = "") -> Document:
        return _object(await self._call("GET", kind.path(namespace, name)))

    async def list(
        self, kind: Kind, namespace: str = "", selector: Mapping[str, str] | None = None
    ) -> Listed:
        items: list[Document] = []
        token = ""
        while True:
            query = {**_selected(selector), "limit": str(_PAGE), **({"continue": token} if token else {})}
            page = await self._call("GET", kind.path(namespace), query)
            metadata = page.get("metadata") or {}
            if "items" not in page or not metadata.get("resourceVersion"):
                raise KubeFault(0, "the response is not a Kubernetes list")
            items += page["items"] or ()
            token = metadata.get("continue") or ""
            if not token:
                if not all(map(_is_object, items)):
                    raise KubeFault(0, "the response is not a Kubernetes list")
                return Listed(tuple(items), str(metadata["resourceVersion"]))

    async def watch(
        self,
        kind: Kind,
        resource_version: str,
        namespace: str = "",
        selector: Mapping[str, str] | None = None,
        name: str = "",
    ) -> AsyncIterator[Change]:
        query = {
            **_selected(selector),
            "watch": "true",
            "allowWatchBookmarks": "true",
            "resourceVersion": resource_version,
            "timeoutSeconds": str(WATCH_S),
            **({"fieldSelector": f"metadata.name={name}"} if name else {}),
        }
        limits = aiohttp.ClientTimeout(total=None, sock_connect=DEADLINE_S, sock_read=WATCH_S + QUIET_S)
        response = await self._open("GET", kind.path(namespace), query, limits=limits)
        try:
            async for line in _lines(response):
                yield _change(line)
        finally:
            response.close()

    async def apply(self, kind: Kind, document: Document, subresource: str = "") -> Document:
        metadata = document["metadata"]
        whole = {"apiVersion": kind.api_version, "kind": kind.name, **document}
        query = {"fieldManager": FIELD_MANAGER, "force": "true"}
        path = kind.path(metadata.get("namespace", ""), metadata["name"], subresource)
        return _object(await self._call("PATCH", path, query, whole, _APPLY))

    async def create(self, kind: Kind, document: Document) -> Document:
        whole = {"apiVersion": kind.api_version, "kind": kind.name, **document}
        path = kind.path(document["metadata"].get("namespace", ""))
        return _object(await self._call("POST", path, {"fieldManager": FIELD_MANAGER}, whole))

    async def replace(self, kind: Kind, document: Document) -> Document:
        metadata = document["metadata"]
        whole = {"apiVersion": kind.api_version, "kind": kind.name, **document}
        path = kind.path(metadata.get("namespace", ""), metadata["name"])
        return _object(await self._call("PUT", path, {"fieldManager": FIELD_MANAGER}, whole))

    async def delete(self, kind: Kind, name: str, namespace: str = "") -> None:
        try:
            await self._call("DELETE", kind.path(namespace, name))
        except KubeFault as fault:
            if not fault.is_missing:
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
        except (aiohttp.ClientError, TimeoutError, msgspec.MsgspecError) as fault:
            raise KubeFault(0, type(fault).__name__) from None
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
        headers = {"Accept": _JSON, "Content-Type": content_type}
        made = await self._api.param_serialize(
            method,
            path,
            query_params=list(query.items()),
            header_params=headers,
            body=body,
            auth_settings=["BearerToken"],
        )
        try:
            answer = await self._api.rest_client.request(*made[:3], body=made[3], _request_timeout=limits)
        except client.ApiException as fault:
            raise KubeFault(int(fault.status or 0), str(fault.reason)) from None
        except (aiohttp.ClientError, TimeoutError, OSError) as fault:
            raise KubeFault(0, type(fault).__name__) from None
        response: aiohttp.ClientResponse = answer.response
        if response.status >= 400:
            raise await _refused(response)
        return response


async def connect(context: str = "", kubeconfig: str = "") -> Client:
    """Connect with a kubeconfig or context, or else the Pod's service account.

    Raises KubeError if the configuration is missing or invalid.
    """
    settings = client.Configuration()
    settings.retries = None  # callers do their own backoff
    try:
        if context or kubeconfig:
            await config.load_kube_config(kubeconfig or None, context or None, client_configuration=settings)
        elif "KUBERNETES_SERVICE_HOST" in os.environ:
            config.load_incluster_config(settings)
        else:
            raise KubeFault(0, "not running in a Pod: pass --kubeconfig or --context")
        return Client(client.ApiClient(configuration=settings))
    except ssl.SSLError as fault:
        raise KubeFault(
            0, f"invalid certificates in {kubeconfig or 'the kubeconfig'}: {fault.reason}"
        ) from None
    except (config.ConfigException, OSError) as fault:
        raise KubeFault(0, str(fault)) from None
    except (yaml.YAMLError, TypeError, KeyError, ValueError, AttributeError):
        # The file is malformed. Omit the library's message, which may quote secrets.
        raise KubeFault(0, f"{kubeconfig or '$KUBECONFIG'} is not a valid kubeconfig") from None


async def _refused(response: aiohttp.ClientResponse) -> KubeFault:
    """Build a KubeError from the Status body, falling back to the HTTP reason."""
    reason, message = str(response.reason), ""
    try:
        body = _document(await response.read())
        reason, message = str(body.get("reason") or reason), str(body.get("message") or "")
    except (aiohttp.ClientError, TimeoutError, msgspec.MsgspecError):
        pass
    finally:
        response.release()
    wait = response.headers.get("Retry-After", "")
    return KubeFault(response.status, reason, float(wait) if wait.isdigit() else None, message)


async def _lines(response: aiohttp.ClientResponse) -> AsyncIterator[bytes]:
    """Yield the lines of a watch stream, which may exceed aiohttp's line buffer."""
    held = bytearray()
    try:
        async for chunk in response.content.iter_any():
            held += chunk
            *whole, rest = held.split(b"\n")
            held = bytearray(rest)
            for line in whole:
                if line.strip():
                    yield bytes(line)
            if len(held) > _MAX_LINE:
                raise KubeFault(0, "watch event is too large")
    except (aiohttp.ClientError, TimeoutError, asyncio.IncompleteReadError) as fault:
        raise KubeFault(0, type(fault).__name__) from None


def _change(line: bytes) -> Change:
    try:
        event = _document(line)
        verb, document = str(event["type"]), event["object"]
    except (msgspec.MsgspecError, KeyError):
        raise KubeFault(0, "malformed watch event") from None
    if not isinstance(document, dict):
        raise KubeFault(0, "malformed watch event")
    if verb == "ERROR":
        raise KubeFault(int(document.get("code") or 0), str(document.get("reason") or "Error"))
    if verb != "BOOKMARK" and not _is_object(document):
        raise KubeFault(0, "malformed watch event")
    return Change(verb, document)


def _object(document: Document) -> Document:
    """Check that *document* is a Kubernetes object, since a proxy may return 200 with other JSON."""
    if not _is_object(document):
        raise KubeFault(0, "the response is not a Kubernetes object")
    return document


def _is_object(document: Any) -> bool:
    metadata = document.get("metadata") if isinstance(document, dict) else None
    return isinstance(metadata, dict) and "name" in metadata


def _selected(selector: Mapping[str, str] | None) -> dict[str, str]:
    if not selector:
        return {}
    return {"labelSelector": ",".join(f"{label}={value}" for label, value in sorted(selector.items()))}
