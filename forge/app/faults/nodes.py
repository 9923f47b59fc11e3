"""Inject, check and end `stop`, `kill`, `pause` and `partition` on a worker node of a kind cluster."""

from collections.abc import Mapping
from typing import Final

from forge.app.faults import node_waits
from forge.app.faults.kind import FaultRequest, Injection, RestoreContext
from forge.app.faults.network import ALL_TRAFFIC
from forge.app.faults.targets import (
    FaultContext,
    not_running,
    recorded_key,
    reject_other_fault,
    rejection,
)
from forge.app.faults.view import LabView
from forge.app.faults.workloads import is_unowned_pod, pods_of
from forge.app.lab import now
from forge.errors import ForgeError, Unhealthy, UsageError
from forge.notes import WarningNote
from forge.plan.faults.node_faults import node_faults
from forge.plan.faults.records import Fault, FaultMode, FaultTarget
from forge.plan.interfaces.kube import Kube
from forge.plan.interfaces.node_control import NodeContainer, NodeControl
from forge.plan.objects import Object
from forge.plan.resources import Driver
from forge.plan.values import Change, Key, Verb

_TIMES: Final = (
    "Kubernetes needs about 45 s to notice a lost node, and evicts its pods after five more minutes"
)


def injection(context: FaultContext, request: FaultRequest, target: FaultTarget, how: FaultMode) -> Injection:
    """Validate a fault on a node, and return it with the action that injects it. This changes nothing."""
    name = str(target)
    what = f"cannot {how} {name}"
    if request.pod:
        raise rejection(what, "a node is lost with all of its pods", "leave --pod out, or name a workload")
    if request.traffic != ALL_TRAFFIC:
        why = "a node is cut off from all others, in both directions"
        raise rejection(what, why, "leave --peer and --direction out, or name a workload")
    control = _control_of(context, target, what)
    container = _worker(control.containers(), target, what)
    is_users_own = context.adapters.clusters.driver(target.cluster) is Driver.EXISTING
    if is_users_own and how is FaultMode.STOP:
        why = "Forge did not create the cluster, and kind's nodes do not shut their pods down gracefully"
        raise rejection(what, why, "kill, pause or partition the node instead")
    reject_other_fault(context, name, how)
    halted_state = {FaultMode.PARTITION: "running", FaultMode.PAUSE: "paused"}.get(how, "exited")
    is_repeat = context.has_fault(name) and container.state == halted_state
    if container.state != "running" and not is_repeat:
        raise not_running(name, f"it is {container.state}")

    notes = [f"{name}: {_TIMES}"]
    if unowned := _unowned_pods(context.adapters.kube(target.cluster), target.name):
        notes.append(WarningNote(f"an eviction deletes pods without an owner for good: {', '.join(unowned)}"))
    if is_users_own and how is FaultMode.KILL:
        notes.append(WarningNote(f"the node {target.name} may come back at another address"))

    def act(_: Fault) -> None:
        for note in notes:
            context.note(note)
        control.inject(target.name, how)

    return Fault(name, how, now(), container=container.run), act


def _control_of(context: FaultContext, target: FaultTarget, what: str) -> NodeControl:
    """Return the control of the target's cluster. Raises UsageError if Forge cannot act on its nodes."""
    cluster = recorded_key(context, f"cluster/{target.cluster}")
    clusters = context.adapters.clusters
    if clusters.driver(cluster.name) is Driver.EMBEDDED:
        why = f"{cluster.name} is an embedded cluster, whose nodes are not containers"
        raise rejection(what, why, f"use --runtime docker, or name the whole cluster {cluster.name}")
    if context.state.resources[cluster].stopped:
        raise not_running(str(target), f"the cluster {cluster.name} is stopped")
    try:
        return clusters.node_control(cluster.name)
    except ForgeError as error:
        why = f"Forge cannot reach the nodes of the cluster {cluster.name}: {error.why or error.what}"
        raise rejection(what, why, "stop or kill a workload instead") from None


def _worker(containers: Mapping[str, NodeContainer], target: FaultTarget, what: str) -> NodeContainer:
    """Return the target's container. Raises UsageError if there is none, or if it is not a worker."""
    workers = [f"{target.cluster}/node/{name}" for name, one in containers.items() if one.role == "worker"]
    hint = (
        f"name a worker: {', '.join(workers)}" if workers else "add a worker to the cluster, which has none"
    )
    container = containers.get(target.name)
    if container is None:
        why = f"cluster {target.cluster} has no node {target.name}"
        raise UsageError("FG0780", f"{target} was not found", why=why, hint=hint, changed=False)
    if container.role != "worker":
        role = "a control plane" if container.role == "control-plane" else "the control planes' load balancer"
        raise rejection(what, f"it is {role}, and the API server must answer during the fault", hint)
    return container


def _unowned_pods(kube: Kube, node: str) -> list[str]:
    names = []
    for pod in kube.select("pods", "", fields=f"spec.nodeName={node}"):
        if is_unowned_pod({**pod, "kind": "Pod"}) and "deletionTimestamp" not in pod["metadata"]:
            names.append("{namespace}/{name}".format(**pod["metadata"]))
    return sorted(names)


def reject_pods_on_paused_nodes(context: FaultContext, fault: Fault, workload: Object) -> None:
    """Raise UsageError FG0783 if a pod that the fault must signal is on a node that Forge has paused.

    The signal cannot reach that pod, so the fault would be recorded although it is not in effect.
    """
    cluster = fault.target.cluster
    paused = {
        one.target.name: one.name
        for one in node_faults(context.state.faults)
        if one.mode is FaultMode.PAUSE and one.target.cluster == cluster
    }
    if not paused:
        return
    for pod in pods_of(workload, context.adapters.kube(cluster)):
        name = pod["metadata"]["name"]
        node = pod["spec"].get("nodeName")
        if node in paused and fault.pod in ("", name):
            why = f"its pod {name} is on the node {node}, which is paused"
            hint = f"restore the node first: praxis-forge fault restore {paused[node]}"
            raise rejection(f"cannot {fault.mode} {fault.name}", why, hint)


def restore(fault: Fault, context: RestoreContext) -> None:
    """Bring a node back, wait until it is ready, and remove the fault from the state.

    Its pods may need more than the node, such as the end of another fault. So this waits for them only
    briefly, and `fault restore` waits again when it has done everything else.
    """
    target = fault.target
    applying = context.applying
    control = applying.clusters.node_control(target.cluster)
    if fault.container is not None:
        control.undo(target.name, fault.mode, fault.container)
    container = control.containers().get(target.name)
    if container is None or container.state != "running":
        applying.progress("the node was deleted or halted outside Forge, and is left as it is")
        _forget(fault, control, context)
        return
    if container.run != fault.container:  # a node that starts has lost the rules of the lab's links
        context.links.after(Change(Verb.START, Key("cluster", target.cluster)))
    kube = applying.kube(target.cluster)
    try:
        node_waits.await_node(kube, fault, container.run, applying.progress, applying.cancel)
    except Unhealthy:
        _forget(fault, control, context)  # nothing is left to undo
        raise
    _forget(fault, control, context)
    if not context.journal.state.faults:
        node_waits.await_pods_briefly(kube, fault, container.run, applying.progress, applying.cancel)


def _forget(fault: Fault, control: NodeControl, context: RestoreContext) -> None:
    control.release(fault.target.name)
    context.journal.remove_fault(fault)


def lapse(fault: Fault, lab: LabView) -> str:
    """Return why a fault on a node is no longer in effect, or "" if it still is."""
    node = fault.target.name
    try:
        control = lab.adapters.clusters.node_control(fault.target.cluster)
        container = control.containers().get(node)
        if container is None:
            return f"the node {node} was deleted"
        if container.run != fault.container:
            return f"the node {node} has restarted"
        if container.state != "running":
            return ""
        if fault.mode is not FaultMode.PARTITION:
            return f"the node {node} runs again"
        return "" if control.is_cut_off(node) else "its iptables rules were removed"
    # `status` calls this function, and must still print its report when the cluster does not answer.
    except ForgeError as error:
        return f"it cannot be checked: {error.why or error.what}"
