"""Detect changed files by their timestamps, without reading them: they may hold secrets."""

from __future__ import annotations

from contextlib import suppress
from itertools import chain
from pathlib import Path

from forge.plan.editor_files import is_editor_file


def changed_since(path: Path, instant: float) -> bool:
    """Whether the file, or anything in the directory, was written, added or removed after a Unix time."""
    inside = (entry for entry in path.rglob("*") if not is_editor_file(entry.name))
    for entry in chain((path,), inside):
        with suppress(OSError):
            if entry.stat().st_ctime > instant:  # `cp -p` and `mv` keep an old mtime
                return True
    return False
