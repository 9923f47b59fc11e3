"""Report a run's restarts and waits under the resources that they belong to."""

import time
from collections.abc import Callable
from dataclasses import replace

from forge.app.reconcile.masking import RunMasking
from forge.errors import ForgeError
from forge.plan.reports.run import ActionEvent, ActionEventType, RunOutcome
from forge.plan.schedule import subject_of, task_of
from forge.plan.values import Key, Verb


class TaskEvents:
    """Reports the events of a run's restarts and waits under the resources that they belong to.

    A restart or wait that reports no progress is not shown.
    """

    def __init__(self, on_event: Callable[[ActionEvent], None], masking: RunMasking) -> None:
        self._on_event = on_event
        self._masking = masking
        self._epoch = time.monotonic()
        self._speaking: set[Key] = set()
        self._failed: dict[Key, ForgeError] = {}
        self._not_ready: dict[str, str] = {}

    def forward(self, event: ActionEvent) -> None:
        """Pass a scheduler event on to the listener.

        An event of an internal restart or wait task is reported under that task's resource, and only once the
        task has reported progress.
        """
        if task_of(event.key) is None:
            self._on_event(event)
            return
        if event.type is ActionEventType.PROGRESS:
            self._speaking.add(event.key)
        if event.key in self._speaking:
            self._on_event(replace(event, key=subject_of(event.key)))

    def emit(self, key: Key, happening: ActionEventType, text: str) -> None:
        at = time.monotonic() - self._epoch
        self._on_event(ActionEvent(at, key, Verb.WAIT, happening, self._masking.text(text)))

    def fail(self, key: Key, error: ForgeError) -> None:
        self._masking.mask_error(key, error)
        self._failed[key] = error
        self.emit(key, ActionEventType.FAILED, error.why)

    def give_up(self, program: str, why: str) -> None:
        self._not_ready[program] = self._masking.text(why)

    def without_tasks(self, outcome: RunOutcome) -> RunOutcome:
        """Return the outcome without the internal restart and wait tasks.

        A task's failure is reported as a failure of its resource.
        """
        failed = dict(self._failed)
        for key, error in outcome.failed.items():
            if error not in self._failed.values():
                failed[subject_of(key) if task_of(key) else key] = error
        timings = {}
        for key in (key for key in outcome.timings if not task_of(key)):
            waited_for = outcome.timings[key].waited_for
            while waited_for is not None and task_of(waited_for):
                waited_for = outcome.timings[waited_for].waited_for
            timings[key] = replace(outcome.timings[key], waited_for=waited_for)
        return replace(
            outcome,
            done=tuple(key for key in outcome.done if not task_of(key) and key not in failed),
            failed=failed,
            skipped={
                key: why for key, why in outcome.skipped.items() if not task_of(key) and key not in failed
            },
            timings=timings,
            not_ready=self._not_ready,
        )
