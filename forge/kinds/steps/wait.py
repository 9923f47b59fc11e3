"""Steps that wait for the world: a condition, a value, an answer. What is not there yet is waited for.

They look often at first and ever more seldom, say what they wait for whenever it changes, and end early on
what waiting does not heal, with the events and last log lines that tell why.
"""

from __future__ import annotations

from collections.abc import Callable, Sequence

from forge.errors import ForgeError, OperationFailed, Unhealthy
from forge.jsonpath import InvalidJsonPath, parse
from forge.kinds.steps.task import StepResult, StepTask
from forge.plan.interfaces.kube import Kube
from forge.plan.objects import Object
from forge.spec.fields import seconds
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
from forge.stack.workloads import pod_selector

_FIRST_INTERVAL_S = 0.05
_MAX_INTERVAL_S = 0.5
_LOG_LINES = 20
_EVENTS = 5
_WORKLOADS = ("Deployment", "StatefulSet", "DaemonSet", "ReplicaSet", "Job")

_Check = Callable[[], tuple[WaitState, str]]


def wait(work: StepTask, step: WaitStep) -> StepResult:
    """Raises Unhealthy FG0736 when its time is up, FG0737 when it is lost."""
    try:
        condition = parse_condition(step.condition)
    except InvalidCondition as error:
        raise OperationFailed(
            "FG0745",
            f"{work.name}: the condition cannot be read",
            why=str(error),
            hint="for example available, ready=false, exists, deleted, jsonpath={.status.phase}=Running",
            changed=False,
        ) from None
    seen: list[tuple[WaitResult, tuple[Object, ...]]] = []

    def look() -> tuple[WaitState, str]:
        verdict, pods = _check_condition(work.kube, step, condition)
        seen[:] = [(verdict, pods)]
        return verdict.state, verdict.reason

    state, reason = _poll(work, look, _MAX_INTERVAL_S)
    if state is WaitState.MET:
        return StepResult()
    what = f"{step.resource} did not become {step.condition}"
    why = reason if state is WaitState.FAILED else f"after {step.timeout}: {reason}"
    raise Unhealthy(
        "FG0737" if state is WaitState.FAILED else "FG0736",
        f"{work.name}: {what}",
        why=why,
        hint=f"run: praxis-forge cluster kubectl {work.cluster} -- describe {_kubectl_target(step)}",
        changed=True,
        detail=_diagnostics(work.kube, step, *seen[0]) if seen else (),
    )


def _kubectl_target(step: WaitStep) -> str:
    return f"-n {step.namespace} {step.resource}" if step.namespace else step.resource


def _check_condition(
    kube: Kube, step: WaitStep, condition: WaitCondition
) -> tuple[WaitResult, tuple[Object, ...]]:
    objects = kube.find(step.resource, step.namespace)
    verdict = evaluate_condition(condition, objects)
    if verdict.state is WaitState.MET or not condition.is_workload:
        return verdict, ()
    pods = tuple(pod for one in objects if one.get("kind") in _WORKLOADS for pod in _pods(kube, one))
    return evaluate_condition(condition, objects, pods), pods


def _pods(kube: Kube, workload: Object) -> tuple[Object, ...]:
    """The pods its present template made."""
    selector = pod_selector(workload)
    if not selector:
        return ()
    namespace = str(workload["metadata"].get("namespace", "default"))
    sets = kube.find("replicasets.apps", namespace, selector=selector)
    return current_pods(workload, sets, kube.find("pods", namespace, selector=selector))


def _diagnostics(kube: Kube, step: WaitStep, verdict: WaitResult, pods: Sequence[Object]) -> tuple[str, ...]:
    """Events and last log lines of the pod to blame, or of the object itself."""
    lines: list[str] = []
    try:
        blamed = [p for p in pods if p["metadata"]["name"] == verdict.pod] or list(pods[-1:])
        for pod in blamed:
            name, namespace = str(pod["metadata"]["name"]), str(pod["metadata"]["namespace"])
            lines += [
                f"event of pod {name}: {line}" for line in kube.events(namespace, "Pod", name)[-_EVENTS:]
            ]
            for container in (pod.get("spec") or {}).get("containers") or ():
                said = _log(kube, namespace, name, str(container.get("name", "")))
                lines += [f"{name} {container.get('name')}: {line}" for line in said]
        for one in () if blamed else kube.find(step.resource, step.namespace)[:1]:
            name, namespace = str(one["metadata"]["name"]), str(one["metadata"].get("namespace", ""))
            lines += [f"event: {line}" for line in kube.events(namespace, str(one["kind"]), name)[-_EVENTS:]]
    except ForgeError:
        pass  # an API that is away now is told by the reason already
    return tuple(lines)


def _log(kube: Kube, namespace: str, pod: str, container: str) -> tuple[str, ...]:
    try:
        return kube.pod_log(namespace, pod, container=container, tail=_LOG_LINES)
    except ForgeError:
        return ()  # a container that never started has no log


def capture(work: StepTask, step: CaptureStep) -> StepResult:
    """Raises Unhealthy FG0742 when there is no value in time."""
    try:
        path = parse(step.jsonpath)
    except InvalidJsonPath as error:
        raise OperationFailed(
            "FG0743",
            f"{work.name}: the jsonpath {step.jsonpath!r} cannot be read",
            why=str(error),
            hint="for example {.status.loadBalancer.ingress[0].ip}",
            changed=False,
        ) from None
    found: list[str] = []

    def look() -> tuple[WaitState, str]:
        objects = work.kube.find(step.resource, step.namespace)
        if not objects:
            return WaitState.WAITING, f"{step.resource} is not there yet"
        whole: Object = objects[0] if "/" in step.resource else {"kind": "List", "items": list(objects)}
        text = path.text(whole).strip()
        if not text:
            return WaitState.WAITING, f"{step.resource} has nothing at {step.jsonpath} yet"
        found[:] = [text]
        return WaitState.MET, ""

    _, reason = _poll(work, look, seconds(step.interval))
    if not found:
        raise Unhealthy(
            "FG0742",
            f"{work.name}: there is no value for {step.key!r}",
            why=f"after {step.timeout}: {reason}",
            hint="check resource, namespace and jsonpath, or give it a longer timeout",
            changed=True,
        )
    work.site.progress(f"{step.key} = {found[0][:100]}")
    return StepResult(captures={step.key: found[0]})


def http_wait(work: StepTask, step: HttpWaitStep) -> StepResult:
    """Raises Unhealthy FG0744 when nothing answers as it should in time."""
    ca = work.files.read(step.ca) if step.ca is not None else None

    def look() -> tuple[WaitState, str]:
        answer = work.site.tools.http_get(step.url, ca=ca, timeout_s=max(0.1, min(5.0, work.until.left)))
        if answer.status == 0:
            return WaitState.WAITING, answer.error
        right = answer.status == step.status if step.status else 200 <= answer.status < 400
        if not right:
            return WaitState.WAITING, f"it answers HTTP {answer.status}"
        if step.contains is not None and step.contains not in answer.body.decode("utf-8", "replace"):
            return WaitState.WAITING, f"its answer does not contain {step.contains!r}"
        return WaitState.MET, ""

    state, reason = _poll(work, look, seconds(step.interval))
    if state is not WaitState.MET:
        raise Unhealthy(
            "FG0744",
            f"{work.name}: {step.url} does not answer as it should",
            why=f"after {step.timeout}: {reason}",
            hint="see what should answer there with: praxis-forge status",
            changed=True,
        )
    return StepResult()


def _poll(work: StepTask, look: _Check, slowest_s: float) -> tuple[WaitState, str]:
    """Looks until it does not wait any more or its time is up: the last state and reason. An API that
    is away is waited for as well. Raises Interrupted when the run is cancelled."""
    pause, told, reason = min(_FIRST_INTERVAL_S, slowest_s), "", ""
    while True:
        try:
            state, reason = look()
        except OperationFailed as error:
            if not error.may_pass:
                raise
            state, reason = WaitState.WAITING, error.why or error.what
        if state is not WaitState.WAITING:
            return state, reason
        if reason != told:
            told = reason
            work.site.progress(f"waiting: {reason}")
        if work.until.wait(pause):
            if not work.until.is_late:
                raise work.stopped()
            return WaitState.WAITING, reason
        pause = min(pause * 1.5, slowest_s)
