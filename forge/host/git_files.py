"""Ask git which files it tracks or ignores. Without git, every folder counts as outside a repository."""

from __future__ import annotations

import hashlib
import os
import shutil
from pathlib import Path

from forge.host import command

_TIMEOUT_S = 30.0
_SUBMODULE = "160000"
_SHA1_DIGITS = 40
_OF_A_HOOK = ("GIT_DIR", "GIT_WORK_TREE", "GIT_INDEX_FILE")
"""The environment variables that git sets for a hook, which Forge removes before it runs git.

If a git hook runs Forge, they would make git use the hook's repository instead of the given folder's.
"""


def repository_of(folder: Path) -> Path | None:
    """Return the top of the working tree that contains a folder, or None if there is none."""
    top = _git(folder, "rev-parse", "--show-toplevel").removesuffix("\n")
    return Path(top).resolve() if top else None


def tracked_files(repository: Path) -> dict[Path, str]:
    """Return a digest of the current content of each file that git tracks, also in submodules.

    The digests come from git's index, so only the files that differ from the index are read.
    """
    modified = set(_paths(repository, "ls-files", "-z", "--modified"))
    digests: dict[Path, str] = {}
    for entry in _paths(repository, "ls-files", "-z", "--stage"):
        details, _, name = entry.partition("\t")
        mode, digest, _ = details.split()
        path = repository / name
        if mode == _SUBMODULE:
            if (path / ".git").exists():
                digests |= tracked_files(path)
        elif name not in modified:
            digests[path] = digest
        elif path.is_file():
            digests[path] = _blob_id(path, "sha1" if len(digest) == _SHA1_DIGITS else "sha256")
    return digests


def ignored_paths(folder: Path) -> set[Path]:
    """Return the files and folders below a folder that git ignores. A folder stands for its contents."""
    flags = ("-z", "--others", "--ignored", "--exclude-standard", "--directory")
    return {folder / name for name in _paths(folder, "ls-files", *flags)}


def _blob_id(path: Path, algorithm: str) -> str:
    """Return a file's git blob id, or "" if the file is unreadable.

    It is the digest that git's index would hold, so `git add` does not make the file look changed.
    """
    try:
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
