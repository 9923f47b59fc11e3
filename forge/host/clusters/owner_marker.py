"""Read and write the ConfigMap kube-system/forge-owner, which names the lab that owns a cluster.

The ConfigMap also holds the cluster's ID, so one request returns both the owner and the ID.
"""

import time
from typing import Any

from forge.errors import OperationFailed
from forge.host.clusters.api import ApiUnreachable, ClusterApi
from forge.host.kube.retry import MIN_ATTEMPTS
from forge.plan.values import Owner
from praxis_frozen import Frozen

NAME = "forge-owner"
_CONFIGMAPS = "/api/v1/namespaces/kube-system/configmaps"


class OwnerMarker(Frozen):
    """The content of the ConfigMap that names a cluster's owner. id: the uid of the kube-system namespace."""

    owner: Owner
    fingerprint: str
    id: str


def read(api: ClusterApi, timeout_s: float = 5.0) -> OwnerMarker | None:
    """Return the content of the ConfigMap kube-system/forge-owner, which names the cluster's owner.

    The result is None if the ConfigMap is missing or names no owner. Raises ApiUnreachable or WrongCluster.
    """
    data = (_get(api, f"{_CONFIGMAPS}/{NAME}", timeout_s) or {}).get("data") or {}
    if not data.get("environment-id"):
        return None
    return OwnerMarker(
        Owner(data.get("environment", ""), data["environment-id"]),
        data.get("fingerprint", ""),
        data.get("cluster-id", ""),
    )


def write(api: ClusterApi, owner: Owner, fingerprint: str) -> str:
    """Write the ConfigMap kube-system/forge-owner, with retries, and return the cluster's ID.

    Raises ApiUnreachable, WrongCluster or OperationFailed.
    """
    for attempt in range(1, MIN_ATTEMPTS):
        try:
            return _write_once(api, owner, fingerprint)
        # The marker is the last step of a creation. Giving up on a transient API error would discard a
        # cluster that is otherwise complete.
        except ApiUnreachable, OperationFailed:
            time.sleep(0.2 * attempt)
    return _write_once(api, owner, fingerprint)


def _write_once(api: ClusterApi, owner: Owner, fingerprint: str) -> str:
    identity = uid(api)
    body = _body(owner, fingerprint, identity)
    status, response = api.post(_CONFIGMAPS, body)
    if status == 409:
        status, response = api.put(f"{_CONFIGMAPS}/{NAME}", body)
    if status not in (200, 201):
        raise OperationFailed(
            "FG0703",
            "cannot write the ownership ConfigMap kube-system/forge-owner",
            why=f"the API server returned {status}: {(response or {}).get('message', '')}",
            hint="run `praxis-forge up` again",
        )
    return identity


def uid(api: ClusterApi) -> str:
    """Return the cluster's ID, which is the uid of its kube-system namespace, or "" until that exists.

    Raises ApiUnreachable, WrongCluster.
    """
    found = _get(api, "/api/v1/namespaces/kube-system")
    return str(found["metadata"]["uid"]) if found else ""


def _get(api: ClusterApi, path: str, timeout_s: float = 5.0) -> Any:
    """GET an object, or return None for a 404.

    Raises WrongCluster for a 401, and ApiUnreachable for any other error status. A booting API server answers
    403, 429 or 5xx. That must not count as absent, because a cluster that seems to have no owner ConfigMap is
    replaced.
    """
    status, found = api.get(path, timeout_s)
    if status not in (200, 404):
        raise ApiUnreachable(f"HTTP {status}")
    return found if status == 200 else None


def _body(owner: Owner, fingerprint: str, identity: str) -> dict[str, Any]:
    return {
        "apiVersion": "v1",
        "kind": "ConfigMap",
        "metadata": {
            "name": NAME,
            "namespace": "kube-system",
            "labels": {
                "dev.praxis.forge/managed": "true",
                "dev.praxis.forge/environment-id": owner.environment_id,
            },
        },
        "data": {
            "environment": owner.environment,
            "environment-id": owner.environment_id,
            "fingerprint": fingerprint,
            "cluster-id": identity,
        },
    }
