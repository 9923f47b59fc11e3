"""The ReplicaSet controller.

Each step reconciles every ReplicaSet without awaiting, so it never acts on a stale pod list.
"""

import re
from collections.abc import Sequence
from dataclasses import dataclass
from datetime import datetime

from forge.embedded.api.machinery import selectors
from forge.embedded.api.machinery.values import Event, Json, dig
from forge.embedded.api.status import ApiError
from forge.embedded.node import pods
from forge.embedded.node.controllers.base import BaseController
from forge.embedded.node.objects import (
    PODS,
    REPLICA_SETS,
    is_terminating,
    name_of,
    namespace_of,
    owner_of,
    owner_reference,
    uid_of,
)

_BURST = 500
"""The most pods that one ReplicaSet creates or deletes per step, as in Kubernetes."""
_RETRY_CREATE_S = 2.0
_POD_IN_ERROR = re.compile(r'^(pods|Pod) "[^"]*"')


def desired_replicas(replica_set: Json) -> int:
    return int(replica_set["spec"].get("replicas") or 0)


def active_pods(replica_set: Json, found: Sequence[Json]) -> list[Json]:
    """List the ReplicaSet's pods that are neither finished nor terminating."""
    uid = uid_of(replica_set)
    active = [pod for pod in found if (owner_of(pod) or {}).get("uid") == uid]
    return [pod for pod in active if not is_terminating(pod) and not pods.is_finished(pod)]


def orphans(replica_set: Json, found: Sequence[Json]) -> list[Json]:
    """List active pods that match the selector and have no controller."""
    selector = selectors.label_selector(replica_set["spec"].get("selector"))
    return [
        pod
        for pod in found
        if owner_of(pod) is None
        and not is_terminating(pod)
        and not pods.is_finished(pod)
        and selector.matches(pod["metadata"].get("labels") or {})
    ]


def pods_to_delete(active: Sequence[Json], count: int) -> list[Json]:
    """Pick the *count* pods that a ReplicaSet deletes when it scales down.

    The order of preference is: unscheduled, pending, unready, lower `pod-deletion-cost` annotation, more
    restarts, newer.
    """
    return sorted(active, key=_cost)[:count]


def _cost(pod: Json) -> tuple[bool, int, bool, int, int, tuple[int, ...]]:
    cost = (pod["metadata"].get("annotations") or {}).get("controller.kubernetes.io/pod-deletion-cost", "0")
    rank = {"Pending": 0, "Unknown": 1, "Running": 2}.get(dig(pod, "status", "phase"), 0)
    restarts = sum(int(c.get("restartCount", 0)) for c in dig(pod, "status", "containerStatuses") or [])
    # Negate the timestamp so that newer pods sort first.
    young = tuple(-ord(letter) for letter in str(pod["metadata"].get("creationTimestamp", "")))
    number = int(cost) if cost.lstrip("-").isdigit() else 0
    return bool(pod["spec"].get("nodeName")), rank, pods.is_ready(pod), number, -restarts, young


def new_pod(replica_set: Json) -> Json:
    """Build a pod from the ReplicaSet's template."""
    template = replica_set["spec"]["template"]
    meta = template.get("metadata") or {}
    return {
        "kind": "Pod",
        "apiVersion": "v1",
        "metadata": {
            "generateName": f"{name_of(replica_set)}-",
            "namespace": namespace_of(replica_set),
            "labels": dict(meta.get("labels") or {}),
            "annotations": dict(meta.get("annotations") or {}),
            "finalizers": list(meta.get("finalizers") or []),
            "ownerReferences": [owner_reference(replica_set)],
        },
        "spec": template["spec"],
    }


def status(replica_set: Json, active: Sequence[Json], now: datetime) -> Json:
    """Compute a ReplicaSet's status from its pods."""
    template = dig(replica_set, "spec", "template", "metadata", "labels") or {}
    minimum_s = int(replica_set["spec"].get("minReadySeconds") or 0)
    counts = {
        "replicas": len(active),
        "fullyLabeledReplicas": sum(
            all((pod["metadata"].get("labels") or {}).get(k) == v for k, v in template.items())
            for pod in active
        ),
        "readyReplicas": sum(pods.is_ready(pod) for pod in active),
        "availableReplicas": sum(pods.available_in_s(pod, minimum_s, now) == 0 for pod in active),
    }
    whole: Json = {k: v for k, v in counts.items() if v or k == "replicas"}
    whole["observedGeneration"] = replica_set["metadata"].get("generation", 1)
    kept = (replica_set.get("status") or {}).get("conditions")
    return whole | ({"conditions": kept} if kept else {})


@dataclass(slots=True)
class ReplicaSetController(BaseController):
    """Create, adopt, release and delete pods to match each ReplicaSet's replica count."""

    name: str = "replicaset-controller"

    def wants(self, event: Event) -> bool:
        return event.record.key.resource in (PODS, REPLICA_SETS)

    def step(self) -> float | None:
        by_namespace: dict[str, list[Json]] = {}
        for pod in self.objects.all(PODS):
            by_namespace.setdefault(namespace_of(pod), []).append(pod)
        waits = [
            self._reconcile(replica_set, by_namespace.get(namespace_of(replica_set), []))
            for replica_set in self.objects.all(REPLICA_SETS)
        ]
        due = [wait for wait in waits if wait]
        return min(due) if due else None

    def _reconcile(self, replica_set: Json, found: list[Json]) -> float | None:
        """Reconcile one ReplicaSet.

        Returns the seconds until a pod meets minReadySeconds or a failed creation is retried, if any.
        """
        active = active_pods(replica_set, found)
        if not is_terminating(replica_set):
            active = self._release_mismatched(replica_set, active)
            active += self._adopt(replica_set, found)
            active = self._scale(replica_set, active)
        now = self.cluster.clock()
        self.objects.put_status(REPLICA_SETS, replica_set, status(replica_set, active, now))
        minimum_s = int(replica_set["spec"].get("minReadySeconds") or 0)
        waits = [pods.available_in_s(pod, minimum_s, now) for pod in active]
        # No pod event announces that a creation can now succeed, as when its ServiceAccount appears.
        if len(active) < desired_replicas(replica_set) and not is_terminating(replica_set):
            waits.append(_RETRY_CREATE_S)
        due = [wait for wait in waits if wait]
        return min(due) if due else None

    def _release_mismatched(self, replica_set: Json, active: list[Json]) -> list[Json]:
        """Give up the pods whose labels no longer match the selector, and return the other pods."""
        selector = selectors.label_selector(replica_set["spec"].get("selector"))
        matching = []
        for pod in active:
            if selector.matches(pod["metadata"].get("labels")):
                matching.append(pod)
            else:
                others = [r for r in pod["metadata"]["ownerReferences"] if r["uid"] != uid_of(replica_set)]
                self.objects.patch(PODS, pod, {"metadata": {"ownerReferences": others or None}})
        return matching

    def _adopt(self, replica_set: Json, found: list[Json]) -> list[Json]:
        reference = owner_reference(replica_set)
        return [
            self.objects.patch(
                PODS,
                pod,
                {
                    "metadata": {
                        "ownerReferences": [*(pod["metadata"].get("ownerReferences") or []), reference]
                    }
                },
            )
            for pod in orphans(replica_set, found)
        ]

    def _scale(self, replica_set: Json, active: list[Json]) -> list[Json]:
        missing = desired_replicas(replica_set) - len(active)
        if missing > 0:
            return active + self._create_pods(replica_set, min(missing, _BURST))
        going = pods_to_delete(active, min(-missing, _BURST))
        for pod in going:
            self.objects.delete(PODS, pod)
            self.recorder.note(replica_set, "SuccessfulDelete", f"Deleted pod: {name_of(pod)}")
        gone = {uid_of(pod) for pod in going}
        return [pod for pod in active if uid_of(pod) not in gone]

    def _create_pods(self, replica_set: Json, count: int) -> list[Json]:
        result = []
        for _ in range(count):
            try:
                pod = self.objects.create(
                    PODS, pods.deep_copy(new_pod(replica_set)), namespace_of(replica_set)
                )
            except ApiError as error:
                # Each attempt generates another pod name, which would make every retry a new Event.
                message = _POD_IN_ERROR.sub(rf'\1 "{name_of(replica_set)}-"', error.message)
                self.recorder.warn(replica_set, "FailedCreate", f"Error creating: {message}")
                break
            result.append(pod)
            self.recorder.note(replica_set, "SuccessfulCreate", f"Created pod: {name_of(pod)}")
        return result
