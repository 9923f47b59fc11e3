"""Build a supervised process's PATH: the caller's PATH plus Forge's own commands.

The commands share a directory with Forge's Python. That Python must not shadow the user's, because after
`pipx install` it lacks the user's libraries.
"""

import hashlib
import os
import shutil
from collections.abc import Mapping
from contextlib import suppress
from pathlib import Path

_DEFAULT = "/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin"
_TOOL_RECEIPTS = ("pipx_metadata.json", "uv-receipt.toml")


def search_path(outer: Mapping[str, str], programs: Path) -> str:
    """Return the PATH of the environment *outer*, extended so that it finds Forge's own commands.

    *programs* is the directory of Forge's Python and commands. If it is missing from PATH, it goes first when
    it is the project's virtualenv, and otherwise last. If another installation would then shadow the
    commands, a cached directory of links to them is put first.
    """
    path = outer.get("PATH") or _DEFAULT
    if str(programs) not in path.split(os.pathsep):
        if not _is_installed_apart(programs, path, outer):
            return f"{programs}{os.pathsep}{path}"  # as with `.venv/bin/pytest`, it is the project's
        path = f"{path}{os.pathsep}{programs}"
    commands = [*programs.glob("praxis-*"), *programs.glob("grid-*")]
    if all(_is_found(command, path) for command in commands):
        return path
    try:
        return f"{_link_folder(commands, outer)}{os.pathsep}{path}"
    except OSError:
        return path  # without a writable cache, processes get the commands that the shell would


def _is_installed_apart(programs: Path, path: str, outer: Mapping[str, str]) -> bool:
    """Whether Forge's Python is not the project's own, and so must not come first on a service's PATH.

    That is so if pipx or `uv tool` installed Forge, its command is linked into PATH from elsewhere, or the
    user has activated another virtualenv.
    """
    is_tool = any((programs.parent / name).exists() for name in _TOOL_RECEIPTS)
    is_linked = _is_found(programs / "praxis-forge", path)
    active = outer.get("VIRTUAL_ENV") or str(programs.parent)
    return is_tool or is_linked or Path(active) != programs.parent


def _is_found(command: Path, path: str) -> bool:
    found = shutil.which(command.name, path=path)
    return found is not None and Path(found).resolve() == command.resolve()


def _link_folder(commands: list[Path], outer: Mapping[str, str]) -> Path:
    """Return a cached directory of links to *commands*, creating it if needed.

    On PATH, it puts these commands before those of another installation.
    """
    cache = Path(outer.get("XDG_CACHE_HOME") or Path(outer.get("HOME", "/"), ".cache"))
    installation = hashlib.sha256(bytes(commands[0].parent)).hexdigest()[:16]
    folder = cache / "praxis-forge" / "commands" / installation
    folder.mkdir(parents=True, exist_ok=True)
    for command in commands:
        with suppress(FileExistsError):
            (folder / command.name).symlink_to(command)
    return folder
