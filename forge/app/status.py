"""`status`: the desired, recorded and live state of each resource, with any drift."""

from __future__ import annotations

from collections.abc import Callable, Mapping
from concurrent.futures import ThreadPoolExecutor
from dataclasses import replace

from forge.app.faults.checks import lapses
from forge.app.lab import Lab, now
from forge.app.reconcile.desired import DesiredState, RuntimeFactories, load_desired_state
from forge.app.reconcile.observed import ObservedState, observe_lab
from forge.app.reconcile.restarts import RestartTracker
from forge.app.reconcile.workloads import workloads_of
from forge.app.up import DEFAULTS, RunOptions
from forge.errors import ForgeError
from forge.plan.faults import faulted_uids
from forge.plan.interfaces.host import Host
from forge.plan.interfaces.resource_kind import LabAdapters
from forge.plan.reports.status import LabStatus, ResourceStatus, resource_status
from forge.plan.resources import ForwardResource, ServiceResource
from forge.plan.restarts import RestartTrigger
from forge.plan.values import Desired, Key, Observed, Owner, Phase
from forge.probes.result import ProbeResult
from forge.stack.readiness import readiness
from forge.state.model import State


def status(lab: Lab, note: Callable[[str], None], request: RunOptions = DEFAULTS) -> LabStatus:
    """Observe the lab, probe services and check rollouts. Takes no lock and changes nothing."""
    state = lab.store.read()
    factories = request.factories(lab, state.owner if state is not None else Owner("", ""))
    desired_state, host, config_error = _try_load(lab, state, note, factories)
    if host is None or state is None:
        name = desired_state.environment if desired_state else state.owner.environment if state else ""
        rows = tuple(
            resource_status(k, d, None, None, None)
            for k, d in (desired_state.resources if desired_state else {}).items()
        )
        return LabStatus(
            name, desired_state.runtime if desired_state else "", is_up=False, last_operation="", rows=rows
        )
    state = state.with_frozen_as_stopped()
    desired = desired_state.resources if desired_state else {}
    adapters = factories.adapters(state.runtime or host.runtime)
    live_state = ObservedState(
        host,
        adapters,
        state.owner,
        now(),
        state.resources,
        faulted_uids(state.faults),
        state.key,
        state.faults,
    )
    observed = observe_lab(live_state, desired, desired_state.clusters if desired_state else {})
    live = {k: o for k, o in observed.items() if o.owner in (state.owner, None) or k in desired}
    probes = {**_probe_all(host, desired, live), **_rollouts(live_state, live)}
    probes |= _probe_forwards(adapters, desired, live)
    keys = dict.fromkeys([*desired, *state.resources, *live])
    rows = tuple(
        resource_status(
            key,
            desired.get(key),
            state.resources.get(key),
            live.get(key),
            probes.get(key),
            state.owner,
            judged=desired_state is not None,
        )
        for key in keys
    )
    triggers = (
        RestartTracker(lab.state_dir, live_state, desired_state, observed).triggers() if desired_state else []
    )
    rows = tuple(_with_changed_inputs(one, triggers) for one in rows)
    last = state.last_operation
    operation = f"{last.command} {last.outcome}" if last is not None else ""
    name = state.owner.environment
    halted = (live[key] for key, record in state.resources.items() if record.stopped and key in live)
    is_stopped = state.is_stopped and all(one.phase is not Phase.RUNNING for one in halted)
    is_suspended = state.suspension is not None
    overdue = (
        ()
        if is_stopped or is_suspended
        else tuple(fault for fault in state.faults if fault.is_overdue(now()))
    )
    return LabStatus(
        name,
        state.runtime,
        bool(state.resources),
        operation,
        rows,
        config_error,
        state.faults,
        is_stopped,
        overdue,
        tuple(lapses(lab, request).items()) if state.faults else (),
        is_suspended,
    )


def _try_load(
    lab: Lab, state: State | None, note: Callable[[str], None], factories: RuntimeFactories
) -> tuple[DesiredState | None, Host | None, ForgeError | None]:
    """Load the desired state. If forge.yaml is invalid, return the recorded runtime's host and the error."""
    try:
        desired_state, host = load_desired_state(lab, state, factories, note)
    except ForgeError as error:
        if state is None or not state.runtime:
            raise
        return None, factories.host(state.runtime), error
    return desired_state, host, None


def _with_changed_inputs(resource: ResourceStatus, triggers: list[RestartTrigger]) -> ResourceStatus:
    drift = dict.fromkeys(t.drift for t in triggers if t.key == resource.key and t.changed)
    return replace(resource, drift=(*resource.drift, *drift))


def _rollouts(live_state: ObservedState, live: Mapping[Key, Observed]) -> Mapping[Key, ProbeResult]:
    """The health of each step with workloads, ignoring those stopped by a fault."""
    running = {
        key.name for key, found in live.items() if key.kind == "cluster" and found.phase is Phase.RUNNING
    }
    results = {}
    for key, record in live_state.recorded.items():
        if key.kind == "step" and key.cluster in running and key in live:
            workloads = workloads_of(live_state.lab.kube(str(key.cluster)), record)
            states = [readiness(one) for one in workloads if one["metadata"]["uid"] not in live_state.held]
            problems = [reason for state, reason in states if not state.is_ok]
            if states:
                results[key] = ProbeResult(not problems, "; ".join(problems))
    return results


def _probe_forwards(
    adapters: LabAdapters, desired: Mapping[Key, Desired], live: Mapping[Key, Observed]
) -> dict[Key, ProbeResult]:
    running = {key for key, found in live.items() if found.phase is Phase.RUNNING}

    def probe(forward: ForwardResource) -> ProbeResult:
        cluster = forward.target.cluster
        if Key("cluster", cluster) not in running:
            return ProbeResult(ok=False, detail=f"cluster {cluster} is not running")
        return adapters.forwards.probe(forward, adapters.clusters.access(cluster))

    forwards = {
        key: one.resource
        for key, one in desired.items()
        if key in running and isinstance(one.resource, ForwardResource)
    }
    with ThreadPoolExecutor() as pool:
        return dict(zip(forwards, pool.map(probe, forwards.values()), strict=True))


def _probe_all(
    host: Host, desired: Mapping[Key, Desired], live: Mapping[Key, Observed]
) -> Mapping[Key, ProbeResult]:
    jobs = {
        key: (instance, resource)
        for key, instance in live.items()
        if instance.phase is Phase.RUNNING
        and key in desired
        and isinstance(resource := desired[key].resource, ServiceResource)
        and resource.health is not None
    }
    if not jobs:
        return {}
    with ThreadPoolExecutor(max_workers=min(32, len(jobs))) as pool:
        futures = {
            key: pool.submit(host.probe, instance, resource, resource.health)
            for key, (instance, resource) in jobs.items()
            if resource.health is not None
        }
        return {key: future.result() for key, future in futures.items()}
