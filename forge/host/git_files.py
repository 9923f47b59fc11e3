"""Ask git which files it tracks or ignores. Without git, every folder counts as outside a repository."""

import hashlib
import os
import re
import shutil
from collections.abc import Callable
from pathlib import Path

from forge.frozen import Frozen
from forge.host import command

_TIMEOUT_S = 30.0
_SUBMODULE = "160000"
_MISSING = "000000"
_SHA1_DIGITS = 40
_UNWATCHED = re.compile(r"\0[hsS] ([^\0]+)")
"""Matches a file with the flag `assume-unchanged` or `skip-worktree` in the output of `git ls-files -vz`."""
_OF_A_HOOK = ("GIT_DIR", "GIT_WORK_TREE", "GIT_INDEX_FILE")
"""The environment variables that git sets for a hook, which Forge removes before it runs git.

If a git hook runs Forge, they would make git use the hook's repository instead of the given folder's.
"""


def repository_of(folder: Path) -> Path | None:
    """Return the top of the working tree that contains a folder, or None if there is none."""
    top = _git(folder, "rev-parse", "--show-toplevel").removesuffix("\n")
    return Path(top).resolve() if top else None


class Status(Frozen):
    """How a working tree differs from its commit. Paths are relative to its top.

    Attributes:
        commit: The commit that is checked out, or "" before the first one.
        changed: The blob id of each file that differs from the commit, or "" if the file is missing or no
            longer tracked.
        untracked: Those of the files in `changed` that git neither tracks nor ignores.
    """

    commit: str
    changed: dict[str, str]
    untracked: list[str]


def status(repository: Path, is_wanted: Callable[[str], bool]) -> Status | None:
    """Run `git status`, and return its result without submodules, or None if it fails.

    It reads only modified files, files that git does not watch, and untracked ones that *is_wanted* picks.
    """
    flags = ("-z", "--porcelain=v2", "--branch", "--no-ahead-behind", "--no-renames", "--untracked-files=all")
    # Without this option, git would lock the index to refresh it, which can fail the user's own git command.
    entries = _paths(repository, "--no-optional-locks", "status", *flags, "--ignore-submodules=all")
    if not entries:
        return None
    commit = entries[0].removeprefix("# branch.oid ").replace("(initial)", "")
    digits = len(commit) or _SHA1_DIGITS
    changed: dict[str, str] = {}
    untracked = []
    for entry in entries:
        if entry.startswith("1 "):
            _, states, _, _, _, mode, _, staged_id, name = entry.split(" ", 8)
            digits = len(staged_id)
            if mode == _MISSING:
                changed[name] = ""
            elif mode != _SUBMODULE:
                changed[name] = staged_id if states[1] == "." else blob_id(repository / name, digits)
        elif entry.startswith("u "):  # a merge conflict
            name = entry.split(" ", 10)[-1]
            changed[name] = blob_id(repository / name, digits)
        elif entry.startswith("? ") and is_wanted(entry[2:]):
            name = entry[2:]
            untracked.append(name)
            changed[name] = blob_id(repository / name, digits)
    # `git status` does not look at these files, which often hold a developer's local settings.
    for name in _UNWATCHED.findall("\0" + _git(repository, "ls-files", "-vz")):
        if digest := blob_id(repository / name, digits):  # a sparse checkout lacks most of them
            changed[name] = digest
    return Status(commit, changed, untracked)


def committed_files(repository: Path, commit: str) -> dict[str, str]:
    """Return the blob id of each file of a commit, by path. An unknown commit has no files."""
    digests = {}
    for entry in _paths(repository, "ls-tree", "-r", "-z", commit) if commit.isalnum() else ():
        details, _, name = entry.partition("\t")
        mode, _, digest = details.split()
        if mode != _SUBMODULE:
            digests[name] = digest
    return digests


def with_submodules(repository: Path) -> list[Path]:
    """Return the top of a working tree, and those of its checked-out submodules at any depth."""
    found = [repository]
    if (repository / ".gitmodules").is_file():
        for entry in _paths(repository, "config", "-z", "--file=.gitmodules", "--get-regexp", r"\.path$"):
            folder = (repository / entry.partition("\n")[2]).resolve()
            if repository in folder.parents and (folder / ".git").exists():
                found += with_submodules(folder)
    return found


def ignored_paths(folder: Path) -> set[Path]:
    """Return the files and folders below a folder that git ignores. A folder stands for its contents."""
    flags = ("-z", "--others", "--ignored", "--exclude-standard", "--directory")
    return {folder / name for name in _paths(folder, "ls-files", *flags)}


def is_ignored(path: Path) -> bool:
    """Return True if a file or folder lies in a repository that ignores it."""
    return bool(_git(path.parent, "check-ignore", "--", f"./{path.name}"))


def blob_id(path: Path, digits: int = _SHA1_DIGITS) -> str:
    """Return a file's git blob id, or "" if the file is unreadable.

    It is the digest that git's index would hold, so `git add` does not make the file look changed. *digits*
    is the length of the repository's ids.
    """
    algorithm = "sha1" if digits == _SHA1_DIGITS else "sha256"
    try:
        if not path.is_file():
            return ""
        with path.open("rb") as file:
            header = b"blob %d\0" % os.fstat(file.fileno()).st_size
            return hashlib.file_digest(file, lambda: hashlib.new(algorithm, header)).hexdigest()
    except OSError:
        return ""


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
