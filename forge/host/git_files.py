"""Ask git which files it tracks or ignores. Without git, every folder counts as outside a repository."""

import hashlib
import os
import shutil
from collections.abc import Callable, Sequence
from pathlib import Path

from forge.host import command

_TIMEOUT_S = 30.0
_SUBMODULE = "160000"
_MAX_BYTES = 4 * 2**20
_SMALL_BYTES = 2**16
_OF_A_HOOK = ("GIT_DIR", "GIT_WORK_TREE", "GIT_INDEX_FILE")
"""The variables that git sets for a hook. If one runs Forge, they would select the hook's repository."""


def repository_of(folder: Path) -> Path | None:
    """Return the top of the working tree that contains a folder, or None if there is none."""
    top = _git(folder, "rev-parse", "--show-toplevel").removesuffix("\n")
    return Path(top).resolve() if top else None


def common_folder(repository: Path) -> Path:
    """Return the `.git` folder that all worktrees of a repository share."""
    return (repository / _git(repository, "rev-parse", "--git-common-dir").removesuffix("\n")).resolve()


def sees(folder: Path) -> bool:
    """Return True if a folder lies in a working tree, and git does not ignore it as a whole."""
    repository = repository_of(folder)
    return repository is not None and (folder == repository or not is_ignored(folder / "any"))


def files_below(folder: Path, excluded: Sequence[str]) -> dict[str, tuple[str, bool]]:
    """Return the files that git does not ignore, with their blob ids and whether git tracks them.

    The id is "" unless the index has the present content. *excluded* has further patterns to ignore.
    """
    flags = ("-zv", "--stage", "--modified", "--others", "--exclude-standard")
    files: dict[str, tuple[str, bool]] = {}
    for entry in _paths(folder, "ls-files", *flags, *(f"--exclude={pattern}" for pattern in excluded)):
        if entry.startswith("? "):
            if not entry.endswith("/"):  # another repository, such as a worktree
                files[f"{folder}/{entry[2:]}"] = "", False
            continue
        details, _, name = entry.partition("\t")
        tag, mode, digest, _ = details.split()
        if mode != _SUBMODULE:
            # Any other tag is for a file that is modified, or that git does not watch.
            files[f"{folder}/{name}"] = digest if tag == "H" else "", True
        elif tag == "H" and (folder / name / ".git").exists():
            files |= files_below(folder / name, excluded)
    return {path: one for path, one in files.items() if one[0] or not one[1] or os.path.lexists(path)}


def ignored_paths(folder: Path) -> set[str]:
    """Return the files and folders below a folder that git ignores. A folder stands for its contents."""
    flags = ("-z", "--others", "--ignored", "--exclude-standard", "--directory")
    return {str(folder / name) for name in _paths(folder, "ls-files", *flags)}


def ignored_files(folder: Path, is_wanted: Callable[[str], bool]) -> list[str]:
    """Return the wanted files that git ignores, except in folders where it would ignore any file."""
    files = [path for path in filter(is_wanted, ignored_paths(folder)) if os.path.isfile(path)]  # noqa: PTH113
    probes = {path: f"{path.rpartition('/')[0]}/any" for path in files}
    asked = ("-c", "core.quotePath=false", "check-ignore", "--", *set(probes.values()))
    ignored = set(_git(folder, *asked).splitlines() if files else ())
    return [path for path in files if probes[path] not in ignored]


def is_ignored(path: Path) -> bool:
    """Return True if a file or folder lies in a repository that ignores it."""
    return bool(_git(path.parent, "check-ignore", "--", f"./{path.name}"))


def blob_id(path: Path, *, small_only: bool = False) -> str:
    """Return the digest that git's index would hold for a file, or "" if the file is large or unreadable."""
    try:
        if not path.is_file() or path.stat().st_size > (_SMALL_BYTES if small_only else _MAX_BYTES):
            return ""
        content = path.read_bytes()
    except OSError:
        return ""
    return hashlib.sha1(b"blob %d\0%b" % (len(content), content), usedforsecurity=False).hexdigest()


def _paths(folder: Path, *arguments: str) -> list[str]:
    return _git(folder, *arguments).split("\0")[:-1]


def _git(folder: Path, *arguments: str) -> str:
    """Return git's output, or "" if git is missing or fails."""
    if shutil.which("git") is None:
        return ""
    environ = {name: value for name, value in os.environ.items() if name not in _OF_A_HOOK}
    # With `core.fsmonitor`, git would start a daemon, which is killed again when the command ends.
    argv = ["git", "-C", str(folder), "-c", "core.fsmonitor=false", *arguments]
    with command.start(argv, environ) as running:
        output = running.output(timeout_s=_TIMEOUT_S)
    return output.out if output.code == 0 else ""
