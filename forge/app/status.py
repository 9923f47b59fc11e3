"""`status`: the desired, recorded and live state of each resource, with any drift."""

from __future__ import annotations

from collections.abc import Callable, Mapping
from concurrent.futures import ThreadPoolExecutor
from dataclasses import replace

from forge.app.lab import Lab, now
from forge.app.observed import ObservedState, begin_observing, observe_lab
from forge.app.readiness.services import service_health
from forge.app.readiness.waits import configured_uptime_s
from forge.app.reconcile.desired import DesiredState, RuntimeFactories, load_desired_state
from forge.app.restarts.tracker import RestartTracker
from forge.app.run_options import DEFAULTS, RunOptions
from forge.errors import ForgeError
from forge.plan.faults import faulted_uids
from forge.plan.interfaces.host import Host
from forge.plan.interfaces.resource_kind import LabAdapters
from forge.plan.readiness import Program, judge
from forge.plan.readiness import State as Readiness
from forge.plan.reports.status import LabStatus, ResourceStatus, resource_status
from forge.plan.resources import ClusterResource, ForwardResource
from forge.plan.restarts import RestartTrigger
from forge.plan.step_traits import awaits_readiness
from forge.plan.values import Desired, Key, Observed, Owner, Phase
from forge.probes.result import ProbeResult
from forge.state.model import State
from forge.threads import IMPORT_LOCK, parallel_map

_WORKERS = 32


def status(lab: Lab, note: Callable[[str], None], request: RunOptions = DEFAULTS) -> LabStatus:
    """Observe the lab, probe services and check rollouts. Takes no lock and changes nothing."""
    state = lab.store.read()
    factories = request.factories(lab, state.owner if state is not None else Owner("", ""))
    early = begin_observing(state, factories.host)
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
    clusters = desired_state.clusters if desired_state else {}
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
    observed = observe_lab(live_state, desired, clusters, early=early)
    live = {k: o for k, o in observed.items() if o.owner in (state.owner, None) or k in desired}
    probes = _judge_services(host, desired, live)
    probes |= _judge_workloads(lab, live_state, desired, clusters, live, note)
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
    triggers = RestartTracker(lab.state_dir, live_state, desired, clusters, observed).triggers()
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
        _lapses(lab, request) if state.faults else (),
        is_suspended,
    )


def _lapses(lab: Lab, request: RunOptions) -> tuple[tuple[str, str], ...]:
    with IMPORT_LOCK:
        from forge.app.faults.checks import lapses

    return tuple(lapses(lab, request).items())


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


def _health(programs: Mapping[str, Program]) -> ProbeResult:
    """Judge programs, by name. At a single look, only one that has exited before must have stayed up."""
    problems = []
    for name, program in programs.items():
        has_exited = any(container.restarts for container in program.containers)
        verdict = judge(program, now(), configured_uptime_s() if has_exited else 0.0)
        if verdict.state is not Readiness.READY:
            problems.append(f"{name}: {verdict.reason}" if name else verdict.reason)
    return ProbeResult(not problems, "; ".join(problems))


def _judge_workloads(
    lab: Lab,
    live_state: ObservedState,
    desired: Mapping[Key, Desired],
    clusters: Mapping[Key, ClusterResource],
    live: Mapping[Key, Observed],
    note: Callable[[str], None],
) -> dict[Key, ProbeResult]:
    """The health of each step with workloads or custom resources, ignoring those stopped by a fault."""
    running = [key for key in live if key.kind == "cluster" and live[key].phase is Phase.RUNNING]
    if not running:
        return {}
    with IMPORT_LOCK:
        from forge.app.readiness.builds import NodeBuilds
        from forge.app.readiness.owned import OwnedWorkloads
        from forge.app.readiness.resources import ResourceTarget, resources_of
        from forge.app.readiness.workloads import WorkloadTarget
        from forge.app.restarts.made_workloads import MadeWorkloads
        from forge.app.workloads import programs_of
        from forge.host.clusters.input_digests import InputDigests

    adapters, records = live_state.lab, live_state.recorded
    exempt = {key for key in desired if not awaits_readiness(desired[key])}
    targets: list[WorkloadTarget | ResourceTarget] = []
    for cluster in running:
        builds = NodeBuilds(adapters, cluster.name, clusters.get(cluster), desired, records)
        made = MadeWorkloads(InputDigests(lab.state_dir, cluster.name))
        steps = [
            r
            for key, r in records.items()
            if (key.kind, key.cluster) == ("step", cluster.name) and key in live
        ]
        for step in steps:
            for ref in (*programs_of(adapters.kube(cluster.name), step), *made.of(step.key)):
                if not (ref.is_self_deleting and step.key in exempt):
                    targets.append(WorkloadTarget(adapters, step.key, ref, builds))
            if step.key not in exempt:
                targets += [ResourceTarget(adapters, step.key, ref) for ref in resources_of(step)]
        for owned in OwnedWorkloads(adapters, cluster.name, steps).find():
            if owned.step not in exempt:
                targets.append(WorkloadTarget(adapters, owned.step, owned.ref, root=owned.root))
        for warning in builds.earlier_builds(records):
            note(f"warning: {warning}")
    targets = [target for target in targets if target.ref.uid not in live_state.held]
    observed = parallel_map(lambda target: target.observe(), targets, _WORKERS)
    programs: dict[Key, dict[str, Program]] = {}
    for target, program in zip(targets, observed, strict=True):
        programs.setdefault(target.owner, {})[str(target.ref)] = program
    return {key: _health(named) for key, named in programs.items()}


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


def _judge_services(
    host: Host, desired: Mapping[Key, Desired], live: Mapping[Key, Observed]
) -> dict[Key, ProbeResult]:
    """The health of each running service that has a health check or is not ready."""

    def health(key: Key) -> ProbeResult | None:
        return service_health(host, desired[key], live[key])

    running = [k for k in desired if k.kind == "service" and k in live and live[k].phase is Phase.RUNNING]
    results = zip(running, parallel_map(health, running, _WORKERS), strict=True)
    return {key: result for key, result in results if result is not None}
