"""The faults that halt the processes of a target: `stop`, `kill` and `pause`."""

from abc import abstractmethod
from dataclasses import replace
from functools import partial
from typing import final

from forge.app.faults import nodes, workloads
from forge.app.faults.kind import FaultKind, FaultRequest, Injection, RestoreContext
from forge.app.faults.targets import (
    FaultContext,
    find_workload,
    not_running,
    parse_target,
    recorded_key,
    reject_other_fault,
    rejection,
    require_own_cluster,
)
from forge.app.faults.view import LabView
from forge.app.lab import now
from forge.app.reconcile.executor import retry_transient
from forge.plan.details import Mark
from forge.plan.faults.records import POD, Fault, FaultMode, FaultTarget, TargetType
from forge.plan.interfaces.resource_kind import ApplyContext
from forge.plan.objects import Object, ObjectRef
from forge.plan.resources import Driver
from forge.plan.shutdown import report_forced_end
from forge.plan.values import Key, Observed, Phase
from forge.stack.objects.drift import observe_objects


class HaltingFault(FaultKind):
    """The base class of the faults that stop, kill or pause a service, a workload, a node or a cluster.

    Its `restore` handles only workloads and nodes. A service or a cluster is started again by the plan that
    `up` or `fault restore` makes.
    """

    @abstractmethod
    def halt_service(self, context: FaultContext, service: Observed) -> None: ...

    @abstractmethod
    def halt_workload(self, fault: Fault, context: ApplyContext) -> None: ...

    def restore_workload(self, fault: Fault, context: RestoreContext) -> int | None:
        """End the fault of a workload.

        Return the workload's new generation if only the fault and its restore changed it, and otherwise None.
        """
        return workloads.scale_up(fault, context.applying, faults_remain=context.faults_remain)

    def injections(self, context: FaultContext, request: FaultRequest) -> list[Injection]:
        injections = []
        for name in request.names:
            target = parse_target(name)
            if target.type is TargetType.WORKLOAD:
                injections.append(self._of_workload(context, target, request.pod))
                continue
            if target.type is TargetType.NODE:
                injections.append(nodes.injection(context, request, target, self.mode))
                continue
            key = recorded_key(context, name)
            if request.pod:
                hint = "name a workload, as CLUSTER/KIND/NAME"
                raise rejection(f"cannot {self.mode} one pod of {key}", "only a workload has pods", hint)
            reject_other_fault(context, str(key), self.mode)
            if key.kind == "service":
                injections.append(self._of_service(context, key))
            else:
                injections.append(self._of_cluster(context, key))
        return injections

    def _of_service(self, context: FaultContext, key: Key) -> Injection:
        service = context.host.inspect_service(key, context.state.resources[key].name)
        if service is None:
            raise not_running(str(key), "it does not exist")
        # Between two attempts of its restart policy, a service can be kept down, but not frozen.
        runs = service.phase is Phase.RUNNING or (self.ends_processes and service.phase is Phase.STARTING)
        is_repeat = context.has_fault(str(key)) and (self.ends_processes or service.mark is Mark.PAUSED)
        if not runs and not is_repeat:
            raise not_running(str(key), f"it is {service.phase}")

        def act(_: Fault) -> None:
            context.journal.mark_stopped(key)
            if runs:
                self.halt_service(context, service)

        return Fault(str(key), self.mode, now()), act

    def _of_cluster(self, context: FaultContext, key: Key) -> Injection:
        require_own_cluster(context, key, self.mode)

        def act(_: Fault) -> None:
            context.journal.mark_stopped(key)
            context.adapters.clusters.stop(key, context.state.resources[key].name)

        return Fault(str(key), self.mode, now()), act

    def _of_workload(self, context: FaultContext, target: FaultTarget, pod: str) -> Injection:
        workload = find_workload(context, target)
        meta = workload["metadata"]
        name = str(replace(target, namespace=meta["namespace"]))
        reject_other_fault(context, name, self.mode, pod)
        count = workloads.replicas(workload)
        if not count and not context.has_fault(name):
            raise not_running(name, "it has 0 replicas")
        running = workloads.running_pods(workload, context.adapters.kube(target.cluster))
        fault = Fault(name, self.mode, now(), count, meta["uid"], workloads.generation(workload))
        if target.kind == POD:
            self._require_replaceable(context, target, workload)
            pod = pod or workloads.ANY_POD  # a pod has no replica count, so it is always hit as one pod
        fault = replace(fault, pod=workloads.choose_pod(name, running, pod), had_no_pods=not running)
        if self.mode is not FaultMode.STOP:
            nodes.reject_pods_on_paused_nodes(context, fault, workload)
        return fault, lambda recorded: self.halt_workload(recorded, context.apply_context(name))

    def _require_replaceable(self, context: FaultContext, target: FaultTarget, pod: Object) -> None:
        """Refuse to stop or kill a pod that has no owner, because no controller would replace it.

        A kill is allowed if Forge can reach the cluster's kind nodes and the pod's `restartPolicy` is not
        `Never`, since the kubelet then restarts the containers.
        """
        if not self.ends_processes or not workloads.is_unowned_pod(pod):
            return
        clusters = context.adapters.clusters
        has_nodes = clusters.driver(target.cluster) is not Driver.EMBEDDED and not clusters.why_no_nodes(
            target.cluster
        )
        is_restarted = pod["spec"].get("restartPolicy", "Always") != "Never"
        if self.mode is not FaultMode.KILL or not has_nodes or not is_restarted:
            why = "it has no owner, so nothing would bring it back"
            hint = "pause it instead. A kill needs kind's nodes, and a restartPolicy other than Never"
            raise rejection(f"cannot {self.mode} {target}", why, hint)

    def restore(self, fault: Fault, context: RestoreContext) -> None:
        """End the stop, kill or pause of a workload or a node, and remove the fault from the state.

        A workload's new generation is recorded, so that the scaling is not reported as drift.
        """
        if fault.target.type is TargetType.NODE:
            nodes.restore(fault, context)
            return
        journal = context.journal
        if retry_transient(partial(self.restore_workload, fault, context), context.applying) is not None:
            refs: set[ObjectRef] = set()
            for record in journal.state.resources.values():
                refs.update(ref for ref in record.objects if ref.uid == fault.uid)
            journal.refresh_objects(observe_objects(context.applying.kube(fault.target.cluster), refs))
        journal.remove_fault(fault)

    def lapse(self, fault: Fault, lab: LabView) -> str:
        return nodes.lapse(fault, lab) if fault.target.type is TargetType.NODE else service_lapse(fault, lab)

    def missing_evidence(self, fault: Fault, lab: LabView) -> str:  # noqa: ARG002 - the record has it
        """Return a reason if the target had no running pod when the fault began, and otherwise "".

        Only a workload can be in that position, because a fault on a service or cluster that does not run is
        refused.
        """
        return "none of its pods was running" if fault.had_no_pods else ""


def _require_nodes(context: FaultContext, fault: Fault, hint: str) -> None:
    """Raise UsageError FG0783 unless Forge can signal the processes on the nodes of a workload's cluster."""
    cluster = fault.target.cluster
    reason = context.adapters.clusters.why_no_nodes(cluster)
    if reason:
        why = f"{cluster} is an existing cluster, whose nodes Forge cannot reach: {reason}"
        raise rejection(f"cannot {fault.mode} {fault.name}", why, hint)


def service_lapse(fault: Fault, lab: LabView) -> str:
    """Return a message if a service that a fault stopped or paused runs again, even in part, or else "".

    The result is always "" for a fault on a cluster or a workload, which are not checked.
    """
    live = lab.services.get(fault.key) if fault.key.kind == "service" else None
    if live is not None and live.phase is Phase.RUNNING:
        return f"{fault.key} runs again"
    if live is not None and live.unpaused:
        return f"{live.unpaused} of the processes of {fault.key} are not paused"
    return ""


@final
class Stop(HaltingFault):
    """Shut targets down gracefully."""

    mode = FaultMode.STOP
    targets = (TargetType.SERVICE, TargetType.WORKLOAD, TargetType.CLUSTER, TargetType.NODE)
    swept = (TargetType.CLUSTER,)
    settings = ("grace", "pod")
    ends_processes = True

    def _of_workload(self, context: FaultContext, target: FaultTarget, pod: str) -> Injection:
        fault, stop = super()._of_workload(context, target, pod)
        workload = find_workload(context, target)

        def act(recorded: Fault) -> None:
            with workloads.noting_a_kill(fault.name, workload, context.note):
                stop(recorded)

        return fault, act

    def halt_service(self, context: FaultContext, service: Observed) -> None:
        report_forced_end(service.key, context.host.stop_service(service, context.grace_s), context.note)

    def halt_workload(self, fault: Fault, context: ApplyContext) -> None:
        workloads.stop(fault, context)


@final
class Kill(HaltingFault):
    """Send SIGKILL to targets."""

    mode = FaultMode.KILL
    swept = (TargetType.SERVICE, TargetType.WORKLOAD)
    targets = (*swept, TargetType.NODE)
    settings = ("pod",)
    ends_processes = True

    def _of_workload(self, context: FaultContext, target: FaultTarget, pod: str) -> Injection:
        fault, act = super()._of_workload(context, target, pod)
        # In a lab, a kill needs no access to the nodes: on an existing cluster it deletes the pods instead.
        if not context.system.traits.kills_on_nodes:
            return fault, act
        _require_nodes(context, fault, "stop the workload instead")
        applying = context.apply_context(fault.name)
        return fault, lambda recorded: workloads.kill(recorded, applying, on_nodes=True)

    def halt_service(self, context: FaultContext, service: Observed) -> None:
        context.host.stop_service(service, 0.0)

    def halt_workload(self, fault: Fault, context: ApplyContext) -> None:
        workloads.kill(fault, context)


@final
class Pause(HaltingFault):
    """Freeze targets."""

    mode = FaultMode.PAUSE
    swept = (TargetType.SERVICE, TargetType.WORKLOAD)
    targets = (*swept, TargetType.NODE)
    settings = ("pod",)

    def _of_workload(self, context: FaultContext, target: FaultTarget, pod: str) -> Injection:
        fault, act = super()._of_workload(context, target, pod)
        _require_nodes(context, fault, "stop or kill the workload instead")
        return fault, act

    def halt_service(self, context: FaultContext, service: Observed) -> None:
        context.host.pause_service(service)

    def halt_workload(self, fault: Fault, context: ApplyContext) -> None:
        workloads.pause(fault, context)

    def restore_workload(self, fault: Fault, context: RestoreContext) -> None:
        workloads.resume(fault, context.applying, faults_remain=context.faults_remain)
