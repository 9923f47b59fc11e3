"""Read the public side of a cluster's edge.

As in the chart, a ConfigMap and a workload have the gateway's name. The first names the certificate's
file, and the second the Secret that is mounted there.
"""

from __future__ import annotations

import base64
from datetime import datetime
from pathlib import PurePosixPath

import yaml

from grid.admin.status.public_side import add_certificate, add_key_sharing, certificate_paths
from grid.admin.status.snapshot import GatewayView, Snapshot
from grid.kube.api import CONFIG_MAP, DEPLOYMENT, SECRET, STATEFUL_SET, Document, KubeApi, KubeError


async def add_public_side(snapshot: Snapshot, gateway: GatewayView, kube: KubeApi, now: datetime) -> None:
    """Add the findings about the gateway's certificates and keys, or a remark on why there are none."""
    unknown = f"Public certificate of {gateway.name}: not checked"
    try:
        configmap = await kube.get(CONFIG_MAP, gateway.name, gateway.namespace)
        config = yaml.safe_load(configmap["data"]["praxis.yaml"])
        add_key_sharing(snapshot, config)
        for path in map(PurePosixPath, certificate_paths(config)):
            workload = await _workload(gateway, kube)
            name = _mounted_secrets(workload)[path.parent]
            secret = await kube.get(SECRET, name, gateway.namespace)
            pem = base64.b64decode(secret["data"][path.name])
            add_certificate(snapshot, f"in the Secret {gateway.namespace}/{name}", pem, now)
    except KubeError as error:
        snapshot.remarks.append(f"{unknown} ({error})")
    except (LookupError, AttributeError, TypeError, ValueError, RecursionError, yaml.YAMLError):
        snapshot.remarks.append(f"{unknown}, because the gateway is not laid out as in the chart")


async def _workload(gateway: GatewayView, kube: KubeApi) -> Document:
    """Return the gateway's Deployment, or the StatefulSet of one with persistence. Raises KubeError."""
    try:
        return await kube.get(DEPLOYMENT, gateway.name, gateway.namespace)
    except KubeError as error:
        if not error.is_missing:
            raise
    return await kube.get(STATEFUL_SET, gateway.name, gateway.namespace)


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
