"""Find the project's files that a Python program always imports, whatever their names suggest."""

import os
import re
from collections import deque
from collections.abc import Iterable, Iterator
from pathlib import Path

_IMPORT = re.compile(
    r"^(?:try:\s+)?(?:import ([\w., ]+)|from (\.*)([\w.]*) import (\([^)]*\)|[\w, *]+))", re.MULTILINE
)
"""An import at a module's top level. One in a function or below an `if` may never run."""
_MODULE_IN_COMMAND = re.compile(r"(?<!\S)-m +([\w.]+)|(?<!\S)([A-Za-z_][\w.]*):[A-Za-z_]\w*(?!\S)")
"""As in `python -m shop` and `uvicorn shop.web:app`."""
_NAME = re.compile(r"(?:^|[,(])\s*([\w.]+)")
_MAX_READS = 300


def imported_files(scripts: Iterable[Path], command: str, folder: Path) -> set[Path]:
    """Return the files that *scripts*, and the modules that a command names in *folder*, import in turn."""
    pending = deque((script, script.parent) for script in scripts if script.suffix == ".py")
    for after_flag, before_colon in _MODULE_IN_COMMAND.findall(command):
        module = f"{after_flag}.__main__" if after_flag else before_colon
        pending.extend((file, folder) for file in _files_of(module, folder))
    found: set[Path] = set()
    while pending and len(found) < _MAX_READS:
        file, top = pending.popleft()
        if file not in found and os.path.isfile(file):  # noqa: PTH113 - its folder may be unreadable
            found.add(file)
            pending.extend((one, top) for one in _imports(file, top))
    return found


def _imports(file: Path, top: Path) -> Iterator[Path]:
    try:
        text = file.read_text(encoding="utf-8", errors="replace")
    except OSError:
        return
    for modules, dots, package, members in _IMPORT.findall(text):
        start = file.parents[min(len(dots), len(file.parents)) - 1] if dots else top
        for name in _NAME.findall(modules or members) or [""]:
            yield from _files_of(f"{package}.{name}", start)


def _files_of(module: str, folder: Path) -> Iterator[Path]:
    """Yield the files that an import of a dotted name would run, if they exist."""
    for part in filter(None, module.split(".")):
        yield folder / f"{part}.py"
        folder /= part
        yield folder / "__init__.py"
