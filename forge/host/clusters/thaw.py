"""Wait for a cluster to recover after a fault has frozen all of its processes and then resumed them.

Its API serves what it stored before the freeze, so everything looks fine at first. But after a long freeze
the leases have expired, and the controller manager may mark the nodes and their pods unready until the
kubelets report again. So a cluster has recovered only once those leases are fresh and everything is still
ready.
"""

import time
from collections.abc import Callable
from typing import Final

from forge.errors import Unhealthy
from forge.host.clusters import readiness
from forge.host.clusters.api import ClusterApi
from forge.host.clusters.kind import recovery
from forge.host.clusters.restart import LEASES, list_items
from forge.plan.interfaces.progress import Cancel, Progress

type IsPending = Callable[[str, int], bool]
"""A function that returns whether a load-balancer address and port still refuse connections."""

_RECOVER_S: Final = 180.0
_POLL_S: Final = 0.3


def wait(
    api: ClusterApi, name: str, since: float, is_pending: IsPending, progress: Progress, cancel: Cancel
) -> None:
    """Wait until a cluster that was frozen at the Unix time *since* has recovered.

    Raises Unhealthy FG0703 on timeout, or Interrupted.
    """
    was_fine = False

    def pending() -> str:
        nonlocal was_fine
        # A controller acts just after it renews its lease, and may then still mark nodes unready. So the
        # cluster has to look fine in two consecutive polls.
        is_confirmed = was_fine
        was_fine = False  # in case the API does not answer
        missing = _pending(api, since, is_pending if is_confirmed else None)
        was_fine = not missing
        return missing or ("" if is_confirmed else "its controllers")

    if missing := readiness.await_cluster(name, pending, _RECOVER_S, progress, cancel, _POLL_S):
        raise Unhealthy(
            "FG0703",
            f"cluster {name!r} runs again, but has not recovered in {_RECOVER_S:.0f} s",
            why=f"still waiting for {missing}",
            hint=f"inspect it: praxis-forge cluster kubectl {name} -- get nodes,pods -A",
            changed=True,
        )


def _pending(api: ClusterApi, since: float, is_pending: IsPending | None) -> str:
    if lapsed := recovery.lapsed_lease(list_items(api, f"{LEASES}/leases"), time.time()):
        return lapsed
    pods = list_items(api, "/api/v1/pods")
    if unready := recovery.unready_since([*list_items(api, "/api/v1/nodes"), *pods], since):
        return unready
    slices = list_items(api, "/apis/discovery.k8s.io/v1/endpointslices")
    services = list_items(api, "/api/v1/services") if is_pending else []
    if unlisted := recovery.pending_endpoints(pods, slices):
        return unlisted
    for address, port in recovery.load_balancer_ports(services, recovery.ready_pods(pods)):
        if is_pending is not None and is_pending(address, port):
            return f"load balancer address {address}:{port} to accept connections"
    return ""
