"""Apply a prepared plan: open the journal, run the scheduler and record the outcome."""

import time
from collections.abc import Callable, Mapping
from contextlib import closing
from dataclasses import replace
from functools import partial
from typing import Protocol

from forge import catalog
from forge.app import kept_volumes
from forge.app.compose_volumes import meant_names, record_names
from forge.app.journal import Journal
from forge.app.kubeconfig_files import KubeconfigFiles
from forge.app.lab import LocatedLab, now
from forge.app.live_services import with_replicas
from forge.app.observed import ObservedState
from forge.app.readiness.waits import Waits
from forge.app.reconcile.awaiting import RunWaits
from forge.app.reconcile.desired import (
    plan_context,
    runtime_facts,
)
from forge.app.reconcile.dispatch import Dispatcher
from forge.app.reconcile.events import TaskEvents
from forge.app.reconcile.executor import Executor, ExecutorContext
from forge.app.reconcile.field_recorder import FieldRecorder
from forge.app.reconcile.link_sync import LinkSync
from forge.app.reconcile.masking import RunMasking
from forge.app.reconcile.prepare import PreparedPlan
from forge.app.reconcile.service_starts import ServiceStarts
from forge.app.restarts.code_recorder import CodeRecorder
from forge.app.shutdown import service_dependencies
from forge.errors import ForgeError
from forge.notes import WarningNote
from forge.plan.data_safety.deletion_policy import SAVE, DeletionPolicy
from forge.plan.facts import RuntimeFacts
from forge.plan.faults.records import KIND as FAULT
from forge.plan.fingerprint import has_other_key
from forge.plan.images.build_inputs import is_build_skipped
from forge.plan.interfaces import resource_kind
from forge.plan.interfaces.progress import Cancel, Progress
from forge.plan.interfaces.resource_kind import ApplyContext, ApplyResult
from forge.plan.reports.run import ActionEvent, RunOutcome
from forge.plan.schedule import Task
from forge.plan.secret_inputs import input_hashes
from forge.plan.services.volumes import is_named_volume
from forge.plan.values import Desired, Key, Owner, Phase, Plan, RecordPhase, Verb
from forge.scheduler import SchedulerCallbacks, apply
from forge.state.registry import RegistryEntry, register
from praxis_frozen import Frozen


class RestoreFault(Protocol):
    """The type of the callback with which a run ends a fault that needs no service or cluster started.

    Examples are a network delay, a full disk and a killed workload.
    """

    def __call__(
        self, journal: Journal, links: LinkSync, key: Key, context: ApplyContext, *, faults_remain: bool
    ) -> None: ...


def apply_plan(  # noqa: PLR0913 - independent options
    prepared: PreparedPlan,
    deletions: DeletionPolicy,
    on_event: Callable[[ActionEvent], None],
    note: Callable[[str], None],
    cancel: Cancel,
    *,
    title: str,
    restore_fault: RestoreFault,
    parallel: int,
    timeout_s: float,
    require_all: bool,
    stay_up_s: float,
    on_applied: Callable[[Mapping[str, str]], None],
    before_start: Callable[[Key], None],
) -> tuple[Plan, RunOutcome]:
    """Carry out a plan's actions and readiness waits, and record them in the lab's state.

    Return the outcome, and the plan with the values filled in that became known only during the run.
    """
    desired_state, lab, plan = prepared.desired_state, prepared.lab, prepared.plan
    waits = Waits(cancel)
    journal = open_journal(prepared)
    no_op = _is_no_op(prepared)
    if not no_op:
        journal.begin_operation("up", desired_state.runtime, desired_state.allocation)
        journal.activity.begin(_title(prepared, title), len(plan.actions))
        on_event = journal.activity.recording(on_event, is_masked=True)
    _register(lab, journal.state.owner, desired_state.runtime)
    lab.save_overrides(
        with_compose=deletions.is_up or deletions.command == SAVE,
        on_demand=_started_on_demand(prepared),
        loaded=desired_state.loaded,
        volume_names=record_names(
            lab, meant_names(desired_state.loaded, plan.desired, journal.state), prepared.observed
        ),
    )
    adapters = prepared.factories.adapters(desired_state.runtime)
    adapters.files.save_digests()
    masking = RunMasking(prepared, journal)
    journal.hide_captures(desired_state.resources, masking.holds_secret)
    hashes = _add_secret_inputs(journal, prepared)
    _repair_records(journal, prepared)
    kubeconfigs = _prepare_clusters(prepared, adapters, journal.state.owner, note)
    late = LateValues(prepared, journal, adapters)
    links = LinkSync(journal, adapters)

    def restart_readers(step: Key, progress: Progress) -> None:
        prepared.restarts.restart_within(step, journal.state.resources, progress)
        with waits.not_acting(step):
            awaiting.await_rollouts(Task.AWAIT_ROLLOUTS, step)

    tools = ExecutorContext(
        prepared.host,
        adapters,
        deletions,
        late.resolve,
        late.facts,
        prepared.restarts.is_outdated,
        prepared.forced,
        prepared.partial,
        handlers={FAULT: partial(restore_fault, journal, links, faults_remain=prepared.leaves_faults)},
        apply_links=links.apply,
        secrets=masking.secrets,
        holds_secret=masking.holds_secret,
        read_clusters=masking.read_clusters,
        is_live_update=prepared.restarts.is_live_update,
        note=note,
        crashing_pods=prepared.restarts.crashing_pods,
        note_stray_writes=prepared.restarts.note_stray_writes,
        restart_readers=restart_readers,
    )
    executor = Executor(tools, journal, desired_state.resources, prepared.observed, cancel, timeout_s)
    events = TaskEvents(on_event, masking)
    awaiting = RunWaits(
        prepared,
        journal,
        executor.desired,
        waits,
        events,
        timeout_s=timeout_s,
        require_all=require_all,
        stay_up_s=stay_up_s,
    )
    executor.begin(plan.actions, service_dependencies(lab, journal.state, prepared.observed))
    _record_dependencies(journal, desired_state.resources)
    prepared.restarts.begin(plan.actions, cancel)
    awaiting.note_ready_operands()

    live = ObservedState(prepared.host, adapters, journal.state.owner, now(), journal.state.resources)
    code = CodeRecorder(journal, live, prepared.jobs)
    run = Dispatcher(
        journal,
        executor,
        links,
        prepared.restarts,
        awaiting,
        code,
        on_applied,
        before_start,
        kubeconfigs.refresh,
    )
    starts = ServiceStarts(prepared, journal.state.owner)
    work = starts.around(SchedulerCallbacks(run.act, run.await_gate, events.forward, time.monotonic))
    with closing(awaiting.jobs), closing(code), closing(starts):
        outcome = apply(
            starts.schedule(), desired_state.resources, masking.around(work), parallel=parallel, cancel=cancel
        )
    kubeconfigs.refresh(resets_current=not prepared.partial)
    outcome = awaiting.conclude(outcome, starts.stores, note)
    kept_volumes.advise_on_failed_jobs(prepared, outcome, journal.state.owner)
    kept_volumes.record_use(prepared, journal.state)
    _clear_restored_faults(journal, prepared, outcome)
    warnings = [*prepared.restarts.outdated(journal.state.resources), *map(masking.text, awaiting.remarks)]
    if outcome.is_complete:
        warnings += awaiting.earlier_builds()
        warnings += [] if prepared.partial else kubeconfigs.unreachable_nodes()
    for warning in warnings:
        note(WarningNote(warning))
    _end_run(journal, outcome, None if prepared.partial else hashes, no_op=no_op)
    return replace(plan, desired=executor.desired), outcome


def _prepare_clusters(
    prepared: PreparedPlan, adapters: resource_kind.LabAdapters, owner: Owner, note: Callable[[str], None]
) -> KubeconfigFiles:
    """Apply the settings of clusters that need no action, and link the kubeconfigs, which steps may use."""
    for cluster in prepared.desired_state.clusters.values():
        adapters.clusters.update_images(cluster)
        adapters.clusters.update_context(cluster)
    kubeconfigs = KubeconfigFiles(prepared.lab, owner, adapters, note)
    kubeconfigs.link(prepared.desired_state.spec.spec, is_partial=prepared.partial)
    kubeconfigs.refresh()
    return kubeconfigs


def _end_run(journal: Journal, outcome: RunOutcome, hashes: Mapping[str, str] | None, *, no_op: bool) -> None:
    """Record the end of a run. A whole run that completes replaces the older inputs' hashes by *hashes*."""
    if outcome.is_complete and hashes is not None:
        journal.record_secret_inputs(hashes)
    if not no_op:
        journal.activity.end(outcome)
    if not no_op or outcome.failed:
        _record_outcome(journal, outcome)


def _add_secret_inputs(journal: Journal, prepared: PreparedPlan) -> dict[str, str]:
    """Save the hashes of the secret inputs before any can reach a cluster, and return them."""
    hashes = input_hashes(prepared.desired_state.loaded, journal.state.key)
    keys = [action.change.key for action in prepared.plan.actions]
    if any(key.cluster or key.traits.is_cluster for key in keys):
        journal.record_secret_inputs({**journal.state.secret_inputs, **hashes})
    return hashes


def _started_on_demand(prepared: PreparedPlan) -> list[str]:
    """Return the services that this run starts although their Compose profile is inactive.

    A later `up` leaves them running, as Compose does.
    """
    planned = [key.name for key in prepared.plan.desired if key.kind == "service"]
    names = []
    for project in prepared.desired_state.loaded.compose_projects:
        names += [name for name in project.on_demand if with_replicas([name], planned)[0] in planned]
    return names


def open_journal(prepared: PreparedPlan) -> Journal:
    lab = prepared.lab
    state = prepared.state
    if state is None:
        raise ValueError("a run needs a state to write to")
    kept = state.kept if state.generation else lab.store.kept()
    state = replace(
        state, kept=kept, home=str(lab.state_dir.resolve()), root=str(lab.root), file=lab.config.name
    )
    return Journal(lab.store, state, now)


class LateValues(Frozen):
    """Resolves values that exist only during a run, such as captures and certificate hashes."""

    prepared: PreparedPlan
    journal: Journal
    adapters: resource_kind.LabAdapters

    def facts(self) -> RuntimeFacts:
        return runtime_facts(self.journal.state, self.adapters)

    def resolve(self, desired: Desired) -> Desired:
        desired_state, lab = self.prepared.desired_state, self.prepared.lab
        context = plan_context(
            lab,
            desired_state.loaded,
            desired_state.spec,
            desired_state.runtime,
            desired_state.allocation,
            self.journal.state,
            self.adapters,
        )
        resolved = catalog.resolve(desired_state.spec, context, desired)
        if resolved.key.traits.in_sequence:
            return resolved
        return FieldRecorder(desired_state.spec, desired_state.loaded, context.key).with_fields(resolved)


def _register(lab: LocatedLab, owner: Owner, runtime: str) -> None:
    register(
        RegistryEntry(owner.environment, owner.environment_id, str(lab.state_dir), str(lab.config), runtime)
    )


def _title(prepared: PreparedPlan, command: str) -> str:
    if not prepared.partial or prepared.state is None:
        return "up"
    restores = any(fault.key in prepared.plan.desired for fault in prepared.state.faults)
    return "restore" if restores else command


def _is_no_op(prepared: PreparedPlan) -> bool:
    """Whether this run has nothing to do or to record, and so is left out of the lab's activity log.

    That requires an empty plan, a last run that succeeded, and the same runtime and addresses.
    """
    state, desired_state = prepared.state, prepared.desired_state
    if not prepared.plan.is_empty or state is None or state.last_operation is None or state.is_stopped:
        return False
    if prepared.has_unsaved_state:
        return False
    # Without a key file, the state's hashes are plain or have a lost key, so it must be written again.
    if not prepared.lab.store.key_path.exists():
        return False
    saved = prepared.lab.store.read() if any(map(is_named_volume, prepared.plan.desired)) else state
    if saved is None or saved.test_suffix != state.test_suffix:  # this `up` takes the lab over from tests
        return False
    return state.last_operation.outcome == "done" and (state.runtime, state.allocation) == (
        desired_state.runtime,
        desired_state.allocation,
    )


def _clear_restored_faults(journal: Journal, prepared: PreparedPlan, outcome: RunOutcome) -> None:
    """Remove from the state the faults of the services and clusters that this run has started again.

    `restore_fault` removes the other faults.
    """
    for fault in journal.state.faults:
        wanted = fault.key in prepared.plan.desired
        is_down = fault.key in outcome.failed or fault.key in outcome.skipped
        if fault.key.kind != FAULT and wanted and not is_down and not outcome.cancelled:
            journal.remove_fault(fault)


def _record_outcome(journal: Journal, outcome: RunOutcome) -> None:
    """Record in the lab's state whether the run was done, failed or interrupted.

    If the run did not complete, an error in writing the state is ignored, as it has probably been reported
    already.
    """
    try:
        journal.end_operation(
            "done" if outcome.is_complete else "interrupted" if outcome.cancelled else "failed"
        )
    except ForgeError:
        if outcome.is_complete:
            raise


def _repair_records(journal: Journal, prepared: PreparedPlan) -> None:
    """Bring the state's resource records in line with the observed lab before a run begins.

    A run that was killed between an action and its record leaves records stale or missing. Unless the run is
    partial, this also drops the records of resources that neither exist nor are wanted.
    """
    wanted = prepared.desired_state.resources
    kept = {c.key for c in prepared.plan.kept} | {
        a.change.key for a in prepared.plan.actions if a.change.verb is Verb.WAIT
    }
    for key in kept & wanted.keys():
        # If an image whose build was skipped were recorded, the next `up` would take it to be up to date.
        if is_build_skipped(wanted[key]):
            continue
        instance, record = prepared.observed.get(key), journal.state.resources.get(key)
        is_stale = record is None or record.phase is not RecordPhase.CREATED or record.resume
        if record is not None and record.stopped and instance is not None and instance.phase is Phase.RUNNING:
            is_stale = True  # someone else started it
        if instance is not None and (is_stale or has_other_key(record, journal.state.key)):
            journal.mark_created(wanted[key], ApplyResult(instance.id))
    for key in tuple(journal.state.resources):
        if key not in wanted and key not in prepared.observed and not prepared.partial:
            journal.remove_record(key)
    _record_missing_fields(journal, wanted)


def _record_dependencies(journal: Journal, desired: Mapping[Key, Desired]) -> None:
    for one in desired.values():
        journal.update_dependencies(one)


def _record_missing_fields(journal: Journal, desired: Mapping[Key, Desired]) -> None:
    """Record the settings of the unchanged resources whose records have none."""
    records = []
    for key, record in journal.state.resources.items():
        is_applied = record.phase is RecordPhase.CREATED and record.fields is None
        if is_applied and key in desired and desired[key].fingerprint == record.fingerprint:
            records.append(replace(record, fields=desired[key].fields))
    journal.update_records(records)
