"""The polling loop of the steps that wait. It backs off, and reports each new reason for waiting."""

from __future__ import annotations

from collections.abc import Callable

from forge.errors import OperationFailed
from forge.stack.conditions import WaitState
from forge.stack.task import StepTask

_FIRST_INTERVAL_S = 0.05


def poll(
    task: StepTask, check: Callable[[], tuple[WaitState, str]], slowest_s: float
) -> tuple[WaitState, str]:
    """Poll until the check succeeds, fails or times out, and return its last state and reason.

    Transient API errors count as waiting. Raises Interrupted if the run is cancelled.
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
            reported = reason
            task.context.progress(f"waiting: {reason}")
        if task.deadline.wait(pause):
            if not task.deadline.is_late:
                raise task.stopped()
            return WaitState.WAITING, reason
        pause = min(pause * 1.5, slowest_s)
