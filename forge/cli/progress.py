"""Show run progress: a live table on a terminal, otherwise a line for each result and each long wait."""

import threading
import time
from contextlib import suppress
from enum import Enum, auto
from functools import partial
from typing import TYPE_CHECKING

from forge.cli.console import Console, clock
from forge.plan.reports.run import ActionEvent
from forge.render.progress_log import ProgressLog, is_warning
from forge.render.run import event_line
from forge.threads import in_background

if TYPE_CHECKING:  # importing rich takes a tenth of a second, and many runs draw no table
    from rich.live import Live

    from forge.render.live import ProgressTable

_POLL_S = 0.5


class Detail(Enum):
    """How much a command such as `up` prints. Warnings, failures and losses of data are always printed."""

    VERBOSE = auto()
    NORMAL = auto()
    BRIEF = auto()
    BEFORE_COMMAND = auto()  # as NORMAL, but without a result, because stdout belongs to the user's command


class ProgressDisplay:
    """Shows the progress of a command such as `up` on stderr. Call it with each action's event.

    On a terminal, a live table opens on the first event and stays on screen afterwards. Otherwise, or with
    verbose or quiet output, events are printed as lines.
    """

    def __init__(self, console: Console, detail: Detail = Detail.NORMAL) -> None:
        self._detail = detail
        self._console = console
        self._lock = threading.Lock()
        self._closed = threading.Event()
        self._board: ProgressTable | None = None
        self._live: Live | None = None
        self._log: ProgressLog | None = None

    def __call__(self, event: ActionEvent) -> None:
        console = self._console
        if self._detail is Detail.VERBOSE:
            self._print(event)
        elif console.is_live and not console.is_quiet:
            self._table().update(event)
        elif self._detail is Detail.BRIEF or console.is_quiet:
            if is_warning(event):
                self._print(event)
        else:
            self._add_to_log(event)

    def close(self) -> None:
        """Draw the final state and release the terminal."""
        with self._lock:
            self._closed.set()
        if self._live is not None:
            with suppress(OSError):  # the terminal was closed
                self._live.stop()
            self._live = None

    def _print(self, event: ActionEvent) -> None:
        self._console.progress(event_line(event, clock(), self._console.err))

    def _add_to_log(self, event: ActionEvent) -> None:
        with self._lock:
            if self._log is None:
                self._log = ProgressLog()
                in_background(partial(self._report_waits, self._log))
            if self._log.add(event, time.monotonic()):
                self._print(event)

    def _report_waits(self, log: ProgressLog) -> None:
        while not self._closed.wait(_POLL_S):
            with self._lock:
                for event in () if self._closed.is_set() else log.long_waits(time.monotonic()):
                    self._print(event)

    def _table(self) -> ProgressTable:
        from rich.console import Console as RichConsole
        from rich.live import Live

        from forge.render.live import ProgressTable

        with self._lock:
            if self._board is None:
                self._board = ProgressTable()
                self._live = Live(
                    console=RichConsole(stderr=True), get_renderable=self._board.text, refresh_per_second=10
                )
                self._live.start()
            return self._board
