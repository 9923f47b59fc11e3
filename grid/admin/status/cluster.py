"""Read the snapshot of a site from its Kubernetes API."""

import os
from datetime import datetime, timedelta
from http import HTTPStatus
from pathlib import Path

from grid.admin.folder import AdminError
from grid.admin.status.cluster_edge import inspect_gateway
from grid.admin.status.snapshot import GatewayView, Snapshot
from grid.contract.names import OPERATOR_LEASE
from grid.kube.api import (
    CONFIG_MAP,
    GRID_NETWORK,
    GRID_SITE,
    INFERENCE_PROVIDER,
    LEASE,
    SERVICE,
    KubeApi,
    KubeError,
)
from grid.kube.client import connect
from grid.mesh.local_site import service_address

_CLOCK_SKEW_S = 15


async def read_cluster(context: str, kubeconfig: str, namespace: str, now: datetime) -> Snapshot:
    """Read a site's snapshot from its cluster, which is found as kubectl does. Raises AdminError."""
    kubeconfig = kubeconfig or os.environ.get("KUBECONFIG", "") or _default_kubeconfig()
    if not (kubeconfig or context or "KUBERNETES_SERVICE_HOST" in os.environ):
        raise AdminError("found neither a machine's site nor a kubeconfig; pass --dir or --kubeconfig")
    snapshot = Snapshot(f"Seen from the cluster {context}" if context else "Seen from the current cluster")
    try:
        kube = await connect(context, kubeconfig)
        try:
            await _fill(snapshot, kube, namespace, now)
        finally:
            await kube.close()
    except KubeError as error:
        is_absent = error.status == HTTPStatus.NOT_FOUND
        why = "it lacks Grid's CRDs" if is_absent else str(error)
        raise AdminError(
            f"cannot read the cluster: {why}; check --context, or pass --dir for a machine"
        ) from None
    return snapshot


def _default_kubeconfig() -> str:
    path = Path(os.environ.get("HOME", "/"), ".kube", "config")
    return str(path) if os.access(path, os.R_OK) else ""


async def _fill(snapshot: Snapshot, kube: KubeApi, namespace: str, now: datetime) -> None:
    lists = {kind: await kube.list(kind) for kind in (GRID_NETWORK, GRID_SITE, INFERENCE_PROVIDER)}
    # Without a running operator, the statuses in the cluster may be outdated, so none of them is shown.
    if not await _has_leader(kube, namespace, now):
        snapshot.problems.append(
            f"the operator is not running: nothing renews the Lease {namespace}/{OPERATOR_LEASE}; "
            "check its pods and --namespace"
        )
        return
    for kind, listed in lists.items():
        for document in listed.items:
            snapshot.add(kind.plural, document)
    if not snapshot.networks:
        snapshot.problems.append("the cluster has no valid GridNetwork")
    for status in snapshot.overlay_statuses():
        try:
            snapshot.add_gateway(status, await kube.get(CONFIG_MAP, status.config_map_name, status.namespace))
        except KubeError as error:
            snapshot.problems.append(f"cannot read the overlay of {status.gateway_name}: {error}")
    snapshot.gateways = [await inspect_gateway(snapshot, gateway, kube, now) for gateway in snapshot.gateways]
    for gateway in snapshot.gateways:
        snapshot.edge_url = snapshot.edge_url or await _public_url(gateway, kube)


async def _public_url(gateway: GatewayView, kube: KubeApi) -> str:
    """Return the https URL of the Service that has the gateway's name, as in the Helm charts.

    Returns "" if the Service is missing, may not be read, or has no external address.
    """
    try:
        service = await kube.get(SERVICE, gateway.name, gateway.namespace)
    except KubeError as error:
        if error.is_missing or error.is_forbidden:
            return ""
        raise
    ports = service.get("spec", {}).get("ports")
    address = service_address(service, ports[0]["port"]) if ports else ""
    return f"https://{address}" if address else ""


async def _has_leader(kube: KubeApi, namespace: str, now: datetime) -> bool:
    try:
        lease = (await kube.get(LEASE, OPERATOR_LEASE, namespace)).get("spec", {})
    except KubeError as error:
        if error.status == HTTPStatus.NOT_FOUND:
            return False
        raise
    if not lease.get("holderIdentity") or not lease.get("renewTime"):
        return False
    valid_for = timedelta(seconds=lease.get("leaseDurationSeconds", 0) + _CLOCK_SKEW_S)
    return now < datetime.fromisoformat(lease["renewTime"]) + valid_for
