"""Report in one line what `up --watch` did after the user saved a file."""

import threading
import time
from collections.abc import Callable, Mapping, Sequence

from forge.app.run_options import RunListener
from forge.cli.console import Console, clock
from forge.errors import ForgeError
from forge.plan.reports.run import ActionEvent, ActionEventType, Idle, RunOutcome
from forge.plan.step_traits import only_waits
from forge.plan.values import Key, Plan, Verb
from forge.render.run import describe_event, not_ready_line
from forge.render.saves import changed_text, effects_text
from forge.render.style import seconds
from forge.threads import in_background

WATCHING = "watching for changes"
_FIRST_REMINDER_S = 6.0
_REMINDER_S = 30.0
_REASONS = ("building in full", "cannot copy", "warning", "keeping")
"""Prefixes of the progress messages that `up --watch` prints besides its one-line result.

They explain why applying an edit is slow, as with a full image build, or why a part of it is not applied.
"""


class SaveReport:
    """Runs `up` after the user has saved a file under `up --watch`, and prints the result as one line.

    The line is printed as soon as the edit is applied. If a restarted program then crashes, an error follows.
    """

    def __init__(self, console: Console, paths: Sequence[str], note: Callable[[str], None]) -> None:
        self._console = console
        self._changed = changed_text(paths)
        self._note = note
        self._started = time.monotonic()
        self._waits: set[Key] = set()
        self._active: dict[Key, ActionEvent] = {}
        self._done: dict[Key, str] = {}
        self._reported = threading.Event()

    def run(self, call: Callable[[RunListener], tuple[Plan, RunOutcome]]) -> None:
        in_background(self._remind)
        try:
            _, outcome = call(RunListener(self._note, self._on_plan, self._on_event, self._on_applied))
        except ForgeError as error:
            self._console.error(error)
            self._print(f"not applied; {WATCHING}", "red")
            return
        for failure in outcome.failed.values():
            # An error's "nothing was changed" is true only of its own action, but would read as true of the
            # whole run.
            failure.changed = None
            self._console.text_error(failure)
        if outcome.failed:
            self._print(f"failed after {self._took}; {WATCHING}", "red")
        elif outcome.not_ready:
            self._note(not_ready_line(outcome, self._console.err))
        elif not self._reported.is_set():
            self._print(f"stopped waiting after {self._took}", "dim")

    @property
    def _took(self) -> str:
        return seconds(time.monotonic() - self._started)

    def _on_plan(self, plan: Plan) -> None:
        self._waits = {key for key, desired in plan.desired.items() if only_waits(desired)}
        self._waits |= {action.change.key for action in plan.actions if action.change.only_restarts}

    def _on_event(self, event: ActionEvent) -> None:
        self._active[event.key] = event
        if event.text.startswith(_REASONS):
            self._note(f"{event.key}: {event.text}")
        if event.type in (ActionEventType.DONE, ActionEventType.FAILED, ActionEventType.SKIPPED):
            del self._active[event.key]
        is_change = (
            event.verb is not Verb.WAIT and event.text != Idle.UNCHANGED and event.key not in self._waits
        )
        if event.type is ActionEventType.DONE and is_change:
            self._done[event.key] = describe_event(event)

    def _on_applied(self, updated: Mapping[str, str]) -> None:
        implied = ("image", "load") if updated else ("load",)
        effects = {str(key): verb for key, verb in self._done.items() if key.kind not in implied}
        effects.update(updated)
        result = f"{effects_text(effects)} in {self._took}" if effects else "nothing to do"
        self._print(f"{result}; {WATCHING}", "green")

    def _remind(self) -> None:
        pause_s = _FIRST_REMINDER_S
        while not self._reported.wait(pause_s):
            pause_s = _REMINDER_S
            for event in list(self._active.values())[:1]:
                self._console.note(f"{clock()} {self._changed}; {event.key} {describe_event(event)}")

    def _print(self, result: str, colour: str) -> None:
        self._reported.set()
        self._console.progress(self._console.err.paint(f"{clock()} {self._changed}; {result}", colour))
