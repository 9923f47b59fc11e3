"""Show run progress: a live table on a terminal, otherwise one line per event."""

from __future__ import annotations

import threading
from contextlib import suppress
from typing import TYPE_CHECKING

from forge.cli.console import Console, clock
from forge.plan.reports.run import ActionEvent
from forge.render.run import event_line

if TYPE_CHECKING:  # importing rich takes a tenth of a second, and many runs draw no table
    from rich.live import Live

    from forge.render.live import ProgressTable


class ProgressDisplay:
    """Event callback of a run. The live table opens on the first event and stays on screen afterwards.

    brief: without a terminal, print only warnings and what is left behind.
    """

    def __init__(self, console: Console, *, brief: bool = False) -> None:
        self._brief = brief
        self._console = console
        self._opening = threading.Lock()
        self._board: ProgressTable | None = None
        self._live: Live | None = None

    def __call__(self, event: ActionEvent) -> None:
        if self._console.is_live:
            self._table().update(event)
        elif not self._brief or event.text.startswith(("keeping", "warning")):
            self._console.progress(event_line(event, clock(), self._console.err))

    def close(self) -> None:
        """Draw the final state and release the terminal."""
        if self._live is not None:
            with suppress(OSError):  # the terminal was closed
                self._live.stop()
            self._live = None

    def _table(self) -> ProgressTable:
        from rich.console import Console as RichConsole
        from rich.live import Live

        from forge.render.live import ProgressTable

        with self._opening:
            if self._board is None:
                self._board = ProgressTable()
                self._live = Live(
                    console=RichConsole(stderr=True), get_renderable=self._board.text, refresh_per_second=10
                )
                self._live.start()
            return self._board
