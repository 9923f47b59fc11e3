"""`down`: remove the lab's resources, except data that it keeps. A plain `down` needs no forge.yaml.

Resources are found by their labels; the state supplies the owner and runtime. Removal continues after a
failure and reports what is left.
"""

import time
from collections.abc import Callable, Collection, Iterator, Mapping, Sequence
from contextlib import suppress
from dataclasses import replace
from functools import partial
from pathlib import Path

from forge import delete
from forge.app import state_cleanup
from forge.app.clusters import unmerge
from forge.app.compose_project import (
    reject_file_variable,
    reject_project_variable,
    require_same_project,
    require_services_in_files,
)
from forge.app.journal import Journal
from forge.app.kept_volumes import secret_digests
from forge.app.kubeconfig_files import KubeconfigFiles
from forge.app.lab import DIRECTORY, NAMED_LABS, LocatedLab, now
from forge.app.live_services import services_to_remove
from forge.app.migration import add_undo_folders
from forge.app.observed import ObservedState, observe_lab
from forge.app.reconcile.desired import RuntimeFactories
from forge.app.reconcile.executor import Executor, ExecutorContext
from forge.app.reconcile.losses import LossFinder
from forge.app.reconcile.suspension import thaw
from forge.app.reconcile.volumes_for_tests import OPENS_DATA
from forge.app.resets import jobs_to_reset, volumes_of
from forge.app.retention import (
    AS_DECLARED,
    Retention,
    forgotten_volumes,
    remember_kept,
    spared_volumes,
    state_of_kept,
    unseen_volumes,
    with_earlier_data,
)
from forge.app.run_options import DEFAULTS, RunListener, RunOptions
from forge.app.secrets import all_secrets
from forge.app.shutdown import service_dependencies
from forge.errors import ForgeError, UsageError
from forge.host import cache_files
from forge.host.files import LabFiles
from forge.plan.causes import Reason, because
from forge.plan.data_safety.deletion_policy import CLUSTER_DELETE, DOWN, DeletionPolicy
from forge.plan.data_safety.losses import has_layers
from forge.plan.diff import removal
from forge.plan.interfaces.progress import Cancel
from forge.plan.order import removal_order
from forge.plan.readiness.lifetimes import completed_services
from forge.plan.reports.run import RunOutcome
from forge.plan.runtimes import traits_of
from forge.plan.services.volumes import is_named_volume
from forge.plan.teardown import with_teardown_order
from forge.plan.values import Change, Key, Observed, Plan, Verb
from forge.render.causes import cause_text
from forge.scheduler import SchedulerCallbacks, apply
from forge.spec.compose.choice import NO_FLAGS, as_arguments
from forge.state import location, past_runs, registry
from forge.state.lock import remove_if_unused
from forge.state.model import State
from forge.state.overrides import restore_after_tests
from forge.threads import IMPORT_LOCK
from praxis_frozen import Frozen


class _Removal(Frozen):
    """The settings and callbacks with which one command removes resources."""

    listener: RunListener
    cancel: Cancel
    parallel: int
    factories: RuntimeFactories
    grace_s: float | None = None


def down(
    lab: LocatedLab,
    listener: RunListener,
    cancel: Cancel,
    *,
    parallel: int = 8,
    dry_run: bool = False,
    request: RunOptions = DEFAULTS,
    retention: Retention = AS_DECLARED,
    grace_s: float | None = None,
) -> tuple[Plan, RunOutcome] | None:
    """Remove the lab's resources and then its state, and return the plan and its outcome.

    Returns None if there is no state. *retention* decides which volumes are kept. *grace_s* replaces each
    service's own grace period. Raises ForgeError before any change if the state is damaged or the engine is
    unreachable.
    """
    lab = replace(lab, is_for_teardown=True)
    reject_project_variable(lab)
    if retention.deletes_declared:
        reject_file_variable(lab)
        require_same_project(lab)
    state = _state(lab, retention)
    if state is None:
        return None
    factories = request.factories(lab, state.owner)
    if dry_run:
        plan, _ = _plan(
            lab, _with_all_volumes(lab, state, retention), factories, retention=retention, is_preview=True
        )
        require_services_in_files(lab, plan)
        for one_off in _one_offs(state, factories):
            listener.note(f"{one_off.key}, which `run` has left, is removed too")
        _announce(lab, state, plan, listener, retention)
        return plan, RunOutcome((), {}, {}, {})
    with lab.locked(
        state.owner.environment, "praxis-forge down", listener.note, cancel.is_set, if_suspended=True
    ):
        state = _state(lab, retention)
        if state is None:
            return None
        factories = request.factories(lab, state.owner)
        if (former_home := location.former_home(state, lab.state_dir)) is not None:
            # The embedded supervisor ends when it misses its folder, which must not happen during the run.
            if state.runtime and not former_home.exists():
                factories.host(state.runtime).release()
            add_undo_folders(state, LabFiles(lab.root, lab.state_dir))
            with IMPORT_LOCK:
                from forge.host.key_material import follow_move

            follow_move(lab.state_dir, Path(state.root), lab.root)
        journal = Journal(lab.store, state, now, required=False)
        # A suspended lab is resumed first. Undo commands need a running lab, and a frozen process cannot shut
        # down gracefully.
        thaw(journal, factories)
        state = _with_all_volumes(lab, journal.state, retention)
        plan, observed = _plan(lab, state, factories, retention=retention)
        # The cleanup after `test` skips this check, because it removes only what the test has created.
        if not retention.ends_tests:
            require_services_in_files(lab, plan)
        _announce(lab, state, plan, listener, retention)
        present = {key: record for key, record in state.resources.items() if key in observed}
        past_runs.remember(lab.root, completed_services(observed, present))
        # Containers that `run` has left go first, because the engine cannot remove a network or a volume that
        # they still use.
        for one_off in _one_offs(state, factories):
            delete.one_off(one_off, state.owner, factories.host(state.runtime), DeletionPolicy(DOWN))
        if state.runtime and not traits_of(state.runtime).has_volumes:
            for name in forgotten_volumes(lab, state, observed, retention):
                listener.note(f"forgetting the volume in {name}, which is gone")
        how = _Removal(listener, cancel, parallel, factories, grace_s)
        return plan, _run(lab, state, plan, observed, how, retention)


def _state(lab: LocatedLab, retention: Retention) -> State | None:
    state = lab.store.read()
    if state is None and retention.deletes_declared:
        return state_of_kept(lab, retention)
    return state


def _one_offs(state: State, factories: RuntimeFactories) -> Sequence[Observed]:
    return factories.host(state.runtime).one_offs(state.owner) if state.runtime else ()


def _with_all_volumes(lab: LocatedLab, state: State, retention: Retention) -> State:
    return with_earlier_data(lab, _with_moved_volumes(lab, state), retention)


def _with_moved_volumes(lab: LocatedLab, state: State) -> State:
    """Return the state with the embedded runtime's volume paths corrected, if its directory has moved."""
    if location.former_home(state, lab.state_dir) is None:
        return state
    for key, record in state.resources.items():
        if key.traits.is_storage and Path(record.name).is_absolute():
            moved = lab.state_dir / "volumes" / Path(record.name).name
            state = state.with_record(replace(record, name=str(moved)))
    return state


def plan_cluster_deletion(
    lab: LocatedLab, name: str, request: RunOptions = DEFAULTS
) -> tuple[Plan, dict[Key, Observed]]:
    """Plan the removal of one cluster. Raises UsageError FG0784 if the lab has no such cluster."""
    state = lab.state()
    clusters = sorted(key.name for key in state.resources if key.kind == "cluster")
    if name not in clusters:
        hint = f"available clusters: {', '.join(clusters) or 'none'}"
        raise UsageError("FG0784", f"this lab has no cluster called {name!r}", hint=hint, changed=False)

    def is_part(key: Key) -> bool:
        return key.cluster == name or key == Key("cluster", name)

    return _plan(lab, state, request.factories(lab, state.owner), is_part)


def delete_cluster(
    lab: LocatedLab, name: str, listener: RunListener, cancel: Cancel, request: RunOptions = DEFAULTS
) -> tuple[Plan, RunOutcome]:
    """Remove one cluster and its records. Its addresses stay allocated for the next `up`."""
    with lab.locked(
        lab.state().owner.environment, "praxis-forge cluster delete", listener.note, cancel.is_set
    ):
        plan, observed = plan_cluster_deletion(lab, name, request)
        listener.plan(plan)
        journal = Journal(lab.store, lab.state(), now)
        factories = request.factories(lab, journal.state.owner)
        journal.activity.begin(f"cluster delete {name}", len(plan.actions))
        how = _Removal(listener, cancel, request.parallel, factories)
        outcome = _remove(lab, journal, plan, observed, DeletionPolicy(CLUSTER_DELETE), how)
        # The plan is empty if the cluster was already deleted outside Forge. Only its record is left to
        # remove.
        if plan.is_empty:
            journal.remove_record(Key("cluster", name))
        KubeconfigFiles(lab, journal.state.owner, factories.adapters(plan.runtime), listener.note).refresh()
        return plan, outcome


def remove_services(
    lab: LocatedLab,
    names: Sequence[str],
    listener: RunListener,
    cancel: Cancel,
    *,
    parallel: int = 8,
    dry_run: bool = False,
    retention: Retention = AS_DECLARED,
    grace_s: float | None = None,
) -> tuple[Plan, RunOutcome] | None:
    """`down SERVICE`: remove services with their anonymous volumes. Returns None if there is no state.

    With `-v`, their named volumes go too, and so do the finished jobs that had prepared them. Raises
    UsageError FG0408 for a name that neither the lab nor forge.yaml has.
    """
    if retention.deletes_declared:
        reject_file_variable(lab)
        retention = replace(retention, only=volumes_of(lab, names))
    state = lab.store.read()
    if state is None:
        if not retention.deletes_declared:
            return None
        return down(lab, listener, cancel, parallel=parallel, dry_run=dry_run, retention=retention)
    require_same_project(lab)
    factories = DEFAULTS.factories(lab, state.owner)
    if dry_run:
        plan, _ = _plan_services(lab, state, names, factories, retention, is_preview=True)
        _announce_services(plan, listener)
        return plan, RunOutcome((), {}, {}, {})
    with lab.locked(state.owner.environment, "praxis-forge down", listener.note, cancel.is_set):
        journal = Journal(lab.store, lab.state(), now)
        plan, observed = _plan_services(lab, journal.state, names, factories, retention, is_preview=False)
        _announce_services(plan, listener)
        present = {key: record for key, record in journal.state.resources.items() if key in observed}
        past_runs.remember(lab.root, completed_services(observed, present))
        removed = [action.change.key.name for action in plan.actions if action.change.key.kind == "service"]
        journal.activity.begin(f"down {' '.join(removed)}", len(plan.actions))
        how = _Removal(listener, cancel, parallel, factories, grace_s)
        outcome = _remove(lab, journal, plan, observed, DeletionPolicy(DOWN), how)
        if outcome.is_complete and retention.deletes_declared:
            remember_kept(lab, journal.state, plan, observed, retention, {})
        return plan, outcome


def _plan_services(
    lab: LocatedLab,
    state: State,
    names: Sequence[str],
    factories: RuntimeFactories,
    retention: Retention,
    *,
    is_preview: bool,
) -> tuple[Plan, dict[Key, Observed]]:
    created = [key.name for key in state.resources if key.kind == "service"]
    selected = set(services_to_remove(lab, names, created))
    volumes = retention.only or frozenset()

    def is_part(key: Key) -> bool:
        if is_named_volume(key):
            return key in volumes
        return key.kind in ("service", "volume") and key.name.partition("/")[0] in selected

    if retention.deletes_declared:
        state = with_earlier_data(lab, state, retention)
    plan, observed = _plan(lab, state, factories, is_part, retention, is_preview=is_preview)
    deleted = [action.change.key for action in plan.actions if action.change.key.traits.is_storage]
    if retention.deletes_declared and deleted:
        selected |= jobs_to_reset(lab, names, deleted)
        return _plan(lab, state, factories, is_part, retention, is_preview=is_preview)
    return plan, observed


def _announce_services(plan: Plan, listener: RunListener) -> None:
    listener.plan(plan)
    for change in plan.kept:
        listener.note(f"keeping {change.key}: {cause_text(change)}")


def _plan(
    lab: LocatedLab,
    state: State,
    factories: RuntimeFactories,
    is_part: Callable[[Key], bool] = lambda _: True,
    retention: Retention = AS_DECLARED,
    *,
    is_preview: bool = False,
) -> tuple[Plan, dict[Key, Observed]]:
    """Plan the removal of the lab's existing resources, and return the plan and the observed resources.

    Volumes that *retention* spares are listed as kept instead. *is_part* selects the resources, for a command
    that removes only a cluster or some services. Only a preview lists the files in containers' layers,
    because that is slow.
    """
    name = state.owner.environment
    if not state.runtime:
        return Plan(name, "", ()), {}
    live = _observed_state(state, factories)
    observed = {key: one for key, one in observe_lab(live, {}, {}).items() if is_part(key)}

    spared = spared_volumes(lab, state, observed, retention)
    for key in filter(is_named_volume, observed):
        observed[key] = replace(observed[key], kept=key in spared)

    proposed = []
    for change in removal(state.owner, observed):
        if spared.get(change.key):
            causes = because(Reason.DATA_SPARED, observed[change.key].id, spared[change.key])
            proposed.append(replace(change, causes=causes))
        else:
            proposed.append(change)
    older = state.older_than_tests if retention.removes_tests(state) else ()
    with_keys = _with_keys_kept(proposed, observed, unseen_volumes(lab, state, observed, retention), older)
    skips_layers = has_layers(state.runtime) and not is_preview
    inspected = {key: one for key, one in observed.items() if not (skips_layers and key.kind == "service")}
    changes = LossFinder(live, {}, inspected).mark(with_keys)
    removed = [change for change in changes if change.verb is Verb.REMOVE]
    kept = tuple(change for change in changes if change.verb is Verb.KEEP)

    made_at = {key: record.at for key, record in state.resources.items()}
    actions = with_teardown_order(removal_order(removed, made_at), observed, state.resources)
    return Plan(name, state.runtime, actions, kept), observed


def _with_keys_kept(
    changes: Sequence[Change], observed: Mapping[Key, Observed], unseen: Sequence[str], older: Collection[Key]
) -> Iterator[Change]:
    """Yield the changes, but keep generated secrets and CA keys beside any kept or *unseen* volume.

    Those that are *older* than a lab of tests stay too. Their volume may have no record, as after a renaming.
    """
    kept = [change.key for change in changes if change.verb is Verb.KEEP and change.key.traits.is_storage]
    volumes = [*kept, *unseen]
    for change in changes:
        if change.key.kind not in OPENS_DATA or observed[change.key].kept:
            yield change
        elif volumes:
            yield Change(Verb.KEEP, change.key, because(Reason.OPENS_DATA, volumes[0]))
        elif change.key in older:
            yield Change(Verb.KEEP, change.key, because(Reason.OLDER_THAN_TEST))
        else:
            yield change


def _announce(lab: LocatedLab, state: State, plan: Plan, listener: RunListener, retention: Retention) -> None:
    if retention.deletes_declared:
        _announce_remembered_choice(lab, plan, listener.note)
    listener.plan(plan)
    for change in plan.kept:
        listener.note(f"keeping {change.key}: {cause_text(change)}")
    ways = [] if retention.deletes_declared else ["`praxis-forge down -v`"]
    if traits_of(state.runtime).has_volumes:
        ways.append(f"`{state.runtime} volume rm NAME`")
    if ways and any(change.key.traits.is_storage for change in plan.kept):
        listener.note(f"to delete kept data, run {', or '.join(ways)}")
    owned = {change.key.name for change in (action.change for action in plan.actions)}
    for path in state_cleanup.runtime_entries(lab.store, state.kept):
        if not path.name.startswith(".") and path.name not in (*owned, "certs"):
            listener.note(f"{path} is deleted with the state")


def _announce_remembered_choice(lab: LocatedLab, plan: Plan, note: Callable[[str], None]) -> None:
    """Tell the user which volumes `down -v` deletes, if it is using flags remembered from the last `up`.

    Compose remembers no flags, so after `up --env-file ci.env` its users expect other volumes to go.
    """
    overrides = lab.overrides()
    flags = as_arguments(overrides.compose) if lab.options.compose == NO_FLAGS else []
    flags += [f"--set {name}" for name in sorted(overrides.inputs.keys() - dict(lab.options.inputs).keys())]
    if not flags:
        return
    removed = [action.change.key for action in plan.actions if is_named_volume(action.change.key)]
    volumes = ", ".join(map(str, sorted(removed))) or "no named volume"
    note(
        f"unlike Compose, `down -v` uses the flags of the last `up` ({' '.join(flags)}), "
        f"and deletes {volumes}"
    )


def _observed_state(state: State, factories: RuntimeFactories) -> ObservedState:
    host, adapters = factories.host(state.runtime), factories.adapters(state.runtime)
    return ObservedState(host, adapters, state.owner, now(), state.resources)


def _run(
    lab: LocatedLab,
    state: State,
    plan: Plan,
    observed: dict[Key, Observed],
    how: _Removal,
    retention: Retention,
) -> RunOutcome:
    """Carry out the plan of `down`, and delete the lab's state if nothing is left but kept data.

    After a failure, or if a resource has reappeared, the state stays so that `down` can be run again.
    """
    factories = how.factories
    journal = Journal(lab.store, state, now, required=False)
    journal.begin_operation("down", state.runtime, state.allocation)
    deletions = DeletionPolicy(DOWN)
    has_kept_data = bool(plan.kept or unseen_volumes(lab, state, observed, retention))
    if not state.runtime:
        state_cleanup.delete_state(
            lab.store, state.kept, has_kept_data=has_kept_data, has_database=_has_migrated_file(lab)
        )
        return RunOutcome((), {}, {}, {})
    journal.activity.begin("down", len(plan.actions))
    outcome = _remove(lab, journal, plan, observed, deletions, how)
    if not outcome.is_complete:
        journal.end_operation("interrupted" if outcome.cancelled else "failed")
        return outcome
    try:
        factories.host(state.runtime).close(state.owner)
    except ForgeError:
        journal.end_operation("failed")
        raise
    left = observe_lab(_observed_state(journal.state, factories), {}, {})
    for change in plan.kept:
        left.pop(change.key, None)
    if any(instance.owner == state.owner for instance in left.values()):
        journal.end_operation("failed")
        return replace(outcome, skipped=dict.fromkeys(left, "it reappeared while `down` ran"))
    unmerge(lab, state.owner, how.listener.note)
    try:
        KubeconfigFiles(lab, state.owner, factories.adapters(state.runtime), how.listener.note).remove_all()
    except ForgeError:
        journal.end_operation("failed")
        raise
    # The record comes first. If a kill followed the deletion of the state, nothing would know the kept data.
    names = [change.key.name for change in plan.kept if change.key.kind == "secret"]
    remember_kept(
        lab, state, plan, observed, retention, secret_digests(factories.adapters(state.runtime), names)
    )
    if retention.removes_tests(state):
        has_kept_data |= restore_after_tests(lab.state_dir)
    state_cleanup.delete_state(
        lab.store, state.kept, has_kept_data=has_kept_data, has_database=_has_migrated_file(lab)
    )
    registry.unregister(state.owner.environment_id)
    return outcome


def _remove(
    lab: LocatedLab,
    journal: Journal,
    plan: Plan,
    observed: dict[Key, Observed],
    deletions: DeletionPolicy,
    how: _Removal,
) -> RunOutcome:
    listener = how.listener
    cancel = how.cancel
    host = how.factories.host(plan.runtime)
    adapters = how.factories.adapters(plan.runtime)
    if journal.state.faults:
        with IMPORT_LOCK:
            from forge.app.faults.inject import restore_foreign_workloads
            from forge.app.faults.targets import FaultContext

        try:
            restore_foreign_workloads(FaultContext(journal, host, adapters, listener.note, cancel), observed)
        except ForgeError:
            journal.end_operation("failed")
            raise
    tools = ExecutorContext(
        host,
        adapters,
        deletions.admit(plan),
        secrets=partial(_secrets_for_undo, lab, journal),
        note=listener.note,
        grace_s=how.grace_s,
    )
    executor = Executor(tools, journal, {}, observed, cancel, timeout_s=120.0)
    executor.begin(plan.actions, service_dependencies(lab, journal.state, observed))
    on_event = journal.activity.recording(listener.event, is_masked=False)
    work = SchedulerCallbacks(executor.act, lambda *_: None, on_event, time.monotonic)
    outcome = apply(plan.actions, {}, work, parallel=how.parallel, cancel=cancel)
    for error in outcome.failed.values():
        if error.code == "FG0407":  # the --timeout of `down` is the grace period, and not this limit
            error.hint = "check that the engine and the clusters answer, and rerun the command"
    journal.activity.end(outcome)
    return outcome


def remove_empty_state_dir(lab: LocatedLab) -> None:
    """Remove the lab's state directory if it holds at most a lock file, and `.forge` if that is then empty.

    Call this after `down` has released the lock.
    """
    remove_if_unused(lab.state_dir)
    # These directories may be missing, or may still hold the state of other labs.
    with suppress(OSError):
        (lab.root / DIRECTORY / NAMED_LABS).rmdir()
        (lab.root / DIRECTORY).rmdir()


def _secrets_for_undo(lab: LocatedLab, journal: Journal) -> frozenset[str]:
    """Return the values to mask in an undo command's output. `down` must work without a valid forge.yaml."""
    try:
        return all_secrets(lab, skip_unreachable=True).texts()
    except ForgeError:
        return frozenset(journal.state.secret_captures)


def _has_migrated_file(lab: LocatedLab) -> bool:
    """Whether the lab has run migrations, and a database lies in the user's own folders."""
    record = cache_files.read(lab.state_dir / state_cleanup.APPLIED_SCRIPTS).get("", {})
    entries = [one for one in record.values() if isinstance(one, dict)] if isinstance(record, dict) else []
    if not any(entry.get("files") or entry.get("tried") for entry in entries):
        return False
    with IMPORT_LOCK:
        from forge.app.stores import database_files

    try:
        return bool(database_files(lab.load().environment.spec, lab.root.resolve()))
    except ForgeError:
        return True  # the next `up` drops the record if nothing holds data
