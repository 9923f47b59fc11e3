"""Find the running processes whose code has been edited since they started.

A service without an image reads its code from the user's folder when it starts, and `up` does not know which
files those are. Restarting it on a guess could reset its data. So Forge only reports the edits: a sweep
stops, and tests warn. A service that lists its sources under `restartOnChange` needs no guess, and `up`
restarts it.
"""

from __future__ import annotations

import mimetypes
import os
import re
from collections.abc import Collection, Iterator, Mapping, Sequence
from dataclasses import dataclass, field, replace
from pathlib import Path, PurePosixPath

from forge.app.lab import LocatedLab
from forge.host import git_files
from forge.host.code_snapshots import CodeSnapshots
from forge.host.source_folders import SourceFolders, is_in_a_database
from forge.plan.interfaces.host import Host
from forge.plan.source_files import is_written_by_programs, may_be_code
from forge.plan.values import Observed, Phase
from forge.spec.lifetime import Lifetime
from forge.spec.procfile import PROCFILES, is_application, is_named_like_a_server, runs_a_server
from forge.spec.rules.walk import all_leaf_steps
from forge.spec.services import Service
from forge.state import past_runs
from forge.state.model import State

_WORD_SEPARATOR = re.compile(r"""[\s;&|()<>='"]+""")
_SNIFFED_BYTES = 8000
"""The number of bytes at a file's start that must have no NUL for it to count as text, as in git."""


@dataclass(slots=True)
class EditedCode:
    """Which running services have had their source code edited, and which could not be checked.

    Attributes:
        files: The edited files by service, as paths relative to the lab's folder.
        unchecked: The start times of the services whose code git does not track, by service.
    """

    files: dict[str, list[str]] = field(default_factory=dict)
    unchecked: dict[str, float] = field(default_factory=dict)


def record_code(
    lab: LocatedLab, state: State, host: Host, services: Sequence[Service], run_began: float
) -> None:
    """Snapshot the git-tracked files of the services that this run has started, to detect later edits.

    Only services without an image and without `restartOnChange` that may run the user's code are covered.
    """
    by_repository: dict[Path, dict[str, float]] = {}
    folders = {service.name: _folder_of(service, lab) for service in services if _needs_a_guess(service)}
    repositories = {folder: git_files.repository_of(folder) for folder in set(folders.values())}
    for key, record in state.resources.items():
        repository = (
            repositories[folders[key.name]] if key.kind == "service" and key.name in folders else None
        )
        if repository is None:
            continue
        started = by_repository.setdefault(repository, {})
        live = host.inspect_service(key, record.name)
        if live is not None and live.started_at is not None and live.started_at >= run_began:
            started[key.name] = live.started_at
    for repository, started in by_repository.items():
        snapshots = CodeSnapshots(lab.state_dir, repository, state.key)
        snapshots.record(started, run_began, is_restore=bool(state.faults))


def find_edited_code(lab: LocatedLab, live: Mapping[str, Observed], started_before: float) -> EditedCode:
    """Return the code files that were edited since each running service started, except for jobs.

    Args:
        live: The lab's services, by name.
        started_before: The Unix time at which the current command began. Services that started later are up
            to date, and are skipped.
    """
    lab_files = {lab.config, *(lab.root / name for name in PROCFILES)}
    environment = replace(lab, on_read=lab_files.add).load().environment
    spec = environment.spec
    for _, step in all_leaf_steps(environment):
        lab_files.update(lab.root / one.name for one in step.inputs() if one.IS_PATH)
    for service in spec.services:
        lab_files.update(lab.root / name for name in service.env_file)
    tracked = _TrackedCode(lab, {path.resolve() for path in lab_files} - {lab.root.resolve()})
    past_jobs = past_runs.recall(lab.root)
    found = EditedCode()
    for service in spec.services:
        running = live.get(service.name)
        if running is None or running.phase is not Phase.RUNNING or running.started_at is None:
            continue
        lifetime = spec.lifetimes[service.name]
        is_job = lifetime is Lifetime.JOB or (lifetime is not Lifetime.SERVER and service.name in past_jobs)
        if is_job or running.started_at >= started_before:
            continue
        edits = list(_edited_sources(lab, service, running.started_at))
        if _needs_a_guess(service):
            edits = tracked.edits(service, running.started_at)
            if not tracked.covers(service) and not is_named_like_a_server(service.name):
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


class _TrackedCode:
    """Finds the edits to a service's code, guessing from the files that git tracks which of them it runs.

    Args:
        lab_files: The files and folders that define the lab, such as a Helm chart. They do not count as code,
            because `up` applies their edits.
    """

    def __init__(self, lab: LocatedLab, lab_files: Collection[Path]) -> None:
        self._lab = lab
        self._lab_files = lab_files
        self._by_folder: dict[Path, CodeSnapshots | None] = {}

    def covers(self, service: Service) -> bool:
        """Return True if git tracks files in the folder in which a service runs."""
        snapshots = self._snapshots(service)
        return snapshots is not None and snapshots.tracks_files_in(_folder_of(service, self._lab))

    def edits(self, service: Service, started_at: float) -> list[Path]:
        snapshots = self._snapshots(service)
        if snapshots is None:
            return []
        folder = _folder_of(service, self._lab)
        words = _WORD_SEPARATOR.split(" ".join(service.command))
        in_command = {Path(os.path.normpath(folder / word)) for word in words}
        edits = []
        for path in snapshots.edits(service.name, started_at):
            if is_in_a_database(path, snapshots.repository) or not _is_text(path):
                continue
            # A file that the command names is code wherever it is, as in `python tests/fake_api.py`.
            if path in in_command:
                is_code = not is_written_by_programs(path.name) and path.suffix != ".md"
            elif any(one in self._lab_files for one in (path, *path.parents)):
                is_code = False
            else:
                # A line such as `db: ./start-postgres.sh` does not run the application's code.
                project = folder if path.is_relative_to(folder) else snapshots.repository
                relative = PurePosixPath(path.relative_to(project))
                is_code = may_be_code(relative) and not is_named_like_a_server(service.name)
            if is_code:
                edits.append(path)
        return edits

    def _snapshots(self, service: Service) -> CodeSnapshots | None:
        folder = _folder_of(service, self._lab)
        if folder not in self._by_folder:
            repository = git_files.repository_of(folder)
            self._by_folder[folder] = None
            if repository is not None:
                key = self._lab.state().key
                self._by_folder[folder] = CodeSnapshots(self._lab.state_dir, repository, key)
        return self._by_folder[folder]


def _needs_a_guess(service: Service) -> bool:
    """Return True if Forge must guess a service's source files from git.

    That is so for a service without an image that may run the user's code, is not a job, and has no
    `restartOnChange`.
    """
    if service.image or service.job or service.restart_on_change is not None:
        return False
    return is_application(service.name) or not runs_a_server(service.shell_line)


def _folder_of(service: Service, lab: LocatedLab) -> Path:
    return (lab.root / (service.working_dir or "")).resolve()


def _is_text(path: Path) -> bool:
    try:
        with path.open("rb") as file:
            return b"\0" not in file.read(_SNIFFED_BYTES)
    except OSError:
        # The edit may have deleted the file, so only its name can show whether it was text.
        media_type, _ = mimetypes.guess_type(path.name)
        return not (media_type or "").startswith(("image/", "audio/", "font/", "application/pdf"))
