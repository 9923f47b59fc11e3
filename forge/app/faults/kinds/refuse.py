"""The `refuse` fault, which resets a target's open TCP connections and refuses new ones."""

import time
from collections.abc import Callable, Iterable
from functools import partial
from typing import final

from forge.app.faults import host_peer, pod_network
from forge.app.faults.kind import FaultKind, FaultRequest, Injection, RestoreContext
from forge.app.faults.network import ends_on_lab_network, network_fault, refused
from forge.app.faults.targets import FaultContext, not_running, parse_target, recorded_key
from forge.app.faults.view import LabView
from forge.app.lab import now
from forge.app.reconcile.executor import retry_transient
from forge.app.reconcile.link_sync import LinkSync
from forge.errors import OperationFailed
from forge.notes import WarningNote
from forge.plan.details import Mark
from forge.plan.faults.links import refusal_of, topology
from forge.plan.faults.pod_refusal import would_drop_resets
from forge.plan.faults.records import HOST, Direction, Fault, FaultMode, TargetType, Traffic
from forge.plan.impairment import CLEAR
from forge.plan.values import Key, Phase

_ACCEPT_S = 3.0
"""Seconds for a server to accept the connections in its listen backlog. Only then can they be reset."""
_POLL_S = 0.1


@final
class Refuse(FaultKind):
    """Reset the connections that others have opened to a target, and refuse new ones.

    Callers see what a restart of the target looks like, but it keeps running, with its data and its own
    outgoing connections.
    """

    mode = FaultMode.REFUSE
    targets = (TargetType.SERVICE, TargetType.WORKLOAD)
    swept = targets
    settings = ("peers", "pod")
    acts_on_traffic = True

    def injections(self, context: FaultContext, request: FaultRequest) -> list[Injection]:
        injections = {}
        for name in request.names:
            if parse_target(name).type is TargetType.WORKLOAD:
                fault, act = pod_network.injection(context, request, name, self.mode, loss=0.0)
            elif request.pod:
                raise refused(self.mode, f"{name} has no pods", "name a workload, as CLUSTER/KIND/NAME")
            else:
                fault, act = self._of_service(context, request, name), partial(_refuse_service, context)
            _require_no_dropping_fault(fault, context.state.faults)
            injections[fault.name] = (fault, partial(self._wholly_or_not, context, act))
        return list(injections.values())

    def _wholly_or_not(self, context: FaultContext, act: Callable[[Fault], None], fault: Fault) -> None:
        """Inject a fault, and undo it if that fails. With connections left open, a broken test could pass."""
        try:
            act(fault)
        except OperationFailed:
            links = LinkSync(context.journal, context.adapters)
            self.restore(fault, RestoreContext(context.journal, links, context.apply_context(fault.name)))
            raise

    def _of_service(self, context: FaultContext, request: FaultRequest, name: str) -> Fault:
        target = recorded_key(context, name)
        peers = sorted({host_peer.peer_key(context, one) for one in request.traffic.peers})
        if why := context.system.why_no_network_fault(target, [one for one in peers if one != HOST]):
            raise refused(self.mode, why)
        traffic = Traffic(target, tuple(peers), Direction.BOTH, CLEAR)
        ends = set(ends_on_lab_network(context))
        # A Compose container that waits for its restart has no address, but is about to call again.
        for service in request.lab.load().environment.spec.services:
            if service.network == "environment" and Key("service", service.name) in peers:
                ends.add(Key("service", service.name))
        fault = network_fault(self.mode, traffic, sorted(ends), now())
        live = context.host.inspect_service(target, context.state.resources[target].name)
        if live is None or (live.phase is not Phase.RUNNING and live.mark is not Mark.PAUSED):
            raise not_running(str(target), "it is not running")
        wanted = topology(context.state.resources, context.state.faults)
        for warning in context.adapters.links.prepare_refusal(wanted, refusal_of(fault)):
            context.note(WarningNote(warning))
        return fault

    def restore(self, fault: Fault, context: RestoreContext) -> None:
        if fault.pod_traffic:
            retry_transient(partial(pod_network.restore, fault, context), context.applying)
        else:
            context.links.end(fault)

    def lapse(self, fault: Fault, lab: LabView) -> str:
        if fault.pod_traffic:
            return pod_network.lapse(fault, lab)
        return lab.adapters.links.refusal_lapse(lab.topology, refusal_of(fault))

    def missing_evidence(self, fault: Fault, lab: LabView) -> str:
        if fault.pod_traffic:
            return pod_network.missing_evidence(fault, lab)
        if lab.adapters.links.has_refused(lab.topology, refusal_of(fault), fault.at):
            return ""
        if fault.has_named_peers:
            return "it reset and refused no connection"
        return "it reset and refused no connection; this machine's are spared unless the peer `host` is named"


def _refuse_service(context: FaultContext, fault: Fault) -> None:
    """Apply a recorded fault. Raises OperationFailed FG0829 unless it soon holds against all of its peers."""
    LinkSync(context.journal, context.adapters).apply((refusal_of(fault).target,))
    wanted = topology(context.state.resources, context.state.faults)
    deadline = time.monotonic() + _ACCEPT_S
    while why := context.adapters.links.refusal_lapse(wanted, refusal_of(fault)):
        if time.monotonic() > deadline or context.cancel.wait(_POLL_S):
            what = f"cannot reset and refuse the connections to {fault.target}"
            raise OperationFailed("FG0829", what, why=why, hint="see `praxis-forge explain FG0829`")


def _require_no_dropping_fault(new: Fault, active: Iterable[Fault]) -> None:
    """Raise UsageError FG0783 if another fault could drop the resets, so that idle callers notice nothing."""
    for fault in active:
        if _drops_resets(fault, new):
            hint = f"run `praxis-forge fault restore {fault.name}` first"
            raise refused(new.mode, f"{fault} would drop the resets", hint)


def _drops_resets(other: Fault, new: Fault) -> bool:
    if new.pod_traffic:
        return other.pod_traffic is not None and would_drop_resets(other.pod_traffic, new.pod_traffic)
    refusal = refusal_of(new)
    if other.traffic is None:
        return other.mode is FaultMode.PARTITION and other.name in map(str, refusal.peers)
    pairs = {frozenset((refusal.target, peer)) for peer in refusal.peers}
    return other.traffic.impairment.loss > 0 and not pairs.isdisjoint(map(frozenset, other.traffic.paths))
