"""`status`: the desired, recorded and live state of each resource, with any drift."""

from collections.abc import Callable, Mapping, Sequence
from dataclasses import replace
from functools import partial

from forge.app import kubeconfig_files
from forge.app.lab import LocatedLab, now
from forge.app.live_services import with_replicas
from forge.app.load_balancers import load_balancers
from forge.app.migration import with_current_hashes
from forge.app.observed import EarlyObservation, ObservedState, begin_observing, observe_lab
from forge.app.readiness.services import service_health
from forge.app.readiness.single_look import Look, faults_ended_at
from forge.app.reconcile.desired import DesiredState, RuntimeFactories, load_desired_state
from forge.app.reconcile.volumes_for_tests import volumes_of_tests
from forge.app.restarts.jobs import Jobs
from forge.app.restarts.service_code import LabCode
from forge.app.restarts.tracker import RestartTracker
from forge.app.run_options import DEFAULTS, RunOptions
from forge.app.systems import system_of
from forge.app.systems.base import System
from forge.errors import ForgeError, UsageError
from forge.notes import WarningNote
from forge.plan.faults.records import faulted_uids
from forge.plan.interfaces.host import Host
from forge.plan.interfaces.resource_kind import LabAdapters
from forge.plan.readiness.states import Verdict, not_judged
from forge.plan.reports.status import (
    Health,
    HealthReport,
    LabStatus,
    ResourceStatus,
    WorkloadStatus,
    resource_status,
    with_reasons,
    with_unfinished_run,
)
from forge.plan.resources import ForwardResource, StepResource
from forge.plan.restarts.planning import JobRepeats, RestartTrigger
from forge.plan.values import Allocation, Desired, Key, Observed, Owner, Phase
from forge.probes.result import ProbeResult
from forge.render.details import why_down
from forge.spec.model import EnvironmentSpec
from forge.state.lock import current_holder
from forge.state.model import State
from forge.threads import IMPORT_LOCK, in_background, parallel_map

_WORKERS = 32


def status(lab: LocatedLab, note: Callable[[str], None], request: RunOptions = DEFAULTS) -> LabStatus:
    """Observe the lab, probe its services and check its rollouts, and return the state of each resource.

    This does not take the lab's lock, and changes none of its resources.
    """
    system = system_of(lab)
    system.refresh()
    state = lab.store.read()
    factories = request.factories(lab, state.owner if state is not None else Owner("", ""))
    asked_at = now()
    early = begin_observing(state, factories.host)
    desired_state, host, config_error = _try_load(lab, system, state, note, factories)
    if desired_state is not None:
        _warn_about_kubeconfigs(lab, desired_state.spec.spec, note, is_up=bool(state and state.resources))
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
    state = with_current_hashes(state, desired, adapters.files)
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
    is_declared = system.traits.is_declared
    if is_declared:
        observed = observe_lab(live_state, desired, clusters, early=early)
    else:
        observed = _observe_attached(lab, live_state, desired, early)
    live = {k: o for k, o in observed.items() if o.owner in (state.owner, None) or k in desired}
    balancers = in_background(lambda: load_balancers(adapters, state, live))
    look = Look(asked_at, faults_ended_at(state))
    probes = _judge_services(host, desired, live, look)
    probes |= _judge_workloads(lab, live_state, desired_state, live, look, note)
    probes |= {key: HealthReport(probe) for key, probe in probe_forwards(adapters, desired, live).items()}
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
            why_down=why_down(live[key], desired.get(key), state.resources.get(key)) if key in live else "",
        )
        for key in keys
    )
    if is_declared:
        code = LabCode(lab, desired_state.spec.spec if desired_state else EnvironmentSpec(), state.key)
        # Tests rebuild an image without repeating its job, which is no drift while its own files stay.
        desired = Jobs(code, desired, observed, state).spared(JobRepeats.FOR_ITS_OWN_FILES)
        triggers = RestartTracker(code, live_state, desired, clusters, observed).triggers()
        rows = tuple(_with_changed_inputs(one, triggers) for one in rows)
        rows = tuple(_with_missing_sources(one, live, adapters) for one in rows)
    last = state.last_operation
    if last is not None:
        is_locked = last.outcome == "running" and current_holder(lab.state_dir) is not None
        rows = tuple(with_unfinished_run(one, last.at, last.outcome, is_locked=is_locked) for one in rows)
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
    # If the state file is lost, only the labels of the live resources show that the lab is up.
    has_live = any(
        one.owner == state.owner and not one.kept and key.kind != "image" for key, one in live.items()
    )
    return LabStatus(
        name,
        state.runtime,
        bool(state.resources) or has_live or not is_declared,
        operation,
        rows,
        config_error,
        state.faults,
        is_stopped,
        overdue,
        _lapses(lab, request) if state.faults else (),
        is_suspended,
        "" if is_declared else str(system),
        balancers.result(),
        tuple(volumes_of_tests(state)),
    )


def _warn_about_kubeconfigs(
    lab: LocatedLab, spec: EnvironmentSpec, note: Callable[[str], None], *, is_up: bool
) -> None:
    if error := kubeconfig_files.rejection(lab, spec):
        note(WarningNote(f"{error.what}: {error.why}; `up` will refuse to start"))
    elif is_up:
        for path in kubeconfig_files.missing(lab, spec):
            note(WarningNote(f"the kubeconfig {path} is missing; `up` links it"))


def _lapses(lab: LocatedLab, request: RunOptions) -> tuple[tuple[str, str], ...]:
    with IMPORT_LOCK:
        from forge.app.faults.checks import lapses

    return tuple(lapses(lab, request).items())


def _try_load(
    lab: LocatedLab,
    system: System,
    state: State | None,
    note: Callable[[str], None],
    factories: RuntimeFactories,
) -> tuple[DesiredState | None, Host | None, ForgeError | None]:
    """Return the desired state, the host adapter, and the error that kept forge.yaml from loading, if any.

    After such an error, the desired state is None and the host is that of the recorded runtime. The error is
    raised instead if the lab has no recorded runtime.
    """
    found = system.found_resources()
    if found is not None:
        attached = _attached_state(lab, found)
        return attached, factories.host(attached.runtime), None
    try:
        desired_state, host = load_desired_state(lab, state, factories, note)
    except ForgeError as error:
        if state is None or not state.runtime:
            raise
        return None, factories.host(state.runtime), error
    return desired_state, host, None


def _observe_attached(
    lab: LocatedLab, live_state: ObservedState, desired: Mapping[Key, Desired], early: EarlyObservation | None
) -> dict[Key, Observed]:
    """Return the live state of an attached Compose project's containers, or of an attached cluster.

    The cluster's workloads are reported as present and unchanged. Forge applied none of them, so no change to
    them is drift.
    """
    with IMPORT_LOCK:
        from forge.app.attach.commands import is_cluster_deleted

    if is_cluster_deleted(lab.required_attachment()):
        return {}
    outside = {key: record for key, record in live_state.recorded.items() if key.cluster is None}
    wanted = {key: one for key, one in desired.items() if key in outside}
    observed = observe_lab(replace(live_state, recorded=outside), wanted, {}, early=early)
    for key, record in live_state.recorded.items():
        if key not in outside:
            observed[key] = Observed(key, live_state.owner, record.fingerprint, Phase.PRESENT)
        elif record.stopped and key in observed and not observed[key].is_active:
            # An attached container has no label to show that Forge stopped it, so only the record can tell.
            observed[key] = replace(observed[key], phase=Phase.STOPPED)
    return observed


def _attached_state(lab: LocatedLab, resources: dict[Key, Desired]) -> DesiredState:
    """Build the desired state of an attached project or cluster from its record, as it has no forge.yaml."""
    attachment = lab.required_attachment()
    loaded = lab.load()
    return DesiredState(
        attachment.name, attachment.runtime, Allocation(), resources, {}, loaded.environment, loaded
    )


def _with_changed_inputs(resource: ResourceStatus, triggers: list[RestartTrigger]) -> ResourceStatus:
    drift = dict.fromkeys(t.drift for t in triggers if t.key == resource.key and t.changed)
    return replace(resource, drift=(*resource.drift, *drift))


def _with_missing_sources(
    row: ResourceStatus, live: Mapping[Key, Observed], adapters: LabAdapters
) -> ResourceStatus:
    """Add a remark to a step that has copied an object, if that object is gone."""
    if row.live is None or row.desired is None or not isinstance(row.desired.resource, StepResource):
        return row
    for leaf in row.desired.resource.step.leaves():
        origin = leaf.copied_from()
        cluster = live.get(Key("cluster", origin.cluster or str(row.key.cluster))) if origin else None
        if cluster is not None and cluster.phase is not Phase.RUNNING:
            return row
    with IMPORT_LOCK:
        from forge.stack.changes.step_drift import remarks_on_copies

    return replace(row, remarks=(*row.remarks, *remarks_on_copies(row.desired.resource, adapters)))


def _judge_workloads(
    lab: LocatedLab,
    live_state: ObservedState,
    desired_state: DesiredState | None,
    live: Mapping[Key, Observed],
    look: Look,
    note: Callable[[str], None],
) -> dict[Key, HealthReport]:
    """Return a health report for each step that has workloads or custom resources in a running cluster.

    Workloads that a fault has stopped do not count against their step.
    """
    running = [key for key in live if key.kind == "cluster" and live[key].phase is Phase.RUNNING]
    if not running:
        return {}
    with IMPORT_LOCK:
        from forge.app.cluster_survey import ClusterSurvey
        from forge.app.readiness.builds import NodeBuilds

    adapters, records = live_state.lab, live_state.recorded
    desired = desired_state.resources if desired_state else {}
    clusters = desired_state.clusters if desired_state else {}
    verdicts: dict[Key, dict[str, Verdict]] = {}
    workloads: dict[Key, list[WorkloadStatus]] = {}

    def add_workload(step: Key, workload: WorkloadStatus) -> None:
        if workload.ref.uid in live_state.held:
            workload = replace(workload, verdict=not_judged())
        workloads.setdefault(step, []).append(workload)

    def judge_cluster(cluster: Key) -> list[str]:
        builds = NodeBuilds(adapters, cluster.name, clusters.get(cluster), desired, records)
        steps = [
            r
            for key, r in records.items()
            if (key.kind, key.cluster) == ("step", cluster.name) and key in live
        ]
        survey = ClusterSurvey(adapters, lab.state_dir, cluster.name, desired, builds, records)
        for step, ref, verdict in survey.verdicts(steps, look, add_workload):
            if ref.uid not in live_state.held:
                verdicts.setdefault(step, {})[str(ref)] = verdict
        return list(builds.earlier_builds(records))

    for warnings in parallel_map(judge_cluster, running, _WORKERS):
        for warning in warnings:
            note(WarningNote(warning))
    reports = {step: HealthReport.of_objects(named) for step, named in verdicts.items()}
    for step, found in workloads.items():
        reports[step] = replace(reports.get(step, HealthReport()), workloads=tuple(found))
    return reports


def probe_forwards(
    adapters: LabAdapters, desired: Mapping[Key, Desired], live: Mapping[Key, Observed]
) -> dict[Key, ProbeResult]:
    """Try a connection through each running forward."""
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
    return dict(zip(forwards, parallel_map(probe, forwards.values()), strict=True))


def _judge_services(
    host: Host, desired: Mapping[Key, Desired], live: Mapping[Key, Observed], look: Look
) -> dict[Key, HealthReport]:
    """The health of each running service."""

    def health(key: Key) -> HealthReport:
        return service_health(host, desired[key], live[key], look)

    running = [k for k in desired if k.kind == "service" and k in live and live[k].phase is Phase.RUNNING]
    return dict(zip(running, parallel_map(health, running, _WORKERS), strict=True))


def masked(lab: LocatedLab, found: LabStatus, *, withholds: bool) -> LabStatus:
    """Return the status without secrets. A healthy lab's rows quote nothing, so its secrets are not read."""
    if not any(row.health is Health.UNHEALTHY or row.remarks for row in found.rows):
        return found
    with IMPORT_LOCK:
        from forge.app.secrets import reason_mask

    mask = reason_mask(lab, withholds=withholds)
    return replace(found, rows=tuple(with_reasons(row, partial(mask, row.key.cluster)) for row in found.rows))


def only_services(found: LabStatus, names: Sequence[str]) -> LabStatus:
    """Narrow a status to the named services. Raises UsageError FG0408 for an unknown name."""
    known = [row.key.name for row in found.rows if row.key.kind == "service"]
    wanted = {name.removeprefix("service/") for name in with_replicas(names, known)}
    if unknown := sorted(wanted.difference(known)):
        raise UsageError(
            "FG0408",
            f"this lab has no service called {', '.join(map(repr, unknown))}",
            hint=f"available services: {', '.join(sorted(known)) or 'none'}",
            changed=False,
        )
    rows = tuple(row for row in found.rows if row.key.kind == "service" and row.key.name in wanted)
    return replace(found, rows=rows, load_balancers=())
