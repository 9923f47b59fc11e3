"""Label a pod's containers in logs, select them by name, and distinguish crashes from other exits."""

from collections.abc import Collection
from datetime import datetime
from fnmatch import fnmatchcase
from itertools import product

from forge.plan.interfaces.kube import LogQuery
from forge.plan.objects import Object
from forge.stack.pods import in_place
from praxis_frozen import Frozen

SYSTEM_NAMESPACES = ("kube-system", "local-path-storage", "metallb-system")
WITH_PODS = ("Deployment", "StatefulSet", "DaemonSet", "ReplicaSet", "Job", "CronJob", "Pod")


class ContainerExit(Frozen):
    """One exit of a pod's container.

    Attributes:
        at: When the container exited, in Unix seconds.
        run: The container's restart count at that time.
    """

    at: float
    run: int
    summary: str


class PodContainer(Frozen):
    """A container or init container, with its entry in the pod's status."""

    cluster: str
    pod: Object
    status: Object

    @property
    def id(self) -> tuple[str, str]:
        return self.pod["metadata"]["uid"], self.status["name"]

    @property
    def label(self) -> str:
        """The container's name in logs, such as `east/web-0`: its cluster and pod.

        For any container but the pod's first, the container's own name is appended.
        """
        label = f"{self.cluster}/{self.pod['metadata']['name']}"
        is_first = self.status["name"] == self.pod["spec"]["containers"][0]["name"]
        return label if is_first else f"{label}/{self.status['name']}"

    @property
    def log(self) -> LogQuery:
        return LogQuery(self.pod["metadata"]["namespace"], self.pod["metadata"]["name"], self.status["name"])

    @property
    def restarts(self) -> int:
        return int(self.status.get("restartCount") or 0)

    @property
    def is_running(self) -> bool:
        return "running" in (self.status.get("state") or {})

    @property
    def has_run(self) -> bool:
        return self.is_running or bool(self._termination)

    @property
    def _termination(self) -> Object:
        for state in (self.status.get("state"), self.status.get("lastState")):
            if state and state.get("terminated"):
                return dict(state["terminated"])
        return {}

    def last_crash(self) -> ContainerExit | None:
        """Return the container's last exit if it was a crash, and otherwise None.

        An exit is no crash if it was caused by an image update, the pod's deletion or a restart of the node.
        An exit with code 0 is a crash only for a main container of a pod with `restartPolicy: Always`.
        """
        ended = self._termination
        if not ended.get("finishedAt") or self.pod["metadata"].get("deletionTimestamp"):
            return None
        runs_since = 1 if self.is_running else 0
        if in_place.crashes(self.pod, self.status) < runs_since or "Unknown" in ended.get("reason", ""):
            return None
        if not ended.get("exitCode") and not self._is_server:
            return None
        summary = f"exited with {ended.get('exitCode', 0)}"
        if ended.get("reason") not in (None, "Error", "Completed"):
            summary += f" ({ended['reason']})"
        at = datetime.fromisoformat(ended["finishedAt"]).timestamp()
        return ContainerExit(at, self.restarts - runs_since, summary)

    @property
    def _is_server(self) -> bool:
        spec = self.pod["spec"]
        is_main = any(one["name"] == self.status["name"] for one in spec["containers"])
        return is_main and spec.get("restartPolicy", "Always") == "Always"


def containers_of(cluster: str, pod: Object) -> list[PodContainer]:
    """Return the pod's containers that have run, and so have a log."""
    status = pod.get("status") or {}
    listed = (*(status.get("initContainerStatuses") or ()), *(status.get("containerStatuses") or ()))
    containers = (PodContainer(cluster, pod, one) for one in listed)
    return [container for container in containers if container.has_run]


def workload_of(pod: Object) -> tuple[str, str]:
    """Return the kind and name of the workload that a pod belongs to, or of the pod itself."""
    meta = pod["metadata"]
    owner = next(iter(meta.get("ownerReferences") or ()), {"kind": "Pod", "name": meta["name"]})
    suffix = (meta.get("labels") or {}).get("pod-template-hash")
    if owner["kind"] == "ReplicaSet" and suffix:
        return "Deployment", owner["name"].removesuffix(f"-{suffix}")
    return owner["kind"], owner["name"]


def is_selected(cluster: str, pod: Object, patterns: Collection[str], *, is_applied: bool = False) -> bool:
    """Whether one of the patterns names the pod, or its workload, namespace or cluster.

    An empty list of patterns, or a cluster's name, selects all but the pods of Kubernetes itself.
    *is_applied* says that a step has applied the pod's workload, which then never counts as part of
    Kubernetes.
    """
    namespace = pod["metadata"]["namespace"]
    is_system = namespace in SYSTEM_NAMESPACES and not is_applied
    if not patterns:
        return not is_system
    names = [namespace, f"{cluster}/{namespace}"]
    names += names_of_object(cluster, namespace, *workload_of(pod))
    names += names_of_object(cluster, namespace, "Pod", pod["metadata"]["name"])
    if not is_system:
        names += [cluster, f"cluster/{cluster}"]
    return matches_any(names, patterns)


def names_of_object(cluster: str, namespace: str, kind: str, name: str) -> list[str]:
    """Return each way to name a workload or pod, from `web` to `east/shop/deployment/web`."""
    names = []
    for short in (name, f"{kind.lower()}/{name}"):
        names += [short, f"{cluster}/{short}", f"{namespace}/{short}", f"{cluster}/{namespace}/{short}"]
    return names


def matches_any(names: Collection[str], patterns: Collection[str]) -> bool:
    return any(fnmatchcase(name, pattern) for name, pattern in product(names, patterns))
