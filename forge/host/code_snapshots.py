"""Remember the git-tracked files with which each service process started, to find later edits.

A file's time alone gives false alarms: `git stash` and `git stash pop` change it, and so does a start-up
script that generates a file. So a file counts as edited only if it is newer than the process, its content
differs from the snapshot, and `up` did not write that content. A process that has no snapshot, for example
because it restarted by itself, is judged by the other two conditions.
"""

from __future__ import annotations

from collections.abc import Mapping
from pathlib import Path

from pydantic import BaseModel, ValidationError

from forge.host import cache_files, git_files
from forge.host.source_folders import changed_at
from forge.plan.fingerprint import keyed_hash


class _Snapshot(BaseModel):
    """The digests of a git repository's files at the end of one `up` or restore, by path.

    `started_at` has the services that this command started, with the Unix times of their starts.
    """

    started_at: dict[str, float]
    digests: dict[str, str]


class _Record(BaseModel):
    """The snapshots of one repository, and the digests of the files that were written during `up`."""

    snapshots: list[_Snapshot] = []
    generated: dict[str, str] = {}


class CodeSnapshots:
    """Stores the digests of a git repository's files when Forge starts services, to find later edits.

    The snapshots are kept in the lab's cache.

    Args:
        key: The lab's secret key, with which each digest is hashed again. A short secret in a file could be
            guessed from the file's plain digest.
    """

    def __init__(self, state_dir: Path, repository: Path, key: bytes) -> None:
        self._file = state_dir / "cache/code-snapshots.json"
        self.repository = repository
        tracked = git_files.tracked_files(repository)
        self._digests = {str(path): keyed_hash(digest, key) for path, digest in tracked.items()}
        try:
            self._record = _Record.model_validate(cache_files.read(self._file).get(str(repository), {}))
        except ValidationError:
            self._record = _Record()

    def tracks_files_in(self, folder: Path) -> bool:
        return any(Path(name).is_relative_to(folder) for name in self._digests)

    def record(self, started_at: Mapping[str, float], run_began: float, *, is_restore: bool) -> None:
        """Save the digests of the repository's files after an `up` or a restore, to detect later edits.

        A file that changed during an `up` is recorded as generated, so its present content never counts as an
        edit.

        Args:
            started_at: The services that the command has started, with the Unix times of their starts.
            run_began: The Unix time at which the command began to change the lab.
            is_restore: True if the command restored the lab after a fault, and was not an `up`.
        """
        known = self._record.generated
        generated = {name: digest for name, digest in known.items() if self._digests.get(name) == digest}
        digests = {}
        for name, digest in self._digests.items():
            if changed_at(Path(name)) < run_began:
                digests[name] = digest
            elif name in known or not is_restore:
                # Users begin to fix their code while a sweep still runs. So during a restore, only a file
                # that an earlier `up` wrote too counts as generated.
                generated[name] = digest
        snapshots = [_Snapshot(started_at=dict(started_at), digests=digests)] if started_at else []
        for earlier in self._record.snapshots:
            still_running = {name: at for name, at in earlier.started_at.items() if name not in started_at}
            if still_running:
                snapshots.append(_Snapshot(started_at=still_running, digests=earlier.digests))
        self._record = _Record(snapshots=snapshots, generated=generated)
        cache_files.update(self._file, {str(self.repository): self._record.model_dump()})

    def edits(self, service: str, started_at: float) -> list[Path]:
        """Return the git-tracked files that were changed, added or deleted after a service started.

        A file is left out if its content is what the service started with, or what `up` itself wrote.
        """
        before: Mapping[str, str] = {}
        is_of_this_start = False
        for snapshot in self._record.snapshots:
            if service in snapshot.started_at:
                before = snapshot.digests
                is_of_this_start = snapshot.started_at[service] == started_at
        candidates = [name for name in before.keys() - self._digests.keys() if not Path(name).exists()]
        for name, digest in self._digests.items():
            is_unchanged = is_of_this_start and before.get(name) == digest
            if not is_unchanged and self._record.generated.get(name) != digest:
                candidates.append(name)
        return sorted(path for path in map(Path, candidates) if changed_at(path) > started_at)
