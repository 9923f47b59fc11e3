"""Parse and evaluate the conditions of `wait` steps.

    exists  deleted                      the object's presence
    available  ready  complete  X=False  a status condition, case-insensitive, True by default
    jsonpath={.status.phase}=Running     a value, or any value if none is given

As in kubectl, a condition counts only once the controller has observed the current generation. A workload
is available when its rollout is complete (rollout.py); a ReplicaSet, when its replicas are ready. FAILED
means that waiting cannot help, as with an image pull error, a missing Secret, a crash loop or a failed Job.
"""

import re
from collections.abc import Iterable, Mapping, Sequence
from dataclasses import field
from enum import StrEnum
from typing import TYPE_CHECKING, Any

from forge.plan.objects import Object
from forge.plan.readiness.states import Cause, Program, State, judge
from forge.stack.pods import in_place
from forge.stack.pods.pod_states import pod_states
from forge.stack.readiness import rollout
from forge.stack.readiness.status_conditions import (
    NOT_OBSERVED,
    find_condition,
    is_status_stale,
    status_of,
    without_stale_status,
)
from forge.threads import IMPORT_LOCK
from praxis_frozen import Frozen

if TYPE_CHECKING:
    from forge.jsonpath import JsonPath


class InvalidCondition(ValueError):
    """A wait condition has invalid syntax."""


class WaitState(StrEnum):
    WAITING = "waiting"
    MET = "met"
    FAILED = "failed"


class WaitResult(Frozen):
    """The state of a wait, a one-line reason, and the name of the failing pod, if any.

    `unnamed` is the reason without the object's name, if the reason has that name.
    """

    state: WaitState
    reason: str = ""
    pod: str = ""
    unnamed: str = field(default="", compare=False)

    @property
    def short_reason(self) -> str:
        """The reason for a line that already names the object."""
        return self.unnamed or self.reason


class WaitCondition(Frozen):
    """A parsed condition of a `wait` step.

    Attributes:
        type: `exists`, `deleted`, `jsonpath`, or the type of a status condition in lowercase.
        value: The expected value, in lowercase for a status condition, or None for any value.
    """

    type: str
    value: str | None = None
    path: JsonPath | None = None

    @property
    def is_workload(self) -> bool:
        """Whether the condition depends on pods, whose failure can end the wait."""
        return self.type in ("available", "ready", "complete") and self.value == "true"


def parse_condition(text: str) -> WaitCondition:
    """Parse a step's `condition`. Raises InvalidCondition."""
    text = text.strip()
    word = text.lower()
    if word in ("exists", "create", "deleted", "delete"):
        return WaitCondition("deleted" if word.startswith("delete") else "exists")
    if word.startswith("jsonpath="):
        return _jsonpath(text[len("jsonpath=") :])
    found = re.fullmatch(r"(?:condition=)?([A-Za-z0-9]([-A-Za-z0-9_./]*[A-Za-z0-9])?)(?:=([A-Za-z]+))?", text)
    if found is None:
        raise InvalidCondition(
            "expected exists, deleted, a condition type such as available, or jsonpath={...}"
        )
    return WaitCondition(found[1].lower(), (found[3] or "true").lower())


def _jsonpath(text: str) -> WaitCondition:
    """Parse `{...}=value`, stripping quotes as a shell would."""
    with IMPORT_LOCK:
        from forge.jsonpath import InvalidJsonPath, parse

    sign = _comparison_sign(text)
    path, value = (text, None) if sign < 0 else (text[:sign], text[sign + 1 :])
    try:
        return WaitCondition("jsonpath", None if value is None else _unquote(value), parse(_unquote(path)))
    except InvalidJsonPath as broken:
        raise InvalidCondition(f"invalid JSONPath: {broken}") from None


def _comparison_sign(text: str) -> int:
    """Return the index of the `=` between a JSONPath and its expected value, or -1 if there is no value.

    A filter in the path may contain `==` and quoted text, and the value may contain anything.
    """
    depth, quote = 0, ""
    for index, character in enumerate(text):
        if quote:
            quote = "" if character == quote else quote
        elif character in "'\"" and depth:
            quote = character
        elif character in "{[":
            depth += 1
        elif character in "}]":
            depth -= 1
        elif character == "=" and not depth:
            return index
    # An escaped quote in a filter hides the end of the path from the loop above.
    return text.find("=", text.rfind("}" if "{" in text else "]") + 1)


def _unquote(text: str) -> str:
    text = text.strip()
    return text[1:-1] if len(text) > 1 and text[0] == text[-1] and text[0] in "'\"" else text


def evaluate_condition(
    condition: WaitCondition, objects: Sequence[Object], pods: Iterable[Object] = ()
) -> WaitResult:
    """Decide whether the objects meet a `wait` step's condition: MET, WAITING or FAILED.

    The worst result among the objects counts. `pods` are those of the workload's current revision.
    """
    if condition.type == "deleted":
        left = ", ".join(map(_title, objects[:3]))
        return WaitResult(WaitState.WAITING, f"{left} still exists") if objects else WaitResult(WaitState.MET)
    if not objects:
        return WaitResult(WaitState.WAITING, "it does not exist yet")
    if condition.type == "exists":
        return WaitResult(WaitState.MET)
    verdicts = [_check_object(condition, obj) for obj in objects]
    for state in (WaitState.FAILED, WaitState.WAITING):
        for verdict in verdicts:
            if verdict.state is state:
                return _with_pod_status(verdict, condition, pods)
    return WaitResult(WaitState.MET)


def _with_pod_status(verdict: WaitResult, condition: WaitCondition, pods: Iterable[Object]) -> WaitResult:
    """Refine the result of an unmet `available`, `ready` or `complete` condition with the pods' status.

    A failed pod fails the wait, and a pending pod adds its reason. Any other result is returned unchanged.
    """
    if not condition.is_workload or verdict.state is WaitState.MET:
        return verdict
    waiting = ""
    for pod in pods:
        found = _check_pod(pod)
        if found.state is WaitState.FAILED:
            return found
        if found.state is WaitState.WAITING and not waiting:
            waiting = found.reason
    if verdict.state is WaitState.FAILED or not waiting:
        return verdict
    return WaitResult(
        WaitState.WAITING, f"{verdict.reason}; {waiting}", unnamed=f"{verdict.short_reason}; {waiting}"
    )


def _check_object(condition: WaitCondition, obj: Object) -> WaitResult:
    verdict = _check_status(condition, obj)
    if verdict.state is WaitState.MET and condition.is_workload and (reason := rollout.pending(obj)):
        verdict = _about(obj, WaitState.WAITING, reason)
    # If a quota or an admission rule refuses the workload's pods, there is no pod to explain the wait. The
    # cause is only in the workload's ReplicaFailure condition.
    rejection = find_condition(obj, "replicafailure")
    if verdict.state is not WaitState.MET and rejection is not None and rejection.status == "True":
        return _about(obj, verdict.state, f"{rejection.reason}: {rejection.message}")
    return verdict


def _check_status(condition: WaitCondition, obj: Object) -> WaitResult:
    if condition.path is not None:
        return _check_value(condition.path, condition.value, obj)
    if failure := _failure(condition, obj):
        return failure
    if is_status_stale(obj):
        return _about(obj, WaitState.WAITING, NOT_OBSERVED)
    found = find_condition(obj, condition.type)
    if found is None:
        return _check_replicas(condition, obj, status_of(obj))
    if found.says(str(condition.value)):
        return WaitResult(WaitState.MET)
    return _about(obj, WaitState.WAITING, str(found))


def _check_value(path: JsonPath, value: str | None, obj: Object) -> WaitResult:
    text = path.text(obj)
    if (text.strip() != "") if value is None else text == value:
        if path.text(without_stale_status(obj)) != text:
            return _about(obj, WaitState.WAITING, NOT_OBSERVED)
        return WaitResult(WaitState.MET)
    shown = f"it is {text[:80]!r}" if text else "it has no such value yet"
    return _about(obj, WaitState.WAITING, shown if value is None else f"{shown}, not {value!r}")


def _check_replicas(condition: WaitCondition, obj: Object, status: Mapping[str, Any]) -> WaitResult:
    """Evaluate workloads that report replica counts but no status condition."""
    if condition.is_workload and obj.get("kind") in ("StatefulSet", "DaemonSet", "ReplicaSet"):
        wanted = status.get("desiredNumberScheduled", _mapping(obj.get("spec")).get("replicas", 1))
        ready = status.get("numberAvailable", status.get("readyReplicas", 0))
        if isinstance(wanted, int) and isinstance(ready, int) and "observedGeneration" in status:
            state = WaitState.MET if ready >= wanted else WaitState.WAITING
            return _about(obj, state, f"{ready} of {wanted} are ready")
    if obj.get("kind") == "Job" and condition.type == "complete":
        return _about(obj, WaitState.WAITING, "it has not completed")
    return _about(obj, WaitState.WAITING, f"it has no condition {condition.type} yet")


def _failure(condition: WaitCondition, obj: Object) -> WaitResult | None:
    """Return why the object can never meet the condition, or None if it still may."""
    if not condition.is_workload:
        return None
    kind = obj.get("kind")
    if kind == "Deployment" and not is_status_stale(obj):
        found = find_condition(obj, "progressing")
        if found is not None and found.reason == "ProgressDeadlineExceeded":
            return _about(obj, WaitState.FAILED, f"{found.reason}: {found.message}".rstrip(": "))
    if kind == "Job" and (found := find_condition(obj, "failed")) and found.says("true"):
        how = f"has failed: {found.reason} {found.message}".rstrip(": ")
        return WaitResult(WaitState.FAILED, f"{_title(obj)} {how}", unnamed=f"it {how}")
    if kind == "Pod" and (result := _check_pod(obj)).state is WaitState.FAILED:
        return WaitResult(WaitState.FAILED, result.reason)
    return None


def _about(obj: Object, state: WaitState, problem: str) -> WaitResult:
    return WaitResult(state, f"{_title(obj)}: {problem}", unnamed=problem)


def _check_pod(pod: Object) -> WaitResult:
    """Decide whether one pod is ready, still starting or has failed, for a `wait` step.

    A pod that lacks something, such as a Secret, fails the wait, because no later step can run to provide it.
    A pod that is being deleted counts as ready, so that it does not hold up the wait.
    """
    name, status = pod["metadata"]["name"], _mapping(pod.get("status"))
    if pod["metadata"].get("deletionTimestamp"):
        return WaitResult(WaitState.MET)
    verdict = judge(Program(pod_states(pod)))
    if verdict.cause is Cause.NONE:
        return WaitResult(WaitState.MET)
    has_failed = verdict.state is State.FAILED or verdict.cause is Cause.BLOCKED
    if verdict.cause is Cause.KEEPS_EXITING:
        # The kubelet may take a minute to report the back-off. In a new lab, that lets dependencies start.
        if _is_backing_off(status) or in_place.was_restarted(pod):
            return WaitResult(WaitState.FAILED, verdict.reason, name)
        has_failed = False
    return WaitResult(WaitState.FAILED if has_failed else WaitState.WAITING, verdict.reason, name)


def _is_backing_off(status: Mapping[str, Any]) -> bool:
    for container in (*_list(status.get("initContainerStatuses")), *_list(status.get("containerStatuses"))):
        if _mapping(_mapping(container.get("state")).get("waiting")).get("reason") == "CrashLoopBackOff":
            return True
    return False


def current_pods(
    workload: Object, replica_sets: Iterable[Object], pods: Iterable[Object]
) -> tuple[Object, ...]:
    """Filter a workload's pods to its current revision, newest last.

    Older pods are ignored, since their failure may be the reason for the update.
    """
    kind = workload.get("kind")
    meta = _mapping(workload.get("metadata"))
    # Until the controller has seen the latest spec, the workload still names the previous revision, whose
    # pods must not be judged.
    if is_status_stale(workload):
        return ()
    label, wanted = "", ""
    if kind == "Deployment":
        revision = _mapping(meta.get("annotations")).get(_REVISION)
        label = "pod-template-hash"
        for one in replica_sets:
            inner = _mapping(one.get("metadata"))
            if (
                _owned_by(inner, meta)
                and revision
                and _mapping(inner.get("annotations")).get(_REVISION) == revision
            ):
                wanted = str(_mapping(inner.get("labels")).get(label, ""))
        if not wanted:
            return ()
    elif kind == "StatefulSet":
        label = "controller-revision-hash"
        wanted = str(_mapping(workload.get("status")).get("updateRevision", ""))
    elif kind == "DaemonSet":
        label = "pod-template-generation"
        wanted = str(_mapping(meta.get("annotations")).get("deprecated.daemonset.template.generation", ""))
    found = [
        pod
        for pod in pods
        if not wanted or _mapping(_mapping(pod.get("metadata")).get("labels")).get(label) == wanted
    ]
    return tuple(sorted(found, key=lambda pod: str(_mapping(pod.get("metadata")).get("creationTimestamp"))))


_REVISION = "deployment.kubernetes.io/revision"


def _owned_by(meta: Mapping[str, Any], owner: Mapping[str, Any]) -> bool:
    return any(_mapping(ref).get("uid") == owner.get("uid") for ref in _list(meta.get("ownerReferences")))


def _title(obj: Object) -> str:
    meta = _mapping(obj.get("metadata"))
    where = f"{meta['namespace']}/" if meta.get("namespace") else ""
    return f"{obj.get('kind', 'object')} {where}{meta.get('name', '')}"


def _mapping(value: object) -> Mapping[str, Any]:
    return value if isinstance(value, Mapping) else {}


def _list(value: object) -> list[Any]:
    return value if isinstance(value, list) else []
