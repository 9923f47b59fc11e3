"""The base class and the polling loop of the steps that wait, such as `wait` and `capture`."""

from collections.abc import Callable, Iterable, Mapping

from forge.plan.objects import ObjectRef, StepOutput
from forge.retry import poll_until
from forge.stack.readiness.conditions import WaitState
from forge.stack.step import StepSources
from forge.stack.task import RunnableStep, StepTask

_FIRST_INTERVAL_S = 0.05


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
