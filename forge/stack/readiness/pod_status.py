"""Check a condition against a workload's pods, and collect the events and logs that explain a failure."""

import re
from collections.abc import Iterator, Sequence
from contextlib import suppress
from dataclasses import dataclass

from forge.errors import ForgeError, OperationFailed
from forge.plan.interfaces.kube import FORBIDDEN, Kube
from forge.plan.objects import Object, ObjectRef
from forge.plan.readiness.states import Cause, Program, State, judge
from forge.spec.redaction.private_keys import SEARCHED_LINES, last_lines
from forge.stack.pods import in_place
from forge.stack.pods.pod_states import pod_states
from forge.stack.pods.workload_fields import pod_selector
from forge.stack.readiness.conditions import (
    WaitCondition,
    WaitResult,
    WaitState,
    current_pods,
    evaluate_condition,
)
from forge.stack.readiness.jobs import job_program
from forge.stack.readiness.objects import has_pods

_LOG_LINES = 20
_EVENTS = 5
_OBJECTS = 10


@dataclass(slots=True)
class ConditionCheck:
    """Checks a condition against objects and their pods, and remembers the last check for `diagnostics`."""

    kube: Kube
    condition: WaitCondition
    _objects: Sequence[Object] = ()
    _pods: Sequence[Object] = ()
    _result: WaitResult | None = None

    @property
    def objects(self) -> Sequence[Object]:
        return self._objects

    @property
    def pods(self) -> Sequence[Object]:
        """The pods, of the current revision, of the workloads that the last call of `check` looked at."""
        return self._pods

    def check(self, objects: Sequence[Object]) -> WaitResult:
        self._objects, self._pods = objects, ()
        self._result = evaluate_condition(self.condition, objects)
        if not self.condition.is_workload:
            return self._result
        workloads = [one for one in objects if has_pods(ObjectRef.of(one))]
        telling: list[Object] = []
        for workload in workloads:
            pods = pods_of(self.kube, workload)
            self._pods = (*self._pods, *pods)
            telling += _without_retried(workload, pods)
        if self._result.state is WaitState.MET:
            self._result = self._after_restarts()
        else:
            self._result = evaluate_condition(self.condition, objects, telling)
        if self._result.state is WaitState.WAITING and workloads and not self._pods:
            rejection = creation_rejection(self.kube, workloads[0])
            return WaitResult(WaitState.WAITING, rejection) if rejection else self._result
        return self._result

    def _after_restarts(self) -> WaitResult:
        """Return WAITING while a pod that Forge restarted in place is not ready, and otherwise MET.

        The workload's own status does not show such a restart.
        """
        for pod in self._pods:
            if in_place.RESTARTS_BEFORE in (pod["metadata"].get("annotations") or {}):
                verdict = judge(Program(pod_states(pod)))
                if verdict.reason and not pod["metadata"].get("deletionTimestamp"):
                    return WaitResult(WaitState.WAITING, verdict.reason, verdict.pod)
        return WaitResult(WaitState.MET)

    def diagnostics(self) -> tuple[str, ...]:
        pod = self._result.pod if self._result else ""
        return (*_conditions(self._objects), *diagnostics(self.kube, self._objects, self._pods, pod))


def _conditions(objects: Sequence[Object]) -> Iterator[str]:
    """Yield a line for each condition of the first objects. An operator explains a failure there."""
    for live in objects[:_OBJECTS]:
        conditions = (live.get("status") or {}).get("conditions")
        # A pod's events and log say more than its conditions.
        if live["kind"] == "Pod" or not isinstance(conditions, list):
            continue
        for one in conditions:
            if isinstance(one, dict):
                words = [f"{one.get('type')}={one.get('status')}", one.get("reason"), one.get("message")]
                yield f"condition of {ObjectRef.of(live)}: " + ": ".join(
                    " ".join(str(word).split()) for word in words if word
                )


def _without_retried(workload: Object, pods: Sequence[Object]) -> Sequence[Object]:
    """Return a workload's pods, without the failed pods of a Job that may still succeed on a retry."""
    if workload["kind"] != "Job" or judge(job_program(workload, pods)).state is State.FAILED:
        return pods
    return [pod for pod in pods if judge(Program(pod_states(pod))).cause is not Cause.ENDED]


def creation_rejection(kube: Kube, workload: Object) -> str:
    """Return why the API refuses a workload's pods, for the kinds that report it only in an Event."""
    ref = ObjectRef.of(workload)
    if ref.kind not in ("StatefulSet", "DaemonSet", "Job"):
        return ""
    with suppress(ForgeError):
        for line in kube.events(ref.namespace, ref.kind, ref.name)[-1:]:
            if line.startswith("FailedCreate"):
                return re.sub(r" \(\d+ times\)$", "", line)
    return ""


def diagnostics(kube: Kube, objects: Sequence[Object], pods: Sequence[Object], name: str) -> tuple[str, ...]:
    """Return Kubernetes events and the last log lines that help to explain a failed wait.

    They are those of the pod *name*, or else of the newest pod. Without pods, they are the first object's
    events.
    """

    def events(ref: ObjectRef) -> tuple[str, ...]:
        return kube.events(ref.namespace, ref.kind, ref.name)[-_EVENTS:]

    lines: list[str] = []
    named = [pod for pod in pods if pod["metadata"]["name"] == name]
    # The API may be unreachable, which the wait's own error already reports.
    with suppress(ForgeError):
        for pod in named or pods[-1:]:
            ref = ObjectRef.of(pod)
            lines += [f"event of pod {ref.name}: {line}" for line in events(ref)]
            spec = pod.get("spec") or {}
            for container in (*(spec.get("initContainers") or ()), *(spec.get("containers") or ())):
                with suppress(ForgeError):  # a container that never started has no log
                    log = kube.pod_log(
                        ref.namespace, ref.name, container=container["name"], tail=SEARCHED_LINES
                    )
                    lines += [
                        f"{ref.name} {container['name']}: {line}" for line in last_lines(log, _LOG_LINES)
                    ]
        for one in () if pods else objects[:1]:
            lines += [f"event: {line}" for line in events(ObjectRef.of(one))]
    return tuple(lines)


def pods_of(kube: Kube, workload: Object) -> tuple[Object, ...]:
    """Return the pods of the workload's current revision, or none if listing them is forbidden."""
    if not (selector := pod_selector(workload)):
        return ()
    namespace = str(workload["metadata"].get("namespace", "default"))
    try:
        sets = kube.find("replicasets.apps", namespace, selector=selector)
        return current_pods(workload, sets, kube.find("pods", namespace, selector=selector))
    except OperationFailed as error:
        if error.code != FORBIDDEN:
            raise
        return ()
