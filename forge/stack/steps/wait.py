"""The `wait` step. A permanent failure ends it early, with events and log lines."""

from __future__ import annotations

import re
from collections.abc import Iterable, Sequence
from typing import Literal, final

from pydantic import Field

from forge.errors import ForgeError, OperationFailed, Unhealthy
from forge.plan.interfaces.kube import Kube
from forge.plan.objects import Object
from forge.spec.fields import Duration, Label, NonBlank
from forge.stack.cluster_view import ClusterView
from forge.stack.conditions import (
    InvalidCondition,
    WaitCondition,
    WaitResult,
    WaitState,
    current_pods,
    evaluate_condition,
    parse_condition,
)
from forge.stack.inputs import StepInput
from forge.stack.polling import WaitingStep, poll
from forge.stack.task import StepResult, StepTask
from forge.stack.workloads import pod_selector

_MAX_INTERVAL_S = 0.5
_LOG_LINES = 20
_EVENTS = 5
_WORKLOADS = ("Deployment", "StatefulSet", "DaemonSet", "ReplicaSet", "Job")


@final
class WaitStep(WaitingStep):
    """Waits until a resource meets a condition."""

    TEMPLATED = ("resource", "condition")

    type: Literal["wait"] = Field(description="Wait for a resource.")
    resource: NonBlank = Field(description="Resource as kind/name.")
    condition: NonBlank = Field(
        description="A condition such as available, or exists, deleted, or jsonpath={...}=value."
    )
    timeout: Duration = Field(description="How long to wait.")
    namespace: Label | None = Field(default=None, description="Namespace.")

    def inputs(self) -> Iterable[StepInput]:
        return ()

    def run(self, task: StepTask) -> StepResult:
        """Wait for a condition. Raises Unhealthy FG0736 on timeout, FG0737 on a permanent failure."""
        try:
            condition = parse_condition(self.condition)
        except InvalidCondition as error:
            raise OperationFailed(
                "FG0745",
                f"{task.name}: invalid condition",
                why=str(error),
                hint="for example available, ready=false, exists, deleted, jsonpath={.status.phase}=Running",
                changed=False,
            ) from None
        seen: list[tuple[WaitResult, tuple[Object, ...]]] = []

        def check() -> tuple[WaitState, str]:
            verdict, pods = _check_condition(task.view, self, condition)
            seen[:] = [(verdict, pods)]
            return verdict.state, verdict.reason

        state, reason = poll(task, check, _MAX_INTERVAL_S)
        if state is WaitState.MET:
            return StepResult()
        what = f"{self.resource} did not become {self.condition}"
        why = reason if state is WaitState.FAILED else f"after {self.timeout}: {reason}"
        raise Unhealthy(
            "FG0737" if state is WaitState.FAILED else "FG0736",
            f"{task.name}: {what}",
            why=why,
            hint=f"run: praxis-forge cluster kubectl {task.cluster} -- describe {_kubectl_target(self)}",
            changed=True,
            detail=_diagnostics(task.kube, self, *seen[0]) if seen else (),
        )

    def cannot_repeat(self, view: ClusterView) -> bool:
        """Whether it waits for a Job that is gone, as a finished one with a TTL is."""
        is_job = re.match(r"jobs?(\.batch)?/", self.resource, re.IGNORECASE)
        return bool(is_job) and not view.find(self.resource, self.namespace)

    def may_install_cni(self) -> bool:
        return "loadBalancer" not in self.condition


def _kubectl_target(step: WaitStep) -> str:
    return f"-n {step.namespace} {step.resource}" if step.namespace else step.resource


def _check_condition(
    view: ClusterView, step: WaitStep, condition: WaitCondition
) -> tuple[WaitResult, tuple[Object, ...]]:
    objects = view.find(step.resource, step.namespace)
    verdict = evaluate_condition(condition, objects)
    if verdict.state is WaitState.MET or not condition.is_workload:
        return verdict, ()
    pods = tuple(pod for one in objects if one.get("kind") in _WORKLOADS for pod in _pods(view.kube, one))
    return evaluate_condition(condition, objects, pods), pods


def _pods(kube: Kube, workload: Object) -> tuple[Object, ...]:
    """Return the pods of the workload's current revision."""
    selector = pod_selector(workload)
    if not selector:
        return ()
    namespace = str(workload["metadata"].get("namespace", "default"))
    sets = kube.find("replicasets.apps", namespace, selector=selector)
    return current_pods(workload, sets, kube.find("pods", namespace, selector=selector))


def _diagnostics(kube: Kube, step: WaitStep, verdict: WaitResult, pods: Sequence[Object]) -> tuple[str, ...]:
    """Collect events and log tails of the failing pod, or events of the object itself."""
    lines: list[str] = []
    try:
        failing = [p for p in pods if p["metadata"]["name"] == verdict.pod] or list(pods[-1:])
        for pod in failing:
            name, namespace = str(pod["metadata"]["name"]), str(pod["metadata"]["namespace"])
            lines += [
                f"event of pod {name}: {line}" for line in kube.events(namespace, "Pod", name)[-_EVENTS:]
            ]
            for container in (pod.get("spec") or {}).get("containers") or ():
                log_lines = _log(kube, namespace, name, str(container.get("name", "")))
                lines += [f"{name} {container.get('name')}: {line}" for line in log_lines]
        for one in () if failing else kube.find(step.resource, step.namespace)[:1]:
            name, namespace = str(one["metadata"]["name"]), str(one["metadata"].get("namespace", ""))
            lines += [f"event: {line}" for line in kube.events(namespace, str(one["kind"]), name)[-_EVENTS:]]
    except ForgeError:
        pass  # the wait's reason already reports an unreachable API
    return tuple(lines)


def _log(kube: Kube, namespace: str, pod: str, container: str) -> tuple[str, ...]:
    try:
        return kube.pod_log(namespace, pod, container=container, tail=_LOG_LINES)
    except ForgeError:
        return ()  # a container that never started has no log
