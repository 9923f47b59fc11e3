"""Wait for a node and its pods to come back after a fault."""

from collections.abc import Callable
from typing import Final

from forge.app.faults.workloads import READY_S, UNREADY_S
from forge.app.lab import LocatedLab
from forge.errors import ForgeError, Interrupted, Unhealthy
from forge.host.clusters.kind import node_recovery
from forge.notes import WarningNote
from forge.plan.faults.records import ContainerRun, Fault
from forge.plan.interfaces.kube import Kube
from forge.plan.interfaces.progress import Cancel, Progress
from forge.plan.interfaces.resource_kind import LabAdapters
from forge.retry import Deadline, poll_until

_POLL_S: Final = 0.5


def await_node(kube: Kube, fault: Fault, run: ContainerRun, progress: Progress, cancel: Cancel) -> None:
    """Wait until a node that runs again is ready. Raises Unhealthy FG0782 or Interrupted FG0406."""
    name = fault.target.name
    renewals: set[str] = set()

    def pending() -> str:
        node = kube.get("v1", "Node", "", name)
        if node is None:  # its kubelet registers it only when it starts
            return ""
        lease = kube.get("coordination.k8s.io/v1", "Lease", "kube-node-lease", name) or {}
        renewals.add((lease.get("spec") or {}).get("renewTime", ""))
        # After a short fault the node still counts as ready, so only a new heartbeat shows that it is back.
        if len(renewals) < 2:
            return f"node {name} to renew its lease"
        return node_recovery.pending_node(node, run.started_at)

    if missing := _wait(pending, fault, READY_S, progress, cancel):
        raise _not_ready(fault, missing)


def await_pods_briefly(
    kube: Kube, fault: Fault, run: ContainerRun, progress: Progress, cancel: Cancel
) -> None:
    """Wait a minute at most for a restored node's pods. One that stays unready is no error."""
    _wait(lambda: _pending_pods(kube, fault, run), fault, UNREADY_S, progress, cancel)


def await_pods(lab: LocatedLab, adapters: LabAdapters, fault: Fault, note: Progress, cancel: Cancel) -> None:
    """At the end of a restore, wait until the pods of a node are ready.

    While other faults last, an unready pod causes only a warning after a minute. Otherwise this raises
    Unhealthy FG0782.
    """
    target = fault.target
    try:
        container = adapters.clusters.node_control(target.cluster).containers().get(target.name)
    except ForgeError as error:  # the user may have deleted the cluster, and the fault with it
        note(WarningNote(f"cannot check the pods of {target}: {error.why or error.what}"))
        return
    if container is None or container.state != "running":
        return
    kube = adapters.kube(target.cluster)
    remaining = set(lab.state().faults)

    def pending() -> str:
        # The lock is free during this wait, so another command may inject a fault or remove the lab.
        state = lab.store.read()
        if state is None or state.is_stopped or not remaining.issuperset(state.faults):
            return ""
        return _pending_pods(kube, fault, container.run)

    timeout_s = UNREADY_S if remaining else READY_S
    missing = _wait(pending, fault, timeout_s, lambda text: note(f"{target}: {text}"), cancel)
    if missing and remaining:
        note(WarningNote(f"{target} runs again, but other faults last; gave up waiting for {missing}"))
    elif missing:
        raise _not_ready(fault, missing)


def _pending_pods(kube: Kube, fault: Fault, run: ContainerRun) -> str:
    pods = kube.select("pods", "")
    slices = kube.select("endpointslices.discovery.k8s.io", "")
    stateful_sets = kube.select("statefulsets.apps", "")
    return node_recovery.pending_pods(
        fault.target.name, run.started_at, fault.at, pods, slices, stateful_sets
    )


def _wait(
    pending: Callable[[], str], fault: Fault, timeout_s: float, progress: Progress, cancel: Cancel
) -> str:
    """Poll until *pending* returns "" or time is up, and return its last result. Raises Interrupted."""
    was_fine = False

    def confirmed() -> str:
        # A controller may be just about to mark the node unready, or to replace a pod that has ended.
        nonlocal was_fine
        is_confirmed = was_fine
        missing = pending()
        was_fine = not missing
        return missing or ("" if is_confirmed else "its controllers")

    def report(missing: str) -> None:
        if not was_fine:
            progress(f"waiting for {missing}")

    missing = poll_until(confirmed, Deadline(cancel, timeout_s), report, first_s=_POLL_S, slowest_s=_POLL_S)
    if missing and cancel.is_set() and not getattr(cancel, "is_late", False):
        raise Interrupted("FG0406", f"the wait for {fault.target} was interrupted", signal_number=2)
    return missing


def _not_ready(fault: Fault, missing: str) -> Unhealthy:
    target = fault.target
    return Unhealthy(
        "FG0782",
        f"{target} runs again, but has not recovered",
        why=f"still waiting for {missing}",
        hint=f"inspect it: praxis-forge cluster kubectl {target.cluster} -- get nodes,pods -A -o wide",
        changed=True,
    )
