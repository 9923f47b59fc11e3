"""Check that a lab's faults have their effect, and that nothing else broke. Takes no lock."""

from __future__ import annotations

from contextlib import suppress

from forge.app.faults.entrances import OwnConnections
from forge.app.faults.kinds import KINDS
from forge.app.faults.view import LabView
from forge.app.lab import Lab
from forge.app.services import observe_services
from forge.app.up import DEFAULTS, RunOptions
from forge.errors import ForgeError
from forge.plan.crashes import ServiceRun
from forge.plan.faults import services_with_full_disks
from forge.plan.values import Key, Phase


def lapses(lab: Lab, request: RunOptions = DEFAULTS) -> dict[str, str]:
    """Return why each fault that is recorded as active has no effect, by name."""
    view = _view(lab, request)
    if view is None:
        return {}
    found = {fault.name: KINDS[fault.mode].lapse(fault, view) for fault in view.state.faults}
    return {name: lapse for name, lapse in found.items() if lapse}


def missing_evidence(lab: Lab, name: str, connections: OwnConnections, request: RunOptions = DEFAULTS) -> str:
    """Return why the active fault of this name has had nothing to act on, or ""."""
    view = _view(lab, request, connections)
    if view is None:
        return ""
    for fault in view.state.faults:
        if fault.name == name:
            return KINDS[fault.mode].missing_evidence(fault, view)
    return ""


def _view(lab: Lab, request: RunOptions, connections: OwnConnections | None = None) -> LabView | None:
    state = lab.store.read()
    if state is None or state.is_stopped or state.suspension:
        return None
    return LabView(lab, state, request.factories(lab, state.owner), connections)


def service_runs(lab: Lab) -> dict[str, ServiceRun]:
    """Observe the services of a lab, which may be down."""
    state = lab.store.read()
    if state is None or not any(key.kind == "service" for key in state.resources):
        return {}
    services = observe_services(lab)
    held: set[Key] = set()
    full: set[Key] = set()
    for seen in (services.state, lab.store.read() or services.state):  # a fault may begin or end meanwhile
        held.update(key for key, record in seen.resources.items() if record.stopped)
        held.update(fault.key for fault in seen.faults)
        full.update(services_with_full_disks(seen.faults))
    has_completed = any(live.phase is Phase.COMPLETED for live in services.live.values())
    servers = _servers(lab) if has_completed else set()
    return {
        name: ServiceRun(live, live.key in held, name in servers, live.key in full)
        for name, live in services.live.items()
    }


def _servers(lab: Lab) -> set[str]:
    with suppress(ForgeError):
        return {one.name for one in lab.load().environment.spec.services if one.is_server}
    return set()
