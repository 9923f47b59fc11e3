"""`down`: remove every resource that the lab owns, without needing forge.yaml.

Resources are found by their labels; the state supplies the owner and runtime. Removal continues after a
failure and reports what is left.
"""

from __future__ import annotations

import re
import shutil
import time
from collections.abc import Collection
from contextlib import suppress
from dataclasses import replace
from pathlib import PurePath

from forge import atomic
from forge.app.clusters import unmerge
from forge.app.fault import restore_foreign_workloads
from forge.app.fault_injections import FaultContext
from forge.app.lab import DIRECTORY, NAMED_LABS, Lab, now
from forge.app.reconcile.desired import RuntimeFactories
from forge.app.reconcile.executor import Executor, ExecutorContext
from forge.app.reconcile.journal import Journal
from forge.app.reconcile.observed import ObservedState, observe_lab
from forge.app.up import DEFAULTS, RunListener, RunOptions
from forge.errors import ForgeError, UsageError
from forge.plan.data import is_named_volume, with_data_loss
from forge.plan.diff import removal
from forge.plan.interfaces.progress import Cancel
from forge.plan.order import removal_order
from forge.plan.reports.run import RunOutcome
from forge.plan.teardown import with_teardown_order
from forge.plan.values import Key, Observed, Plan, Verb
from forge.scheduler import SchedulerCallbacks, apply
from forge.stack import undo
from forge.state import activity, registry
from forge.state.lock import sweep as sweep_directory
from forge.state.model import State
from forge.state.overrides import OVERRIDES_FILE
from forge.state.store import CAPTURES, StateStore

_GENERATED_FILES = (
    "cache/wish.*",
    "cache/merged.*",
    "cache/.*.tmp",
    "cache/node-images.*",
    "evidence/*.tmp",
    "evidence/*.json",
    "logs/*.failed.log",
    # Left by a kill during a resource's first write, before it can be observed.
    "clusters/*/.about.json.tmp",
    "secrets/_forge/*/.*.tmp",
    "secrets/._captures.json.tmp",
    f"{undo.FOLDER}/*",
    activity.FILE,
    CAPTURES,
    OVERRIDES_FILE,
)
"""Forge's files outside `runtime`, including an earlier release's cache. The state directory may hold the
user's files too, and those stay.
"""


def down(
    lab: Lab,
    listener: RunListener,
    cancel: Cancel,
    *,
    parallel: int = 8,
    dry_run: bool = False,
    request: RunOptions = DEFAULTS,
) -> tuple[Plan, RunOutcome] | None:
    """Remove the lab's resources and then its state. Returns None if there is no state.

    Raises ForgeError before any change if the state is damaged or the engine is unreachable.
    """
    state = lab.store.read()
    if state is None:
        return None
    factories = request.factories(lab, state.owner)
    if dry_run:
        plan, _ = _plan(lab, state, factories)
        listener.plan(plan)
        _note_kept(plan, listener)
        return plan, RunOutcome((), {}, {}, {})
    with lab.locked(state.owner.environment, "praxis-forge down", listener.note, cancel.is_set):
        state = lab.store.read()
        if state is None:
            return None
        plan, observed = _plan(lab, state, factories)
        listener.plan(plan)
        _note_kept(plan, listener)
        return plan, _run(lab, state, plan, observed, listener, cancel, parallel, factories)


def plan_cluster_deletion(
    lab: Lab, name: str, request: RunOptions = DEFAULTS
) -> tuple[Plan, dict[Key, Observed]]:
    """Plan the removal of one cluster. Raises UsageError FG0784 if the lab has no such cluster."""
    state = lab.state()
    clusters = sorted(key.name for key in state.resources if key.kind == "cluster")
    if name not in clusters:
        hint = f"available clusters: {', '.join(clusters) or 'none'}"
        raise UsageError("FG0784", f"this lab has no cluster called {name!r}", hint=hint, changed=False)
    return _plan(lab, state, request.factories(lab, state.owner), name)


def delete_cluster(
    lab: Lab, name: str, listener: RunListener, cancel: Cancel, request: RunOptions = DEFAULTS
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
        outcome = _remove(journal, plan, observed, listener, cancel, request.parallel, factories)
        if plan.is_empty:  # already deleted outside Forge
            journal.remove_record(Key("cluster", name))
        return plan, outcome


def _plan(
    lab: Lab, state: State, factories: RuntimeFactories, cluster: str | None = None
) -> tuple[Plan, dict[Key, Observed]]:
    name = state.owner.environment
    if not state.runtime:
        return Plan(name, "", ()), {}
    observed = observe_lab(_observed_state(state, factories), {}, {})
    if cluster is not None:
        observed = {k: o for k, o in observed.items() if k.cluster == cluster or k == Key("cluster", cluster)}
    kept, note = _newly_kept(lab, [k for k in filter(is_named_volume, observed) if not observed[k].kept])
    observed |= {key: replace(observed[key], kept=True) for key in kept}
    removals = (
        replace(c, cause=c.cause + note) if c.key in kept else c for c in removal(state.owner, observed)
    )
    changes = tuple(with_data_loss(removals, observed, state.resources))
    made_at = {key: record.at for key, record in state.resources.items()}
    actions = removal_order((change for change in changes if change.verb is Verb.REMOVE), made_at)
    actions = with_teardown_order(actions, observed, state.resources)
    return Plan(name, state.runtime, actions, tuple(c for c in changes if c.verb is Verb.KEEP)), observed


def _newly_kept(lab: Lab, volumes: Collection[Key]) -> tuple[set[Key], str]:
    """Find the volumes that forge.yaml keeps, or may keep, though no `up` has recorded that; add a note."""
    try:
        declared = lab.load().environment.spec.volumes if volumes else ()
    except ForgeError:
        with suppress(OSError):
            if found := re.search(rb"\bkeep\b|\binclude(?=\W*:)", lab.config.read_bytes()):
                word = found[0].decode()
                return set(volumes), f", because {lab.config.name} mentions `{word}` and does not load"
        return set(), ""
    return set(volumes) & {Key("volume", v.name) for v in declared if v.keep}, ""


def _note_kept(plan: Plan, listener: RunListener) -> None:
    for change in plan.kept:
        listener.note(f"keeping {change.key}: {change.cause}")


def _observed_state(state: State, factories: RuntimeFactories) -> ObservedState:
    host, adapters = factories.host(state.runtime), factories.adapters(state.runtime)
    return ObservedState(host, adapters, state.owner, now(), state.resources)


def _run(
    lab: Lab,
    state: State,
    plan: Plan,
    observed: dict[Key, Observed],
    listener: RunListener,
    cancel: Cancel,
    parallel: int,
    factories: RuntimeFactories,
) -> RunOutcome:
    journal = Journal(lab.store, state, now, required=False)
    journal.begin_operation("down", state.runtime, state.allocation)
    if not state.runtime:
        _delete_state(lab.store, state.kept)
        return RunOutcome((), {}, {}, {})
    journal.activity.begin("down", len(plan.actions))
    outcome = _remove(journal, plan, observed, listener, cancel, parallel, factories)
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
    unmerge(lab, state.owner, listener.note)
    _delete_state(lab.store, state.kept)
    registry.unregister(state.owner.environment_id)
    return outcome


def _remove(
    journal: Journal,
    plan: Plan,
    observed: dict[Key, Observed],
    listener: RunListener,
    cancel: Cancel,
    parallel: int,
    factories: RuntimeFactories,
) -> RunOutcome:
    host = factories.host(plan.runtime)
    adapters = factories.adapters(plan.runtime)
    restore_foreign_workloads(FaultContext(journal, host, adapters, listener.note, cancel), observed)
    tools = ExecutorContext(host, adapters)
    executor = Executor(tools, journal, {}, observed, cancel, timeout_s=120.0)
    on_event = journal.activity.recording(listener.event, is_masked=False)
    work = SchedulerCallbacks(executor.act, lambda *_: None, on_event, time.monotonic)
    outcome = apply(plan.actions, {}, work, parallel=parallel, cancel=cancel)
    journal.activity.end(outcome)
    return outcome


def _delete_state(store: StateStore, kept: Collection[str]) -> None:
    """Delete the state and Forge's other files, except the lock and the *kept* entries of `runtime`."""
    runtime = store.directory / "runtime"
    for path in runtime.iterdir() if runtime.is_dir() else ():
        if path.name in kept:
            continue
        if path.is_dir() and not path.is_symlink():
            shutil.rmtree(path, ignore_errors=True)
        else:
            path.unlink(missing_ok=True)
    with suppress(OSError):  # missing, or holds the user's files
        runtime.rmdir()
    for pattern in _GENERATED_FILES:
        for file in store.directory.glob(pattern):
            atomic.remove(file)
        for parent in PurePath(pattern).parents[:-1]:
            for folder in list(store.directory.glob(str(parent))):
                with suppress(OSError):  # holds the user's files
                    folder.rmdir()
    for file in (store.path, store.backup, store.log, store.key_path):
        atomic.remove(file)
    with suppress(OSError):  # missing, or holds kept volumes
        (store.directory / "volumes").rmdir()
    if not (store.directory / "volumes").exists():
        store.remove_gitignore()


def sweep(lab: Lab) -> None:
    """Remove the state directory if it is empty. Call after `down` has released the lock."""
    sweep_directory(lab.state_dir)
    with suppress(OSError):  # missing, or holds other labs
        (lab.root / DIRECTORY / NAMED_LABS).rmdir()
        (lab.root / DIRECTORY).rmdir()
