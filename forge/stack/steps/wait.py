"""The `wait` step. A permanent failure ends it early, with events and log lines."""

import shlex
from collections.abc import Iterable, Iterator
from operator import not_
from typing import Literal, Self, final

from pydantic import Field, model_validator

from forge.errors import OperationFailed, Unhealthy
from forge.plan.objects import Object, ObjectRef
from forge.spec.fields import Duration, NonBlank, StepLabel, missing_field_error
from forge.stack.inputs import StepInput
from forge.stack.objects.drift import is_foreign_ref
from forge.stack.polling import WaitingStep, poll
from forge.stack.readiness.conditions import InvalidCondition, WaitState, parse_condition
from forge.stack.readiness.custom_resources import is_custom
from forge.stack.readiness.deleted_jobs import LookupWithDeletedJobs, names_jobs
from forge.stack.readiness.jobs import has_finished
from forge.stack.readiness.pod_status import ConditionCheck
from forge.stack.readiness.unblock import RolloutUnblocker, stuck_rollout_hint
from forge.stack.step import ObjectLookup
from forge.stack.task import StepResult, StepTask

_MAX_INTERVAL_S = 0.5


@final
class WaitStep(WaitingStep):
    """Waits until a resource meets a condition."""

    SHOWN = ("resource", "condition")
    TEMPLATED = ("resource", "selector", "condition")

    type: Literal["wait"] = Field(description="Wait for a resource.")
    resource: NonBlank = Field(description="Resource as kind/name, or a kind for all that match.")
    selector: NonBlank | None = Field(
        default=None,
        exclude_if=not_,
        description="Label selector such as app=web. Waits for a match, and for the condition on all.",
    )
    condition: NonBlank = Field(
        description="A condition such as available, or exists, deleted, or jsonpath={...}=value."
    )
    timeout: Duration = Field(default="5m", description="How long to wait.")
    namespace: StepLabel | None = Field(default=None, description="Namespace.")

    @model_validator(mode="after")
    def _name_or_selector(self) -> Self:
        if self.selector and "/" in self.resource:
            raise missing_field_error(
                "FG0104", "a selector needs a kind without a name", "for example resource: pods"
            )
        return self

    def inputs(self) -> Iterable[StepInput]:
        return ()

    def awaited_condition(self) -> str:
        return self.condition

    def awaited_resources(self, view: ObjectLookup) -> tuple[Object, ...]:
        if not any(is_custom(ref.api_version) for ref in view.resolve(self.resource, self.namespace)):
            return ()
        return tuple(filter(_counts_as_match, view.find(self.resource, self.namespace, self.selector or "")))

    def run(self, task: StepTask) -> StepResult:
        """Wait for a condition. Raises Unhealthy FG0736 on timeout, FG0737 on a permanent failure."""
        try:
            condition = parse_condition(self.condition)
        except InvalidCondition as error:
            raise OperationFailed(
                "FG0745",
                f"{task.name}: invalid condition",
                why=str(error),
                hint="for example available, ready=false, exists, deleted, jsonpath={.status.phase}=Running",
                changed=False,
            ) from None
        seen = ConditionCheck(task.kube, condition)
        now = task.context.tools.now
        unblocker = RolloutUnblocker(task.cluster, task.context.crashing_pods(task.cluster), now)
        lookup: ObjectLookup = task.view
        if condition.type != "deleted":
            lookup = LookupWithDeletedJobs(task.view, task.cluster, task.context.records())

        def check() -> tuple[WaitState, str]:
            found = lookup.find(self.resource, self.namespace, self.selector or "")
            if self.selector and condition.type != "deleted":
                found = tuple(filter(_counts_as_match, found))
                if not found:
                    return WaitState.WAITING, f"no {self.resource} match {self.selector} yet"
            if condition.is_workload:
                for ref in _own_stateful_sets(found, task):
                    unblocker.unblock(ref, task.kube, task.context.progress, task.deadline)
            result = seen.check(found)
            return result.state, result.reason

        state, reason = poll(task, check, _MAX_INTERVAL_S)
        if state is WaitState.MET:
            return StepResult()
        what = f"{self._target} did not become {self.condition}"
        why = reason if state is WaitState.FAILED else f"after {self.timeout}: {reason}"
        where = f"-n {self.namespace} " if self.namespace else ""
        describe = f"run: praxis-forge cluster kubectl {task.cluster} -- describe {where}{self._target}"
        raise Unhealthy(
            "FG0737" if state is WaitState.FAILED else "FG0736",
            f"{task.name}: {what}",
            why=why,
            hint=stuck_rollout_hint(seen.objects, task.kube, task.cluster, now()) or describe,
            changed=True,
            detail=seen.diagnostics(),
        )

    @property
    def _target(self) -> str:
        return f"{self.resource} -l {shlex.quote(self.selector)}" if self.selector else self.resource

    def cannot_repeat(self, view: ObjectLookup) -> bool:
        """Whether this step waits for a Job that does not exist any more, and whose outcome is unknown.

        The step must name the Job or have a selector. A deleted Job whose outcome is known is still found by
        *view*.
        """
        is_job = ("/" in self.resource or self.selector) and names_jobs(self.resource)
        return bool(is_job) and not view.find(self.resource, self.namespace, self.selector or "")

    def may_install_cni(self) -> bool:
        return "loadBalancer" not in self.condition


def _own_stateful_sets(objects: Iterable[Object], task: StepTask) -> Iterator[ObjectRef]:
    """Yield those of *objects* that are StatefulSets, and that a step of the lab has applied."""
    uids = {live["metadata"]["uid"] for live in objects if live["kind"] == "StatefulSet"}
    for record in task.context.records().values():
        yield from (ref for ref in record.objects if ref.uid in uids and not is_foreign_ref(ref))


def _counts_as_match(live: Object) -> bool:
    """Whether an object that a label selector matched should be waited for.

    An object that is being deleted is left out, unless it is a finished Job.
    """
    return not live["metadata"].get("deletionTimestamp") or (live["kind"] == "Job" and has_finished(live))
