"""The `wait`, `capture` and `http-wait` steps.

They poll with backoff, tolerate objects that do not exist yet, and report each new wait reason. A permanent
failure ends the wait early, with events and log lines.
"""

from __future__ import annotations

import re
from collections.abc import Callable, Sequence

from forge.errors import ForgeError, OperationFailed, Unhealthy
from forge.jsonpath import InvalidJsonPath, parse
from forge.kinds.steps.cluster_view import ClusterView
from forge.kinds.steps.task import StepResult, StepTask
from forge.plan.interfaces.kube import Kube
from forge.plan.objects import Object
from forge.plan.resources import StepResource
from forge.spec.fields import seconds
from forge.spec.redaction.excerpts import MASK
from forge.spec.steps import CaptureStep, HttpWaitStep, WaitStep
from forge.stack.conditions import (
    InvalidCondition,
    WaitCondition,
    WaitResult,
    WaitState,
    current_pods,
    evaluate_condition,
    parse_condition,
)
from forge.stack.expand import expand_step
from forge.stack.workloads import pod_selector

_FIRST_INTERVAL_S = 0.05
_MAX_INTERVAL_S = 0.5
_LOG_LINES = 20
_EVENTS = 5
_WORKLOADS = ("Deployment", "StatefulSet", "DaemonSet", "ReplicaSet", "Job")

_Check = Callable[[], tuple[WaitState, str]]


def wait(task: StepTask, step: WaitStep) -> StepResult:
    """Wait for a condition. Raises Unhealthy FG0736 on timeout, FG0737 on a permanent failure."""
    try:
        condition = parse_condition(step.condition)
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
        verdict, pods = _check_condition(task.view, step, condition)
        seen[:] = [(verdict, pods)]
        return verdict.state, verdict.reason

    state, reason = _poll(task, check, _MAX_INTERVAL_S)
    if state is WaitState.MET:
        return StepResult()
    what = f"{step.resource} did not become {step.condition}"
    why = reason if state is WaitState.FAILED else f"after {step.timeout}: {reason}"
    raise Unhealthy(
        "FG0737" if state is WaitState.FAILED else "FG0736",
        f"{task.name}: {what}",
        why=why,
        hint=f"run: praxis-forge cluster kubectl {task.cluster} -- describe {_kubectl_target(step)}",
        changed=True,
        detail=_diagnostics(task.kube, step, *seen[0]) if seen else (),
    )


def awaits_deleted_job(resource: StepResource, view: ClusterView) -> bool:
    """Whether the step waits for a Job that is gone, as a finished one with a TTL is."""
    return isinstance(resource.step, WaitStep) and any(
        isinstance(step := rendered.step, WaitStep)
        and re.match(r"jobs?(\.batch)?/", step.resource, re.IGNORECASE)
        and not view.find(step.resource, step.namespace)
        for rendered in expand_step(resource.step, lambda: resource.scope)
    )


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


def capture(task: StepTask, step: CaptureStep) -> StepResult:
    """Capture a JSONPath value from an object. Raises Unhealthy FG0742 on timeout."""
    try:
        path = parse(step.jsonpath)
    except InvalidJsonPath as error:
        raise OperationFailed(
            "FG0743",
            f"{task.name}: invalid jsonpath {step.jsonpath!r}",
            why=str(error),
            hint="for example {.status.loadBalancer.ingress[0].ip}",
            changed=False,
        ) from None
    found: list[str] = []

    def check() -> tuple[WaitState, str]:
        objects = task.view.find(step.resource, step.namespace)
        if not objects:
            return WaitState.WAITING, f"{step.resource} does not exist yet"
        whole: Object = objects[0] if "/" in step.resource else {"kind": "List", "items": list(objects)}
        text = path.text(whole).strip()
        if not text:
            return WaitState.WAITING, f"{step.resource} has nothing at {step.jsonpath} yet"
        found[:] = [text]
        return WaitState.MET, ""

    _, reason = _poll(task, check, seconds(step.interval))
    if not found:
        raise Unhealthy(
            "FG0742",
            f"{task.name}: there is no value for {step.key!r}",
            why=f"after {step.timeout}: {reason}",
            hint="check resource, namespace and jsonpath, or give it a longer timeout",
            changed=True,
        )
    task.context.progress(f"{step.key} = {MASK if step.is_secret else found[0]}")
    return StepResult(captures={step.key: found[0]})


def http_wait(task: StepTask, step: HttpWaitStep) -> StepResult:
    """Poll a URL until it returns the expected response. Raises Unhealthy FG0744 on timeout."""
    ca = task.files.read(step.ca) if step.ca is not None else None

    def check() -> tuple[WaitState, str]:
        response = task.context.tools.http_get(
            step.url, ca=ca, timeout_s=max(0.1, min(5.0, task.deadline.left))
        )
        if response.status == 0:
            return WaitState.WAITING, response.error
        right = response.status == step.status if step.status else 200 <= response.status < 400
        if not right:
            return WaitState.WAITING, f"got HTTP {response.status}"
        if step.contains is not None and step.contains not in response.body.decode("utf-8", "replace"):
            return WaitState.WAITING, f"the response does not contain {step.contains!r}"
        return WaitState.MET, ""

    state, reason = _poll(task, check, seconds(step.interval))
    if state is not WaitState.MET:
        raise Unhealthy(
            "FG0744",
            f"{task.name}: {step.url} did not return the expected response",
            why=f"after {step.timeout}: {reason}",
            hint="check the service behind that URL with: praxis-forge status",
            changed=True,
        )
    return StepResult()


def _poll(task: StepTask, check: _Check, slowest_s: float) -> tuple[WaitState, str]:
    """Poll until the check succeeds, fails or times out, and return its last state and reason.

    Transient API errors count as waiting. Raises Interrupted if the run is cancelled.
    """
    pause, reported, reason = min(_FIRST_INTERVAL_S, slowest_s), "", ""
    while True:
        try:
            state, reason = check()
        except OperationFailed as error:
            if not error.may_pass:
                raise
            state, reason = WaitState.WAITING, error.why or error.what
        if state is not WaitState.WAITING:
            return state, reason
        if reason != reported:
            reported = reason
            task.context.progress(f"waiting: {reason}")
        if task.deadline.wait(pause):
            if not task.deadline.is_late:
                raise task.stopped()
            return WaitState.WAITING, reason
        pause = min(pause * 1.5, slowest_s)
