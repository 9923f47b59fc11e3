"""Check that a lab's faults have their effect, and that nothing else broke. Takes no lock."""

from __future__ import annotations

from forge.app.faults.entrances import OwnConnections
from forge.app.faults.kinds import KINDS
from forge.app.faults.view import LabView
from forge.app.lab import Lab, open_attached_host
from forge.app.run_options import DEFAULTS, RunOptions
from forge.threads import IMPORT_LOCK


def lapses(lab: Lab, request: RunOptions = DEFAULTS) -> dict[str, str]:
    """Return why each fault that is recorded as active has no effect, by name."""
    view = _view(lab, request)
    if view is None:
        return {}
    found = {fault.name: KINDS[fault.mode].lapse(fault, view) for fault in view.state.faults}
    if lab.is_attached and view.state.faults:
        with IMPORT_LOCK:
            from forge.app.faults import attached

        containers = open_attached_host(view.state.runtime, lab.state_dir).containers()
        for fault in view.state.faults:
            found[fault.name] = attached.lapse(fault, containers) or found[fault.name]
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


def failures_are_evidence(lab: Lab, name: str) -> bool:
    """Whether a failed request shows that the active fault of this name had something to act on."""
    state = lab.store.read()
    faults = state.faults if state is not None else ()
    named = [fault for fault in faults if fault.name == name]
    # Between pods, the rules count the dropped packets, which is better evidence than a failure.
    return all(KINDS[fault.mode].failures_are_evidence and not fault.pod_traffic for fault in named)


def _view(lab: Lab, request: RunOptions, connections: OwnConnections | None = None) -> LabView | None:
    state = lab.store.read()
    if state is None or state.is_stopped or state.suspension:
        return None
    return LabView(lab, state, request.factories(lab, state.owner), connections)
