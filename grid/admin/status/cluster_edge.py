"""Inspect the pods, public certificates and API key sharing of a gateway on Kubernetes.

As in the chart, a ConfigMap and a workload have the gateway's name. The ConfigMap gives the path of the
certificate, and the workload gives the Secret that is mounted there.
"""

import base64
from dataclasses import dataclass, field, replace
from datetime import datetime
from pathlib import PurePosixPath

import yaml

from grid.admin.status.public_side import add_certificate, add_key_sharing, certificate_paths
from grid.admin.status.snapshot import GatewayView, Snapshot
from grid.crd.gateway_report import GatewayReport
from grid.kube.api import CONFIG_MAP, DEPLOYMENT, SECRET, STATEFUL_SET, Document, KubeApi, KubeError


@dataclass(slots=True)
class _Workloads:
    """A gateway's Deployment and StatefulSet. Both exist during a switch to persistence.

    Attributes:
        by_kind: The workloads that could be read.
        refusal: The error for a workload that the user may not read.
    """

    by_kind: dict[str, Document] = field(default_factory=dict)
    refusal: KubeError | None = None

    def first(self) -> Document:
        """Return the first workload that could be read. Raises KubeError or LookupError if there is none."""
        if not self.by_kind:
            raise self.refusal or LookupError
        return next(iter(self.by_kind.values()))


async def inspect_gateway(
    snapshot: Snapshot, gateway: GatewayView, kube: KubeApi, now: datetime
) -> GatewayView:
    """Check a gateway's certificates, keys and pods, and return its updated view.

    The findings about certificates and keys are added to *snapshot*. Raises KubeError.
    """
    workloads = await _read_workloads(gateway, kube)
    await _add_public_side(snapshot, gateway, workloads, kube, now)
    return _with_pods(gateway, workloads)


async def _read_workloads(gateway: GatewayView, kube: KubeApi) -> _Workloads:
    workloads = _Workloads()
    for kind in (DEPLOYMENT, STATEFUL_SET):
        try:
            workloads.by_kind[kind.name] = await kube.get(kind, gateway.name, gateway.namespace)
        except KubeError as error:
            if error.is_forbidden:
                workloads.refusal = error
            elif not error.is_missing:
                raise
    return workloads


def _with_pods(gateway: GatewayView, workloads: _Workloads) -> GatewayView:
    """Mark *gateway* as not running if it has no status report and none of its pods is ready.

    Returns the updated view. If neither a Deployment nor a StatefulSet could be read, *gateway* is returned
    unchanged.
    """
    if gateway.report is not None:
        return gateway
    why = ""
    for kind, workload in workloads.by_kind.items():
        if workload.get("status", {}).get("readyReplicas"):
            return gateway
        why = f"the {kind} {gateway.namespace}/{gateway.name} has no ready pod"
    return replace(gateway, report=GatewayReport(answers=False), if_silent=why) if why else gateway


async def _add_public_side(
    snapshot: Snapshot, gateway: GatewayView, workloads: _Workloads, kube: KubeApi, now: datetime
) -> None:
    """Check a gateway's public TLS certificates and API key sharing, and add the findings to *snapshot*.

    If the gateway's ConfigMap or Secret cannot be read, a remark says that the certificate was not checked.
    """
    unknown = f"Public certificate of {gateway.name}: not checked"
    try:
        configmap = await kube.get(CONFIG_MAP, gateway.name, gateway.namespace)
        config = yaml.safe_load(configmap["data"]["praxis.yaml"])
        add_key_sharing(snapshot, config)
        for path in map(PurePosixPath, certificate_paths(config)):
            name = _mounted_secrets(workloads.first())[path.parent]
            secret = await kube.get(SECRET, name, gateway.namespace)
            pem = base64.b64decode(secret["data"][path.name])
            add_certificate(snapshot, f"in the Secret {gateway.namespace}/{name}", pem, now)
    except KubeError as error:
        snapshot.remarks.append(f"{unknown} ({error})")
    except LookupError, AttributeError, TypeError, ValueError, RecursionError, yaml.YAMLError:
        snapshot.remarks.append(f"{unknown}, because the gateway is not laid out as in the chart")


def _mounted_secrets(workload: Document) -> dict[PurePosixPath, str]:
    """Return the names of the Secrets by the folder in which each is mounted."""
    pod = workload["spec"]["template"]["spec"]
    secrets = {each["name"]: each["secret"]["secretName"] for each in pod["volumes"] if "secret" in each}
    found = {}
    for container in pod["containers"]:
        for mount in container.get("volumeMounts", ()):
            if mount["name"] in secrets:
                found[PurePosixPath(mount["mountPath"])] = secrets[mount["name"]]
    return found
