"""Find what has changed since a job ran, and keep a run from repeating the job, since a seed may drop tables.

A job usually shares its image and its mounts with the application. So only its settings, its migrations and
the files that its command names count as its own, unless its build context is clearly meant for it.
"""

import os
from collections.abc import Collection, Iterator, Mapping
from dataclasses import replace
from functools import cached_property
from pathlib import Path, PurePosixPath

from forge.app.lab import LocatedLab
from forge.app.restarts.edited_code import lab_files, named_edits
from forge.app.restarts.service_code import (
    CodeFolder,
    build_context,
    built_images,
    code_folders,
    command_line,
    folder_of,
    listed_paths,
    named_files,
    needs_a_guess,
)
from forge.host.baselines import Baselines, Run
from forge.host.file_lists import Scope, changed_at
from forge.plan.details import Mark
from forge.plan.readiness.lifetimes import has_succeeded
from forge.plan.resources import BuildRecipe
from forge.plan.restarts.command_files import FileRole, command_files, is_named_in
from forge.plan.restarts.planning import JobRepeats
from forge.plan.restarts.source_files import is_migration, is_worth_reading, may_be_code
from forge.plan.values import Desired, Key, Observed, Phase
from forge.spec.lifetime import Lifetime
from forge.spec.model import EnvironmentSpec
from forge.spec.services import Service
from forge.state.model import State


class Jobs:
    """The jobs of one lab, with the resources that a run wants and has found."""

    def __init__(
        self,
        lab: LocatedLab,
        spec: EnvironmentSpec,
        desired: Mapping[Key, Desired],
        observed: Mapping[Key, Observed],
        state: State,
    ) -> None:
        self._lab = lab
        self._spec = spec
        self.services = {service.name: service for service in spec.services}
        self.desired = desired
        self.observed = observed
        self._recorded = state.resources
        self._baselines = Baselines(lab.state_dir, state.key)
        self.volumes = {key for key in observed if key.traits.is_storage}
        """The volumes that existed before the run."""
        self.finished = {key: run for key in desired if (run := self._last_run(key))}

    def _last_run(self, key: Key) -> Run | None:
        record, live = self._recorded.get(key), self.observed.get(key)
        if key.kind != "service" or record is None or record.resume or key.name not in self.services:
            return None
        lifetime = self.desired[key].lifetime
        if live is not None:
            is_done = has_succeeded(live) and not (live.mark is Mark.EXITED and record.has_listened)
            return Run(key.name, live.started_at or record.at, live.ended_at or 0.0) if is_done else None
        # `docker container prune` removes finished containers.
        if record.left_as is Phase.COMPLETED or (lifetime is Lifetime.JOB and record.ready):
            return Run(key.name, self._baselines.read(key.name).started_at or record.at, record.at)
        return None

    def spared(self, repeats: JobRepeats, named: Collection[Key] = ()) -> dict[Key, Desired]:
        """Return the desired resources, changed so that a plan repeats jobs only as *repeats* allows."""
        wanted = dict(self.desired)
        if repeats is JobRepeats.FOR_ANY_CHANGE:
            return wanted
        for key in self.finished.keys() - set(named):
            job, live = wanted[key], self.observed.get(key)
            if live is None or self.may_repeat(key):
                continue
            without_image = replace(job, needs=tuple(need for need in job.needs if need.key.kind != "image"))
            if repeats is JobRepeats.NEVER:
                wanted[key] = replace(without_image, fingerprint=live.fingerprint or "", follows=())
            elif self._has_old_build(key, live) and not (self.has_new_settings(key) or self.edits(key)):
                wanted[key] = without_image
        return wanted

    def _has_old_build(self, key: Key, live: Observed) -> bool:
        for image in built_images(self.desired[key], self.desired):
            found = self.observed.get(Key("image", image.reference))
            if found is None or found.changed_inputs or found.id != live.image_id:
                return True
        return False

    def may_repeat(self, key: Key) -> bool:
        """Whether a job has `restartOnChange` paths, and those or its settings have changed."""
        job = self.desired[key]
        for path, scope in listed_paths(job):
            if any(self._baselines.below(self.finished[key], Path(path), scope)):
                return True
        return bool(job.sources) and self.has_new_settings(key)

    def has_new_settings(self, key: Key) -> bool:
        ran_with = self.observed[key].fingerprint if key in self.observed else self._recorded[key].fingerprint
        return self.desired[key].fingerprint not in ("", ran_with)

    def edits(self, key: Key) -> list[Path]:
        """Return a finished job's own files that were added, changed or deleted since it ran."""
        job = self.services[key.name]
        if not needs_a_guess(job, self._lab.root):
            return []
        run = self.finished[key]
        return sorted(
            {*self._named_edits(job, run), *self._folder_edits(job, run), *self._build_edits(job, key)}
        )

    def _named_edits(self, job: Service, run: Run) -> Iterator[Path]:
        for edit, role in named_edits(self._lab, self._baselines, run, job):
            # In `migrate.py store.json`, the file may be a database that a server goes on writing.
            is_shared = any(edit.path in named_files(server, self._lab.root) for server in self._servers)
            if edit.is_tracked or not is_shared or role in (FileRole.CODE, FileRole.READ_ONLY):
                yield edit.path

    def _folder_edits(self, job: Service, run: Run) -> Iterator[Path]:
        own_folder = folder_of(job, self._lab.root)
        for folder in code_folders(job, self._lab.root):
            # Such a job builds something for a server, as from `./ui` into a volume of assets.
            owns_all = folder.mount and _writes_a_volume(job) and not self._has_a_server(folder.top)
            for edit in self._baselines.below(run, folder.top, Scope.PROJECT):
                is_its_code = owns_all and self._is_code(edit.path, folder.top)
                if is_its_code or _is_migration_in(folder, edit.path, own_folder):
                    yield edit.path

    def _build_edits(self, job: Service, key: Key) -> Iterator[Path]:
        words = command_files(command_line(job), Path("/"))
        for path, context in self._changed_inputs(key):
            name = PurePosixPath(os.path.relpath(path, context))
            is_migrating = is_migration(name if context == self._lab.root else context.name / name)
            owns_all = _writes_a_volume(job) or not self._has_a_server(context)
            if is_migrating or is_named_in(words, name) or (owns_all and self._is_code(path, context)):
                yield path

    def migrations(self, key: Key, baselines: Baselines) -> Iterator[Path]:
        """Yield the migrations in a job's folder, mounts and build context."""
        job, root = self.services[key.name], self._lab.root
        for folder in code_folders(job, root):
            files = map(Path, filter(is_worth_reading, baselines.listing(folder.top, Scope.PROJECT)))
            yield from (path for path in files if _is_migration_in(folder, path, folder_of(job, root)))
        for recipe in self._recipes(key):
            names = filter(is_migration, map(PurePosixPath, recipe.inputs))
            yield from (Path(recipe.context, name) for name in names)

    def inputs(self, key: Key) -> dict[str, str]:
        """Return a hash of each file from which a service's image is built, by absolute path."""
        found: dict[str, str] = {}
        for recipe in self._recipes(key):
            for name, digest in recipe.inputs.items():
                found[os.path.normpath(f"{recipe.context}/{name}")] = digest
        return found

    def _recipes(self, key: Key) -> list[BuildRecipe]:
        return [image.build for image in built_images(self.desired[key], self.desired) if image.build]

    def _changed_inputs(self, key: Key) -> Iterator[tuple[Path, Path]]:
        """Yield (file, build context) for each file of the job's image that changed since the job ran."""
        now, run = self.inputs(key), self.finished[key]
        baseline = self._baselines.read(key.name)
        before = baseline.built_from if baseline.started_at == run.started_at else {}
        contexts = [Path(recipe.context) for recipe in self._recipes(key)]
        if not contexts:
            return
        for path in map(Path, now.keys() | before.keys()):
            if now.get(str(path)) != before.get(str(path)) and (before or changed_at(path) > run.started_at):
                yield path, next((one for one in contexts if path.is_relative_to(one)), contexts[0])

    @cached_property
    def _servers(self) -> list[Service]:
        """The services that start with the lab, and are not known to be jobs."""
        jobs = {key.name for key in self.finished}
        jobs.update(name for name, lifetime in self._spec.lifetimes.items() if lifetime is Lifetime.JOB)
        return [one for one in self._spec.services if one.auto_start and one.name not in jobs]

    @cached_property
    def _lab_files(self) -> set[Path]:
        return lab_files(self._lab)

    def _has_a_server(self, folder: Path) -> bool:
        """Whether a server is built from a folder, or mounts it."""
        root = self._lab.root
        used = [build_context(server, self._spec, root) for server in self._servers]
        for server in self._servers:
            used += [(root / mount.source).resolve() for mount in server.volumes if mount.source]
        return folder.resolve() in used

    def _is_code(self, path: Path, top: Path) -> bool:
        name = PurePosixPath(os.path.relpath(path, top))
        if not may_be_code(name) or not self._lab_files.isdisjoint((path, *path.parents)):
            return False
        if not self._lab.root.is_relative_to(top) or not os.path.lexists(path):
            return True
        # Tests write their reports in the project's top folder, so there a file must be tracked or a source.
        listed = self._baselines.listing(top, Scope.PROJECT).get(str(path))
        return listed is not None and (listed[1] or is_worth_reading(str(path)))


def _writes_a_volume(job: Service) -> bool:
    return any(mount.name and not mount.read_only for mount in job.volumes)


def _is_migration_in(folder: CodeFolder, path: Path, own_folder: Path) -> bool:
    name = folder.name_of(path, own_folder)
    if folder.mount is None:
        return path.is_relative_to(own_folder) and is_migration(name)
    if folder.top == own_folder:
        return is_migration(name)
    # Either name may tell what a folder holds, as in `./migrations:/sql` and `./db:/migrations`.
    return any(is_migration(one / name) for one in (folder.top.name, PurePosixPath(folder.mount.target).name))
