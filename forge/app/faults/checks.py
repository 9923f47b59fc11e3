"""Check that a lab's faults have their effect, and that nothing else broke. Takes no lock."""

from __future__ import annotations

from contextlib import suppress

from forge.app.lab import Lab
from forge.app.services import observe_services
from forge.app.up import DEFAULTS, RunOptions
from forge.errors import ForgeError
from forge.plan import links
from forge.plan.crashes import ServiceRun
from forge.plan.faults import services_with_full_disks
from forge.plan.values import Key, Phase


def lapses(lab: Lab, request: RunOptions = DEFAULTS) -> dict[str, str]:
    """Return why each fault of a service or the network that is recorded as active has no effect, by name."""
    state = lab.store.read()
    if state is None or state.is_stopped or state.suspension:
        return {}
    found = {}
    halting = [fault for fault in state.faults if fault.key.kind == "service"]
    services = observe_services(lab, request.open_host).live if halting else {}
    for fault in halting:
        live = services.get(fault.key.name)
        if live is not None and live.phase is Phase.RUNNING:
            found[fault.name] = f"{fault.key} runs again"
        elif live is not None and live.unpaused:
            found[fault.name] = f"{live.unpaused} of the processes of {fault.key} are not paused"
    paths = {fault.name: fault.traffic.paths for fault in state.faults if fault.traffic}
    if not paths:
        return found
    adapters = request.factories(lab, state.owner).adapters(state.runtime)
    drift = adapters.links.drift(links.topology(state.resources, state.faults))
    for name, pairs in paths.items():
        for pair in pairs:
            if frozenset(pair) in drift:
                found[name] = drift[frozenset(pair)]
    return found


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
