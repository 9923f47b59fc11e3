"""Have the kubelet probe a new cluster's CoreDNS every second.

A CoreDNS pod gets no queries until its readiness probe has passed. With kubeadm's period of 10 s, names do
not resolve for that long after each start of the cluster. kubeadm applies the patch itself, because a later
edit of the Deployment would replace its pods. Before version 1.31, it ignores the file.
"""

import json
from contextlib import suppress

from forge.errors import ForgeError
from forge.host.engine import Engine
from forge.plan.interfaces.progress import Cancel

_FOLDER = "/kind"
"""kubeadm fails if its folder of patches is missing. Every node has this one. Other files are ignored."""
KUBEADM_PATCH = f"kind: InitConfiguration\npatches: {{directory: {_FOLDER}}}\n"
_PROBE = {"periodSeconds": 1, "failureThreshold": 30}  # a pod still becomes unready after 30 s of failures
_WRITE = f'cd {_FOLDER} && printf %s "$0" >partial && mv partial corednsdeployment+strategic.json'


def write_patch(engine: Engine, cluster: str, cancel: Cancel) -> None:
    """Put the patch on the node that will run `kubeadm init`. A late or failed write costs only time."""
    containers = [{"name": "coredns", "readinessProbe": _PROBE}]
    patch = json.dumps({"spec": {"template": {"spec": {"containers": containers}}}})
    with suppress(ForgeError):
        engine.exec(f"{cluster}-control-plane", ("sh", "-c", _WRITE, patch), cancel=cancel)
