"""Compute a plan: load the desired state, narrow it to the request, observe the lab and compare."""

from collections.abc import Callable, Collection, Mapping
from dataclasses import replace

from forge.app.lab import LocatedLab, now
from forge.app.migration import with_current_hashes
from forge.app.observed import ObservedState, begin_observing, observe_lab
from forge.app.reconcile.changes import plan_changes
from forge.app.reconcile.desired import (
    DesiredState,
    RuntimeFactories,
    load_desired_state,
)
from forge.app.reconcile.dropped_addresses import reject_dropped_addresses
from forge.app.reconcile.field_recorder import FieldRecorder, with_edits
from forge.app.reconcile.recalled import state_without_refresh
from forge.app.reconcile.resume import with_left_alone, with_resumed, without_reruns
from forge.app.restarts.jobs import Jobs
from forge.app.restarts.live_updates import LiveUpdates, with_rebuilds
from forge.app.restarts.service_code import LabCode
from forge.app.restarts.tracker import RestartTracker
from forge.errors import UsageError
from forge.notes import WarningNote
from forge.plan.captures import describe_moves, records_with_moves
from forge.plan.compose.replicas import surplus_replicas
from forge.plan.faults.links import with_link_causes
from forge.plan.faults.node_faults import with_nodes_first
from forge.plan.faults.records import KIND as FAULT
from forge.plan.faults.records import (
    Fault,
    faulted_uids,
    with_fault_causes,
    with_faults_restored,
    with_other_faults_kept,
)
from forge.plan.fingerprint import has_other_key
from forge.plan.images.build_inputs import builds_to_skip
from forge.plan.images.node_images import only_with_loads
from forge.plan.interfaces.host import Host
from forge.plan.interfaces.progress import Cancel
from forge.plan.network.flat_network import with_routes
from forge.plan.order import order
from forge.plan.readiness.lifetimes import is_repeat, with_due_services
from forge.plan.restarts.planning import JobRepeats
from forge.plan.schedule import schedule
from forge.plan.selection import WHOLE_REACH, Reach, select, without_mount_order
from forge.plan.shutdown import with_images_first
from forge.plan.teardown import with_teardown_order
from forge.plan.values import Change, Desired, Key, Observed, Owner, Phase, Plan, Recorded, RecordPhase, Verb
from forge.spec.problems import ConfigErrors
from forge.spec.rules.ports import port_conflicts
from forge.state.model import State
from praxis_frozen import Frozen


class PreparedPlan(Frozen):
    """A plan, together with the desired state, records and observations that it was computed from.

    Attributes:
        state: The lab's recorded state, or None for a new lab.
        jobs: What the finished jobs ran with, beside what forge.yaml now asks for.
        partial: True if the plan covers only selected resources.
        forced: The steps that run even if their fingerprint is unchanged.
        named: The resources that the user has named in the command.
        repeats: The run-once services, such as migrations, that have succeeded before and run again.
        is_whole_up: True for an `up` of the whole lab, which repeats the finished Compose services. See
            forge/plan/readiness/lifetimes.py.
        has_unsaved_state: True if `state` has moved captures or migrated records, for the run to save.
    """

    lab: LocatedLab
    desired_state: DesiredState
    host: Host
    factories: RuntimeFactories
    state: State | None
    observed: Mapping[Key, Observed]
    plan: Plan
    restarts: RestartTracker
    jobs: Jobs
    partial: bool = False
    forced: frozenset[Key] = frozenset()
    named: frozenset[Key] = frozenset()
    repeats: frozenset[Key] = frozenset()
    is_whole_up: bool = False
    repeats_must_succeed: bool = False
    has_unsaved_state: bool = False

    @property
    def leaves_faults(self) -> bool:
        """Whether this run restores some of the lab's faults, and leaves others in place."""
        faults = self.state.faults if self.partial and self.state is not None else ()
        restored = [fault for fault in faults if fault.key in self.plan.desired]
        return 0 < len(restored) < len(faults)


def prepare(  # noqa: PLR0913 - independent options
    lab: LocatedLab,
    state: State | None,
    factories: RuntimeFactories,
    note: Callable[[str], None],
    *,
    only: tuple[Key, ...],
    replacements: tuple[str, ...],
    pull: Cancel | None = None,
    rebuild: bool = False,
    trust_builds: bool = False,
    trust_records: bool = False,
    reload: bool = False,
    repeats_one_offs: bool = True,
    repeats_must_succeed: bool = False,
    left_alone: Collection[Key] = (),
    reach: Reach = WHOLE_REACH,
    builds: bool = True,
    job_repeats: JobRepeats = JobRepeats.FOR_ANY_CHANGE,
) -> PreparedPlan:
    """Load forge.yaml, observe the lab, and plan the changes to the resources in *only*, or to all.

    If *pull* is given, choosing the runtime may pull missing kind node images, and setting *pull* cancels
    that. `RunOptions` describes most of the other options.
    """
    early = None if only or trust_records else begin_observing(state, factories.host)
    desired_state, host = load_desired_state(lab, state, factories, note, pull, is_partial=bool(only))
    adapters = factories.adapters(desired_state.runtime)
    stored = state
    state = stored and with_current_hashes(stored, desired_state.resources, adapters.files)
    known = state or State(Owner(desired_state.environment, ""))
    recorded = known.resources
    _warn_of_a_lost_key(lab, known, note)
    desired_state = _requested_state(desired_state, known, only, reach, rebuild=rebuild)

    _reject_port_conflicts(desired_state)

    held = faulted_uids(known.faults)
    live_state = ObservedState(host, adapters, known.owner, now(), recorded, held, known.key, known.faults)
    recalled = state_without_refresh(live_state, desired_state.resources) if trust_records else None
    found = recalled or observe_lab(
        live_state,
        desired_state.resources,
        desired_state.clusters,
        partial=bool(only),
        trust_builds=trust_builds,
        early=early,
    )
    moved = records_with_moves(found, recorded)
    if moved:
        known = state = _with_moved_captures(known, moved, found, note)
        recorded = known.resources
        live_state = replace(live_state, recorded=recorded)
        # The resources that read these captures now have other settings.
        desired_state, _ = load_desired_state(lab, state, factories, lambda _: None, is_partial=bool(only))
        desired_state = _requested_state(desired_state, known, only, reach, rebuild=rebuild)
    reject_dropped_addresses(known.allocation, desired_state, found, adapters)
    observed = _selected_observations(found, desired_state, only)
    named = set(only) - {fault.key for fault in known.faults}
    if named:
        surplus = _surplus_replicas(desired_state, found, named, reach)
        observed = {**observed, **{key: found[key] for key in surplus}}
    if not builds:
        left_alone = {*left_alone, *builds_to_skip(desired_state.resources, observed)}
    is_whole_up = repeats_one_offs and not only
    jobs = Jobs(LabCode(lab, desired_state.spec.spec, known.key), desired_state.resources, found, known)
    if job_repeats is JobRepeats.NEVER:
        left_alone = {*left_alone, *(jobs.finished.keys() - found.keys() - set(only))}  # they were pruned
    wanted = with_left_alone(jobs.spared(job_repeats, only), observed, left_alone)
    observed = with_due_services(observed, wanted, recorded, named, is_whole_up=is_whole_up)

    desired = without_reruns(known.owner, wanted, observed, recorded)
    recorder = FieldRecorder(desired_state.spec, desired_state.loaded, known.key)
    desired = {key: recorder.with_fields(one) for key, one in desired.items()}
    desired_state = replace(desired_state, resources=desired)
    restarts = RestartTracker(jobs.code, live_state, desired, desired_state.clusters, observed)
    changes, forced = plan_changes(
        live_state, desired, observed, restarts.triggers(), replacements, restarts.hooked_steps
    )
    changes = _explained(changes, desired, known.faults, restarts.live_updates)
    changes = with_edits(changes, desired, recorded, known.key)
    for warning in restarts.live_updates.skipped_runs():
        note(WarningNote(warning))
    if not only:
        _warn_of_unmatched_restarts(restarts.live_updates, observed, note)

    plan = _plan(desired_state, changes, observed, recorded)
    reloaded = restarts.images_with_live_updates() if reload else ()
    plan = replace(plan, schedule=schedule(plan.actions, desired, observed, reloaded))
    return PreparedPlan(
        lab,
        desired_state,
        host,
        factories,
        state,
        observed,
        plan,
        restarts,
        jobs,
        partial=bool(only),
        forced=forced,
        named=frozenset(named),
        repeats=_repeats(changes, desired, found, recorded),
        is_whole_up=is_whole_up,
        repeats_must_succeed=repeats_must_succeed,
        has_unsaved_state=state is not stored,
    )


def _with_moved_captures(
    state: State, records: Collection[Recorded], observed: Mapping[Key, Observed], note: Callable[[str], None]
) -> State:
    for record in records:
        for line in describe_moves(state.resources[record.key], observed[record.key].moved_captures):
            note(f"{record.key}: {line}")
        state = state.with_record(record)
    return state


def _repeats(
    changes: tuple[Change, ...],
    desired: Mapping[Key, Desired],
    found: Mapping[Key, Observed],
    recorded: Mapping[Key, Recorded],
) -> frozenset[Key]:
    verbs = {change.key: change.verb for change in changes}
    known = verbs.keys() & desired.keys() & found.keys() & recorded.keys()
    return frozenset(key for key in known if is_repeat(desired[key], found[key], recorded[key], verbs[key]))


def _reject_port_conflicts(desired_state: DesiredState) -> None:
    """Raise ConfigErrors FG0120 if the run would start two services that need the same host port."""
    loaded = desired_state.loaded
    starting = {
        key.name for key, one in desired_state.resources.items() if key.kind == "service" and one.start
    }
    conflicts = [one for one in port_conflicts(loaded.environment, loaded.source, starting) if one.is_error]
    if conflicts:
        raise ConfigErrors(loaded.file, conflicts)


def _warn_of_a_lost_key(lab: LocatedLab, state: State, note: Callable[[str], None]) -> None:
    if any(has_other_key(record, state.key) for record in state.resources.values()):
        note(
            WarningNote(
                f"the key in {lab.store.key_path} was lost, so `up` replaces services and reruns steps; "
                "volumes and clusters stay, even if their settings changed meanwhile"
            )
        )


def _warn_of_unmatched_restarts(
    live_updates: LiveUpdates, observed: Mapping[Key, Observed], note: Callable[[str], None]
) -> None:
    # The workloads of a stopped cluster are unknown, so a pattern for one of them would seem to match
    # nothing.
    if any(live.phase is Phase.STOPPED for live in observed.values()):
        return
    for warning in live_updates.unmatched():
        note(WarningNote(warning))


def _explained(
    changes: tuple[Change, ...],
    desired: Mapping[Key, Desired],
    faults: tuple[Fault, ...],
    live_updates: LiveUpdates,
) -> tuple[Change, ...]:
    """Return the changes with more specific reasons, where a link, a live update or a fault causes them.

    The plan shows these reasons to the user.
    """
    changes = with_link_causes(changes, desired)
    changes = tuple(live_updates.with_causes(changes))
    return with_fault_causes(faults, changes)


def _plan(
    desired_state: DesiredState,
    changes: tuple[Change, ...],
    observed: Mapping[Key, Observed],
    recorded: Mapping[Key, Recorded],
) -> Plan:
    kept = tuple(c for c in changes if c.verb is Verb.KEEP)
    actions = with_images_first(order(changes, desired_state.resources), desired_state.resources)
    return Plan(
        desired_state.environment,
        desired_state.runtime,
        with_teardown_order(actions, observed, recorded),
        kept,
        desired_state.resources,
    )


def _requested_state(
    desired_state: DesiredState, state: State, only: tuple[Key, ...], reach: Reach, *, rebuild: bool
) -> DesiredState:
    """Adjust the desired state of forge.yaml for this command's selection, rebuilds and active faults."""
    faulted = {fault.key for fault in state.faults}
    resources: Mapping[Key, Desired] = with_resumed(desired_state.resources, state.resources)
    if rebuild:
        resources = with_rebuilds(resources)
    resources = _with_faults_ended(resources, state.faults, only)
    if only:
        created = [key for key, record in state.resources.items() if record.phase is RecordPhase.CREATED]
        resources = without_mount_order(resources, set(created))
    running = state.resources.keys() - faulted
    resources, selected = with_routes(resources, only, running)
    return _select(replace(desired_state, resources=resources), selected, reach)


def _with_faults_ended(
    resources: Mapping[Key, Desired], faults: tuple[Fault, ...], only: tuple[Key, ...]
) -> dict[Key, Desired]:
    """Return the desired resources, changed so that the plan restores the faults' targets.

    A whole run ends every fault, and a partial one those that it names.
    """
    restored = with_faults_restored(faults, resources, partial=bool(only))
    restored = with_nodes_first(faults, restored, only)
    restored = with_other_faults_kept(faults, restored, only)
    # A fault that its timer ended while this command waited for the lock is no error.
    ended = {key: Desired(key, key.name, "", None) for key in only if key.kind == FAULT}
    return ended | restored


def _select(desired_state: DesiredState, keys: tuple[Key, ...], reach: Reach) -> DesiredState:
    """Narrow the desired state to *keys* and their dependencies, ignoring autoStart.

    If *keys* is empty, the state is returned unchanged. Raises UsageError FG0408 for an unknown key.
    """
    if not keys:
        return desired_state
    _reject_unknown(desired_state, keys)
    part = select(desired_state.resources, keys, reach)
    for name in _unscaled(desired_state, keys, reach):
        del part[Key("service", name)]
    return replace(desired_state, resources=only_with_loads(part))


def _unscaled(desired_state: DesiredState, named: Collection[Key], reach: Reach) -> set[str]:
    """Return the *named* Compose services that are scaled to zero replicas, and so get no container.

    A service that another one depends on is left out, because it is started anyway. The result is empty if
    `reach.with_unscaled` is set.
    """
    if reach.with_unscaled:
        return set()
    without_replicas = {name for name, names in desired_state.loaded.compose_replicas.items() if not names}
    # A service that another one depends on is started even with zero replicas.
    for service in desired_state.spec.spec.services:
        without_replicas -= {dependency.name for dependency in service.depends_on}
    return {key.name for key in named if key.kind == "service" and key.name in without_replicas}


def _surplus_replicas(
    desired_state: DesiredState, found: Mapping[Key, Observed], named: Collection[Key], reach: Reach
) -> list[Key]:
    """Return the existing replicas that a partial run must remove, as their service was scaled down."""
    unscaled = _unscaled(desired_state, named, reach)
    names = surplus_replicas(
        desired_state.loaded.compose_replicas,
        selected={key.name for key in desired_state.resources if key.kind == "service"} | unscaled,
        declared={service.name for service in desired_state.spec.spec.services} - unscaled,
        existing=[key.name for key in found if key.kind == "service"],
    )
    return [Key("service", name) for name in sorted(names)]


def _reject_unknown(desired_state: DesiredState, keys: tuple[Key, ...]) -> None:
    unknown = sorted(key for key in keys if key not in desired_state.resources)
    if unknown:
        kind = unknown[0].kind
        known = ", ".join(k.name for k in desired_state.resources if k.kind == kind) or "none"
        raise UsageError(
            "FG0408",
            f"no {kind} called {', '.join(repr(key.name) for key in unknown if key.kind == kind)}",
            hint=f"{kind}s in the file: {known}",
            changed=False,
        )


def _selected_observations(
    observed: Mapping[Key, Observed], desired_state: DesiredState, only: tuple[Key, ...]
) -> Mapping[Key, Observed]:
    """In a partial run, hide unselected resources so that the plan does not remove them."""
    return observed if not only else {k: o for k, o in observed.items() if k in desired_state.resources}
