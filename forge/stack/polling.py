"""The base class and the polling loop of the steps that wait, such as `wait` and `capture`."""

from collections.abc import Callable, Iterable, Mapping
from dataclasses import replace

from forge.durations import seconds
from forge.plan.objects import ObjectRef, StepOutput
from forge.retry import Deadline, poll_until
from forge.stack.readiness.conditions import WaitState
from forge.stack.step import StepSources
from forge.stack.task import RunnableStep, StepTask

_FIRST_INTERVAL_S = 0.05
_OBJECT_INTERVAL_S = 0.5
_OBJECT_TIMEOUT = "5m"


class WaitingStep(RunnableStep):
    """The base class of steps that only wait, and so create no objects or files."""

    RERUNS = True
    ONLY_WAITS = True
    DECLARES_NOTHING = True

    def outputs(self) -> Mapping[str, StepOutput]:
        return {}

    def objects(self, sources: StepSources) -> Iterable[ObjectRef]:
        return ()

    def programs(self) -> Iterable[str]:
        return ()


def poll(
    task: StepTask, check: Callable[[], tuple[WaitState, str]], slowest_s: float
) -> tuple[WaitState, str]:
    """Call *check* until it stops reporting WAITING or the step times out; return its last result.

    Raises Interrupted if the run is cancelled.
    """
    last = WaitState.WAITING, ""

    def pending() -> str:
        nonlocal last
        last = check()
        state, reason = last
        return (reason or "not yet") if state is WaitState.WAITING else ""

    def report(reason: str) -> None:
        task.context.progress(f"waiting: {reason}")

    reason = poll_until(pending, task.deadline, report, first_s=_FIRST_INTERVAL_S, slowest_s=slowest_s)
    if reason and not task.deadline.is_late:
        raise task.stopped()
    return (WaitState.WAITING, reason) if reason else last


def await_object(task: StepTask, missing: Callable[[], str]) -> str:
    """Wait until *missing* returns "", for the step's timeout or five minutes. Return its last reason."""

    def check() -> tuple[WaitState, str]:
        reason = missing()
        return WaitState.WAITING if reason else WaitState.MET, reason

    if task.step.timeout is None:
        task = replace(task, deadline=Deadline(task.deadline, seconds(_OBJECT_TIMEOUT)))
    _, reason = poll(task, check, _OBJECT_INTERVAL_S)
    return reason and f"after {task.step.timeout or _OBJECT_TIMEOUT}: {reason}"
