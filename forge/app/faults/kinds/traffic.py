"""The faults that act on traffic: `partition`, `delay` and `loss`."""

from abc import abstractmethod
from dataclasses import replace
from functools import partial
from typing import ClassVar, final

from forge.app.faults import host_peer, nodes, pod_network
from forge.app.faults.kind import FaultKind, FaultRequest, Injection, RestoreContext
from forge.app.faults.network import (
    ALL_TRAFFIC,
    TrafficOptions,
    ends_on_lab_network,
    network_fault,
    refused,
)
from forge.app.faults.targets import (
    FaultContext,
    parse_target,
    recorded_key,
    reject_other_fault,
    require_own_cluster,
)
from forge.app.faults.view import LabView
from forge.app.lab import now
from forge.app.reconcile.executor import retry_transient
from forge.app.reconcile.link_sync import LinkSync, unsupported_paths
from forge.notes import WarningNote
from forge.plan.faults.links import OTHERS, topology
from forge.plan.faults.records import HOST, Direction, Fault, FaultMode, TargetType, Traffic
from forge.plan.impairment import CUT, Impairment
from forge.plan.runtimes import traits_of
from forge.plan.values import Key
from forge.spec.links import MAX_DELAY_S


class TrafficFault(FaultKind):
    """A fault on the links between a service or a cluster and its peers."""

    targets: ClassVar[tuple[TargetType, ...]] = (TargetType.SERVICE, TargetType.CLUSTER)
    settings: ClassVar[tuple[str, ...]] = ("peers", "direction")
    acts_on_traffic = True

    @abstractmethod
    def impairment(self, options: TrafficOptions) -> Impairment:
        """Return the delay, loss or cut that this fault applies to packets, given the user's options.

        Raises UsageError FG0783 for a value that is out of range.
        """

    def injections(self, context: FaultContext, request: FaultRequest) -> list[Injection]:
        """Validate the targets, and return for each a network fault and the function that injects it.

        Only the last target's function acts. It applies the rules of all the faults, so that a group of
        targets is cut off at the same moment.
        """
        options = request.traffic
        impairment = self.impairment(options)
        ends = ends_on_lab_network(context)
        targets = sorted({recorded_key(context, name) for name in request.names})
        peers = sorted({host_peer.peer_key(context, name) for name in options.peers})
        new = []
        for target in targets:
            if HOST in peers:
                host_peer.require_service(self.mode, target)
            if why := context.system.why_no_network_fault(target, [one for one in peers if one != HOST]):
                raise refused(self.mode, why)
            traffic = Traffic(target, tuple(peers), options.direction, impairment)
            traffic = replace(traffic, is_held_at_target=_should_hold_at_target(context, traffic))
            new.append(network_fault(self.mode, traffic, ends, now()))
        _prepare_links(context, request, new)
        if HOST in peers:
            _prepare_host(context, targets, impairment)

        def act(fault: Fault) -> None:
            if fault.name == new[-1].name:
                LinkSync(context.journal, context.adapters).apply((*targets, *(peers or ends)))
                if HOST in peers:
                    host_peer.require_effect(context, new)

        return [(fault, act) for fault in new]

    def restore(self, fault: Fault, context: RestoreContext) -> None:
        context.links.end(fault)

    def lapse(self, fault: Fault, lab: LabView) -> str:
        if fault.traffic is None:
            return ""
        pairs = list(fault.traffic.paths)
        if fault.traffic.is_held_at_target:
            pairs.append((fault.traffic.target, OTHERS))
        for pair in pairs:
            if frozenset(pair) in lab.link_drift:
                return lab.link_drift[frozenset(pair)]
        return ""

    def missing_evidence(self, fault: Fault, lab: LabView) -> str:
        """Return a reason if the test's requests bypassed this network fault, and otherwise "".

        A reason needs a fault that has met no traffic, and either has this machine as its only peer, or has
        no named peers and a target to which this machine sends requests directly. Otherwise a lack of traffic
        may simply mean that the requests do not need that link.
        """
        target = Key.of(fault.target.type.value, fault.target.name)
        if fault.is_only_for_host and not self.has_met_traffic(fault, lab):
            return (
                f"it met no traffic between this machine and {target}; it affects neither Unix sockets nor "
                "the calls of other services"
            )
        if fault.has_named_peers or not lab.gets_requests(target) or self.has_met_traffic(fault, lab):
            return ""
        return (
            f"requests from this machine reach {target} directly, which this fault does not affect, "
            "and it exchanged no other traffic that the fault covers"
        )

    def has_met_traffic(self, fault: Fault, lab: LabView) -> bool:
        paths = fault.traffic.paths if fault.traffic else {}
        return lab.adapters.links.has_met_traffic(lab.topology, paths, fault.at)


def _should_hold_at_target(context: FaultContext, traffic: Traffic) -> bool:
    is_whole_cut = traffic.impairment.is_cut and traffic.direction is Direction.BOTH
    has_service_peers = not traffic.peers or any(peer.kind == "service" for peer in traffic.peers)
    if not (is_whole_cut and has_service_peers and traffic.target.kind == "service"):
        return False
    wanted = topology(context.state.resources, context.state.faults)
    return context.adapters.links.should_hold_at_target(wanted, traffic.target)


def _prepare_host(context: FaultContext, targets: list[Key], impairment: Impairment) -> None:
    """Check that a fault can affect the traffic between this machine and these services.

    Print a warning for any part of that traffic which the fault would miss.
    """
    wanted = topology(context.state.resources, context.state.faults)
    for target in targets:
        for warning in context.adapters.links.prepare_host(wanted, target, is_cut=impairment.is_cut):
            context.note(WarningNote(warning))


def _prepare_links(context: FaultContext, request: FaultRequest, faults: list[Fault]) -> None:
    """Make sure that the kernel modules and tools for these network faults are available.

    Raises ToolMissing if this machine cannot impair the traffic that the faults cover.
    """
    paths = {str(fault): fault.traffic.paths for fault in faults if fault.traffic}
    shapes_in_kernel = traits_of(context.state.runtime).shapes_in_kernel
    if shapes_in_kernel:
        error = unsupported_paths(paths, request.lab.load().environment, context.host)
        if error is not None:
            raise error
    joins_both_kinds = False
    for own in paths.values():
        context.adapters.links.prepare(own)
        joins_both_kinds |= any(
            {sender.kind, receiver.kind} == {"service", "cluster"} for sender, receiver in own
        )
    if joins_both_kinds and not shapes_in_kernel:
        context.note(
            WarningNote(
                "the embedded runtime impairs only what a service sends to a cluster, and the replies"
            )
        )


class DroppingFault(TrafficFault):
    """The base class of `partition` and `loss`, the network faults that only drop packets.

    Unlike `delay`, they can also target a workload, because a node's firewall can drop packets between pods.
    """

    targets: ClassVar[tuple[TargetType, ...]] = (*TrafficFault.targets, TargetType.WORKLOAD)
    settings: ClassVar[tuple[str, ...]] = (*TrafficFault.settings, "pod")

    def injections(self, context: FaultContext, request: FaultRequest) -> list[Injection]:
        loss = self.impairment(request.traffic).loss
        injections = []
        others = []
        for name in request.names:
            if parse_target(name).type is TargetType.WORKLOAD:
                injections.append(pod_network.injection(context, request, name, self.mode, loss))
            elif request.pod:
                raise refused(self.mode, f"{name} has no pods", "name a workload, as CLUSTER/KIND/NAME")
            else:
                others.append(name)
        if others:
            injections += self.injections_outside_pods(context, replace(request, names=tuple(others)))
        return injections

    def injections_outside_pods(self, context: FaultContext, request: FaultRequest) -> list[Injection]:
        """Validate the targets that are services or clusters, and return the injection for each of them."""
        return super().injections(context, request)

    def restore(self, fault: Fault, context: RestoreContext) -> None:
        if fault.pod_traffic:
            retry_transient(partial(pod_network.restore, fault, context), context.applying)
        else:
            super().restore(fault, context)

    def lapse(self, fault: Fault, lab: LabView) -> str:
        return pod_network.lapse(fault, lab) if fault.pod_traffic else super().lapse(fault, lab)

    def missing_evidence(self, fault: Fault, lab: LabView) -> str:
        if fault.pod_traffic:
            return pod_network.missing_evidence(fault, lab)
        return super().missing_evidence(fault, lab)


@final
class Partition(DroppingFault):
    """The `partition` fault, which drops all packets between its targets and their peers.

    A cluster for which no peers or direction are given is disconnected by its driver instead of by link
    rules. The record of that fault then has no `traffic`, and nor has that of a node.
    """

    mode = FaultMode.PARTITION
    targets = (*DroppingFault.targets, TargetType.NODE)
    swept = TrafficFault.targets

    def impairment(self, options: TrafficOptions) -> Impairment:  # noqa: ARG002 - it has no values
        return CUT

    def injections(self, context: FaultContext, request: FaultRequest) -> list[Injection]:
        injections = []
        others = []
        for name in request.names:
            target = parse_target(name)
            if target.type is TargetType.NODE:
                injections.append(nodes.injection(context, request, target, self.mode))
            else:
                others.append(name)
        return injections + super().injections(context, replace(request, names=tuple(others)))

    def injections_outside_pods(self, context: FaultContext, request: FaultRequest) -> list[Injection]:
        injections = []
        through_links = []
        for name in request.names:
            key = recorded_key(context, name)
            if key.kind == "cluster" and request.traffic == ALL_TRAFFIC:
                injections.append(self._of_whole_cluster(context, key))
            else:
                through_links.append(name)
        if through_links:
            injections += super().injections_outside_pods(
                context, replace(request, names=tuple(through_links))
            )
        return injections

    def _of_whole_cluster(self, context: FaultContext, key: Key) -> Injection:
        reject_other_fault(context, str(key), self.mode)
        require_own_cluster(context, key, self.mode)
        clusters = context.adapters.clusters
        return Fault(str(key), self.mode, now()), lambda _: clusters.set_partitioned(
            key.name, partitioned=True
        )

    def restore(self, fault: Fault, context: RestoreContext) -> None:
        if fault.traffic or fault.pod_traffic:
            super().restore(fault, context)
            return
        if fault.target.type is TargetType.NODE:
            nodes.restore(fault, context)
            return
        heal = partial(context.applying.clusters.set_partitioned, fault.target.name, partitioned=False)
        retry_transient(heal, context.applying)
        context.journal.remove_fault(fault)

    def lapse(self, fault: Fault, lab: LabView) -> str:
        return nodes.lapse(fault, lab) if fault.target.type is TargetType.NODE else super().lapse(fault, lab)

    def missing_evidence(self, fault: Fault, lab: LabView) -> str:
        # The partition of a node always drops something: the heartbeats of its kubelet.
        return "" if fault.target.type is TargetType.NODE else super().missing_evidence(fault, lab)

    def has_met_traffic(self, fault: Fault, lab: LabView) -> bool:
        if fault.traffic:
            return super().has_met_traffic(fault, lab)
        return lab.adapters.clusters.partition_has_met_traffic(fault.target.name, fault.at)


@final
class Delay(TrafficFault):
    """Delay the packets of targets."""

    mode = FaultMode.DELAY
    settings = (*TrafficFault.settings, "by", "jitter")
    why_no_workloads = (
        "between pods, Forge uses the node's firewall, which can drop packets but not delay them"
    )

    def impairment(self, options: TrafficOptions) -> Impairment:
        for name, value in (("delay", options.delay_s), ("jitter", options.jitter_s)):
            if not 0 <= value <= MAX_DELAY_S:
                why = f"the {name} was read as {value:g} seconds, and can be at most {MAX_DELAY_S:g}s"
                raise refused(self.mode, why, "write a shorter time with its unit, such as 200ms")
        if not options.delay_s:
            raise refused(self.mode, "it takes a delay above 0")
        return Impairment(options.delay_s, options.jitter_s)

    def random_settings(self, strength: float) -> dict[str, float]:
        return {"by": round(0.02 + 0.48 * strength, 3)}


@final
class Loss(DroppingFault):
    """Drop a share of the packets of targets."""

    mode = FaultMode.LOSS
    settings = (*DroppingFault.settings, "percent")

    def impairment(self, options: TrafficOptions) -> Impairment:
        if not 0 < options.loss <= 1:
            raise refused(self.mode, "it takes a loss above 0% and of at most 100%")
        return Impairment(loss=options.loss)

    def random_settings(self, strength: float) -> dict[str, float]:
        return {"percent": round(5 + 45 * strength)}
