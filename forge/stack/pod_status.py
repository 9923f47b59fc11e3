"""Check a condition against a workload's pods, and collect the events and logs that explain a failure."""

from __future__ import annotations

from collections.abc import Iterable, Sequence
from contextlib import suppress
from dataclasses import dataclass

from forge.errors import ForgeError, OperationFailed, Unhealthy
from forge.plan import uptime
from forge.plan.interfaces.kube import FORBIDDEN, Kube
from forge.plan.objects import Object, ObjectRef
from forge.stack import in_place
from forge.stack.conditions import (
    WaitCondition,
    WaitResult,
    WaitState,
    current_pods,
    evaluate_condition,
    parse_condition,
)
from forge.stack.readiness import has_pods
from forge.stack.workloads import pod_selector

_LOG_LINES = 20
_EVENTS = 5


@dataclass(slots=True)
class ConditionCheck:
    """Remembers what it saw last, for `diagnostics`."""

    kube: Kube
    condition: WaitCondition
    _objects: Sequence[Object] = ()
    _pods: Sequence[Object] = ()
    _result: WaitResult | None = None

    def check(self, objects: Sequence[Object]) -> tuple[WaitState, str]:
        self._objects, self._pods = objects, ()
        self._result = evaluate_condition(self.condition, objects)
        if not self.condition.is_workload:
            return self._result.state, self._result.reason
        workloads = [one for one in objects if has_pods(ObjectRef.of(one))]
        self._pods = [pod for one in workloads for pod in pods_of(self.kube, one)]
        if self._result.state is WaitState.MET:
            self._result = self._after_restarts()
        else:
            self._result = evaluate_condition(self.condition, objects, self._pods)
        return self._result.state, self._result.reason

    def _after_restarts(self) -> WaitResult:
        """A workload's status says nothing of a restart in place that the kubelet has yet to begin."""
        for pod in self._pods:
            reason = in_place.pending(pod)
            if reason:
                return WaitResult(WaitState.WAITING, reason, pod["metadata"]["name"])
        return WaitResult(WaitState.MET)

    def unprobed_runs(self) -> frozenset[tuple[str, str, int]] | None:
        """Return the pod, name and restart count of each container without a probe; None if one is down."""
        runs = set()
        for pod in self._pods:
            if pod["metadata"].get("deletionTimestamp") or pod["status"].get("phase") != "Running":
                continue
            unprobed = unprobed_containers(pod["spec"])
            for status in pod["status"].get("containerStatuses") or ():
                if status["name"] not in unprobed:
                    continue
                if not status.get("ready"):
                    return None
                runs.add((pod["metadata"]["uid"], status["name"], status["restartCount"]))
        return frozenset(runs)

    def diagnostics(self) -> tuple[str, ...]:
        """Return the events and log tails of the failing pod, or the events of the object itself."""
        lines: list[str] = []
        named = [p for p in self._pods if self._result and p["metadata"]["name"] == self._result.pod]
        with suppress(ForgeError):  # the wait's reason already reports an unreachable API
            for pod in named or self._pods[-1:]:
                ref = ObjectRef.of(pod)
                lines += [f"event of pod {ref.name}: {line}" for line in self._events(ref)]
                spec = pod.get("spec") or {}
                containers = (*(spec.get("initContainers") or ()), *(spec.get("containers") or ()))
                for name in (one.get("name", "") for one in containers):
                    with suppress(ForgeError):  # a container that never started has no log
                        log = self.kube.pod_log(ref.namespace, ref.name, container=name, tail=_LOG_LINES)
                        lines += [f"{ref.name} {name}: {line}" for line in log]
            for one in () if self._pods else self._objects[:1]:
                lines += [f"event: {line}" for line in self._events(ObjectRef.of(one))]
        return tuple(lines)

    def _events(self, ref: ObjectRef) -> tuple[str, ...]:
        return self.kube.events(ref.namespace, ref.kind, ref.name)[-_EVENTS:]


def pods_of(kube: Kube, workload: Object) -> tuple[Object, ...]:
    """Return the pods of the workload's current revision, if they may be read."""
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


def unprobed_containers(pod_spec: Object) -> dict[str, str]:
    """Return, by name, the image of each container that counts as ready as soon as it runs."""
    return {
        container["name"]: container.get("image", "")
        for container in pod_spec.get("containers") or ()
        if not container.get("readinessProbe") and not container.get("startupProbe")
    }


def first_unavailable(kube: Kube, objects: Iterable[Object]) -> tuple[str, tuple[str, ...]] | None:
    """Return the reason and the diagnostics of the first workload among *objects* that is not available."""
    condition = ConditionCheck(kube, parse_condition("available"))
    for one in objects:
        if one["apiVersion"] == "apps/v1" and has_pods(ObjectRef.of(one)):
            state, reason = condition.check([one])
            if state is not WaitState.MET:
                return reason, condition.diagnostics()
    return None


class Rollout:
    """The rollout of a workload that Forge restarted. It also ends if the workload is paused or deleted."""

    def __init__(self, kube: Kube, ref: ObjectRef) -> None:
        self._ref = ref
        self._condition = ConditionCheck(kube, parse_condition("available"))
        self._uptime = uptime.Uptime()

    def check(self) -> tuple[WaitState, str]:
        live = self._condition.kube.get(*self._ref.address)
        if not live or live["spec"].get("paused"):
            return WaitState.MET, ""
        return self._condition.check([live])

    def check_uptime(self, now: float) -> tuple[WaitState, str]:
        """Like `check`, but the containers without a probe must also have stayed up."""
        live = self._condition.kube.get(*self._ref.address)
        if not live or live["spec"].get("paused"):
            return WaitState.MET, ""
        state, reason = self._condition.check([live])
        runs = self._condition.unprobed_runs() if state is WaitState.MET else None
        if self._uptime.has_stayed_up(runs, now) or runs == frozenset():
            return WaitState.MET, ""
        if state is WaitState.MET:
            return WaitState.WAITING, uptime.WAITING
        return state, reason

    def failure(self, why: str, hint: str) -> Unhealthy:
        what = f"{self._ref} did not become available"
        return Unhealthy(
            "FG0767", what, why=why, hint=hint, changed=True, detail=self._condition.diagnostics()
        )
