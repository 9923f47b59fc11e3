"""Mark nodes whose Lease has expired as Unknown, and taint nodes that are not ready.

A Node without a Lease keeps its status, and a recovered node rewrites its own. Expiry is measured on this
process's clock from the last observed renewal, so clock skew does not matter and a restart grants a full
lease.
"""

import time
from collections.abc import Callable
from dataclasses import dataclass, field

from forge.embedded.api.machinery.values import Event, Json
from forge.embedded.node.controllers.base import BaseController
from forge.embedded.node.objects import LEASES, NODES, name_of
from forge.embedded.node.pods import condition

LEASE_NAMESPACE = "kube-node-lease"
NOT_READY = "node.kubernetes.io/not-ready"
UNREACHABLE = "node.kubernetes.io/unreachable"
_TAINTS = {"False": NOT_READY, "Unknown": UNREACHABLE}
_LEASE_S = 40
"""The kubelet's default lease duration, in seconds."""
_REASON = "NodeStatusUnknown"
_MESSAGE = "Kubelet stopped posting node status."


@dataclass(slots=True)
class NodeLifecycleController(BaseController):
    """Marks a Node as Unknown when its Lease expires, and taints Nodes that are not ready.

    `monotonic` is the clock, in seconds.
    """

    name: str = "node-lifecycle-controller"
    monotonic: Callable[[], float] = time.monotonic
    _renewed: dict[str, tuple[object, float]] = field(default_factory=dict)

    def wants(self, event: Event) -> bool:
        key = event.record.key
        return key.resource == NODES or (key.resource == LEASES and key.namespace == LEASE_NAMESPACE)

    def step(self) -> float | None:
        leases = self.objects.all(LEASES, LEASE_NAMESPACE)
        self._renewed = {k: v for k, v in self._renewed.items() if k in {name_of(one) for one in leases}}
        waits = [self._check_lease(lease) for lease in leases]
        for node in self.objects.all(NODES):
            self._taint(node)
        return min((wait for wait in waits if wait is not None), default=None)

    def _check_lease(self, lease: Json) -> float | None:
        """Mark the node Unknown if its Lease has expired, or return the seconds until expiry."""
        node = self.objects.get(NODES, name_of(lease))
        if node is None:
            return None
        left_s = self._left_s(lease)
        if left_s > 0:
            return left_s
        if any(c.get("status") != "Unknown" for c in (node.get("status") or {}).get("conditions") or ()):
            self.objects.put_status(NODES, node, unknown_status(node["status"], self.cluster.now()))
            self.recorder.note(node, "NodeNotReady", f"Node {name_of(node)} status is now: NodeNotReady")
        return None

    def _left_s(self, lease: Json) -> float:
        spec = lease.get("spec") or {}
        mark, now = spec.get("renewTime"), self.monotonic()
        before = self._renewed.get(name_of(lease))
        if before is None or before[0] != mark:
            before = self._renewed[name_of(lease)] = (mark, now)
        return before[1] + float(spec.get("leaseDurationSeconds") or _LEASE_S) - now

    def _taint(self, node: Json) -> None:
        """Set the not-ready or unreachable taint to match the Ready condition."""
        ready = condition(node, "Ready").get("status")
        current = node["spec"].get("taints") or []
        wanted = _TAINTS.get(ready, "") if ready else NOT_READY
        kept = [t for t in current if t.get("key") not in _TAINTS.values() or t.get("key") == wanted]
        if wanted and all(t.get("key") != wanted for t in kept):
            kept.append({"key": wanted, "effect": "NoSchedule", "timeAdded": self.cluster.now()})
        if kept != current:
            self.objects.patch(NODES, node, {"spec": {"taints": kept}})


def unknown_status(status: Json, now: str) -> Json:
    """Return a node status with every condition set to Unknown."""
    changed = {"status": "Unknown", "reason": _REASON, "message": _MESSAGE, "lastTransitionTime": now}
    conditions = [c if c.get("status") == "Unknown" else {**c, **changed} for c in status["conditions"]]
    return {**status, "conditions": conditions}
