"""Choose which progress events to print when there is no live table, as in a CI log.

Each action's result is printed once, and an action that takes long reports what it is waiting for.
"""

from dataclasses import dataclass

from forge.notes import WarningNote
from forge.plan.reports.run import VERBOSE_ONLY, ActionEvent, ActionEventType, Idle
from forge.plan.values import Key, Verb

_LONG_WAIT_S = 5.0
_REPEAT_S = 30.0
_ENDS = (ActionEventType.DONE, ActionEventType.FAILED, ActionEventType.STOPPED, ActionEventType.SKIPPED)


def is_warning(event: ActionEvent) -> bool:
    return isinstance(event.text, WarningNote)


@dataclass(slots=True)
class _Action:
    latest: ActionEvent
    silent_since: float
    shown: str | None = None


class ProgressLog:
    """Decides which events of a run are printed when there is no live table.

    The caller supplies the times, in seconds of a monotonic clock.
    """

    def __init__(self) -> None:
        self._active: dict[Key, _Action] = {}
        self._ended: set[Key] = set()

    def add(self, event: ActionEvent, now: float) -> bool:
        """Take note of an event, and return whether to print it now."""
        if event.type in _ENDS:
            return self._end(event)
        if event.text.startswith(VERBOSE_ONLY):
            return False
        action = self._active.setdefault(event.key, _Action(event, now))
        action.latest = event
        if not is_warning(event) and not _is_news(event):
            return False
        action.silent_since = now
        action.shown = event.text
        return True

    def _end(self, event: ActionEvent) -> bool:
        action = self._active.pop(event.key, None)
        was_shown = action is not None and action.shown is not None
        is_repeated = event.key in self._ended and event.type is ActionEventType.DONE and not was_shown
        self._ended.add(event.key)
        return not is_repeated and event.type is not ActionEventType.SKIPPED

    def long_waits(self, now: float) -> list[ActionEvent]:
        """Return the latest event of each running action that is due for a reminder, and mark it as printed.

        An action is due after 5 seconds without a printed line, or after 30 if its message has not changed.
        """
        due = []
        for action in self._active.values():
            patience_s = _REPEAT_S if action.latest.text == action.shown else _LONG_WAIT_S
            if now - action.silent_since >= patience_s:
                action.silent_since = now
                action.shown = action.latest.text
                due.append(action.latest)
        return due


def _is_news(event: ActionEvent) -> bool:
    """Whether a progress event is printed at once, rather than only if its action takes long.

    The output of an `exec` step is printed at once. So are most other progress messages, except those of a
    step that is being created, messages about waiting, and the byte counts of an image pull.
    """
    if event.type is not ActionEventType.PROGRESS or event.text in Idle:
        return False
    if event.key.kind == "step" and event.key.name.endswith("-exec"):
        return True
    is_new_step = event.key.kind == "step" and event.verb is Verb.CREATE
    return not is_new_step and not event.text.startswith(("waiting", "pulling, "))
