"""Classify the readiness of applied Kubernetes objects."""

from collections.abc import Collection, Iterable, Mapping
from dataclasses import replace
from enum import StrEnum
from typing import Any, Final

from forge.plan.objects import Object, ObjectRef
from forge.plan.readiness.states import Cause, Program, State, Verdict, judge
from forge.plan.values import Key
from forge.stack.pods.pod_states import pod_states
from forge.stack.readiness.conditions import WaitState, evaluate_condition, parse_condition
from forge.stack.readiness.custom_resources import is_custom, judge_resource
from forge.stack.readiness.jobs import job_program
from forge.stack.readiness.old_pods import why_pods_stay
from praxis_frozen import Frozen


class Readiness(StrEnum):
    """An object's readiness. PRESENT: nothing shows whether it works. FAULTED: stopped by a fault."""

    READY = "ready"
    PRESENT = "there"
    WAITING = "waiting"
    FAILED = "failed"
    GONE = "gone"
    FAULTED = "held down"

    @property
    def is_ok(self) -> bool:
        return self in (Readiness.READY, Readiness.PRESENT)


class ObjectStatus(Frozen):
    """The readiness of one of a step's objects. If it is ready, `reason` is a remark or empty."""

    step: Key
    ref: ObjectRef
    readiness: Readiness
    reason: str = ""


FINISHED_AND_DELETED: Final = "deleted after finishing"
_WITH_PODS: Final = ("Deployment", "StatefulSet", "DaemonSet", "ReplicaSet", "Job")
_READY_CONDITIONS: Final = {
    "Deployment": "available",
    "StatefulSet": "available",
    "DaemonSet": "available",
    "ReplicaSet": "available",
    "CustomResourceDefinition": "established",
    "APIService": "available",
}
"""The status condition that signals readiness, by kind."""


def has_pods(ref: ObjectRef) -> bool:
    """Whether the object manages pods, whose status can explain why it is not ready."""
    return ref.kind in _WITH_PODS and not is_custom(ref.api_version)


def has_own_status(ref: ObjectRef) -> bool:
    """Whether an object that manages no pods has a status that can keep the lab from being ready.

    That is true of a custom resource, a CRD, an APIService and a Namespace.
    """
    return is_custom(ref.api_version) or (ref.kind in (*_READY_CONDITIONS, "Namespace") and not has_pods(ref))


def readiness(
    obj: Object | None, pods: Iterable[Object] = (), *, with_name: bool = True
) -> tuple[Readiness, str]:
    """Return the object's readiness and, if it is not ready, the reason, which may begin with its name."""
    if obj is None:
        return Readiness.GONE, "it no longer exists"
    if (obj.get("metadata") or {}).get("deletionTimestamp"):
        return Readiness.WAITING, "it is being deleted"
    kind = str(obj.get("kind"))
    if is_custom(obj.get("apiVersion", "")):
        return readiness_of(judge_resource(obj))
    if kind in ("Pod", *_WITH_PODS):
        verdict = judge(program_of(obj, pods))
        return readiness_of(
            replace(verdict, reason=verdict.unnamed) if kind == "Pod" and not with_name else verdict
        )
    if kind in _READY_CONDITIONS:
        result = evaluate_condition(parse_condition(_READY_CONDITIONS[kind]), [obj])
        reason = result.reason if with_name else result.short_reason
        return Readiness.READY if result.state is WaitState.MET else Readiness.WAITING, reason
    missing = _pending_reason(kind, obj)
    if missing is None:
        return Readiness.PRESENT, ""
    return (Readiness.WAITING, missing) if missing else (Readiness.READY, "")


def readiness_of(verdict: Verdict) -> tuple[Readiness, str]:
    if verdict.cause is Cause.NONE:
        return Readiness.READY if verdict.is_judged else Readiness.PRESENT, verdict.remark
    if verdict.state is State.FAILED or verdict.cause is Cause.BLOCKED:
        return Readiness.FAILED, verdict.reason
    return Readiness.WAITING, verdict.reason


def program_of(
    workload: Object, pods: Iterable[Object], builds: Mapping[str, Collection[str]] | None = None
) -> Program:
    """Convert a workload or a bare pod into input for `readiness.judge`.

    *pods* are the pods of its current revision.
    """
    kind, spec = workload["kind"], workload.get("spec") or {}
    if kind == "Pod":
        return Program(pod_states(workload))
    if spec.get("suspend"):
        return Program()
    if kind == "Job":
        return job_program(workload, pods)
    containers = []
    for pod in pods:
        # The controller replaces a pod that was deleted, evicted or has failed.
        if not pod["metadata"].get("deletionTimestamp") and pod.get("status", {}).get("phase") != "Failed":
            containers += pod_states(pod, builds)
    result = evaluate_condition(parse_condition(_READY_CONDITIONS[kind]), [workload])
    reason = result.short_reason
    if held := why_pods_stay(workload):
        status = workload.get("status") or {}
        updated = status.get("updatedReplicas", status.get("updatedNumberScheduled", 0))
        has_old_pods = updated < status.get("replicas", status.get("currentNumberScheduled", 0))
        if has_old_pods or (spec.get("paused") and reason):
            return Program(containers, Verdict(Cause.HELD, f"it gets no new pods, as {held}"))
    causes = {WaitState.MET: Cause.NONE, WaitState.WAITING: Cause.STARTING, WaitState.FAILED: Cause.BLOCKED}
    return Program(containers, Verdict(causes[result.state], reason))


def _pending_reason(kind: str, obj: Object) -> str | None:
    """Return why a LoadBalancer Service, a volume claim or a Namespace is not ready, or "" if it is.

    Returns None for any other object, whose status says nothing about readiness.
    """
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
