"""The `refuse` fault, which resets a target's open TCP connections and refuses new ones."""

from __future__ import annotations

import time
from collections.abc import Iterable
from typing import final

from forge.app.faults import host_peer
from forge.app.faults.kind import FaultKind, FaultRequest, Injection, RestoreContext
from forge.app.faults.network import ends_on_lab_network, network_fault, refused
from forge.app.faults.targets import FaultContext, not_running, recorded_key
from forge.app.faults.view import LabView
from forge.app.lab import now
from forge.app.reconcile.link_sync import LinkSync
from forge.errors import OperationFailed
from forge.plan.faults import HOST, Direction, Fault, FaultMode, TargetType, Traffic
from forge.plan.impairment import CLEAR
from forge.plan.links import refusal_of, topology
from forge.plan.values import PAUSED, Key, Phase

_ACCEPT_S = 3.0
"""How long a server gets to accept its waiting connections, which cannot be reset until then."""
_POLL_S = 0.1


@final
class Refuse(FaultKind):
    """Reset the connections that others have opened to a target, and refuse new ones.

    Callers see what a restart of the target looks like, but it keeps running, with its data and its own
    outgoing connections.
    """

    mode = FaultMode.REFUSE
    targets = (TargetType.SERVICE,)
    swept = (TargetType.SERVICE,)
    settings = ("peers",)
    acts_on_traffic = True

    def injections(self, context: FaultContext, request: FaultRequest) -> list[Injection]:
        faults = [self._of_service(context, request, name) for name in request.names]

        def act(fault: Fault) -> None:
            links = LinkSync(context.journal, context.adapters)
            try:
                links.apply((refusal_of(fault).target,))
                _require_effect(context, fault)
            except OperationFailed:
                # With connections left open, the fault would let a test pass that should fail.
                links.end(fault)
                raise

        return [(fault, act) for fault in {one.name: one for one in faults}.values()]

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
        if live is None or (live.phase is not Phase.RUNNING and live.detail != PAUSED):
            raise not_running(str(target), "it is not running")
        _require_no_dropping_fault(fault, context.state.faults)
        wanted = topology(context.state.resources, context.state.faults)
        for warning in context.adapters.links.prepare_refusal(wanted, refusal_of(fault)):
            context.note(f"warning: {warning}")
        return fault

    def restore(self, fault: Fault, context: RestoreContext) -> None:
        context.links.end(fault)

    def lapse(self, fault: Fault, lab: LabView) -> str:
        return lab.adapters.links.refusal_lapse(lab.topology, refusal_of(fault))

    def missing_evidence(self, fault: Fault, lab: LabView) -> str:
        if lab.adapters.links.has_refused(lab.topology, refusal_of(fault), fault.at):
            return ""
        if fault.has_named_peers:
            return "it reset and refused no connection"
        return "it reset and refused no connection; this machine's are spared unless the peer `host` is named"


def _require_effect(context: FaultContext, fault: Fault) -> None:
    """Raise OperationFailed FG0829 unless a new fault holds against all of its peers within a few seconds."""
    wanted = topology(context.state.resources, context.state.faults)
    deadline = time.monotonic() + _ACCEPT_S
    while why := context.adapters.links.refusal_lapse(wanted, refusal_of(fault)):
        if time.monotonic() > deadline or context.cancel.wait(_POLL_S):
            what = f"cannot reset and refuse the connections to {fault.target}"
            raise OperationFailed("FG0829", what, why=why, hint="see `praxis-forge explain FG0829`")


def _require_no_dropping_fault(new: Fault, active: Iterable[Fault]) -> None:
    """Raise UsageError FG0783 if another fault could drop the resets, so that idle callers notice nothing."""
    refusal = refusal_of(new)
    pairs = {frozenset((refusal.target, peer)) for peer in refusal.peers}
    for fault in active:
        if fault.traffic is None:
            drops = fault.mode is FaultMode.PARTITION and fault.name in map(str, refusal.peers)
        else:
            drops = fault.traffic.impairment.loss > 0 and not pairs.isdisjoint(
                map(frozenset, fault.traffic.paths)
            )
        if drops:
            hint = f"run `praxis-forge fault restore {fault.name}` first"
            raise refused(new.mode, f"{fault} would drop the resets", hint)
