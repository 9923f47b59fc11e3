"""Execute actions, journaling each before and after, and wait for services to become ready."""

from __future__ import annotations

import time
from collections.abc import Callable, Iterable, Mapping
from dataclasses import dataclass, replace
from functools import partial
from typing import Any, TypeVar

from forge import catalog
from forge.app.reconcile.journal import Journal
from forge.app.reconcile.service_monitor import ServiceMonitor, last_log_lines
from forge.errors import ForgeError, Interrupted, OperationFailed, Unhealthy
from forge.kinds import fault as faults
from forge.plan.facts import RuntimeFacts
from forge.plan.faults import KIND as FAULT
from forge.plan.faults import Fault, faulted_uids
from forge.plan.health_gate import GateResult, GateState
from forge.plan.interfaces.host import Host
from forge.plan.interfaces.progress import Cancel, Progress
from forge.plan.interfaces.resource_kind import ApplyContext, ApplyResult, LabAdapters
from forge.plan.objects import ObjectRef
from forge.plan.resources import ServiceResource, StepResource
from forge.plan.values import Action, Change, Condition, Desired, Key, Observed, Phase, Verb
from forge.retry import Deadline, retry
from forge.spec.fields import seconds
from forge.stack.drift import observe_objects
from forge.stack.kind import prune_leftovers
from forge.stack.step_drift import check_drift

T = TypeVar("T")

_FIRST_POLL_S = 0.02
_MAX_POLL_S = 0.2
"""Polling starts fast, as most programs start in milliseconds, and always sees an exit within a second."""


@dataclass(frozen=True, slots=True)
class ActionLimits:
    """`timeout_s` applies to each action and each readiness wait; `retries` to transient failures."""

    timeout_s: float = 600.0
    retries: int = 2


@dataclass(frozen=True, slots=True)
class ExecutorContext:
    """Dependencies of an Executor.

    resolve: resolves a resource's late values; raises ForgeError if they are still unknown.
    is_outdated: whether a service's image or watched files changed.
    forced: steps that run even if their fingerprint is unchanged. partial: only some resources are planned.
    """

    host: Host
    lab: LabAdapters
    resolve: Callable[[Desired], Desired] = lambda desired: desired
    facts: Callable[[], RuntimeFacts] = RuntimeFacts
    is_outdated: Callable[[Desired], bool] = lambda _: False
    forced: frozenset[Key] = frozenset()
    partial: bool = False


class Executor:
    """Executes the actions of one run, from several threads. `desired` gains late values as they resolve."""

    def __init__(
        self,
        tools: ExecutorContext,
        journal: Journal,
        desired: Mapping[Key, Desired],
        observed: Mapping[Key, Observed],
        cancel: Cancel,
        limits: ActionLimits = ActionLimits(),
    ) -> None:
        self._host = tools.host
        self._tools = tools
        self._journal = journal
        self.desired = dict(desired)
        self._observed = observed
        self._cancel = cancel
        self._limits = limits
        self._cache: dict[str, Any] = {}
        self._last_step: dict[str | None, Key] = {}
        self._with_leftovers: dict[str | None, dict[Key, ApplyResult]] = {}

    def begin(self, actions: Iterable[Action]) -> None:
        """Prepare a run that applies these actions, which are in dependency order."""
        keys = [
            a.change.key for a in actions if a.change.key.kind == "step" and a.change.verb is not Verb.REMOVE
        ]
        self._last_step = {key.cluster: key for key in keys}
        self._journal.mark_pending([key for key in keys if self._must_run(self.desired[key])])

    def _must_run(self, desired: Desired) -> bool:
        return desired.key in self._tools.forced or catalog.always_reruns(desired)

    def act(self, action: Action, progress: Progress) -> None:
        """Execute one action. Raises ForgeError, or Interrupted if the run was cancelled."""
        key = action.change.key
        limit_s = max(self._limits.timeout_s, _step_timeout_s(self.desired.get(key)))
        cancel = Deadline(self._cancel, limit_s)
        try:
            if action.change.verb is Verb.REMOVE:
                self._remove(key, progress, cancel)
            else:
                self._create_or_update(action, progress, cancel)
            if self._last_step.get(key.cluster) == key:
                self._prune_leftovers(key, progress, cancel)
        except ForgeError as error:
            if self._cancel.is_set() and not isinstance(error, OperationFailed):
                raise _interrupt_error(key) from error
            if cancel.has_passed:
                raise _timeout_error(key, limit_s, error) from error
            raise

    def _remove(self, key: Key, progress: Progress, cancel: Cancel) -> None:
        self._journal.mark_removing(key)
        apply_context = self._with_record(key, self._apply_context(progress, cancel))
        catalog.KINDS[key.kind].remove(self._observed[key], apply_context)
        self._journal.remove_record(key)

    def _prune_leftovers(self, last: Key, progress: Progress, cancel: Cancel) -> None:
        """After a cluster's last step, remove what its steps dropped and no later one adopted."""
        resource = self.desired[last].resource
        stopped_at = resource if self._tools.partial and isinstance(resource, StepResource) else None
        for key, made in self._with_leftovers.pop(last.cluster, {}).items():
            context = self._with_record(key, self._apply_context(progress, cancel))
            if made.leftovers and prune_leftovers(key, made.leftovers, context, stopped_at):
                self._journal.mark_pruned(key, made)

    def _restore(self, key: Key, progress: Progress, cancel: Cancel) -> None:
        """End a workload's fault or a partition."""
        for fault in (f for f in self._journal.state.faults if f.key == key):
            ended = partial(faults.restore, fault, self._apply_context(progress, cancel))
            if self._retry(ended, progress, cancel) is not None:
                self._journal.refresh_objects(self._current_refs(fault))
            self._journal.remove_fault(fault)

    def _current_refs(self, fault: Fault) -> Mapping[ObjectRef, ObjectRef]:
        """Map a restored workload's recorded reference to its current one."""
        records = self._journal.state.resources.values()
        refs = {ref for record in records for ref in record.objects if ref.uid == fault.uid}
        return observe_objects(self._tools.lab.kube(fault.target.cluster), refs)

    def _create_or_update(self, action: Action, progress: Progress, cancel: Cancel) -> None:
        if action.change.key.kind == FAULT:
            self._restore(action.change.key, progress, cancel)
            return
        desired = self.desired[action.change.key]
        if desired.resource is None or action.change.verb is Verb.UPDATE or desired.follows:
            desired = self.desired[action.change.key] = self._tools.resolve(desired)
        if action.change.verb is Verb.UPDATE and self._is_up_to_date(desired):
            progress("unchanged")
            return
        apply_context = self._with_record(desired.key, self._apply_context(progress, cancel))
        self._journal.mark_creating(desired)
        change = _effective_change(action.change, desired, self._observed.get(desired.key))
        made = self._retry(lambda: self._apply(change, desired, apply_context), progress, cancel)
        self._journal.mark_created(desired, made)
        if made.leftovers:
            self._with_leftovers.setdefault(desired.key.cluster, {})[desired.key] = made

    def _with_record(self, key: Key, apply_context: ApplyContext) -> ApplyContext:
        """Add the resource's recorded objects, releases and outputs."""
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
            apply_context, previous=record.objects, outputs=record.all_outputs, installed=record.releases
        )

    def _is_up_to_date(self, desired: Desired) -> bool:
        """Whether the live resource matches the desired one, now that its late values are resolved."""
        found = self._observed.get(desired.key)
        if found is None or self._must_run(desired) or found.phase not in _HEALTHY_PHASES:
            return False
        cluster = self._observed.get(Key("cluster", desired.key.cluster or ""))
        is_unchecked = cluster is not None and cluster.phase is not Phase.RUNNING and not self._tools.partial
        if is_unchecked and desired.key.kind == "step" and self._has_drifted(desired):
            return False
        return found.fingerprint == desired.fingerprint and not self._tools.is_outdated(desired)

    def _has_drifted(self, desired: Desired) -> bool:
        """Check a step that the plan could not, because its cluster was stopped or had new credentials."""
        key, state = desired.key, self._journal.state
        records = {key: state.resources[key]}
        checked = check_drift(
            str(key.cluster), records, self.desired, self._tools.lab, faulted_uids(state.faults)
        )
        return dict(checked) != records

    def _apply(self, change: Change, desired: Desired, apply_context: ApplyContext) -> ApplyResult:
        kind = catalog.KINDS[desired.key.kind]
        found = self._observed.get(desired.key)
        made = kind.apply(change, desired, found, apply_context)
        return made if isinstance(made, ApplyResult) else ApplyResult(made)

    def _retry(self, call: Callable[[], T], progress: Progress, cancel: Cancel) -> T:
        return retry(
            call,
            retries=self._limits.retries,
            cancel=cancel,
            is_retriable=lambda error: isinstance(error, OperationFailed) and error.may_pass,
            on_retry=lambda reason, _: progress(f"{reason}; retrying"),
        )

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
        )

    def await_gate(self, key: Key, condition: Condition, progress: Progress) -> None:
        """Block until a service meets *condition*.

        Raises Unhealthy FG0402 with its last log lines if it fails, or Interrupted if the run is cancelled.
        """
        desired = self.desired[key]
        resource = desired.resource
        if not isinstance(resource, ServiceResource):
            return
        gate = self._wait(key, resource, condition, progress)
        if gate.state is GateState.FAILED:
            raise self._unhealthy(key, resource, gate)
        if condition is Condition.HEALTHY or not desired.gated:
            self._journal.mark_ready(key)

    def _wait(
        self, key: Key, resource: ServiceResource, condition: Condition, progress: Progress
    ) -> GateResult:
        started = time.monotonic()
        watch = ServiceMonitor(self._host, key, resource, started)
        poll, reported = _FIRST_POLL_S, ""
        while True:
            gate = watch.poll(condition)
            if gate.state is not GateState.WAITING:
                return gate
            if gate.detail != reported:
                reported = gate.detail
                progress(reported)
            if self._cancel.wait(poll):
                raise _interrupt_error(key)
            if time.monotonic() - started > self._limits.timeout_s:
                detail = f"not ready within {self._limits.timeout_s:g} s (--timeout): {reported}"
                return GateResult(GateState.FAILED, detail)
            poll = min(poll * 1.5, _MAX_POLL_S)

    def _unhealthy(self, key: Key, resource: ServiceResource, gate: GateResult) -> Unhealthy:
        return Unhealthy(
            "FG0402",
            f"{key} did not come up",
            why=gate.detail,
            hint=f"read its full log with: praxis-forge service logs {key.name}",
            changed=True,
            detail=last_log_lines(self._host, key, resource),
        )


_MARGIN_S = 60.0
"""Added to a stack step's own timeout, for rendering, connecting and applying."""


def _step_timeout_s(desired: Desired | None) -> float:
    """Return a stack step's time limit including retries, or 0 if it sets no timeout."""
    resource = desired.resource if desired is not None else None
    timeout = resource.step.timeout if isinstance(resource, StepResource) else None
    if timeout is None or not isinstance(resource, StepResource):
        return 0.0
    return seconds(timeout) * (1 + resource.step.retries) + _MARGIN_S


_HEALTHY_PHASES = (Phase.PRESENT, Phase.RUNNING, Phase.COMPLETED)


def _effective_change(change: Change, desired: Desired, found: Observed | None) -> Change:
    """Turn an update into a create or replace if the resource cannot be updated in place."""
    if change.verb is not Verb.UPDATE or desired.in_place:
        return change
    verb = Verb.CREATE if found is None else Verb.REPLACE
    return replace(change, verb=verb)


def _interrupt_error(key: Key) -> Interrupted:
    return Interrupted("FG0406", f"{key} was stopped", signal_number=2)


def _timeout_error(key: Key, limit: float, error: ForgeError) -> Unhealthy:
    return Unhealthy(
        "FG0407",
        f"{key} timed out",
        why=f"it was stopped after {limit:.0f} s: {error.why or error.what}",
        hint="raise --timeout",
        changed=True,
    )
