"""Help a restarted cluster back, and see through the status that it stored before. For KIND and embedded."""

from __future__ import annotations

from collections.abc import Mapping
from typing import Final

from forge.host.clusters.api import ApiUnreachable, ClusterApi, WrongCluster
from forge.host.clusters.kind import recovery
from forge.plan.objects import Object

LEASES: Final = "/apis/coordination.k8s.io/v1"


def release_stale_leases(api: ClusterApi, started: Mapping[str, float]) -> bool:
    """Free the leases of processes that ended with their node, which successors would wait 15 s or more for.

    started: node name -> Unix time of its start. A lease that was renewed meanwhile fails to update.
    Returns whether the API answered.
    """
    try:
        leases, pods = list_items(api, f"{LEASES}/leases"), list_items(api, "/api/v1/pods")
        for lease in recovery.stale_leases(started, leases, pods):
            path = "{}/namespaces/{namespace}/leases/{name}".format(LEASES, **lease["metadata"])
            api.put(path, {**lease, "spec": {**lease["spec"], "holderIdentity": ""}})
    except (ApiUnreachable, WrongCluster):
        return False
    return True


def pending_pods(api: ClusterApi, started: Mapping[str, float]) -> str:
    """Name a pod that is not back yet, or not in its Service; empty when all are."""
    try:
        pods = list_items(api, "/api/v1/pods")
        slices = list_items(api, "/apis/discovery.k8s.io/v1/endpointslices")
    except (ApiUnreachable, WrongCluster) as error:
        return f"its API to answer ({error})"
    return recovery.pending(started, pods, None) or recovery.pending_endpoints(pods, slices)


def list_items(api: ClusterApi, path: str) -> list[Object]:
    status, body = api.get(path)
    if status != 200:
        raise ApiUnreachable(f"HTTP {status}")
    return list(body["items"] or ())
