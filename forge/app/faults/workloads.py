"""Stop, kill, pause and restore workloads for the `fault` commands (see forge/plan/faults/records.py).

A pause sends SIGSTOP to the current pods, behind the back of Kubernetes, whose probes then see a hang.

Stop and kill scale the workload to zero, so no pod comes back. Aimed at one pod, they delete it, and its
controller replaces it as after the loss of any pod. The Kubernetes API cannot send SIGKILL without SIGTERM,
so a kill depends on the cluster's driver:

    kind      freeze the containers, delete the pods, then SIGKILL through the node's containerd
    embedded  annotate the pods; the embedded kubelet then skips SIGTERM
    existing  delete the pods with the shortest grace period; an attached kind cluster counts as kind
"""

import time
from collections.abc import Callable, Iterator, Sequence
from contextlib import contextmanager
from typing import Final

from forge import delete
from forge.app.faults.targets import not_running
from forge.errors import Interrupted, OperationFailed, Unhealthy, UsageError
from forge.notes import WarningNote
from forge.plan.faults.records import API_VERSION, POD, Fault, FaultTarget
from forge.plan.interfaces.kube import Kube
from forge.plan.interfaces.resource_kind import ApplyContext
from forge.plan.objects import Object, ObjectRef
from forge.plan.resources import Driver
from forge.stack.pods.workload_fields import managers_before_scaling, pod_selector
from forge.stack.readiness.conditions import WaitState, evaluate_condition, parse_condition

KILL_ANNOTATION: Final = "dev.praxis.forge/kill"
"""Pod annotation that makes the embedded kubelet skip SIGTERM and send SIGKILL on deletion."""

ANY_POD: Final = "any"
"""The value of `--pod` that lets Forge choose one of a workload's running pods.

A controller gives its pods' names a suffix, so none of them is called `any`.
"""

READY_S: Final = 300.0
"""The longest wait, in seconds, for a workload to become available after its fault has ended.

The timeout of the running action may end the wait earlier.
"""

_SCALE_DOWN_S: Final = 5.0
"""How long a kill waits for the controller to act on the new replica count, while the pods are frozen."""

UNREADY_S: Final = 60.0
"""How long a restore waits for a workload's pods to become ready while other faults remain."""
_KUBELET_S: Final = 20.0
"""The seconds that `fault kill` waits for a kubelet to react, since its node may be down or cut off."""

_AVAILABLE = parse_condition("available")
_READY = parse_condition("ready")


def replicas(workload: Object) -> int:
    """Return spec.replicas, which defaults to 1."""
    found = (workload.get("spec") or {}).get("replicas")
    return 1 if found is None else int(found)


def generation(workload: Object) -> int:
    return int((workload.get("metadata") or {}).get("generation") or 0)


def find(fault: Fault, kube: Kube) -> Object | None:
    """Return the faulted workload, or None if it was deleted or recreated."""
    target = fault.target
    found = kube.get(target.api_version, target.kind, target.namespace or "", target.name)
    return found if found is not None and found["metadata"]["uid"] == fault.uid else None


def pods_of(workload: Object, kube: Kube) -> tuple[Object, ...]:
    if workload["kind"] == POD:
        return (workload,)
    return kube.find("pods", workload["metadata"]["namespace"], selector=pod_selector(workload))


def running_pods(workload: Object, kube: Kube) -> list[str]:
    """Return the names of the pods that run and are not being deleted, the ready ones first."""
    running = [pod for pod in pods_of(workload, kube) if _is_running(pod) and _is_active(pod)]
    running.sort(key=lambda pod: (not _is_ready(pod), pod["metadata"]["name"]))
    return [pod["metadata"]["name"] for pod in running]


def choose_pod(workload: str, running: Sequence[str], wanted: str) -> str:
    """Return the name of the pod that the `--pod` value *wanted* selects, or "" for all pods.

    Raises UsageError FG0780 if no running pod has that name, or FG0781 if no pod runs at all.
    """
    if not wanted or wanted in running:
        return wanted
    if not running:
        raise not_running(workload, "none of its pods is running")
    if wanted == ANY_POD:
        return running[0]
    hint = f"write {ANY_POD}, or one of: {', '.join(running)}"
    raise UsageError("FG0780", f"{workload} has no running pod called {wanted!r}", hint=hint, changed=False)


def pause(fault: Fault, context: ApplyContext) -> None:
    kube = context.kube(fault.target.cluster)
    workload = find(fault, kube)
    if workload is not None:
        _suspend(kube, fault, workload, context, suspended=True)


@contextmanager
def noting_a_kill(name: str, workload: Object, note: Callable[[str], None]) -> Iterator[None]:
    """Warn if the block, which ends a workload's pods, lasts for their whole grace period.

    Only the time shows that the kubelet has killed a pod, because its exit code is deleted with it.
    """
    spec = workload["spec"] if workload["kind"] == POD else workload["spec"]["template"]["spec"]
    grace_s = spec.get("terminationGracePeriodSeconds") or 0
    began = time.monotonic()
    yield
    if 0 < grace_s <= time.monotonic() - began:
        note(
            WarningNote(
                f"{name} took its whole grace period of {grace_s} s, so it may have been killed; "
                "handle SIGTERM, or raise its `terminationGracePeriodSeconds`"
            )
        )


def stop(fault: Fault, context: ApplyContext) -> None:
    """Scale a workload to zero, or delete the fault's one pod, and wait for a graceful shutdown.

    Raises Interrupted FG0406 on cancel or Unhealthy FG0782 on timeout; the fault then stays active.
    """
    kube = context.kube(fault.target.cluster)
    workload = find(fault, kube)
    if workload is None:
        return
    selector = pod_selector(workload)
    if fault.pod:
        delete.pods([pod_ref(pod) for pod in _pods(kube, fault, selector)], kube, context, grace_s=None)
        return
    _scale_to_zero(kube, fault)
    _await_termination(kube, fault, selector, context)


def kill(fault: Fault, context: ApplyContext, *, on_nodes: bool = False) -> None:
    """Kill a workload's pods with SIGKILL and scale it to zero, or kill only the fault's one pod.

    In an existing cluster the pods get SIGTERM first, unless *on_nodes* says that Forge can reach the nodes
    as in one of its own kind clusters.
    """
    kube = context.kube(fault.target.cluster)
    workload = find(fault, kube)
    if workload is None:
        return
    # No controller would replace a pod that has no owner, so it is not deleted. Only its containers are
    # killed, and the kubelet restarts them.
    if is_unowned_pod(workload):
        context.clusters.kill_pods(fault.target.cluster, _placement([workload]))
        _await_exit_reported(kube, fault, workload, context)
        return
    selector = pod_selector(workload)
    driver = Driver.KIND if on_nodes else context.clusters.driver(fault.target.cluster)
    _kill(kube, fault, selector, context, driver)
    if not fault.pod:
        _await_termination(kube, fault, selector, context)


def is_unowned_pod(workload: Object) -> bool:
    return workload["kind"] == POD and not workload["metadata"].get("ownerReferences")


def _await_exit_reported(kube: Kube, fault: Fault, before: Object, context: ApplyContext) -> None:
    """Wait until the kubelet reports a change in a killed pod's containers, for at most 20 seconds.

    Until that report, a restore would find the pod still ready.
    """
    deadline = time.monotonic() + _KUBELET_S
    while time.monotonic() < deadline and not context.cancel.wait(0.1):
        pod = find(fault, kube)
        if pod is None or pod["status"].get("containerStatuses") != before["status"].get("containerStatuses"):
            return


def resume(fault: Fault, context: ApplyContext, *, faults_remain: bool = False) -> None:
    """End a pause, and wait until the workload is available.

    With *faults_remain*, other faults may keep its pods from becoming ready, so running pods are accepted
    after a while.
    """
    kube = context.kube(fault.target.cluster)
    workload = find(fault, kube)
    if workload is None:
        context.progress("the workload no longer exists")
        return
    if _suspend(kube, fault, workload, context, suspended=False):
        _await_restored(kube, fault, context, faults_remain=faults_remain)
    else:
        context.progress("not waiting for its pods, because one of their nodes is down")


def scale_up(fault: Fault, context: ApplyContext, *, faults_remain: bool = False) -> int | None:
    """End a stop or a kill, and wait until the workload is available.

    Returns its new generation, or None if it was not scaled up here or someone else also changed it. A
    workload that was deleted or scaled up in the meantime is left alone.

    Args:
        faults_remain: True if other faults stay active. Pods that run but are not ready are then accepted
            after a while.
    """
    kube = context.kube(fault.target.cluster)
    workload = find(fault, kube)
    if workload is None:
        # The killed pod is gone, but its owner, such as a StatefulSet, may have created another with the same
        # name.
        if fault.target.kind == POD and not faults_remain:
            await_available(fault.target, context)
        else:
            context.progress("the workload no longer exists")
        return None
    if replicas(workload) or fault.pod:
        if _replace_marked(kube, fault, workload, context) or fault.pod:
            _await_restored(kube, fault, context, faults_remain=faults_remain)
        else:
            context.progress("the workload is already scaled up")
        return None
    untouched = generation(workload) == fault.generation + 1
    scaled = generation(_scale(kube, workload, fault.replicas))
    _await_restored(kube, fault, context, faults_remain=faults_remain)
    return scaled if untouched else None


def _suspend(kube: Kube, fault: Fault, workload: Object, context: ApplyContext, *, suspended: bool) -> bool:
    pods = _placement(_pods(kube, fault, pod_selector(workload)))
    return context.clusters.suspend_pods(fault.target.cluster, pods, suspended=suspended)


def _scale(kube: Kube, workload: Object, count: int) -> Object:
    """Set a workload's replica count, and leave the field's server-side apply ownership as it was.

    Any write takes ownership of the fields it changes, which would make helm's next server-side apply
    conflict. Only a separate write to `managedFields` undoes that.
    """
    meta = workload["metadata"]
    address = (API_VERSION, workload["kind"], meta["namespace"], meta["name"])
    scaled = kube.patch(*address, {"spec": {"replicas": count}})
    if managers := managers_before_scaling(workload):
        kube.patch(*address, {"metadata": {"managedFields": managers}})
    return scaled


def _scale_to_zero(kube: Kube, fault: Fault) -> None:
    workload = find(fault, kube)
    if workload is not None and replicas(workload):
        _scale(kube, workload, 0)


def _kill(kube: Kube, fault: Fault, selector: str, context: ApplyContext, driver: Driver) -> None:
    pods = _pods(kube, fault, selector)
    for pod in pods:
        _mark(kube, pod_ref(pod))
    match driver:
        case Driver.KIND:
            _kill_on_nodes(kube, fault, selector, pods, context)
        case Driver.EMBEDDED if fault.pod:
            delete.pods([pod_ref(pod) for pod in pods], kube, context, grace_s=None)
        case Driver.EMBEDDED:
            _scale_to_zero(kube, fault)
        case Driver.EXISTING:
            context.progress(
                WarningNote("Forge cannot reach an existing cluster's nodes; pods get SIGTERM first")
            )
            # With a grace period of 0 the API would drop the pod before its processes have exited.
            remaining = _pods_to_delete(kube, fault, selector, pods, context)
            delete.pods([pod_ref(pod) for pod in remaining], kube, context, grace_s=1)


def _kill_on_nodes(
    kube: Kube, fault: Fault, selector: str, pods: Sequence[Object], context: ApplyContext
) -> None:
    """Kill pods on KIND with SIGKILL only: freeze their containers, delete the pods, and then kill them.

    Killing first would let the kubelet restart the containers, and deleting first would send SIGTERM.
    A frozen process handles no signal, and the kubelet does not restart a pod that it is stopping.
    """
    placement = _placement(pods)
    try:
        context.clusters.pause_pods(fault.target.cluster, placement)
        remaining = _pods_to_delete(kube, fault, selector, pods, context)
        placement |= _placement(remaining)
        delete.pods([pod_ref(pod) for pod in remaining], kube, context, grace_s=0)
        _await_kubelets(kube, fault, pods, context)
    finally:
        context.clusters.kill_pods(fault.target.cluster, placement)


def _await_kubelets(kube: Kube, fault: Fault, pods: Sequence[Object], context: ApplyContext) -> None:
    """Wait for the `Killing` event that shows that the kubelet has begun to stop each running pod.

    It is not enough that the kubelet knows of the deletion. A sync that it began earlier would still restart
    the containers. The wait ends without an error after `_KUBELET_S`.
    """
    waiting = {pod["metadata"]["uid"] for pod in pods if _is_running(pod)}
    deadline = time.monotonic() + _KUBELET_S
    while waiting and time.monotonic() < deadline and not context.cancel.wait(0.1):
        for event in kube.find("events", fault.target.namespace or ""):
            if event.get("reason") == "Killing" and event.get("message", "").startswith("Stopping container"):
                waiting.discard(event["involvedObject"].get("uid"))


def _is_running(pod: Object) -> bool:
    containers = (pod.get("status") or {}).get("containerStatuses") or ()
    return any("running" in (container.get("state") or {}) for container in containers)


def _is_ready(pod: Object) -> bool:
    conditions = (pod.get("status") or {}).get("conditions") or ()
    return any(one["type"] == "Ready" and one["status"] == "True" for one in conditions)


def _is_active(pod: Object) -> bool:
    return not pod["metadata"].get("deletionTimestamp")


def _pods_to_delete(
    kube: Kube, fault: Fault, selector: str, before: Sequence[Object], context: ApplyContext
) -> Sequence[Object]:
    """Return the pods that a kill must delete: the fault's one pod, or else all of the workload's.

    In the second case, this first scales the workload to zero and waits until its controller has begun
    deleting pods, so that the controller replaces none.
    """
    if fault.pod:
        return before
    _scale_to_zero(kube, fault)
    active, deadline = _active_uids(before), time.monotonic() + _SCALE_DOWN_S
    while True:
        pods = _pods(kube, fault, selector)
        begun = not active or active - _active_uids(pods)
        if begun or time.monotonic() > deadline or context.cancel.wait(0.01):
            return pods


def _replace_marked(kube: Kube, fault: Fault, workload: Object, context: ApplyContext) -> bool:
    """Delete the workload's pods that have the kill annotation, and return whether any were deleted.

    An interrupted `fault kill` may have left such pods frozen.
    """
    pods = _pods(kube, fault, pod_selector(workload))
    marked = [pod_ref(pod) for pod in pods if KILL_ANNOTATION in (pod["metadata"].get("annotations") or {})]
    return bool(marked) and delete.pods(marked, kube, context, grace_s=1)


def _mark(kube: Kube, pod: ObjectRef) -> None:
    mark = {"metadata": {"annotations": {KILL_ANNOTATION: "true"}}}
    try:
        kube.patch("v1", "Pod", pod.namespace, pod.name, mark)
    except OperationFailed:
        # The pod may have been deleted since it was listed, and then needs no annotation.
        if kube.get("v1", "Pod", pod.namespace, pod.name) is not None:
            raise


def _pods(kube: Kube, fault: Fault, selector: str) -> tuple[Object, ...]:
    """Return the workload's pods that match *selector*, or only the one pod if the fault names a pod."""
    pods = kube.find("pods", fault.target.namespace or "", selector=selector)
    return tuple(pod for pod in pods if fault.pod in ("", pod["metadata"]["name"]))


def _active_uids(pods: Sequence[Object]) -> set[str]:
    return {pod["metadata"]["uid"] for pod in pods if _is_active(pod)}


def _placement(pods: Sequence[Object]) -> dict[str, str]:
    return {pod["metadata"]["uid"]: (pod.get("spec") or {}).get("nodeName", "") for pod in pods}


def pod_ref(pod: Object) -> ObjectRef:
    meta = pod["metadata"]
    return ObjectRef("v1", "Pod", meta["namespace"], meta["name"], meta["uid"])


def _await_termination(kube: Kube, fault: Fault, selector: str, context: ApplyContext) -> None:
    reported, wait = -1, 0.02
    while left := len(_pods(kube, fault, selector)):
        if left != reported:
            reported = left
            context.progress(f"{left} pod{'s' if left > 1 else ''} still terminating")
        if context.cancel.wait(wait):
            raise (
                _fault_error(fault.target, f"{left} of its pods did not terminate")
                if _is_late(context)
                else Interrupted("FG0406", f"{fault} was interrupted", signal_number=2)
            )
        wait = min(wait * 1.5, 0.5)


def _is_late(context: ApplyContext) -> bool:
    """Whether the cancellation came from a timeout rather than the user."""
    return bool(getattr(context.cancel, "is_late", False))


def _await_restored(kube: Kube, fault: Fault, context: ApplyContext, *, faults_remain: bool) -> None:
    """Wait until a restored workload is available.

    While other faults remain, pods that run but are not ready are accepted after `UNREADY_S`.
    """
    if not faults_remain:
        await_available(fault.target, context)
        return
    try:
        await_available(fault.target, context, UNREADY_S)
    except Unhealthy:
        workload = find(fault, kube)
        if workload is None:
            return
        running = sum(map(_is_running, pods_of(workload, kube)))
        if running < replicas(workload):
            await_available(fault.target, context)
        else:
            context.progress("its pods run, but are not ready while other faults last")


def await_available(target: FaultTarget, context: ApplyContext, timeout_s: float | None = None) -> None:
    """Wait until a workload is available, or a single pod is ready. Returns at once if it does not exist.

    Raises Unhealthy FG0782 on failure or timeout, or Interrupted FG0406.
    """
    reported, begun = "", time.monotonic()
    updates = context.kube(target.cluster).watch(
        target.api_version,
        target.kind,
        target.namespace or "",
        target.name,
        cancel=context.cancel,
        timeout_s=timeout_s or READY_S,
    )
    for workload in updates:
        if workload is None:
            return
        verdict = evaluate_condition(_READY if target.kind == POD else _AVAILABLE, [workload])
        if verdict.state is WaitState.MET:
            return
        if verdict.state is WaitState.FAILED:
            raise _fault_error(target, verdict.reason)
        if verdict.reason != reported:
            reported = verdict.reason
            context.progress(reported)
    if context.cancel.is_set() and not _is_late(context):
        raise Interrupted("FG0406", f"the wait for {target} was interrupted", signal_number=2)
    raise _fault_error(target, f"not available after {time.monotonic() - begun:.0f} s: {reported}")


def _fault_error(target: FaultTarget, why: str) -> Unhealthy:
    return Unhealthy(
        "FG0782",
        f"{target} did not reach the expected state",
        why=why,
        hint="see its pods with: praxis-forge cluster kubectl "
        f"{target.cluster} -- -n {target.namespace} get pods",
        changed=True,
    )
