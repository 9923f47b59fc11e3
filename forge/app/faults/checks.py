"""Check that a lab's active faults are still in effect, and have had something to act on.

These checks do not take the lab's lock.
"""

from collections.abc import Collection
from dataclasses import replace

from forge.app.faults.bypassing_forwards import spared_forward
from forge.app.faults.entrances import OwnConnections, reaches_through_relay
from forge.app.faults.host_peer import spared_client_message
from forge.app.faults.kinds import KINDS
from forge.app.faults.sent_data import SentData
from forge.app.faults.view import LabView
from forge.app.lab import LocatedLab
from forge.app.run_options import DEFAULTS, RunOptions
from forge.app.systems import system_of
from forge.plan.faults.records import HOST, Fault, FaultMode


def lapses(lab: LocatedLab, request: RunOptions = DEFAULTS) -> dict[str, str]:
    """Return the active faults that have lost their effect, as a map from fault name to reason.

    The result is empty while the lab is down, stopped or suspended.
    """
    view = _view(lab, request)
    if view is None:
        return {}
    found = dict(system_of(lab).outside_lapses(view.state.faults))
    for fault in view.state.faults:
        found[fault.name] = found.get(fault.name) or KINDS[fault.mode].lapse(fault, view)
    return {name: lapse for name, lapse in found.items() if lapse}


def missing_evidence(
    lab: LocatedLab, name: str, connections: OwnConnections, request: RunOptions = DEFAULTS
) -> str:
    """Return why the named active fault cannot have affected the test, or "" if it may have.

    For example, a partition may have dropped no packet. A test that passes during such a fault proves
    nothing.
    """
    view = _view(lab, request, connections)
    if view is None:
        return ""
    for fault in view.state.faults:
        if fault.name == name:
            return KINDS[fault.mode].missing_evidence(fault, view)
    return ""


def spared_client(
    lab: LocatedLab,
    fault: Fault,
    addressed: Collection[str],
    connections: OwnConnections,
    request: RunOptions,
) -> str:
    """Return a message if the test's own connections to a target bypass a network fault on it, or "".

    A network fault affects traffic from this machine only if it has the peer `host`.

    Args:
        addressed: The services whose address the test has asked for.
    """
    view = _view(lab, request)
    if view is not None and fault.pod_traffic is not None:
        return spared_forward(view, fault, connections)
    if view is None or fault.traffic is None or fault.traffic.target.kind != "service":
        return ""
    state = view.state
    target = fault.traffic.target
    if any(HOST in pair and target in pair for pair in view.topology.paths):
        return ""
    if target.name not in addressed:
        listeners = view.factories.host(state.runtime).listeners(target) or ()
        if not reaches_through_relay(connections, target.name, lab.load().environment.spec, state, listeners):
            return ""
    return spared_client_message(fault, state.resources)


def has_sent_past_fault(
    lab: LocatedLab,
    fault: Fault,
    sent: SentData,
    own: OwnConnections,
    addressed: Collection[str],
    request: RunOptions,
) -> bool:
    """Return True if the test has sent data to the target of a network fault that spares this machine.

    Args:
        addressed: The services whose address the test has asked for.
    """
    view = _view(lab, request)
    if view is None:
        return False
    connections = replace(own, endpoints=sent.by_this_process | sent.new)
    if fault.traffic is None:
        return bool(spared_forward(view, fault, connections))
    target = fault.traffic.target
    listeners = view.factories.host(view.state.runtime).listeners(target) or ()
    spec = lab.load().environment.spec
    if reaches_through_relay(connections, target.name, spec, view.state, listeners):
        return True
    addresses = {listener.address for listener in listeners}
    if addresses & sent.by_this_process:
        return True
    if target.name not in addressed or not addresses & sent.new:
        return False
    # The relay behind a published port connects from localhost too, even for a client that sends nothing.
    if reaches_through_relay(own, target.name, spec, view.state, listeners):
        return False
    # A service that calls localhost is relayed from there, unless the fault lets no connection through.
    is_cut = fault.mode in (FaultMode.PARTITION, FaultMode.REFUSE)
    return is_cut or not view.adapters.links.has_met_traffic(view.topology, fault.traffic.paths, fault.at)


def needs_evidence(lab: LocatedLab, name: str, outcomes: Collection[bool]) -> bool:
    """Return True if the named fault must show that it had something to act on.

    *outcomes* says of each request during the fault whether it succeeded. Usually a failed request is
    evidence enough, and a test without requests is not judged.
    """
    state = lab.store.read()
    faults = state.faults if state is not None else ()
    for fault in faults:
        # A power loss also kills the service, and a count of hits is better evidence than a failure.
        if fault.name == name and (fault.must_hit or not KINDS[fault.mode].failures_are_evidence):
            return True
        if fault.name == name and fault.is_only_for_host:
            return all(outcomes)
    return bool(outcomes) and all(outcomes)


def _view(lab: LocatedLab, request: RunOptions, connections: OwnConnections | None = None) -> LabView | None:
    state = lab.store.read()
    if state is None or state.is_stopped or state.suspension:
        return None
    return LabView(lab, state, request.factories(lab, state.owner), connections)
