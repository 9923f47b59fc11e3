"""Remember the files with which each service process started, to find later edits.

A file's time alone gives false alarms: `git stash` and `git stash pop` change it, and so does a start-up
script that generates the same file again. So a file counts as edited only if it is newer than the process and
its content differs from the snapshot. A process that has no snapshot, for example because it restarted by
itself, is judged by the time alone.

A snapshot names a commit and lists only the files that differ from it, so taking one costs a `git status`.
Where git sees nothing, a folder's files count as untracked.
"""

import hashlib
from collections.abc import Iterable, Iterator, Mapping
from dataclasses import dataclass, field
from functools import cache
from pathlib import Path, PurePosixPath

from pydantic import BaseModel, ValidationError

from forge.frozen import Frozen
from forge.host import cache_files, git_files
from forge.host.plain_folders import project_files
from forge.host.source_folders import changed_at
from forge.plan.restarts.source_files import is_config_file, is_source_file, is_written_by_programs


class _Checkout(BaseModel):
    """The content of one git working tree, without its submodules.

    Attributes:
        commit: The commit that was checked out, or "" before the first one.
        changed: By path, a keyed digest of each file that differed from that commit. A missing file has "".
        untracked: Those of the paths that git neither tracked nor ignored.
    """

    commit: str = ""
    changed: dict[str, str] = {}
    untracked: list[str] = []


class Snapshot(BaseModel):
    """The content of a process's code at one moment.

    Attributes:
        checkouts: Its git repository and the submodules, by their folders.
        named: By path, a keyed digest of each file that its command names, or of a job's migrations.
            A missing file has "".
    """

    checkouts: dict[str, _Checkout] = {}
    named: dict[str, str] = {}


class Edit(Frozen):
    """A file that was changed, added or deleted. It counts as new unless a snapshot had it."""

    path: Path
    is_tracked: bool
    is_new: bool


class CodeFolders(Frozen):
    """Where a process's code lies.

    Attributes:
        top: Its git repository, or else *plain*.
        plain: Its folder, if that is outside git or ignored by git.
    """

    top: Path
    plain: Path | None = None

    @classmethod
    def around(cls, folder: Path, root: Path) -> CodeFolders:
        """Return the code folders of a process that runs in *folder*, in the lab whose folder is *root*."""
        if repository := git_files.repository_of(folder):
            is_unseen = folder != repository and git_files.is_ignored(folder / "any")
            return cls(repository, folder if is_unseen else None)
        top = root.resolve() if folder.is_relative_to(root.resolve()) else folder
        return cls(top, top)


def take_snapshot(code: CodeFolders, key: bytes) -> Snapshot:
    """Return the present content of a repository's tracked files, and of its untracked sources and settings.

    Args:
        key: The lab's secret key, with which each digest is hashed again. A short secret in a file could be
            guessed from the file's plain digest.
    """
    checkouts = {}
    if code.plain is not None:
        files = (path for path in project_files(code.plain, obeys_gitignore=True) if _may_be_read(path.name))
        found = {str(path.relative_to(code.plain)): _keyed(git_files.blob_id(path), key) for path in files}
        checkouts[str(code.plain)] = _Checkout(changed=found, untracked=list(found))
    for folder in git_files.with_submodules(code.top) if code.top != code.plain else ():
        status = git_files.status(folder, _may_be_read)
        if status is not None:
            changed = {name: _keyed(digest, key) for name, digest in status.changed.items()}
            checkouts[str(folder)] = _Checkout(
                commit=status.commit, changed=changed, untracked=status.untracked
            )
    return Snapshot(checkouts=checkouts)


def save_snapshot(state_dir: Path, service: str, started_at: float, snapshot: Snapshot) -> None:
    """Store the snapshot that was taken just before a service started. Raises OperationFailed FG0756."""
    cache_files.write(_file(state_dir, service), {"started_at": started_at, **snapshot.model_dump()})


def digests_of(paths: Iterable[Path], key: bytes) -> dict[str, str]:
    return {str(path): _keyed(git_files.blob_id(path), key) for path in paths}


def edited_among(
    paths: Iterable[Path], state_dir: Path, service: str, started_at: float, key: bytes
) -> Iterator[Path]:
    """Yield those of the files in a service's command that were changed or deleted after it started.

    A file that did not exist then is left out, because the service has probably created it.
    """
    before = digests_at_start(state_dir, service, started_at)
    newer = [path for path in paths if changed_at(path) > started_at]
    for name, digest in digests_of(newer, key).items():
        if before.get(name) != "" and digest != before.get(name, ""):
            yield Path(name)


def digests_at_start(state_dir: Path, service: str, started_at: float) -> dict[str, str]:
    """Return a snapshot's `named` files, or none if no snapshot was taken for that start."""
    earlier, is_current = _stored(state_dir, service, started_at)
    return earlier.named if is_current else {}


def _stored(state_dir: Path, service: str, started_at: float) -> tuple[Snapshot, bool]:
    """Return a service's latest snapshot, and whether it was taken for the start at *started_at*."""
    stored = cache_files.read(_file(state_dir, service))
    try:
        return Snapshot.model_validate(stored), stored.get("started_at") == started_at
    except ValidationError:
        return Snapshot(), False


@dataclass
class CodeEdits:
    """Compares the present files of a repository or folder with the snapshots of a lab's services."""

    state_dir: Path
    code: CodeFolders
    key: bytes
    _now: Snapshot = field(init=False)

    def __post_init__(self) -> None:
        self._now = take_snapshot(self.code, self.key)
        self._committed = cache(git_files.committed_files)

    def edits(self, service: str, started_at: float) -> Iterator[Edit]:
        """Yield the files that were changed, added or deleted after a service started."""
        earlier, is_current = _stored(self.state_dir, service, started_at)
        for top, now in self._now.checkouts.items():
            folder = Path(top)
            before = earlier.checkouts.get(top)
            present = self._names(folder, now)
            if before is not None and is_current:
                candidates = self._differing(folder, before, now)
            else:
                candidates = present | self._names(folder, before or _Checkout())
            untracked = {*now.untracked, *(set(before.untracked if before else ()) - present)}
            known = self._names(folder, before) if before else set()
            for name in sorted(candidates):
                path = folder / name
                is_ignored_now = name not in present and path.exists()
                if not is_ignored_now and changed_at(path) > started_at:
                    yield Edit(path, is_tracked=name not in untracked, is_new=name not in known)

    def _names(self, folder: Path, checkout: _Checkout) -> set[str]:
        missing = {name for name, digest in checkout.changed.items() if not digest}
        return {*self._committed(folder, checkout.commit), *checkout.changed} - missing

    def _differing(self, folder: Path, before: _Checkout, now: _Checkout) -> set[str]:
        old = self._committed(folder, before.commit)
        new = self._committed(folder, now.commit)
        names = {*before.changed, *now.changed}
        if before.commit != now.commit:
            names.update(name for name, _ in old.items() ^ new.items())
        return {name for name in names if self._digest(name, before, old) != self._digest(name, now, new)}

    def _digest(self, name: str, checkout: _Checkout, committed: Mapping[str, str]) -> str:
        if name in checkout.changed:
            return checkout.changed[name]
        return _keyed(committed.get(name, ""), self.key)


def _may_be_read(name: str) -> bool:
    """Whether an untracked file may be a program's code or a server's settings, and so is worth reading."""
    if not (is_source_file(name) or is_config_file(name)):
        return False
    return not any(map(is_written_by_programs, PurePosixPath(name).parts))


def _keyed(digest: str, key: bytes) -> str:
    return hashlib.blake2b(digest.encode(), key=key[:64], digest_size=8).hexdigest() if digest else ""


def _file(state_dir: Path, service: str) -> Path:
    return state_dir / f"cache/code-of-{service}.json"
