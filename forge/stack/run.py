"""Execute one stack step: expand for-each, and apply retries and timeouts."""

from collections.abc import Callable, Mapping
from dataclasses import replace
from functools import partial
from typing import cast

from forge.durations import seconds
from forge.errors import ForgeError, OperationFailed, Unhealthy
from forge.plan.interfaces.resource_kind import ApplyContext, ApplyIntent
from forge.plan.reports.run import Idle
from forge.plan.resources import Driver, StepResource
from forge.plan.values import Key
from forge.retry import Deadline, retry
from forge.spec import steps
from forge.stack.embedded_limits import embedded_limit
from forge.stack.expand import RenderedStep, expand_step
from forge.stack.objects.cluster_view import ClusterView
from forge.stack.recreate import is_immutable_error
from forge.stack.task import RunnableStep, StepResult, StepTask
from forge.stack.template import Scope, should_run
from forge.stack.unchecked_rules import require_checked_rules

_TIMED_OUT = "FG0758"


def run(
    key: str,
    resource: StepResource,
    context: ApplyContext,
    view: ClusterView,
    identity: str,
    *,
    recreate: bool,
) -> StepResult:
    """Run a step, or each part of a for-each, with retries, and return the combined result.

    *identity* is the cluster's id. With *recreate*, the step deletes its objects before it applies them.
    """
    context = _tracking_releases(context)
    captured: dict[str, str] = {}
    done = StepResult()
    deadline = Deadline(
        context.cancel, _timeout_s(resource.step) if isinstance(resource.step, steps.ForEachStep) else None
    )
    if not should_run(resource.step.when, resource.scope):
        context.progress(Idle.SKIPPED)
    has_written = False
    for rendered in expand_step(resource.step, lambda: _scope(resource, captured)):
        if has_written and rendered.step.USES_PROGRAMS:
            context.restart_readers(Key.parse(key), context.progress)
            has_written = False
        has_written = has_written or not rendered.step.ONLY_WAITS
        whole = partial(StepTask, rendered, resource, key, context, view, identity, recreate=recreate)
        result = _run_with_retries(rendered, whole, deadline)
        captured.update(result.captures)
        done += result
    return done


def _tracking_releases(context: ApplyContext) -> ApplyContext:
    """Return a context that tracks the releases installed so far, so that a retry sees them as the lab's."""
    known = set(context.known)

    def intend(intent: ApplyIntent) -> None:
        context.intend(intent)
        known.update(intent.releases)

    return replace(context, known=known, intend=intend)


def _scope(resource: StepResource, captured: Mapping[str, str]) -> Scope:
    """Return the step's template scope plus the values that it has captured so far."""
    if not captured:
        return resource.scope
    known = resource.scope.get("captures")
    captures = dict(known) if isinstance(known, Mapping) else {}
    captures[resource.cluster] = {**captures.get(resource.cluster, {}), **captured}
    return {**resource.scope, "captures": captures}


def _timeout_s(step: steps.BaseStep) -> float | None:
    return None if step.timeout is None else seconds(step.timeout)


def _run_with_retries(
    rendered: RenderedStep, task: Callable[[Deadline], StepTask], outer: Deadline
) -> StepResult:
    """Run a rendered step, and retry it after a failure, up to `retries` times.

    All attempts share the step's `timeout`. Only after an attempt that has used it up and then failed, as a
    `wait` step does, the next attempt gets a full timeout again.
    """
    step = cast("RunnableStep", rendered.step)  # as is every type in STEP_TYPES
    is_retry = False
    current = task(Deadline(outer, _timeout_s(step)))

    def attempt() -> StepResult:
        nonlocal current, is_retry
        if is_retry and outer.is_set():
            raise current.stopped()
        if is_retry and current.deadline.is_set():
            current = task(Deadline(outer, _timeout_s(step)))
        is_retry = True
        try:
            require_checked_rules(current)
            return step.run(current)
        except ForgeError as error:
            if not _is_failure(error) and (current.deadline.is_late or outer.is_late):
                raise _timeout_error(current, error) from error
            raise

    def report(reason: str, number: int) -> None:
        current.context.progress(f"{reason}; trying again ({number} of {step.retries})")

    try:
        return retry(attempt, retries=step.retries, cancel=outer, is_retriable=_is_failure, on_retry=report)
    except ForgeError as error:
        if _is_failure(error):
            error.hint = _hint(error, current, outer)
        raise


def _is_failure(error: ForgeError) -> bool:
    """Whether an error is a step's own failure, which may be retried.

    A `wait` step whose condition was not met in time is such a failure. A usage error, a cancellation and
    FG0758, which means that Forge stopped the step at its timeout, are not.
    """
    return isinstance(error, OperationFailed | Unhealthy) and error.code != _TIMED_OUT


def _hint(error: ForgeError, task: StepTask, cancel: Deadline) -> str:
    if is_immutable_error(error) and not task.recreate:
        return f"recreate the step's objects with `praxis-forge up --replace {task.key}`"
    if error.code == "FG0733" and task.view.lab.clusters.driver(task.cluster) is Driver.EMBEDDED:
        general = f"{error.hint}; the embedded runtime also lacks some built-in kinds"
        return embedded_limit(task.resource, task.view.lab, cancel) or general
    return error.hint


def _timeout_error(task: StepTask, error: ForgeError) -> Unhealthy:
    return Unhealthy(
        _TIMED_OUT,
        f"{task.name} timed out",
        why=f"it was stopped after its timeout of {task.step.timeout or 'the for-each'}: {error.what}",
        hint=(error.code == "FG0757" and error.hint) or "give the step a longer timeout",
        changed=True,
        detail=error.detail,
    )
