"""`up --watch`: detect changes to the files that a run has read.

Each file is stamped before it is first read, so an edit during the run is not missed. Other files, such as
a log beside forge.yaml, never trigger a run. Polling also works on mounts that deliver no file events.
"""

from __future__ import annotations

from dataclasses import replace
from functools import partial
from pathlib import Path

from forge.app.adapters import Adapters
from forge.app.lab import Lab
from forge.app.up import RunListener, RunOptions, up
from forge.plan.editor_files import is_editor_file
from forge.plan.gate import UP
from forge.plan.interfaces.progress import Cancel
from forge.plan.reports.run import RunOutcome
from forge.plan.values import Plan
from forge.spec.problems import ConfigErrors

_POLL_S = 0.3
_SAVE = "up --watch"


class LabWatcher:
    """Runs `up` and tracks its input files.

    Only the first run is one that someone typed. A save may delete no data, and repeats no `--replace`.
    """

    def __init__(self, lab: Lab, options: RunOptions) -> None:
        self._lab = replace(lab, on_read=self._track)
        self._options = replace(options, open_adapters=partial(Adapters, on_read=self._track))
        self._stamps: dict[Path, object] = {lab.config: None}
        self._command = UP

    def up(self, listener: RunListener, cancel: Cancel) -> tuple[Plan, RunOutcome]:
        def on_plan(plan: Plan) -> None:
            for mount in (Path(path) for desired in plan.desired.values() for path in desired.watched):
                for path in (mount, *mount.rglob("*")):
                    self._track(path)
            listener.plan(plan)

        self._stamps = self._current()  # earlier inputs stay tracked, since a failed run reads fewer
        try:
            return up(self._lab, replace(listener, plan=on_plan), cancel, self._options, self._command)
        except ConfigErrors as error:
            for problem in error.problems:
                self._track(self._lab.root / problem.place.file)
            raise
        finally:
            self._command = _SAVE
            self._options = replace(self._options, replace=())

    def wait(self, cancel: Cancel) -> list[Path]:
        """Return the changed files once they have stopped changing, or nothing if cancelled."""
        previous = self._stamps
        while not cancel.wait(_POLL_S):
            current = self._current()
            if current == previous != self._stamps:
                return [path for path, stamp in current.items() if stamp != self._stamps[path]]
            previous = current
        return []

    def _track(self, path: Path) -> None:
        if is_editor_file(path.name):
            return
        if path not in self._stamps and not path.is_relative_to(self._lab.state_dir):
            self._stamps[path] = _stamp(path)

    def _current(self) -> dict[Path, object]:
        return {path: _stamp(path) for path in self._stamps}


def _stamp(path: Path) -> object:
    try:
        if path.is_dir():
            return frozenset(entry for entry in path.iterdir() if not is_editor_file(entry.name))
        status = path.stat()
    except OSError:
        return None
    return status.st_ino, status.st_size, status.st_ctime_ns
