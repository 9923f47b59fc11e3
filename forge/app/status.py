"""`status`: what is asked for, what is recorded and what is there, side by side, with what differs."""

from __future__ import annotations

from collections.abc import Callable, Mapping
from concurrent.futures import ThreadPoolExecutor
from dataclasses import replace

from forge.app import wish as wishes
from forge.app.lab import Lab, now
from forge.app.look import Sight, look
from forge.app.restarts import Restarts
from forge.app.up import DEFAULTS, Request
from forge.app.wish import Opened, Wish
from forge.app.workloads import workloads_of
from forge.errors import ForgeError
from forge.plan.faults import faulted_uids
from forge.plan.interfaces.host import Host, ProbeResult
from forge.plan.reports.status import LabStatus, ResourceStatus, resource_status
from forge.plan.resources import ServiceResource
from forge.plan.restarts import RestartTrigger
from forge.plan.values import Desired, Key, Observed, Owner, Phase
from forge.stack.readiness import readiness
from forge.state.model import State


def status(lab: Lab, note: Callable[[str], None], request: Request = DEFAULTS) -> LabStatus:
    """Observe the lab, probe services and check rollouts. Takes no lock and changes nothing."""
    state = lab.store.read()
    opened = request.opened(lab, state.owner if state is not None else Owner("", ""))
    wish, host, config_error = _wish(lab, state, note, opened)
    if host is None or state is None:
        name = wish.environment if wish else state.owner.environment if state else ""
        rows = tuple(
            resource_status(k, d, None, None, None) for k, d in (wish.desired if wish else {}).items()
        )
        return LabStatus(name, wish.runtime if wish else "", is_up=False, last_operation="", rows=rows)
    desired = wish.desired if wish else {}
    doors = opened.doors(state.runtime or host.runtime)
    sight = Sight(host, doors, state.owner, now(), state.resources, faulted_uids(state.faults))
    observed = look(sight, desired, wish.clusters if wish else {})
    live = {k: o for k, o in observed.items() if o.owner in (state.owner, None) or k in desired}
    probes = {**_probe_all(host, desired, live), **_rollouts(sight, live)}
    keys = dict.fromkeys([*desired, *state.resources, *live])
    rows = tuple(
        resource_status(
            key,
            desired.get(key),
            state.resources.get(key),
            live.get(key),
            probes.get(key),
            state.owner,
            judged=wish is not None,
        )
        for key in keys
    )
    triggers = Restarts(lab.state_dir, sight, wish, observed).triggers() if wish else []
    rows = tuple(_with_changed_inputs(one, triggers) for one in rows)
    last = state.last_operation
    operation = f"{last.command} {last.outcome}" if last is not None else ""
    name = state.owner.environment
    return LabStatus(name, state.runtime, bool(state.resources), operation, rows, config_error, state.faults)


def _wish(
    lab: Lab, state: State | None, note: Callable[[str], None], opened: Opened
) -> tuple[Wish | None, Host | None, ForgeError | None]:
    """The file's wish with its values where it can be read; the recorded runtime's host anyway."""
    try:
        wish, host = wishes.read(lab, state, opened, note)
    except ForgeError as error:
        if state is None or not state.runtime:
            raise
        return None, opened.host(state.runtime), error
    return wish, host, None


def _with_changed_inputs(resource: ResourceStatus, triggers: list[RestartTrigger]) -> ResourceStatus:
    drift = dict.fromkeys(t.drift for t in triggers if t.key == resource.key and t.changed)
    return replace(resource, drift=(*resource.drift, *drift))


def _rollouts(sight: Sight, live: Mapping[Key, Observed]) -> Mapping[Key, ProbeResult]:
    """The health of each step with workloads, ignoring those stopped by a fault."""
    running = {
        key.name for key, found in live.items() if key.kind == "cluster" and found.phase is Phase.RUNNING
    }
    results = {}
    for key, record in sight.recorded.items():
        if key.kind == "step" and key.cluster in running and key in live:
            workloads = workloads_of(sight.lab.kube(str(key.cluster)), record)
            states = [readiness(one) for one in workloads if one["metadata"]["uid"] not in sight.held]
            problems = [reason for state, reason in states if not state.is_ok]
            if states:
                results[key] = ProbeResult(not problems, "; ".join(problems))
    return results


def _probe_all(
    host: Host, desired: Mapping[Key, Desired], live: Mapping[Key, Observed]
) -> Mapping[Key, ProbeResult]:
    jobs = {
        key: (thing, resource)
        for key, thing in live.items()
        if thing.phase is Phase.RUNNING
        and key in desired
        and isinstance(resource := desired[key].resource, ServiceResource)
        and resource.health is not None
    }
    if not jobs:
        return {}
    with ThreadPoolExecutor(max_workers=min(32, len(jobs))) as pool:
        futures = {
            key: pool.submit(host.probe, thing, resource, resource.health)
            for key, (thing, resource) in jobs.items()
            if resource.health is not None
        }
        return {key: future.result() for key, future in futures.items()}
