"""End faults without applying any other change to the lab.

While forge.yaml still describes the targets, a partial `up` restores them, with health checks and
dependencies. After an edit, if the file does not load, or in an attachment, the restore works from the lab's
recorded state alone.
"""

import time
from collections.abc import Callable, Collection
from contextlib import suppress
from dataclasses import replace

from forge.app.faults.ending import restore_fault
from forge.app.journal import Journal
from forge.app.lab import LocatedLab, now, open_attached_host
from forge.app.observed import ObservedState, observe_lab
from forge.app.reconcile.link_sync import LinkSync
from forge.app.run_options import RunListener, RunOptions
from forge.app.systems import system_of
from forge.app.up import up
from forge.app.user_folders import FOLDER_IN_USE
from forge.errors import ForgeError, Interrupted, LockHeld, OperationFailed
from forge.notes import WarningNote
from forge.plan.facts import RuntimeFacts
from forge.plan.faults.node_faults import needed_nodes, node_faults
from forge.plan.faults.records import KIND as FAULT
from forge.plan.faults.records import Fault, services_with_full_disks
from forge.plan.interfaces.progress import Cancel, Progress
from forge.plan.interfaces.resource_kind import ApplyContext
from forge.plan.reports.run import ActionEvent, RunOutcome
from forge.plan.resources import ClusterResource
from forge.plan.values import Action, Change, Key, Need, Observed, Phase, Plan, Verb
from forge.retry import Deadline
from forge.scheduler import SchedulerCallbacks, apply
from forge.state.model import State
from forge.threads import IMPORT_LOCK

_COMMAND = "fault restore"


class _EditedError(Exception):
    """Raised when a restore through a partial `up` would also apply an edit of forge.yaml."""


class _NewFaultError(Exception):
    """Raised to skip the final health wait of a restore, because another command has injected a fault.

    The restore of that new fault does the waiting instead.
    """


def end_faults(
    lab: LocatedLab,
    faults: Collection[Fault],
    listener: RunListener,
    cancel: Cancel,
    request: RunOptions,
    once_locked: Callable[[], None] = lambda: None,
) -> tuple[Plan, RunOutcome]:
    """End the faults, wait until their targets are ready, and return the plan and its outcome.

    A service may be unhealthy while other faults last, for example without its quorum. The restore of the
    last fault then waits for that service. *once_locked* is called after the lab's lock is taken and before
    any change, and may raise to call the restore off.
    """
    plan, outcome = _end_faults(lab, faults, listener, cancel, request, once_locked)
    if outcome.is_complete and node_faults(faults):
        _await_pods_of_nodes(lab, node_faults(faults), listener, cancel, request)
    return plan, outcome


def _await_pods_of_nodes(
    lab: LocatedLab, restored: Collection[Fault], listener: RunListener, cancel: Cancel, request: RunOptions
) -> None:
    with IMPORT_LOCK:
        from forge.app.attach.commands import is_cluster_deleted
        from forge.app.faults import node_waits

    attachment = lab.attachment
    if attachment is not None and is_cluster_deleted(attachment):
        return
    state = lab.state()
    adapters = request.factories(lab, state.owner).adapters(state.runtime)
    deadline = Deadline(cancel, request.timeout_s)
    for fault in restored:
        node_waits.await_pods(lab, adapters, fault, listener.note, deadline)


def _end_faults(
    lab: LocatedLab,
    faults: Collection[Fault],
    listener: RunListener,
    cancel: Cancel,
    request: RunOptions,
    once_locked: Callable[[], None],
) -> tuple[Plan, RunOutcome]:
    keys = tuple(dict.fromkeys(fault.key for fault in faults)) + _may_have_exited(lab, faults)
    if not system_of(lab).traits.is_declared:
        return _restore_attached(lab, keys, listener, cancel, request, once_locked)
    plan, outcome = _restore(lab, keys, listener, cancel, request, once_locked)
    state = lab.store.read()
    if state is None or not outcome.is_complete:
        return plan, outcome
    deferred = tuple(
        key
        for key, record in state.resources.items()
        if key.kind == "service" and record.pending and not record.stopped
    )
    if state.faults:
        for key in set(deferred).intersection(keys):
            listener.note(WarningNote(f"{key} runs again, but is not healthy while other faults last"))
    elif deferred:

        def require_no_faults() -> None:
            if lab.state().faults:
                raise _NewFaultError

        with suppress(_NewFaultError):
            waits, waited = _restore(lab, deferred, listener, cancel, request, require_no_faults)
            if not waited.is_complete:
                return waits, waited
    return plan, outcome


def _may_have_exited(lab: LocatedLab, faults: Collection[Fault]) -> tuple[Key, ...]:
    """Return the services with a `disk-full` fault among *faults*, which may have crashed because of it.

    A service that was stopped on purpose is left out, so that the restore does not start it.
    """
    services = []
    for key in dict.fromkeys(services_with_full_disks(faults)):
        record = lab.state().resources.get(key)
        if record is not None and not record.stopped:
            services.append(key)
    return tuple(services)


def _restore(
    lab: LocatedLab,
    keys: tuple[Key, ...],
    listener: RunListener,
    cancel: Cancel,
    request: RunOptions,
    once_locked: Callable[[], None],
) -> tuple[Plan, RunOutcome]:
    """Restore the resources with a partial `up`, or from the recorded state if that cannot be used.

    The fallback is taken if `up` fails before its first action, or if it would also apply an edit of
    forge.yaml. A held lock, an interruption, or a host folder that another program is writing raises its
    error instead.
    """
    has_begun = False

    def check(plan: Plan) -> None:
        once_locked()
        state = lab.state()
        for action in plan.actions:
            if _applies_an_edit(action.change, plan, state):
                raise _EditedError(f"{lab.config.name} now asks to {action.change.verb} {action.change.key}")
        listener.plan(plan)

    def report(event: ActionEvent) -> None:
        nonlocal has_begun
        has_begun = True
        listener.event(event)

    try:
        checked = RunListener(listener.note, check, report)
        return up(lab, checked, cancel, replace(request, only=keys, trust_builds=True), _COMMAND)
    except LockHeld, Interrupted:
        raise
    except ForgeError as error:
        if has_begun or error.code == FOLDER_IN_USE:
            raise
        reason = error.what
    except _EditedError as edit:
        reason = str(edit)
    with lab.locked(lab.state().owner.environment, f"praxis-forge {_COMMAND}", listener.note, cancel.is_set):
        once_locked()
        listener.note(
            WarningNote(
                f"{reason}; restoring from the state alone, without health checks, dependencies or "
                "routes between clusters. Run `praxis-forge up` when the file is as you want it"
            )
        )
        return _StateRestore(lab, listener, cancel, request).run(keys)


def _restore_attached(
    lab: LocatedLab,
    keys: tuple[Key, ...],
    listener: RunListener,
    cancel: Cancel,
    request: RunOptions,
    once_locked: Callable[[], None],
) -> tuple[Plan, RunOutcome]:
    name = lab.state().owner.environment
    with lab.locked(name, f"praxis-forge {_COMMAND}", listener.note, cancel.is_set, if_attached=True):
        once_locked()
        system_of(lab).refresh()
        return _AttachedRestore(lab, listener, cancel, request, keys).run(keys)


def _applies_an_edit(change: Change, plan: Plan, state: State) -> bool:
    """Whether a planned change goes beyond ending a fault, as after an edit of forge.yaml."""
    if change.verb in (Verb.REPLACE, Verb.REMOVE) or change.has_certain_loss:
        return True
    if change.key.kind == FAULT or change.verb in (Verb.START, Verb.WAIT):
        return False
    record = state.resources.get(change.key)
    if record is None:
        return change.verb is Verb.CREATE
    wanted = plan.desired[change.key].fingerprint
    return bool(wanted) and wanted != record.fingerprint


class _StateRestore:
    """Ends faults from the state alone, without forge.yaml. The caller holds the lock."""

    def __init__(self, lab: LocatedLab, listener: RunListener, cancel: Cancel, request: RunOptions) -> None:
        state = lab.state()
        factories = request.factories(lab, state.owner)
        self._host = factories.host(state.runtime)
        self._adapters = factories.adapters(state.runtime)
        self._journal = Journal(lab.store, state, now)
        self._links = LinkSync(self._journal, self._adapters)
        self._listener = listener
        self._cancel = cancel
        self._request = request

    def run(self, keys: Collection[Key]) -> tuple[Plan, RunOutcome]:
        journal = self._journal
        plan = _plan(journal.state, keys)
        self._listener.plan(plan)
        journal.activity.begin("restore", len(plan.actions))
        on_event = journal.activity.recording(self._listener.event, is_masked=False)
        work = SchedulerCallbacks(self._act, lambda *_: None, on_event, time.monotonic)
        outcome = apply(plan.actions, {}, work, parallel=self._request.parallel, cancel=self._cancel)
        journal.activity.end(outcome)
        return plan, outcome

    def _context(self, progress: Progress) -> ApplyContext:
        deadline = Deadline(self._cancel, self._request.timeout_s)
        owner = self._journal.state.owner
        return ApplyContext(self._host, owner, progress, deadline, self._adapters, RuntimeFacts)

    def _act(self, action: Action, progress: Progress) -> None:
        key = action.change.key
        context = self._context(progress)
        if key.kind == FAULT:
            restore_fault(self._journal, self._links, key, context)
            return
        live = self._observe(key)
        if live.phase is not Phase.RUNNING:
            self._start(live, context)
        self._journal.mark_started(key)
        self._links.after(action.change)
        for fault in self._journal.state.faults:
            if fault.key == key:
                self._journal.remove_fault(fault)

    def _observe(self, key: Key) -> Observed:
        state = self._journal.state
        records = {key: state.resources[key]} if key in state.resources else {}
        view = ObservedState(self._host, self._adapters, state.owner, now(), records)
        live = observe_lab(view, {}, {}).get(key)
        if live is None or live.owner != state.owner:
            hint = "create it again with `praxis-forge up`"
            raise OperationFailed("FG0782", f"cannot restore {key}", why="it no longer exists", hint=hint)
        return live

    def _start(self, live: Observed, context: ApplyContext) -> None:
        if not live.key.traits.is_cluster:
            self._host.resume_service(live)
            return
        name = live.key.name
        state = self._journal.state
        recorded = ClusterResource(
            name,
            state.resources[live.key].name,
            context.clusters.driver(name),
            block=state.allocation.blocks.get(name),
        )
        context.clusters.start(live, recorded, context.progress, context.cancel)


class _AttachedRestore(_StateRestore):
    """Ends the faults of an attachment, without the planner. The caller holds the lock."""

    def __init__(
        self,
        lab: LocatedLab,
        listener: RunListener,
        cancel: Cancel,
        request: RunOptions,
        keys: Collection[Key],
    ) -> None:
        with IMPORT_LOCK:
            from forge.app.attach.commands import is_cluster_deleted
            from forge.app.faults import attached

        # Each fault gets its own worker, so that the wait for one service cannot keep another fault from
        # ending.
        super().__init__(lab, listener, cancel, replace(request, parallel=len(keys)))
        state = self._journal.state
        host = open_attached_host(state.runtime, lab.state_dir)
        self._containers = attached.ContainerRestore(lab, host, self._journal, self._links, keys)
        self._faults_remain = any(fault.key not in keys for fault in state.faults)
        self._is_cluster_deleted = is_cluster_deleted(lab.required_attachment())
        lapses = system_of(lab).outside_lapses(state.faults)
        for fault in state.faults:
            if fault.key in keys and (why := lapses.get(fault.name)):
                listener.note(WarningNote(f"{fault} had already lost its effect, because {why}"))

    def run(self, keys: Collection[Key]) -> tuple[Plan, RunOutcome]:
        ended = super().run(keys)
        for note in self._containers.notes:
            self._listener.note(WarningNote(note))
        return ended

    def _act(self, action: Action, progress: Progress) -> None:
        key = action.change.key
        context = self._context(progress)
        if key.kind != FAULT:
            self._containers.finish(key, context, self._request.timeout_s)
        elif self._is_cluster_deleted:
            progress("the cluster no longer exists")
            for fault in self._journal.state.faults:
                if fault.key == key:
                    self._journal.remove_fault(fault)
        else:
            restore_fault(self._journal, self._links, key, context, faults_remain=self._faults_remain)


def _plan(state: State, keys: Collection[Key]) -> Plan:
    """Return the plan that ends those active faults whose keys are in *keys*.

    If a fault is inside a cluster that has a fault of its own, such as a stop, the plan restores that cluster
    first. Nodes come next.
    """
    active = {fault.key: fault for fault in state.faults}
    ending = [fault for fault in state.faults if fault.key in keys]
    actions = {}
    for key in filter(active.__contains__, keys):
        fault = active[key]
        cluster = Key("cluster", fault.target.cluster or fault.target.name)
        after: tuple[Need, ...] = ()
        if key.kind == FAULT and fault.traffic is None and cluster in active:
            actions[cluster] = Action(Change(Verb.START, cluster, active[cluster].ending))
            after = (Need(cluster),)
        actions[key] = Action(Change(Verb.START, key, fault.ending), after + needed_nodes(fault, ending))
    return Plan(state.owner.environment, state.runtime, tuple(actions.values()))
