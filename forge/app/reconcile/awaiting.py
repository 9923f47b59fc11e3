"""The readiness waits of an `up`: choose their services and workloads, run them, and report failures."""

import math
from collections.abc import Callable, Collection, Iterator, Mapping, Sequence
from contextlib import suppress
from dataclasses import replace
from functools import partial
from typing import TYPE_CHECKING

from forge.app.journal import Journal
from forge.app.readiness.builds import NodeBuilds
from forge.app.readiness.job_watches import JobWatches
from forge.app.readiness.owned import OwnedWorkloads
from forge.app.readiness.resources import resources_of, unprovided
from forge.app.readiness.services import await_service
from forge.app.readiness.single_look import faults_ended_at
from forge.app.readiness.wait_steps import after_run, before_run, last_waits
from forge.app.readiness.waits import Awaited, Search, Waits
from forge.app.readiness.workloads import ForwardTarget, WorkloadTarget
from forge.app.reconcile.events import TaskEvents
from forge.app.reconcile.prepare import PreparedPlan
from forge.app.reconcile.service_waits import ServiceWaits
from forge.app.workloads import programs_of
from forge.errors import ForgeError, OperationFailed, Unhealthy
from forge.plan.faults.records import faulted_uids
from forge.plan.interfaces.progress import Progress
from forge.plan.objects import ObjectRef
from forge.plan.readiness.patience import SHORT_PATIENCE_S, Decision, Expectation
from forge.plan.readiness.states import Cause, are_judged, judge
from forge.plan.reports.run import ActionEventType, RunOutcome
from forge.plan.resources import ForwardResource
from forge.plan.schedule import Task
from forge.plan.step_traits import awaits_readiness, has_passed, runs_a_command
from forge.plan.values import Condition, Desired, Key, Phase, Recorded
from forge.stack.changes.command_edits import awaiting_edits
from forge.stack.objects.drift import is_foreign_ref
from forge.threads import IMPORT_LOCK

if TYPE_CHECKING:
    from forge.app.restarts.workloads import WorkloadRestarts


class RunWaits:
    """Decides which services and workloads one `up` waits for, and reports their failures.

    Args:
        desired: The resources to apply. The executor updates this mapping as values become known.
        require_all: If True, a service or workload that does not become ready fails the run instead of
            causing a warning. A partial run ignores this.
    """

    def __init__(
        self,
        prepared: PreparedPlan,
        journal: Journal,
        desired: Mapping[Key, Desired],
        waits: Waits,
        events: TaskEvents,
        *,
        timeout_s: float,
        require_all: bool,
        stay_up_s: float,
    ) -> None:
        self._prepared = prepared
        self._restarts = prepared.restarts
        self._lab = prepared.factories.adapters(prepared.plan.runtime)
        self._journal = journal
        self._desired = desired
        self.waits = waits
        self.jobs = JobWatches(self._lab, lambda: journal.state)
        self._events = events
        self._timeout_s = timeout_s
        self._stay_up_s = min(stay_up_s, waits.min_uptime_s)
        self._require_all = require_all and not prepared.partial
        self._planned = {action.change.key for action in prepared.plan.actions}
        self.services = ServiceWaits(prepared, journal, desired)
        # The faults that this run restores stay in the state until it has ended.
        self._faults_ended_at = math.inf if journal.state.faults else faults_ended_at(journal.state)
        self.remarks: list[str] = []
        """The warnings from the run's final wait. Their secrets are not masked yet."""
        self._planned_records = [r for key, r in journal.state.resources.items() if key in self._planned]
        self._earlier_uids: set[str] = set()
        for record in journal.state.resources.values():
            self._earlier_uids.update(ref.uid for ref in record.objects)

    def note_ready_operands(self) -> None:
        """Before any step runs, record which workloads that operators have created are ready.

        Those must be ready again after the run. This also stops requiring the conditions of `wait` steps that
        a planned step may undo. Only running clusters with a planned step are examined.
        """
        for cluster, steps in self._steps_by_cluster(self._desired).items():
            live = self._prepared.observed.get(Key("cluster", cluster))
            is_edited = any((key.kind, key.cluster) == ("step", cluster) for key in self._planned)
            if not is_edited or live is None or live.phase is not Phase.RUNNING:
                continue
            with suppress(OperationFailed):  # the steps will report a cluster that does not answer
                records = self._journal.state.resources
                waits = last_waits(self._lab, cluster, self._desired, records).values()
                self._journal.update_records(before_run(waits, self._planned, records))
                if any(map(resources_of, steps)):
                    found = OwnedWorkloads(self._lab, cluster, steps).find()
                    self._restarts.cluster_of(steps[0].key).once_ready.note(one.live for one in found)

    def _note_lasting_states(self) -> None:
        for cluster in self._steps_by_cluster(self._desired):
            records = self._journal.state.resources
            waits = last_waits(self._lab, cluster, self._desired, records).values()
            self._journal.update_records(after_run(waits, records))

    def await_gate(self, key: Key, condition: Condition, progress: Progress) -> None:
        """Wait until a service meets *condition*, such as healthy, so that its dependents may start.

        Raises Unhealthy if it does not. If the run leaves other faults active, a failing health check only
        marks the service as pending.
        """
        target = self.services.target(key, condition)
        try:
            await_service(target, self.waits, self._timeout_s, progress)
        except Unhealthy:
            if not (self._prepared.leaves_faults and target.failures):
                raise
            # A fault that stays active may keep the service from being healthy. The restore of the last fault
            # waits for it.
            self._journal.mark_pending([key])
            return
        if condition is Condition.HEALTHY or not self._desired[key].gated:
            self._journal.mark_ready(key)

    def await_rollouts(self, task: Task, step: Key) -> None:
        """Wait for the rollouts of workloads that this run has restarted or edited.

        With `Task.AWAIT_ROLLOUTS`, these are the workloads of the steps that come before *step*. With any
        other task, they are the step's own.
        """
        desired = self._desired[step]
        steps = self._earlier_steps(step) if task is Task.AWAIT_ROLLOUTS else [step]
        rolling = {uid for key in steps for uid in self._restarts.cluster_of(key).rolling_out(key)}
        for key in steps:
            rolling.update(self._restarts.cluster_of(key).take_starting(key))
        # A workload that was applied again may not work until a command has patched it again.
        rolling -= awaiting_edits(self._planned_records, self._journal.state.resources, self._desired)
        if not rolling:
            return
        awaited = list(self._workloads(steps))
        for one in awaited:
            one.is_only_observed = not (
                isinstance(one.target, WorkloadTarget) and one.target.ref.uid in rolling
            )
        if task is not Task.AWAIT_ROLLOUTS:
            self._wait(awaited, desired.timeout_s or self._timeout_s, 0.0)
            self._raise_failures(awaited)
            return
        self._wait(awaited, self._timeout_s, self.waits.min_uptime_s)
        # Only an unchanged step fails here. A new or edited step may provide what the workloads lack.
        if has_passed(desired, self._prepared.observed.get(step)):
            self._raise_failures(awaited)
        self._restarts.finish_rollouts(is_used_next=True)

    def await_lab(self, on_started: Callable[[], None]) -> None:
        """Wait at the end of a run for the services, workloads and forwards to become ready.

        If one does not, that fails the run if it is required, and otherwise causes a warning. A partial run
        waits only for those that it has changed.

        Args:
            on_started: Called once the changed programs have started, and only their uptime remains to be
                checked.
        """
        keys = [key for key in self._desired if key in self._planned or not self._prepared.partial]
        services = self.services.awaited(keys, self.waits.min_uptime_s, require_all=self._require_all)
        awaited = [*services, *self._workloads(keys), *self._forwards(keys)]
        search = self._add_operands(keys, awaited)
        has_started = False

        def start_once() -> None:
            nonlocal has_started
            if not has_started:
                has_started = True
                self._restarts.finish_rollouts(is_used_next=False)
                on_started()

        def on_poll() -> None:
            if all(one.verdict.cause <= Cause.TOO_NEW for one in awaited if one.is_changed):
                start_once()

        self._wait(awaited, self._timeout_s, self._stay_up_s, on_poll, search, self._faults_ended_at)
        for one in awaited:
            if one.decision is Decision.GIVE_UP and self._require_all and one.expected.may_fail:
                one.decision = Decision.FAIL
            elif one.decision is Decision.GIVE_UP:
                self._events.give_up(str(one.target), one.verdict.reason)
            elif one.decision is Decision.DONE and isinstance(one.target, WorkloadTarget):
                self._restarts.cluster_of(one.target.owner).mark_ready(one.target.ref.uid)
        self.remarks = [
            f"{one.target}: {one.verdict.remark}"
            for one in awaited
            if one.verdict.remark and one.expected.may_fail
        ]
        self._raise_failures(awaited)
        start_once()
        self._restarts.await_endpoints()
        self.remarks += self._unprovided(keys)
        if not self._prepared.partial:
            self._note_lasting_states()

    def conclude(
        self, outcome: RunOutcome, stores: Collection[Key], note: Callable[[str], None]
    ) -> RunOutcome:
        """Turn the scheduler's outcome into the run's. *stores* are those that the run was to start."""
        return self.services.conclude(
            self._with_stores_first(self._events.without_tasks(outcome), stores), note
        )

    def _with_stores_first(self, outcome: RunOutcome, stores: Collection[Key]) -> RunOutcome:
        """Put the failures of *stores* before those of other services, which may only be their clients.

        A client's failure may have ended the run before anything had looked at the store again.
        """
        if outcome.cancelled or not any(
            key.kind == "service" and key not in stores for key in outcome.failed
        ):
            return outcome
        failed = {key: outcome.failed[key] for key in stores if key in outcome.failed}
        for key in (key for key in stores if key in outcome.done):
            target = self.services.target(key, Condition.STARTED)
            with suppress(OperationFailed):
                verdict = judge(target.observe())
                if verdict.is_down:
                    failed[key] = target.failure(verdict)
                    self._events.fail(key, failed[key])
        done = tuple(key for key in outcome.done if key not in failed)
        return replace(outcome, done=done, failed={**failed, **outcome.failed})

    def _unprovided(self, keys: Collection[Key]) -> Iterator[str]:
        awaited = [key for key in keys if awaits_readiness(self._desired[key])]
        for cluster, steps in self._steps_by_cluster(awaited).items():
            for _, ref, verdict in unprovided(self._lab.kube(cluster), steps):
                yield f"{ref} in {cluster}: {verdict.remark}"

    def _steps_by_cluster(self, keys: Collection[Key]) -> dict[str, list[Recorded]]:
        records = self._journal.state.resources
        steps: dict[str, list[Recorded]] = {}
        for key in keys:
            if key.kind == "step" and key in records:
                steps.setdefault(str(key.cluster), []).append(records[key])
        return steps

    def earlier_builds(self) -> Iterator[str]:
        """Yield a warning for each workload that no step applied and that runs an outdated build."""
        for key, cluster in self._prepared.desired_state.clusters.items():
            if key in self._desired and not self._prepared.partial:
                records = self._journal.state.resources
                yield from NodeBuilds(
                    self._lab, cluster.name, cluster, self._desired, records
                ).earlier_builds(records)

    def _wait(
        self,
        awaited: list[Awaited],
        timeout_s: float,
        min_uptime_s: float,
        on_poll: Callable[[], None] = lambda: None,
        search: Search = lambda _: (),
        crashes_since: float = math.inf,
    ) -> None:
        """Run a readiness wait, and emit a progress event for each resource that is not ready yet.

        The event gives the reason of the resource's first unready target, and is repeated only when that
        changes.
        """
        reported: dict[Key, str] = {}

        def report() -> None:
            reasons: dict[Key, str] = {}
            for one in awaited:
                if one.decision is not Decision.DONE and not one.is_only_observed and one.verdict.reason:
                    ref = getattr(one.target, "ref", None)
                    name = f"{ref}: " if ref else ""
                    reasons.setdefault(one.target.owner, name + one.verdict.reason)
            for owner in reported.keys() - reasons.keys():
                verdicts = [one.verdict for one in awaited if one.target.owner == owner]
                self._events.emit(owner, ActionEventType.DONE, "" if are_judged(verdicts) else "not judged")
            for owner, reason in reasons.items():
                if reason != reported.get(owner):
                    self._events.emit(owner, ActionEventType.GATE, reason)
            reported.clear()
            reported.update(reasons)
            self._unblock_stateful_sets(awaited)
            on_poll()

        self.waits.wait(awaited, timeout_s, min_uptime_s, report, search, crashes_since)
        failing = {one.target.owner for one in awaited if one.decision is Decision.FAIL}
        for owner in reported.keys() - failing:
            self._events.emit(owner, ActionEventType.DONE, f"not ready: {reported[owner]}")

    def _unblock_stateful_sets(self, awaited: Sequence[Awaited]) -> None:
        """Delete the old pods that block the rollout of an unready StatefulSet that one of the steps applied.

        That is also done right after the step, but the pod may have broken later, or that run was stopped.
        """
        for one in awaited:
            target = one.target
            if not isinstance(target, WorkloadTarget) or target.ref.kind != "StatefulSet":
                continue
            if one.decision is not Decision.WAIT or one.verdict.cause <= Cause.TOO_NEW or target.root:
                continue
            applied = self._journal.state.resources[target.owner].objects
            if not any(ref.uid == target.ref.uid and not is_foreign_ref(ref) for ref in applied):
                continue
            progress = partial(self._events.emit, target.owner, ActionEventType.GATE)
            kube = self._lab.kube(str(target.owner.cluster))
            unblocker = self._restarts.cluster_of(target.owner).unblocker
            unblocker.unblock(target.ref, kube, progress, self.waits.cancel)

    def _raise_failures(self, awaited: Sequence[Awaited]) -> None:
        """Report one failure for each resource that did not become ready, and raise the first.

        The failure of a workload is preferred to that of the custom resource that owns it.
        """
        errors: dict[Key, ForgeError] = {}
        for one in sorted(awaited, key=lambda one: bool(one.parts)):
            if one.decision is Decision.FAIL and not one.is_only_observed and one.target.owner not in errors:
                errors[one.target.owner] = one.target.failure(one.verdict)
        for owner, error in errors.items():
            self._events.fail(owner, error)
        if errors:
            raise next(iter(errors.values()))

    def _expectation(self, *, is_changed: bool, is_required: bool = False) -> Expectation:
        expected = Expectation(is_required=is_required or self._require_all)
        return expected if is_changed else replace(expected, patience_s=SHORT_PATIENCE_S)

    def _workloads(self, keys: Collection[Key]) -> Iterator[Awaited]:
        """Yield a readiness wait for each workload of these steps, except those that a fault has stopped.

        A workload that several steps write belongs to the last of them.
        """
        records = self._journal.state.resources
        held = faulted_uids(self._journal.state.faults)
        for cluster in self._prepared.desired_state.clusters.values():
            steps = [
                records[k] for k in keys if k.kind == "step" and k.cluster == cluster.name and k in records
            ]
            if not steps:
                continue
            kube, restarts = self._lab.kube(cluster.name), self._restarts.cluster_of(steps[0].key)
            builds = NodeBuilds(self._lab, cluster.name, cluster, self._desired, records)
            owners: dict[ObjectRef, Key] = {}
            for step in steps:
                owners |= dict.fromkeys(
                    [*programs_of(kube, step), *self._made_by(step.key, restarts)], step.key
                )
            for ref, owner in owners.items():
                if ref.uid in held:
                    continue
                is_required = restarts.must_become_ready(ref, is_whole=not self._prepared.partial)
                is_changed = ref.uid in restarts.changed_at or ref.uid not in self._earlier_uids
                expected = self._expectation(is_changed=is_changed, is_required=is_required)
                # A partial run may leave out something that the new pods need, so they are not required to
                # become ready.
                is_awaited = is_required or not self._prepared.partial
                expected = replace(expected, may_fail=is_awaited and awaits_readiness(self._desired[owner]))
                target = WorkloadTarget(self._lab, owner, ref, builds, restarts.changed_at.get(ref.uid, 0.0))
                yield Awaited(target, expected, is_changed, is_new=ref.uid not in self._earlier_uids)

    def _add_operands(self, keys: Collection[Key], awaited: list[Awaited]) -> Search:
        """Append readiness checks for the steps' custom resources to *awaited*, and return a search callback.

        The wait calls that callback to find the workloads that operators create meanwhile.
        """
        steps = self._steps_by_cluster(keys)
        if not steps:
            return lambda _: ()
        with IMPORT_LOCK:
            from forge.app.reconcile.operands import Operands

        def expected(step: Key) -> Expectation:
            may_fail = not self._prepared.partial and awaits_readiness(self._desired[step])
            usual = self._expectation(is_changed=step in self._planned)
            return replace(usual, may_fail=may_fail, repair_s=self.waits.min_uptime_s)

        for cluster in steps:
            self.jobs.follow(cluster)
        operands = Operands(
            self._lab,
            steps,
            expected,
            self._planned,
            faulted_uids(self._journal.state.faults),
            lambda step: self._restarts.cluster_of(step).once_ready,
        )
        awaited += operands.resources(
            self.waits, self._desired, reaction_s=self._stay_up_s, timeout_s=self._timeout_s
        )
        return operands.new_workloads

    def _made_by(self, step: Key, restarts: WorkloadRestarts) -> Collection[ObjectRef]:
        return restarts.made.of(step) if runs_a_command(self._desired[step]) else ()

    def _forwards(self, keys: Collection[Key]) -> Iterator[Awaited]:
        for key in keys:
            forward = self._desired[key].resource
            if isinstance(forward, ForwardResource):
                is_changed = key in self._planned
                target = ForwardTarget(self._lab, key, forward)
                yield Awaited(target, self._expectation(is_changed=is_changed), is_changed)

    def _earlier_steps(self, step: Key) -> list[Key]:
        """Return the steps that *step* depends on, directly or through other resources, in any cluster."""
        reached: set[Key] = set()
        queue = [step]
        while queue:
            needed = {need.key for need in self._desired[queue.pop()].needs} & self._desired.keys()
            queue += needed - reached
            reached |= needed
        return [key for key in self._desired if key in reached and key.kind == "step"]
