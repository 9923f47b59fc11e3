"""Help a restarted KIND or embedded cluster recover, and check that its pods are really back.

The status that the cluster stored before the restart cannot be trusted.
"""

from collections.abc import Mapping
from typing import Final

from forge.host.clusters.api import ApiUnreachable, ClusterApi, WrongCluster
from forge.host.clusters.kind import recovery
from forge.plan.objects import Object

LEASES: Final = "/apis/coordination.k8s.io/v1"


def release_stale_leases(api: ClusterApi, started: Mapping[str, float]) -> bool:
    """Release the Leases held by processes that ended when their node restarted.

    Their successors would otherwise wait 15 s or more. *started* maps each node's name to the Unix time of
    its start. A Lease that was renewed meanwhile stays as it is, because the API rejects the update with a
    conflict.

    Returns whether the API answered.
    """
    try:
        leases, pods = list_items(api, f"{LEASES}/leases"), list_items(api, "/api/v1/pods")
        for lease in recovery.stale_leases(started, leases, pods):
            path = "{}/namespaces/{namespace}/leases/{name}".format(LEASES, **lease["metadata"])
            api.put(path, {**lease, "spec": {**lease["spec"], "holderIdentity": ""}})
    except ApiUnreachable, WrongCluster:
        return False
    return True


def pending_pods(api: ClusterApi, started: Mapping[str, float]) -> str:
    """Describe what a restarted cluster's pods are still waiting for, or return "" if they are all back.

    That is a pod that is not ready again, a pod that its Service does not list as ready, or an API server
    that does not answer. *started* maps each node's name to the Unix time of its start.
    """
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
