"""Remember the files with which each service started, and find those that have changed since.

A file's time alone gives false alarms: `git stash` and `git stash pop` change it, and so does a start-up
script that generates the same file again. So a file has changed only if it is newer than the start, and its
digest differs from the baseline. Where a digest is unknown, as after a program has restarted by itself, the
time alone decides. Digests are hashed with the lab's key, since a plain one could confirm a guessed secret.
"""

import hashlib
import json
import os
from collections.abc import Iterable, Iterator
from functools import cache, cached_property
from itertools import takewhile
from pathlib import Path

from pydantic import BaseModel, ValidationError

from forge import atomic
from forge.host import cache_files, git_files
from forge.host.file_lists import GitStatus, Listing, Scope, changed_at, list_files
from forge.plan.restarts.source_files import has_code_suffix
from praxis_frozen import Frozen

_MISSING = "missing"
_MAX_READS = 2000
"""The most files that one listing reads. Any other file that git has no digest for is judged by its time."""


class Baseline(BaseModel, defer_build=True):
    """What one service started with.

    Attributes:
        listings: By scope and path, the name of a stored `Listing`. The services of one `up` share those.
        files: The digests of single files, such as those that its command names. They overrule the listings.
        generated: The git-ignored files that were written during the command that started it.
        built_from: For a job, a hash of each input of its image.
        volumes: By mount path, the image that filled an anonymous volume, and a digest of those files.
    """

    started_at: float = 0.0
    listings: dict[str, str] = {}
    files: dict[str, str] = {}
    generated: list[str] = []
    built_from: dict[str, str] = {}
    volumes: dict[str, tuple[str, str]] = {}


class Run(Frozen):
    """One start of a service. A job may write files itself, so its changes count from *ended_at*."""

    service: str
    started_at: float
    ended_at: float = 0.0


class Edit(Frozen):
    """A file that was changed, added or deleted. It counts as new unless a baseline had it."""

    path: Path
    status: GitStatus
    is_new: bool


class Baselines:
    """A lab's baselines, and a view of its present files. It lists each folder only once."""

    def __init__(self, state_dir: Path, key: bytes = b"") -> None:
        self._state_dir = state_dir
        self._key = key[:64]
        self.listing = cache(self._list)
        self._stored = cache(lambda name: cache_files.read(state_dir / "cache" / name))
        self._changed_at = cache(changed_at)
        self._history = cache(self._read_history)

    def _list(self, top: Path, scope: Scope) -> Listing:
        listing = list_files(top, scope, self._state_dir)
        unread = [path for path, (digest, _) in listing.items() if not digest and scope is Scope.PROJECT]
        for path in sorted(unread, key=has_code_suffix, reverse=True)[:_MAX_READS]:
            status = listing[path][1]
            may_be_upload = status is not GitStatus.TRACKED and not has_code_suffix(path)
            listing[path] = git_files.blob_id(Path(path), small_only=may_be_upload), status
        return {path: (self._keyed(digest), status) for path, (digest, status) in listing.items()}

    def digests(self, paths: Iterable[Path]) -> dict[str, str]:
        return {
            str(one): self._keyed(git_files.blob_id(one)) if os.path.lexists(one) else _MISSING
            for one in paths
        }

    def _keyed(self, digest: str) -> str:
        return digest and hashlib.blake2b(digest.encode(), key=self._key, digest_size=8).hexdigest()

    def read(self, service: str) -> Baseline:
        """Return a service's latest baseline, which may be that of an earlier start, or an empty one."""
        try:
            return Baseline.model_validate(cache_files.read(self._file(service)))
        except ValidationError:
            return Baseline()

    def _all(self) -> Iterator[Baseline]:
        for file in self._state_dir.glob("cache/start-of-*.json"):
            yield self.read(file.stem.removeprefix("start-of-"))

    @cached_property
    def generated(self) -> set[str]:
        return {path for baseline in self._all() for path in baseline.generated}

    def _file(self, service: str) -> Path:
        return self._state_dir / f"cache/start-of-{service}.json"

    def store(self, top: Path, scope: Scope) -> str:
        """Save a folder's list of files, and return the cache file's name. Raises OperationFailed FG0756."""
        listing = self.listing(top, scope)
        name = f"files-{hashlib.sha256(json.dumps(listing).encode()).hexdigest()[:16]}.json"
        cache_files.write(self._state_dir / "cache" / name, listing)
        return name

    def update(self, service: str, baseline: Baseline) -> None:
        """Save the baseline of a service's latest start. Raises OperationFailed FG0756."""
        cache_files.write(self._file(service), baseline.model_dump())

    def prune(self) -> None:
        """Delete the listings that no baseline needs."""
        needed = {name for baseline in self._all() for name in baseline.listings.values()}
        for file in self._state_dir.glob("cache/files-*.json"):
            if file.name not in needed:
                atomic.remove(file)

    def _read_history(self, names: tuple[str, ...], top: Path, scope: Scope) -> tuple[Listing, list[str]]:
        """Return the files of some stored listings, and the present and deleted files, newest first."""
        before: Listing = {}
        for name in names:
            before |= self._stored(name)
        now = self.listing(top, scope)
        gone = [path for path in before.keys() - now.keys() if f"{path}/".startswith(f"{top}/")]
        paths = [*now, *(path for path in gone if not os.path.lexists(path))]
        return before, sorted(paths, key=self._changed_at, reverse=True)

    def below(self, run: Run, top: Path, scope: Scope) -> Iterator[Edit]:
        """Yield the files at or below a path that have changed since a start."""
        baseline = self.read(run.service)
        # Any listing shows which files existed, so a path may be listed in forge.yaml after the start.
        listings = sorted(baseline.listings.items(), key=lambda item: item[0].startswith("PROJECT"))
        before, paths = self._history(tuple(name for _, name in listings), top, scope)
        is_current = baseline.started_at == run.started_at
        for path in takewhile(lambda one: self._changed_at(one) > max(run.started_at, run.ended_at), paths):
            old, old_status = before.get(path, ("", GitStatus.UNTRACKED))
            new, status = self.listing(top, scope).get(path, ("", GitStatus(old_status)))
            if not (is_current and new and new == baseline.files.get(path, old)):
                yield Edit(Path(path), status, is_new=path not in before)

    def among(self, run: Run, paths: Iterable[Path]) -> Iterator[Path]:
        """Yield those of some single files that were changed or deleted since a start.

        A file that did not exist then is left out, because the service has probably created it.
        """
        baseline = self.read(run.service)
        before = baseline.files if baseline.started_at == run.started_at else {}
        newer = [path for path in paths if changed_at(path) > max(run.started_at, run.ended_at)]
        # A word of a command may also name a folder, a socket or a device.
        files = [path for path in newer if os.path.isfile(path) or not os.path.lexists(path)]  # noqa: PTH113
        for path, digest in self.digests(files).items():
            existed = before.get(path, digest) != _MISSING
            if existed and not (digest and digest == before.get(path)):
                yield Path(path)
