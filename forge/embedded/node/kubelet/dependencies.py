"""Dependencies shared by all pod workers: supervisor, API client, clock and directories."""

import json
from collections.abc import Mapping
from dataclasses import dataclass, field
from pathlib import Path
from urllib.parse import urlsplit

from forge import atomic
from forge.embedded.api.auth import reviews
from forge.embedded.api.auth.tokens import ISSUER, TokenSigner
from forge.embedded.api.cluster import Cluster
from forge.embedded.api.machinery.values import Json
from forge.embedded.api.status import ApiError
from forge.embedded.node.kubelet import addresses
from forge.embedded.node.objects import (
    CONFIG_MAPS,
    PODS,
    SECRETS,
    ObjectClient,
    name_of,
    namespace_of,
    uid_of,
)
from forge.embedded.node.recorder import EventRecorder
from forge.embedded.node.runtime.images import ImageMap
from forge.embedded.process.supervisor import Supervisor
from praxis_frozen import Frozen

ACCESS_PATH = "/var/run/secrets/kubernetes.io/serviceaccount"
_STORAGE = {"configMap": CONFIG_MAPS, "secret": SECRETS}


@dataclass(slots=True)
class KubeletDependencies:
    """The node's shared services and configuration.

    node: the node name.
    base: the environment variables that every container starts with.
    url: the API server's URL.
    pod_ips: allocated addresses by pod UID.
    """

    cluster: Cluster
    objects: ObjectClient
    recorder: EventRecorder
    supervisor: Supervisor
    images: ImageMap
    signer: TokenSigner
    folder: Path
    node: str
    cidr: str
    base: Mapping[str, str]
    capacity: Json
    url: str
    pod_ips: dict[str, str] = field(default_factory=dict)
    _last: str = ""

    @property
    def address(self) -> str:
        return addresses.node_address(self.cidr, urlsplit(self.url).hostname or "")

    def now(self) -> float:
        """Return the current time in Unix seconds."""
        return self.cluster.clock().timestamp()

    def lease(self, pod: Json) -> str | None:
        """Return the pod's IP address, allocating one if needed, or None if the pod CIDR is full."""
        if pod["spec"].get("hostNetwork"):
            return self.address
        uid = uid_of(pod)
        had = (pod.get("status") or {}).get("podIP")
        if uid not in self.pod_ips:
            taken = set(self.pod_ips.values())
            # After a restart of the cluster daemon, a pod gets back the address that its status already
            # shows.
            address = had if had and had not in taken else None
            address = address or addresses.next_address(self.cidr, taken, self._last)
            if address is None:
                return None
            self.pod_ips[uid] = self._last = address
        return self.pod_ips[uid]

    def lookup(self, namespace: str) -> ConfigLookup:
        return ConfigLookup(self.objects, namespace)

    def pod(self, name: str, namespace: str) -> Json | None:
        return self.objects.get(PODS, name, namespace)

    def token(self, pod: Json, audience: str, lifetime_s: int) -> str:
        """Issue a service account token bound to the pod, or return "" if the API refuses.

        It refuses if the account or pod is missing, or the lifetime is under ten minutes.
        """
        bound = {"kind": "Pod", "apiVersion": "v1", "name": name_of(pod), "uid": uid_of(pod)}
        spec = {"audiences": [audience or ISSUER], "expirationSeconds": lifetime_s, "boundObjectRef": bound}
        account = pod["spec"].get("serviceAccountName") or "default"
        try:
            response = reviews.request_token(
                self.cluster, self.signer, namespace_of(pod), account, {"spec": spec}
            )
        except ApiError:
            return ""
        return str(response["status"]["token"])

    def pod_folder(self, uid: str) -> Path:
        return self.folder / "pods" / uid


class ConfigLookup(Frozen):
    """Look up ConfigMaps and Secrets in one namespace."""

    objects: ObjectClient
    namespace: str

    def __call__(self, kind: str, name: str) -> Json | None:
        return self.objects.get(_STORAGE[kind], name, self.namespace)


def kubeconfig(url: str, namespace: str, access: str) -> str:
    """Return a kubeconfig for a pod, which uses the token and CA in the folder *access*.

    Pods need one because in-cluster configuration reads a fixed path that only containers have.
    """
    cluster = {"server": url, "certificate-authority": f"{access}/ca.crt"}
    context = {"cluster": "embedded", "user": "pod", "namespace": namespace}
    document = {
        "apiVersion": "v1",
        "kind": "Config",
        "clusters": [{"name": "embedded", "cluster": cluster}],
        "users": [{"name": "pod", "user": {"tokenFile": f"{access}/token"}}],
        "contexts": [{"name": "pod", "context": context}],
        "current-context": "pod",
    }
    return json.dumps(document, indent=1)


def write_private(location: Path, text: str) -> None:
    """Atomically write *text* to a file that only its owner can read, creating the parent folders."""
    location.parent.mkdir(parents=True, exist_ok=True)
    atomic.write(location, text.encode(), sync=False)
