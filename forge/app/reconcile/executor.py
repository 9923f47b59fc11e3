"""Create, update and remove resources, recording each action in the state before and after it."""

from collections.abc import Callable, Collection, Iterator, Mapping
from contextlib import contextmanager
from dataclasses import field, replace
from functools import partial
from typing import Any

from forge import catalog
from forge.app.journal import Journal
from forge.app.shutdown import Shutdown
from forge.errors import ForgeError, Interrupted, OperationFailed, Unhealthy
from forge.plan.data_safety.deletion_policy import DeletionPolicy, DeletionRefused
from forge.plan.details import Detail, Mark
from forge.plan.facts import RuntimeFacts
from forge.plan.faults.records import faulted_uids
from forge.plan.interfaces.host import Host
from forge.plan.interfaces.progress import Cancel, Progress
from forge.plan.interfaces.resource_kind import ApplyContext, ApplyResult, LabAdapters, SequenceKind
from forge.plan.reports.run import Idle
from forge.plan.restarts.live_update import STOP_GRACE_S
from forge.plan.shutdown import Dependencies, report_forced_end
from forge.plan.values import Action, Change, Desired, Key, Observed, Phase, Verb
from forge.retry import Deadline, retry
from praxis_frozen import Frozen

_RETRIES = 2
_MAY_END = (Verb.REMOVE, Verb.REPLACE, Verb.UPDATE)
_HEALTHY_PHASES = (Phase.PRESENT, Phase.RUNNING, Phase.COMPLETED)

type Handler = Callable[[Key, ApplyContext], None]


class ExecutorContext(Frozen):
    """The adapters, callbacks and settings with which an `Executor` applies a plan.

    Attributes:
        resolve: Fills in a resource's values that are known only during the run, such as captures. Raises
            ForgeError if they are still unknown.
        is_outdated: Returns whether a service's image or watched files have changed since it started.
        forced: The steps that are applied even if their fingerprint is unchanged.
        partial: True if the plan covers only some of the lab's resources.
        handlers: By kind of key, the functions for actions that concern no recorded resource, such as ending
            a fault.
        apply_links: Applies the network rules of the given services and clusters. It does nothing in `down`,
            where the rules go with their clusters and services.
        secrets, read_clusters: As in `ApplyContext`.
        holds_secret: Returns whether a captured value must stay out of the state.
        is_live_update: Returns whether a service's image changes by a live update in this run.
        note: Prints a warning.
        grace_s: If set, the seconds that a service gets to stop, in place of its own grace period.
        crashing_pods, note_stray_writes, restart_readers: As in `ApplyContext`.
    """

    host: Host
    lab: LabAdapters
    deletions: DeletionPolicy
    resolve: Callable[[Desired], Desired] = lambda desired: desired
    facts: Callable[[], RuntimeFacts] = RuntimeFacts
    is_outdated: Callable[[Desired], bool] = lambda _: False
    forced: frozenset[Key] = frozenset()
    partial: bool = False
    handlers: Mapping[str, Handler] = field(default_factory=dict)
    apply_links: Callable[[Collection[Key]], None] = lambda _: None
    secrets: Callable[[], Collection[str]] = tuple
    holds_secret: Callable[[str], bool] = lambda _: False
    read_clusters: Callable[[], str] = str
    is_live_update: Callable[[Desired], bool] = lambda _: False
    note: Callable[[str], None] = lambda _: None
    grace_s: float | None = None
    crashing_pods: Callable[[str], Mapping[str, str]] = lambda _: {}
    note_stray_writes: Callable[[Key], None] = lambda _: None
    restart_readers: Callable[[Key, Progress], None] = lambda *_: None


class Executor:
    """Creates, updates and removes the resources of one run. Its methods are called from several threads.

    `desired` is updated as values such as captures become known. `timeout_s` applies to each action.
    """

    def __init__(
        self,
        tools: ExecutorContext,
        journal: Journal,
        desired: Mapping[Key, Desired],
        observed: Mapping[Key, Observed],
        cancel: Cancel,
        timeout_s: float,
    ) -> None:
        self._host = tools.host
        self._tools = tools
        self._journal = journal
        self.desired = dict(desired)
        self._observed = dict(observed)
        self._cancel = cancel
        self._timeout_s = timeout_s
        self._only_restarting: set[Key] = set()
        self._pending: set[Key] = set()
        self._cache: dict[str, Any] = {}
        self._last_in_sequence: dict[str | None, Key] = {}
        self._with_leftovers: dict[str | None, dict[Key, ApplyResult]] = {}
        self._ending: dict[Key, Verb] = {}
        self._shutdown = Shutdown((), {}, self._stop_early)

    def begin(self, actions: Collection[Action], dependencies: Dependencies) -> None:
        """Prepare for a run's actions: order the service shutdowns, and mark forced steps as pending.

        Args:
            actions: The run's actions, in dependency order.
            dependencies: The running services' dependencies, which decide the order in which they stop.
        """
        for change in (action.change for action in actions):
            live = self._observed.get(change.key)
            if change.key.kind == "service" and change.verb in _MAY_END and live and live.is_active:
                self._ending[change.key] = change.verb
        self._shutdown = Shutdown(self._ending, dependencies, self._stop_early)
        self._pending.update(action.change.key for action in actions)
        self._only_restarting = {action.change.key for action in actions if action.change.only_restarts}
        applied = (action.change.key for action in actions if action.change.verb is not Verb.REMOVE)
        keys = [key for key in applied if key.traits.in_sequence]
        self._last_in_sequence = {key.cluster: key for key in keys}
        self._journal.mark_pending([key for key in keys if self._must_run(self.desired[key])])

    def _must_run(self, desired: Desired) -> bool:
        if desired.key in self._only_restarting:
            return False
        return desired.key in self._tools.forced or desired.always_runs

    def act(self, action: Action, progress: Progress) -> None:
        """Execute one action. Raises ForgeError, or Interrupted if the run was cancelled."""
        key = action.change.key
        limit_s = max(self._timeout_s, self.desired[key].timeout_s if key in self.desired else 0.0)
        cancel = Deadline(self._cancel, limit_s)
        try:
            with self._recording_rejections(key):
                if action.change.verb is Verb.REMOVE:
                    self._remove(key, progress, cancel)
                elif handler := self._tools.handlers.get(key.kind):
                    handler(key, self._apply_context(progress, cancel))
                else:
                    self._create_or_update(action, progress, cancel)
            if self._last_in_sequence.get(key.cluster) == key:
                self._prune_leftovers(key, progress, cancel)
            self._pending.discard(key)
        except ForgeError as error:
            if self._cancel.is_set() and not isinstance(error, OperationFailed):
                raise interrupt_error(key) from error
            if cancel.has_passed:
                raise _timeout_error(key, limit_s, error) from error
            raise

    @contextmanager
    def _recording_rejections(self, key: Key) -> Iterator[None]:
        try:
            yield
        except DeletionRefused as rejection:
            self._journal.mark_refused(key, rejection.names)
            raise

    def _remove(self, key: Key, progress: Progress, cancel: Cancel) -> None:
        with self._turn(key):
            self._journal.mark_removing(key)
            if key in self._ending and self._tools.grace_s is not None:
                self._host.stop_service(self._observed[key], self._tools.grace_s)
            apply_context = self._with_record(key, self._apply_context(progress, cancel))
            catalog.KINDS[key.kind].remove(self._observed[key], apply_context)
            self._journal.remove_record(key)

    @contextmanager
    def _turn(self, key: Key) -> Iterator[None]:
        """Stop a service's dependents first, and then run the block that stops or replaces the service.

        For a resource that this run does not stop, the block simply runs. Otherwise, raises Interrupted if
        the run was cancelled, because the dependents may then still be running.
        """
        with self._shutdown.turn(key):
            if key in self._ending and self._cancel.is_set():
                raise interrupt_error(key)
            yield

    def _stop_early(self, key: Key) -> None:
        """Stop a service ahead of its own action, because one of its dependencies is about to stop.

        Nothing is done if the run was cancelled, or if the service's planned update may not need a restart.
        """
        desired = self.desired.get(key)
        may_stay = self._ending[key] is Verb.UPDATE and not self._tools.is_outdated(self.desired[key])
        if may_stay or self._cancel.is_set():
            return
        self._journal.mark_stopped(key)
        if desired is not None and self._tools.is_live_update(desired):
            self._host.stop_service(self._observed[key], STOP_GRACE_S)
        elif self._tools.grace_s is not None:
            self._host.stop_service(self._observed[key], self._tools.grace_s)
        else:
            report_forced_end(key, self._host.stop_service(self._observed[key]), self._tools.note)

    def _prune_leftovers(self, last: Key, progress: Progress, cancel: Cancel) -> None:
        """After a cluster's last step, delete the objects that no step declares any more."""
        kind = catalog.KINDS[last.kind]
        if not isinstance(kind, SequenceKind):
            return
        stopped_at = self.desired[last] if self._tools.partial else None
        for key, made in self._with_leftovers.pop(last.cluster, {}).items():
            context = self._with_record(key, self._apply_context(progress, cancel))
            with self._recording_rejections(key):
                if made.leftovers and kind.prune_leftovers(key, made.leftovers, context, stopped_at):
                    self._journal.mark_pruned(key, made)

    def _create_or_update(self, action: Action, progress: Progress, cancel: Cancel) -> None:
        desired = self.desired[action.change.key]
        if desired.resource is None or action.change.verb is Verb.UPDATE or desired.follows:
            desired = self.desired[action.change.key] = self._tools.resolve(desired)
        self._observe_again(desired)
        if action.change.verb is Verb.UPDATE and self._is_up_to_date(desired):
            progress(Idle.UNCHANGED)
            return
        apply_context = self._with_record(desired.key, self._apply_context(progress, cancel))
        apply_context = replace(apply_context, is_live_update=self._tools.is_live_update(desired))
        change = replace(action.change, verb=self._effective_verb(action.change.verb, desired))
        with self._turn(desired.key):
            self._journal.mark_creating(desired)
            made = retry_transient(lambda: self._apply(change, desired, apply_context), apply_context)
        if made.captures and any(map(self._tools.holds_secret, made.captures.values())):
            desired = replace(desired, captures_secrets=True)
        self._journal.mark_created(desired, made)
        if made.leftovers:
            self._with_leftovers.setdefault(desired.key.cluster, {})[desired.key] = made

    def _observe_again(self, desired: Desired) -> None:
        """Mark a step as drifted if this run has outdated it, as by changing the source of its copy."""
        kind, found = catalog.KINDS[desired.key.kind], self._observed.get(desired.key)
        if found is None or found.fingerprint != desired.fingerprint or not isinstance(kind, SequenceKind):
            return
        if kind.is_outdated_by_others(desired, self._tools.lab):
            self._observed[desired.key] = replace(found.broken(Detail(Mark.MODIFIED)), fingerprint=None)

    def _effective_verb(self, planned: Verb, desired: Desired) -> Verb:
        """Return what to do with a resource, now that the values which its templates read are known.

        A service cannot be updated in place. If it turns out to be unchanged and only stopped, as after a
        `stop` of the cluster whose address it reads, it is started with the files that it wrote.
        """
        if desired.in_place or planned not in (Verb.UPDATE, Verb.START):
            return planned
        found = self._observed.get(desired.key)
        if found is None:
            return Verb.CREATE
        if desired.key.kind != "service":
            return Verb.REPLACE if planned is Verb.UPDATE else planned
        is_edited = found.fingerprint != desired.fingerprint
        if planned is Verb.START:
            return Verb.REPLACE if is_edited and self._tools.deletions.is_up else planned
        is_down = found.phase in (Phase.STOPPED, Phase.FAILED)
        return (
            Verb.START if is_down and not is_edited and not self._tools.is_outdated(desired) else Verb.REPLACE
        )

    def _with_record(self, key: Key, apply_context: ApplyContext) -> ApplyContext:
        """Return the apply context with the resource's recorded objects, Helm releases and outputs added."""
        records = self._journal.state.resources
        record = records.get(key)
        if key.cluster is not None:
            known = self._journal.releases(key.cluster)
            apply_context = replace(
                apply_context, known=known, intend=partial(self._journal.record_intent, key)
            )
        if record is None:
            return apply_context
        return replace(
            apply_context, previous=record.objects, outputs=record.outputs, installed=record.releases
        )

    def _is_up_to_date(self, desired: Desired) -> bool:
        """Whether a planned update can be skipped, because the live resource already matches the desired one.

        This is checked during the run, when values such as captures are known.
        """
        found = self._observed.get(desired.key)
        if found is None or self._must_run(desired) or found.phase not in _HEALTHY_PHASES:
            return False
        cluster = self._observed.get(Key("cluster", desired.key.cluster or ""))
        if (
            cluster is not None
            and cluster.needs_lab
            and cluster.id != self._journal.state.resources[cluster.key].id
        ):
            return False  # a step has replaced the API server during this run
        is_unchecked = cluster is not None and cluster.phase is not Phase.RUNNING and not self._tools.partial
        if is_unchecked and self._has_drifted(desired.key):
            return False
        return found.fingerprint == desired.fingerprint and not self._tools.is_outdated(desired)

    def _has_drifted(self, key: Key) -> bool:
        """Whether a step's objects were changed outside Forge, checked against the cluster during the run.

        The plan could not check that if the cluster was stopped or had new credentials.
        """
        kind, state = catalog.KINDS[key.kind], self._journal.state
        return isinstance(kind, SequenceKind) and kind.has_drifted(
            key, state.resources, self.desired, self._tools.lab, faulted_uids(state.faults)
        )

    def _apply(self, change: Change, desired: Desired, apply_context: ApplyContext) -> ApplyResult:
        kind = catalog.KINDS[desired.key.kind]
        found = self._observed.get(desired.key)
        made = kind.apply(change, desired, found, apply_context)
        return made if isinstance(made, ApplyResult) else ApplyResult(made)

    def _apply_context(self, progress: Progress, cancel: Cancel) -> ApplyContext:
        owner = self._journal.state.owner
        return ApplyContext(
            self._host,
            owner,
            progress,
            cancel,
            self._tools.lab,
            self._tools.facts,
            records=lambda: self._journal.state.resources,
            cache=self._cache,
            apply_links=self._tools.apply_links,
            deletions=self._tools.deletions,
            secrets=self._tools.secrets,
            read_clusters=self._tools.read_clusters,
            note=self._tools.note,
            desired=self.desired,
            crashing_pods=self._tools.crashing_pods,
            is_pending=lambda key: key in self._pending,
            note_stray_writes=self._tools.note_stray_writes,
            restart_readers=self._tools.restart_readers,
        )


def retry_transient[T](call: Callable[[], T], context: ApplyContext) -> T:
    return retry(
        call,
        retries=_RETRIES,
        cancel=context.cancel,
        is_retriable=lambda error: isinstance(error, OperationFailed) and error.is_transient,
        on_retry=lambda reason, _: context.progress(f"{reason}; retrying"),
    )


def interrupt_error(key: Key) -> Interrupted:
    return Interrupted("FG0406", f"{key} was stopped", signal_number=2)


def _timeout_error(key: Key, limit: float, error: ForgeError) -> Unhealthy:
    return Unhealthy(
        "FG0407",
        f"{key} timed out",
        why=f"it was stopped after {limit:.0f} s: {error.why or error.what}",
        hint=(error.code == "FG0757" and error.hint) or "raise --timeout",
        changed=True,
        detail=error.detail,
    )
