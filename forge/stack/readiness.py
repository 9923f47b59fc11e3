"""Classify the readiness of applied Kubernetes objects."""

from __future__ import annotations

from collections.abc import Iterable, Mapping
from dataclasses import dataclass
from enum import StrEnum
from typing import Any, Final

from forge.plan.objects import Object, ObjectRef
from forge.plan.values import Key
from forge.stack.conditions import WaitResult, WaitState, evaluate_condition, parse_condition


class Readiness(StrEnum):
    """An object's readiness. PRESENT: its kind has no readiness signal. FAULTED: stopped by a fault."""

    READY = "ready"
    PRESENT = "there"
    WAITING = "waiting"
    FAILED = "failed"
    GONE = "gone"
    FAULTED = "held down"

    @property
    def is_ok(self) -> bool:
        return self in (Readiness.READY, Readiness.PRESENT)


@dataclass(frozen=True, slots=True)
class ObjectStatus:
    """The readiness of one of a step's objects. `reason` is empty when it is fine."""

    step: Key
    ref: ObjectRef
    readiness: Readiness
    reason: str = ""


_READY_CONDITIONS: Final = {
    "Deployment": "available",
    "StatefulSet": "available",
    "DaemonSet": "available",
    "ReplicaSet": "available",
    "Job": "complete",
    "Pod": "ready",
    "CustomResourceDefinition": "established",
    "APIService": "available",
}
"""The status condition that signals readiness, by kind."""


def has_pods(ref: ObjectRef) -> bool:
    """Whether the object manages pods, whose status can explain why it is not ready."""
    return ref.kind in ("Deployment", "StatefulSet", "DaemonSet", "ReplicaSet", "Job")


def readiness(obj: Object | None, pods: Iterable[Object] = ()) -> tuple[Readiness, str]:
    """Return the object's readiness and, if it is not ready, the reason."""
    if obj is None:
        return Readiness.GONE, "it no longer exists"
    if (obj.get("metadata") or {}).get("deletionTimestamp"):
        return Readiness.WAITING, "it is being deleted"
    kind = str(obj.get("kind"))
    if kind in _READY_CONDITIONS:
        return _from_wait_result(evaluate_condition(parse_condition(_READY_CONDITIONS[kind]), [obj], pods))
    missing = _pending_reason(kind, obj)
    if missing is None:
        return Readiness.PRESENT, ""
    return (Readiness.WAITING, missing) if missing else (Readiness.READY, "")


def _from_wait_result(verdict: WaitResult) -> tuple[Readiness, str]:
    match verdict.state:
        case WaitState.MET:
            return Readiness.READY, ""
        case WaitState.FAILED:
            return Readiness.FAILED, verdict.reason
        case WaitState.WAITING:
            return Readiness.WAITING, verdict.reason


def _pending_reason(kind: str, obj: Object) -> str | None:
    """Return what an object without conditions awaits: empty if ready, None if its kind has no signal."""
    spec, status = _mapping(obj.get("spec")), _mapping(obj.get("status"))
    match kind:
        case "Service" if spec.get("type") == "LoadBalancer":
            has = bool(_mapping(status.get("loadBalancer")).get("ingress"))
            return "" if has else "it has no load-balancer address yet"
        case "PersistentVolumeClaim":
            return "" if status.get("phase") == "Bound" else f"it is {status.get('phase') or 'not bound'}"
        case "Namespace":
            return "" if status.get("phase", "Active") == "Active" else f"it is {status['phase']}"
        case _:
            return None


def _mapping(value: Any) -> Mapping[str, Any]:
    return value if isinstance(value, Mapping) else {}
