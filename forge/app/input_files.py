"""Detect changes to the files that `up` has read, so that watch mode can run it again.

Each file's inode, size and change time are noted before it is first read, so an edit during the run is not
missed. Other files, such as a log beside forge.yaml, never trigger a run. Polling also works on mounts that
deliver no file events.
"""

import stat
import time
from collections.abc import Callable
from pathlib import Path

from forge.plan.interfaces.progress import Cancel
from forge.plan.restarts.editor_files import is_editor_file
from forge.plan.restarts.source_files import is_written_by_programs

_POLL_S = 0.05
_PAUSE_PER_SECOND_SCANNED = 10
"""The pause between scans, for each second of scanning. Watching then takes at most a tenth of a core."""


class InputFiles:
    """Tracks the files that a run has read, and detects changes to them. Thread-safe."""

    def __init__(self, config: Path, state_dir: Path) -> None:
        self._state_dir = state_dir
        self._stamps: dict[Path, object] = {config: None}
        self._sources: set[Path] = set()

    def track(self, path: Path) -> None:
        if path in self._stamps or is_editor_file(path.name) or path.is_relative_to(self._state_dir):
            return
        self._stamps[path] = self._stamp(path)

    def track_source(self, path: Path) -> None:
        """Watch a service's source file for edits, or its source folder for added and removed entries.

        A cache or log file that a program creates in the folder does not count as a change.
        """
        if path not in self._stamps:
            self._sources.add(path)
            self.track(path)

    def _stamp(self, path: Path) -> object:
        return _stamp(path, is_written_by_programs if path in self._sources else is_editor_file)

    def take_changes(self) -> list[Path]:
        """Return the tracked files that have changed, and remember their present versions as unchanged.

        The files stay tracked, because a run of `up` that fails early reads fewer files than it depends on.
        """
        changes = self._changes()
        paths = self._paths(changes)
        self._stamps.update(changes)
        return paths

    def wait(self, cancel: Cancel) -> list[Path]:
        """Block until tracked files have changed and then stopped changing, and return their paths.

        Return an empty list if cancelled.
        """
        previous: dict[Path, object] = {}
        while True:
            began = time.thread_time()
            changes = self._changes()
            # An editor or `git checkout` writes in several steps, so the changes must look the same in two
            # scans.
            if changes and changes == previous:
                return self._paths(changes)
            previous = changes
            rest_s = 0.0 if changes else (time.thread_time() - began) * _PAUSE_PER_SECOND_SCANNED
            if cancel.wait(max(_POLL_S, rest_s)):
                return []

    def _changes(self) -> dict[Path, object]:
        changes = {}
        for path, before in self._stamps.copy().items():
            stamp = self._stamp(path)
            if stamp != before:
                changes[path] = stamp
        return changes

    def _paths(self, changes: dict[Path, object]) -> list[Path]:
        """Return the changed paths. For a folder, return the entries that were added or removed instead."""
        paths = set()
        for path, stamp in changes.items():
            before = self._stamps[path]
            if isinstance(stamp, frozenset) and isinstance(before, frozenset):
                paths |= {path / name for name in stamp ^ before}
            else:
                paths.add(path)
        return sorted(paths)


def _stamp(path: Path, is_left_out: Callable[[str], bool]) -> object:
    try:
        status = path.stat()
        if stat.S_ISDIR(status.st_mode):
            return frozenset(entry.name for entry in path.iterdir() if not is_left_out(entry.name))
    except OSError:
        return None
    return status.st_ino, status.st_size, status.st_ctime_ns
