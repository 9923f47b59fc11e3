"""Read and change objects in a lab cluster with the `kubernetes` client, without retries."""

import json
from collections.abc import Mapping
from typing import Any
from urllib.parse import urlencode

from kubernetes.client import ApiClient
from urllib3.exceptions import HTTPError

_TIMEOUT_S = 10.0

type Object = dict[str, Any]
GRID = "/apis/grid.praxis-proxy.io/v1alpha1"
CORE = "/api/v1/namespaces/grid-system"
APPS = "/apis/apps/v1/namespaces/grid-system"
POLICIES = "/apis/networking.k8s.io/v1/namespaces/grid-system/networkpolicies"
LEASE = "/apis/coordination.k8s.io/v1/namespaces/grid-system/leases/grid-operator"


class KubeRequestFailed(Exception):
    """The API server returned an error or did not respond."""


class ClusterClient:
    """Thread-safe client for one cluster. Objects are plain JSON, addressed by API path."""

    def __init__(self, cluster: str, client: ApiClient) -> None:
        self.cluster = cluster
        self._client = client

    def get(self, path: str) -> Object | None:
        """Return the object, or None if it does not exist."""
        body = self._request("GET", path, missing_ok=True)
        return dict(json.loads(body)) if body else None

    def items(self, path: str, selector: str = "") -> list[Object]:
        query = f"?{urlencode({'labelSelector': selector})}" if selector else ""
        found = self.get(path + query)
        return list(found["items"]) if found is not None else []

    def create(self, path: str, manifest: Object) -> Object:
        return dict(json.loads(self._request("POST", path, manifest)))

    def merge(self, path: str, change: Mapping[str, Any]) -> Object:
        """Apply a JSON merge patch."""
        return dict(json.loads(self._request("PATCH", path, change)))

    def delete(self, path: str, *, grace_s: int | None = None) -> None:
        options = None if grace_s is None else {"gracePeriodSeconds": grace_s}
        self._request("DELETE", path, options, missing_ok=True)

    def log(self, pod: str, *, since_s: int = 3600) -> list[str]:
        """Return a pod's log lines; none if they are unavailable."""
        try:
            body = self._request("GET", f"{CORE}/pods/{pod}/log?sinceSeconds={since_s}")
        except KubeRequestFailed:
            return []
        return body.decode("utf-8", "replace").splitlines()

    def read(self, path: str) -> bytes:
        """GET a path whose response is not JSON."""
        return self._request("GET", path)

    def pods(self, selector: str) -> list[Object]:
        return self.items(f"{CORE}/pods", selector)

    def _request(self, method: str, path: str, body: Any = None, *, missing_ok: bool = False) -> bytes:
        headers = {
            "Content-Type": "application/merge-patch+json" if method == "PATCH" else "application/json"
        }
        settings = self._client.configuration
        for auth in settings.auth_settings().values():
            headers[auth["key"]] = auth["value"]
        try:
            response = self._client.rest_client.pool_manager.request(
                method,
                settings.host + path,
                headers=self._client.default_headers | headers,
                json=body,
                timeout=_TIMEOUT_S,
            )
            data: bytes = response.data
        except HTTPError as error:
            raise KubeRequestFailed(f"{method} {path}: {error}") from error
        if response.status == 404 and missing_ok:
            return b""
        if not 200 <= response.status < 300:
            raise KubeRequestFailed(f"{method} {path}: {response.status} {data[:300]!r}")
        return data
