"""Help a restarted KIND or embedded cluster recover, and check that its pods are really back.

The status that the cluster stored before the restart cannot be trusted.
"""

from collections.abc import Mapping
from typing import Final

from forge.host.clusters.api import ApiUnreachable, ClusterApi
from forge.host.clusters.kind import recovery
from forge.plan.objects import Object

LEASES: Final = "/apis/coordination.k8s.io/v1"


def pending_pods(api: ClusterApi, started: Mapping[str, float]) -> str:
    """Describe what a restarted cluster is still waiting for, or return "" if all of its pods are back.

    That is its API server, a controller, a pod that is not ready again, or a pod that its Service does not
    list as ready. *started* maps each node's name to the Unix time of its start. Raises ApiUnreachable or
    WrongCluster.
    """
    leases, pods = list_items(api, f"{LEASES}/leases"), list_items(api, "/api/v1/pods")
    # A Lease can be released well before the API reports ready. The controller manager exits once if that
    # takes long, and leaves another stale Lease. So each poll releases them.
    for lease in recovery.stale_leases(started, leases, pods):
        _release(api, lease)
    if api.get("/readyz")[0] != 200:
        return "its API to become ready"
    if missing := recovery.pending(started, pods, leases):
        return missing
    return recovery.pending_endpoints(pods, list_items(api, "/apis/discovery.k8s.io/v1/endpointslices"))


def _release(api: ClusterApi, lease: Object) -> None:
    """Release a Lease whose holder has ended, so that its successor need not wait 15 s or more.

    If the Lease was renewed meanwhile, the API rejects the update with a conflict.
    """
    path = "{}/namespaces/{namespace}/leases/{name}".format(LEASES, **lease["metadata"])
    api.put(path, {**lease, "spec": {**lease["spec"], "holderIdentity": ""}})


def list_items(api: ClusterApi, path: str) -> list[Object]:
    status, body = api.get(path)
    if status != 200:
        raise ApiUnreachable(f"HTTP {status}")
    return list(body["items"] or ())
