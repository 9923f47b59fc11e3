"""Find the files that a service can see, and those of them that were edited since it started.

Forge cannot know which files a program has read. So every file that a service sees counts, until forge.yaml
says otherwise with `restartOnChange` or `ignoreEdits`.
"""

import os
from collections.abc import Iterator, Mapping
from dataclasses import replace
from functools import cache, cached_property
from pathlib import Path

from forge.app.lab import LocatedLab
from forge.app.stores import is_store
from forge.home import home_folder
from forge.host import git_files
from forge.host.baselines import Baselines, Run
from forge.host.data_folders import holds_data
from forge.host.file_lists import GitStatus, Scope, gitignore_spec
from forge.plan.data_safety.folders import is_in_state
from forge.plan.restarts.command_files import command_files
from forge.plan.restarts.source_files import has_code_suffix, is_written_by_programs
from forge.plan.values import Observed, Phase
from forge.spec.lifetime import Lifetime
from forge.spec.model import EnvironmentSpec
from forge.spec.procfile import PROCFILES
from forge.spec.rules.walk import all_leaf_steps
from forge.spec.services import Service
from forge.state import past_runs
from forge.state.lock import host_directory

INIT_SCRIPTS = "/docker-entrypoint-initdb.d"
"""The folder whose scripts the images of PostgreSQL, MySQL and MongoDB run on an empty database."""


def command_line(service: Service) -> str:
    return " ".join((*(service.entrypoint or ()), *service.command, *service.args))


class LabCode:
    """The files of a lab's services, as they are when first asked for. *key* is the lab's fingerprint key."""

    def __init__(self, lab: LocatedLab, spec: EnvironmentSpec, key: bytes) -> None:
        self.lab = lab
        self.spec = spec
        self.services = {service.name: service for service in spec.services}
        self.root = lab.root.resolve()
        self.key = key
        self.baselines = Baselines(lab.state_dir, key)
        self._repository_of = cache(git_files.repository_of)
        self._patterns = cache(lambda: gitignore_spec(spec.ignore_edits))

    @cached_property
    def jobs(self) -> set[str]:
        """The services that are declared as jobs, or that had completed at the last `down`."""
        lifetimes = self.spec.lifetimes
        completed = {name for name in past_runs.recall(self.lab.root) if name in lifetimes}
        jobs = {name for name in lifetimes if lifetimes[name] is Lifetime.JOB}
        return jobs | {name for name in completed if lifetimes[name] is not Lifetime.SERVER}

    def name(self, path: Path | str) -> str:
        """Return a path relative to the lab's folder."""
        inside = str(path).removeprefix(f"{self.root}/")
        return os.path.relpath(path, self.root) if inside.startswith("/") else inside

    def is_store(self, service: Service) -> bool:
        return service.name not in self.jobs and is_store(service)

    def is_declared(self, service: Service) -> bool:
        """Whether `restartOnChange` says which files count. A path such as `*.py` would show no edit."""
        sources = service.restart_on_change
        return sources is not None and all(os.path.lexists(self.root / source) for source in sources)

    def is_ignored(self, path: Path) -> bool:
        return bool(self.spec.ignore_edits) and self._patterns().match_file(self.name(path))

    def is_built(self, path: Path) -> bool:
        """Whether git ignores a path. A repository that ignores the whole lab does not count."""
        return git_files.is_ignored(path) and git_files.sees(self.root)

    def mounts(self, service: Service) -> dict[Path, str]:
        """Map the user's mounted paths to their targets, apart from a store's data and init scripts."""
        found = {}
        for mount in service.volumes:
            if not mount.source or is_in_state(mount.source) or mount.target.startswith(INIT_SCRIPTS):
                continue
            source = (self.root / mount.source).resolve()
            if mount.read_only or not self.is_store(service) or not holds_data(source, mount.target):
                found[source] = mount.target
        return found

    def folders(self, service: Service) -> list[Path]:
        """Return the folders that a service sees: its mounts, and for a process also its project."""
        # A folder such as `/`, /var/log or a cache in the home folder is no part of the project.
        around = self.root if self.root.parent in (home_folder(), Path("/")) else self.root.parent
        found = [path for path in self.mounts(service) if os.path.isdir(path)]  # noqa: PTH112 - may be unreadable
        found = [path for path in found if path.is_relative_to(around) or self._repository_of(path)]
        if not service.image and not self.is_store(service):
            folder = (self.root / (service.working_dir or "")).resolve()
            repository = self._repository_of(folder)
            found.append(repository or (self.root if folder.is_relative_to(self.root) else folder))
            if repository not in (None, folder) and git_files.is_ignored(folder / "any"):
                found.append(folder)
        return found

    def context(self, service: Service) -> Path | None:
        builds = (image.build for image in self.spec.images if image.name == service.image)
        return next(((self.root / build.context).resolve() for build in builds if build), None)

    def _words(self, service: Service) -> dict[Path, bool]:
        line = command_line(service)
        own_folder = (self.root / (service.working_dir or "")).resolve()
        found = {} if service.image else command_files(line, own_folder)
        for mount in service.volumes:
            if not mount.source or is_in_state(mount.source):
                continue
            source, target = (self.root / mount.source).resolve(), Path(mount.target)
            # The image's WORKDIR is unknown, so it may be the mount or any folder above it.
            for folder in [Path(service.working_dir)] if service.working_dir else [target, *target.parents]:
                for path, is_output in command_files(line, folder).items():
                    if path.is_relative_to(target):
                        found[source / path.relative_to(target)] = is_output
        return found

    def named(self, service: Service) -> set[Path]:
        """Return the paths that the words of a service's command would name. Most of them do not exist."""
        inputs = (path for path, is_output in self._words(service).items() if not is_output)
        return set(filter(self.may_be_input, inputs))

    def may_be_input(self, named: Path) -> bool:
        """Return False for data, as in `serve items.json`, if `ignoreEdits` has that very path."""
        is_exempt = any(self.root / pattern.lstrip("/") == named for pattern in self.spec.ignore_edits)
        return not is_written_by_programs(named.name) and (has_code_suffix(named.name) or not is_exempt)

    def programs(self, service: Service) -> set[Path]:
        """Return the named files outside the project, such as an interpreter, which no list covers."""
        tops = [self.root, *self.mounts(service), *self.folders(service)]
        return {path for path in self.named(service) if not any(map(path.resolve().is_relative_to, tops))}

    def single_files(self, service: Service) -> set[Path]:
        """Return the paths that a service names, and the files that it mounts singly."""
        mounted = {path for path in self.mounts(service) if not os.path.isdir(path)}  # noqa: PTH112
        read = {
            path for path in mounted if not is_written_by_programs(path.name) and not self.is_ignored(path)
        }
        return self.named(service) | read

    @cached_property
    def _definition(self) -> set[Path]:
        """forge.yaml and the files that it reads."""
        files = {self.lab.config, *(self.root / name for name in PROCFILES)}
        replace(self.lab, on_read=files.add).load()
        files.update(self.root / name for service in self.spec.services for name in service.env_file)
        return {path.resolve() for path in files}

    @cached_property
    def _step_inputs(self) -> set[Path]:
        inputs = (one for _, step in all_leaf_steps(self.lab.load().environment) for one in step.inputs())
        return {(self.root / one.name).resolve() for one in inputs if one.IS_PATH} - {self.root}

    @cached_property
    def _written(self) -> set[Path]:
        """The outputs of commands, and the settings of stores, which a store such as Sentinel rewrites."""
        found = set()
        for service in self.spec.services:
            for path, is_output in self._words(service).items():
                if is_output or (self.is_store(service) and path.suffix == ".conf"):
                    found.add(path)
        return found

    def matters(self, path: Path, *, is_listed: bool = False) -> bool:
        """Return False for a file under `ignoreEdits`, a program's output, or one that defines the lab."""
        if self.is_ignored(path) or path in self._written or str(path) in self.baselines.generated:
            return False
        if path in self._definition or path.is_relative_to(host_directory().resolve()):
            return False
        return is_listed or self._step_inputs.isdisjoint((path, *path.parents))

    def listed_edits(self, run: Run, source: str) -> Iterator[Path]:
        """Yield the edits at or below one path of `restartOnChange`."""
        top, named = Path(source).resolve(), self.named(self.services[run.service])
        for edit in self.baselines.below(run, Path(source), Scope.SOURCES):
            path = top / edit.path.relative_to(source)
            if path == top or self.matters(path, is_listed=True):
                yield path
        yield from self.baselines.among(run, (path for path in named if path.is_relative_to(top)))

    def edits(self, service: Service, run: Run, *, is_job: bool = False) -> set[Path]:
        """Return the changed files that a service sees, unless its `restartOnChange` excuses them."""
        if service.restart_on_change == () and not is_job:
            return set()
        if self.is_declared(service):
            return set(self.baselines.among(run, self.named(service) if is_job else self.programs(service)))
        found = set(self.baselines.among(run, self.single_files(service)))
        for top in self.folders(service):
            edits = list(self.baselines.below(run, top, Scope.PROJECT))
            # A mounted folder that git ignores may hold uploads, or a build's output.
            is_built = bool(edits) and self.is_built(top / "any")
            for edit in edits:
                needs_suffix = edit.status is not GitStatus.TRACKED and (edit.is_new or is_built)
                if (has_code_suffix(edit.path.name) or not needs_suffix) and self.matters(edit.path):
                    found.add(edit.path)
        return found

    def edited_servers(self, live: Mapping[str, Observed]) -> dict[str, list[str]]:
        """Return the files that were edited since each running server started, by service."""
        found = {}
        for service in self.spec.services:
            running = live.get(service.name)
            if not running or running.phase is not Phase.RUNNING or running.started_at is None:
                continue
            if service.name in self.jobs:
                continue
            run = Run(service.name, running.started_at)
            paths = self.edits(service, run)
            # `up` restarts a service for its listed sources, but a lab with a fault gets no `up`.
            for source in service.restart_on_change or ():
                paths.update(self.listed_edits(run, os.path.normpath(self.lab.root / source)))
            if paths:
                found[service.name] = sorted(map(self.name, paths))
        return found
