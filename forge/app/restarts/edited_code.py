"""Find the running processes whose code has been edited since they started.

A service without an image reads its code from the user's folder when it starts, and `up` does not know which
files those are. Restarting it on a guess could reset its data. So Forge only reports the edits: tests warn,
and a sweep stops unless it will kill the process anyway. A service that lists its sources under
`restartOnChange` needs no guess, and `up` restarts it.
"""

from __future__ import annotations

import mimetypes
import os
from collections.abc import Collection, Iterator, Mapping, Sequence
from dataclasses import dataclass, field, replace
from functools import cache
from pathlib import Path, PurePosixPath

from forge.app.lab import LocatedLab
from forge.app.restarts.service_code import folder_of, is_known_server, named_files, needs_a_guess
from forge.host import git_files
from forge.host.code_snapshots import Edit, RepositoryEdits
from forge.host.source_folders import SourceFolders, is_in_a_database
from forge.plan.restarts.source_files import (
    is_config_file,
    is_source_file,
    is_written_by_programs,
    may_be_code,
)
from forge.plan.values import Observed, Phase
from forge.spec.lifetime import Lifetime
from forge.spec.procfile import PROCFILES, is_named_like_a_server
from forge.spec.rules.walk import all_leaf_steps
from forge.spec.services import Service
from forge.state import past_runs

_SNIFFED_BYTES = 8000
"""The number of bytes at a file's start that must have no NUL for it to count as text, as in git."""


@dataclass(slots=True)
class EditedCode:
    """Which running services have had their source code edited, and which could not be checked.

    Attributes:
        files: The edited files by service, as paths relative to the lab's folder.
        unchecked: The start times of the services whose code git does not see, by service.
    """

    files: dict[str, list[str]] = field(default_factory=dict)
    unchecked: dict[str, float] = field(default_factory=dict)


def find_edited_code(lab: LocatedLab, live: Mapping[str, Observed], started_before: float) -> EditedCode:
    """Return the code files that were edited since each running service started, except for jobs.

    Args:
        live: The lab's services, by name.
        started_before: The Unix time at which the current command began. The uptime of a service that
            started later is not worth a note, so it is left out of `unchecked`.
    """
    lab_files = {lab.config, *(lab.root / name for name in PROCFILES)}
    environment = replace(lab, on_read=lab_files.add).load().environment
    spec = environment.spec
    for _, step in all_leaf_steps(environment):
        lab_files.update(lab.root / one.name for one in step.inputs() if one.IS_PATH)
    for service in spec.services:
        lab_files.update(lab.root / name for name in service.env_file)
    guess = _GuessedCode(lab, spec.services, {path.resolve() for path in lab_files} - {lab.root.resolve()})
    past_jobs = past_runs.recall(lab.root)
    found = EditedCode()
    for service in spec.services:
        running = live.get(service.name)
        if running is None or running.phase is not Phase.RUNNING or running.started_at is None:
            continue
        lifetime = spec.lifetimes[service.name]
        is_job = lifetime is Lifetime.JOB or (lifetime is not Lifetime.SERVER and service.name in past_jobs)
        if is_job:
            continue
        is_older = running.started_at < started_before
        edits = list(_edited_sources(lab, service, running.started_at)) if is_older else []
        if needs_a_guess(service, lab.root):
            edits += guess.edits(service, running.started_at)
            is_server = is_known_server(service) or is_named_like_a_server(service.name)
            if is_older and not is_server and not guess.covers(service):
                found.unchecked[service.name] = running.started_at
        if edits:
            found.files[service.name] = sorted({os.path.relpath(path, lab.root.resolve()) for path in edits})
    return found


def _edited_sources(lab: LocatedLab, service: Service, started_at: float) -> Iterator[Path]:
    """Yield the files under a service's `restartOnChange` paths that were edited since it started.

    An `up` restarts such a service, so there are edits only if `up` was skipped, as it is for a lab with an
    active fault.
    """
    folders = SourceFolders(lab.state_dir)
    for source in service.restart_on_change or ():
        for path in folders.edits(service.name, Path(os.path.normpath(lab.root / source)), started_at):
            yield path.parent.resolve() / path.name


class _GuessedCode:
    """Finds the edits to a service's code, guessing which files of its git repository it runs.

    Args:
        services: All services of the lab.
        lab_files: The files and folders that define the lab, such as a Helm chart. They do not count as code,
            because `up` applies their edits.
    """

    def __init__(self, lab: LocatedLab, services: Sequence[Service], lab_files: Collection[Path]) -> None:
        self._lab = lab
        self._lab_files = lab_files
        self._server_files: set[Path] = set()
        for server in filter(is_known_server, services):
            self._server_files |= named_files(server, lab.root)
        self._repository_of = cache(git_files.repository_of)
        self._by_repository: dict[Path, RepositoryEdits] = {}

    def covers(self, service: Service) -> bool:
        """Return True if git sees files in the folder in which a service runs."""
        repository = self._repository(service)
        return repository is not None and repository.has_files_in(folder_of(service, self._lab.root))

    def edits(self, service: Service, started_at: float) -> list[Path]:
        repository = self._repository(service)
        if repository is None:
            return []
        top = repository.repository
        named = named_files(service, self._lab.root)
        edits = []
        for edit in repository.edits(service.name, started_at):
            is_code = self._is_code(edit, service, named, top)
            if is_code and not is_in_a_database(edit.path, top) and _is_text(edit.path):
                edits.append(edit.path)
        return edits

    def _is_code(self, edit: Edit, service: Service, named: Collection[Path], top: Path) -> bool:
        """Whether a service may have read an edited file. *named* are the files in its command."""
        path = edit.path
        is_settings = is_known_server(service) and is_config_file(path.name)
        if not (edit.is_tracked or is_source_file(path.name) or is_settings):
            return False
        # A file that the command names is code wherever it is, as in `python tests/fake_api.py`.
        if path in named:
            return not is_written_by_programs(path.name) and path.suffix != ".md"
        # A line such as `db: ./start-postgres.sh` does not run the application's code.
        if is_known_server(service) or is_named_like_a_server(service.name):
            return False
        if path in self._server_files or any(one in self._lab_files for one in (path, *path.parents)):
            return False
        folder = folder_of(service, self._lab.root)
        project = folder if path.is_relative_to(folder) else top
        return may_be_code(PurePosixPath(path.relative_to(project)))

    def _repository(self, service: Service) -> RepositoryEdits | None:
        top = self._repository_of(folder_of(service, self._lab.root))
        if top is None:
            return None
        if top not in self._by_repository:
            self._by_repository[top] = RepositoryEdits(self._lab.state_dir, top, self._lab.state().key)
        return self._by_repository[top]


def _is_text(path: Path) -> bool:
    try:
        with path.open("rb") as file:
            return b"\0" not in file.read(_SNIFFED_BYTES)
    except OSError:
        # The edit may have deleted the file, so only its name can show whether it was text.
        media_type, _ = mimetypes.guess_type(path.name)
        return not (media_type or "").startswith(("image/", "audio/", "font/", "application/pdf"))
