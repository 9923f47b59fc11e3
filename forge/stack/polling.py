"""The base of the steps that wait, and their loop, which backs off and reports each new reason to wait."""

from __future__ import annotations

from collections.abc import Callable, Iterable, Mapping

from forge.errors import OperationFailed
from forge.plan.interfaces.progress import Cancel, Progress
from forge.plan.objects import ObjectRef, StepOutput
from forge.stack.conditions import WaitState
from forge.stack.step import StepSources
from forge.stack.task import RunnableStep, StepTask

_FIRST_INTERVAL_S = 0.05


class WaitingStep(RunnableStep):
    """A step that only waits, and so makes nothing."""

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
    """Poll within the step's timeout. Raises Interrupted if the run is cancelled."""
    state, reason = poll_until(
        check, slowest_s, task.deadline, lambda why: task.context.progress(f"waiting: {why}")
    )
    if state is WaitState.WAITING and not task.deadline.is_late:
        raise task.stopped()
    return state, reason


def poll_until(
    check: Callable[[], tuple[WaitState, str]], slowest_s: float, cancel: Cancel, on_reason: Progress
) -> tuple[WaitState, str]:
    """Poll until the check succeeds or fails, or until *cancel*, and return its last state and reason.

    Transient API errors count as waiting.
    """
    pause, reported, reason = min(_FIRST_INTERVAL_S, slowest_s), "", ""
    while True:
        try:
            state, reason = check()
        except OperationFailed as error:
            if not error.may_pass:
                raise
            state, reason = WaitState.WAITING, error.why or error.what
        if state is not WaitState.WAITING:
            return state, reason
        if reason != reported:
            on_reason(reported := reason)
        if cancel.wait(pause):
            return WaitState.WAITING, reason
        pause = min(pause * 1.5, slowest_s)
