"""Share the package names `forge`, `grid`, `edge` and `e2e` with a project's own folders.

Python prefers an installed package to a folder without an `__init__.py`, wherever the two are on `sys.path`.
Installing Praxis Grid would therefore hide a project's `edge/`. So each of our packages puts such folders
first on its search path: the project's modules win, and ours remain for every name that it does not use.

Our own programs share nothing, because a project's `edge/config.py` must not replace the gateway's.
"""

from __future__ import annotations

import sys
from collections.abc import MutableSequence, Sequence
from importlib.machinery import ModuleSpec, PathFinder
from pathlib import Path

PACKAGES = ("forge", "grid", "edge", "e2e")
COMMANDS = (
    *("praxis-forge", "praxis-edge", "praxis-sim"),
    *("grid-operator", "grid-admin", "grid-overlay-sync", "grid-e2e"),
)


def share_name(package: str, search_path: MutableSequence[str]) -> None:
    """Put the project's folders of this name before ours, if it has any."""
    folders = _project_folders(package)
    if folders and not _IS_OUR_PROGRAM:
        search_path[:0] = folders
        sys.meta_path.insert(sys.meta_path.index(PathFinder), _SubpackageFinder(package))


def explain_clash(error: BaseException) -> None:
    """Add to a failed import which of the project's modules have taken the place of Forge's own."""
    ours = Path(__file__).parent
    for name, module in list(sys.modules.items()):
        file = getattr(module, "__file__", None) if name.partition(".")[0] == "forge" else None
        own = ours.joinpath(*name.split("."))
        if file is None or Path(file).is_relative_to(ours / "forge"):
            continue
        if own.is_dir() or own.with_suffix(".py").exists():
            error.add_note(f"{file} hides Forge's own `{name}`, which the lab fixture needs: rename it")


class _SubpackageFinder:
    """Shares the names below a package in the same way, such as `e2e.steps`."""

    def __init__(self, package: str) -> None:
        self._prefix = f"{package}."

    def find_spec(self, name: str, path: Sequence[str] | None, _target: object = None) -> ModuleSpec | None:
        if not name.startswith(self._prefix):
            return None
        spec = PathFinder.find_spec(name, path)
        if spec is not None and isinstance(spec.submodule_search_locations, list):
            spec.submodule_search_locations[:0] = _project_folders(name)
        return spec


def _project_folders(package: str) -> list[str]:
    candidates = [Path(entry, *package.split(".")) for entry in sys.path]
    folders = []
    for folder in candidates:
        try:
            if folder.is_dir() and not (folder / "__init__.py").exists():
                folders.append(str(folder.absolute()))
        except OSError:  # Python's import skips an unreadable folder too
            continue
    return folders


def _is_our_program() -> bool:
    """Whether this process is one of our commands, or `python -m` with a module that only we have."""
    if sys.argv[:1] != ["-m"]:
        return bool(sys.argv) and Path(sys.argv[0]).name in COMMANDS
    # Python is still looking for the module, so only the original command line names it.
    package, *below = sys.orig_argv[-len(sys.argv)].removeprefix("-m").split(".")
    if package not in PACKAGES:
        return False
    for folder in _project_folders(package):
        module = Path(folder, *below)
        if module.with_suffix(".py").exists() or (module / "__main__.py").exists():
            return False
    return True


_IS_OUR_PROGRAM = _is_our_program()
