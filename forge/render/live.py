"""The live progress table on a terminal: each resource's current action and elapsed time."""

import shutil
import threading
import time
from collections.abc import Callable
from dataclasses import dataclass, replace
from typing import Final

from rich.text import Text

from forge.plan.reports.run import VERBOSE_ONLY, ActionEvent, ActionEventType
from forge.plan.values import Key
from forge.render.run import describe_event
from forge.render.style import seconds

_SPINNER: Final = "⠋⠙⠹⠸⠼⠴⠦⠧⠇⠏"
_ENDED: Final = {
    ActionEventType.DONE: ("✓", "green"),
    ActionEventType.FAILED: ("✗", "red"),
    ActionEventType.SKIPPED: ("!", "yellow"),
    ActionEventType.STOPPED: ("!", "yellow"),
}
MAX_ROWS: Final = 30
"""The maximum number of rows in the live progress table.

A table taller than the screen would scroll and flicker.
"""
_BESIDE_NAMES: Final = 42
"""The terminal columns that a row of the progress table needs besides the resource's name.

They hold the spinner or result mark, the elapsed time and a short description.
"""
_SHORTEST_NAME: Final = 24


@dataclass(slots=True)
class _Row:
    event: ActionEvent
    started: float
    ended: float | None = None


class ProgressTable:
    """Thread-safe table of each action's latest event. *now* is a monotonic clock in seconds."""

    def __init__(self, now: Callable[[], float] = time.monotonic) -> None:
        self._now = now
        self._rows: dict[Key, _Row] = {}
        self._lock = threading.Lock()

    def update(self, event: ActionEvent) -> None:
        if event.type is ActionEventType.PROGRESS and event.text.startswith(VERBOSE_ONLY):
            return
        with self._lock:
            row = self._rows.setdefault(event.key, _Row(event, self._now()))
            row.event = event
            # A finished resource may get further events from a check at the end of the run. The idle time in
            # between is left out of its duration.
            if row.ended is not None:
                row.started += self._now() - row.ended
                row.ended = None
            if event.type in _ENDED:
                row.ended = self._now()

    def text(self) -> Text:
        """Render the table, with running actions first if not all rows fit."""
        with self._lock:
            rows = [(key, replace(row)) for key, row in self._rows.items()]
        hidden = 0
        if len(rows) > MAX_ROWS:
            rows.sort(key=lambda item: item[1].ended is not None)
            hidden, rows = len(rows) - MAX_ROWS, rows[:MAX_ROWS]
        width = max((len(str(key)) for key, _ in rows), default=0)
        width = min(width, max(shutil.get_terminal_size().columns - _BESIDE_NAMES, _SHORTEST_NAME))
        block = Text("\n").join(self._line(key, row, width) for key, row in rows)
        return Text.assemble(block, (f"\n  ... and {hidden} more", "dim")) if hidden else block

    def _line(self, key: Key, row: _Row, width: int) -> Text:
        until = self._now() if row.ended is None else row.ended
        mark, colour = _ENDED.get(row.event.type, (self._spinner(), "cyan"))
        return Text.assemble(
            (f"{mark} ", colour),
            f"{_shortened(str(key), width):<{width}}  ",
            (f"{seconds(until - row.started):>9}  ", "dim"),
            (describe_event(row.event), colour if row.ended is not None else ""),
        )

    def _spinner(self) -> str:
        return _SPINNER[int(self._now() * 10) % len(_SPINNER)]


def _shortened(name: str, width: int) -> str:
    """Cut out the middle of a long name, such as an image's registry, so that it does not widen every row."""
    if len(name) <= width:
        return name
    head = width // 3
    return f"{name[:head]}…{name[head + 1 - width :]}"
