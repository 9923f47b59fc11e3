"""Find what has changed since a job ran, and keep a run from repeating it, since a seed may drop tables."""

import os
from collections.abc import Collection, Iterator, Mapping
from dataclasses import replace
from pathlib import Path

from forge.app.restarts.service_code import LabCode, command_line
from forge.host.baselines import Run
from forge.host.file_lists import GitStatus, Scope, changed_at
from forge.plan.details import Mark
from forge.plan.readiness.lifetimes import has_succeeded
from forge.plan.resources import ImageResource
from forge.plan.restarts.command_files import command_files
from forge.plan.restarts.planning import JobRepeats
from forge.plan.restarts.source_files import has_code_suffix, is_written_by_programs
from forge.plan.values import Desired, Key, Observed, Phase
from forge.spec.lifetime import Lifetime
from forge.state.model import State


class Jobs:
    """The jobs of one lab, with the resources that a run wants and has found."""

    def __init__(
        self, code: LabCode, desired: Mapping[Key, Desired], observed: Mapping[Key, Observed], state: State
    ) -> None:
        self.code = code
        self.services = code.services
        self.desired = desired
        self.observed = observed
        self.state = state
        self.volumes = {key for key in observed if key.traits.is_storage}
        """The volumes that existed before the run."""
        self.finished = {key: run for key in desired if (run := self._last_run(key))}
        code.jobs.update(key.name for key in self.finished)

    def _last_run(self, key: Key) -> Run | None:
        record, live = self.state.resources.get(key), self.observed.get(key)
        if key.kind != "service" or record is None or record.resume or key.name not in self.services:
            return None
        lifetime = self.desired[key].lifetime
        if live is not None:
            is_done = has_succeeded(live) and not (live.mark is Mark.EXITED and record.has_listened)
            return Run(key.name, live.started_at or record.at, live.ended_at or 0.0) if is_done else None
        # `docker container prune` removes finished containers.
        if record.left_as is Phase.COMPLETED or (lifetime is Lifetime.JOB and record.ready):
            return Run(key.name, self.code.baselines.read(key.name).started_at or record.at, record.at)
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
            elif self._has_old_build(key, live) and not self._has_own_change(key):
                wanted[key] = without_image
        return wanted

    def _has_own_change(self, key: Key) -> bool:
        """Whether a job's settings have changed, or, if it lists no paths, a file that it names."""
        job = self.services[key.name]
        edits = () if self.code.is_declared(job) else self.edits(key)
        named = self.code.single_files(job)
        return self.has_new_settings(key) or any(path in named or self._names(key, path) for path in edits)

    def _has_old_build(self, key: Key, live: Observed) -> bool:
        for image in self.built_images(key):
            found = self.observed.get(Key("image", image.reference))
            if found is None or found.changed_inputs or found.id != live.image_id:
                return True
        return False

    def built_images(self, key: Key) -> Iterator[ImageResource]:
        """Yield a service's image if the lab builds it, and then the lab's images that it is built from."""
        for need in self.desired[key].needs:
            image = self.desired[need.key].resource if need.key in self.desired else None
            if isinstance(image, ImageResource) and image.build is not None:
                yield image
                yield from self.built_images(need.key)

    def has_data(self, name: str) -> bool:
        """Whether `down -v NAME` would delete data: that of a volume, a tmpfs or a running store."""
        service, live = self.services[name], self.observed.get(Key("service", name))
        written = {
            Key("volume", mount.name) for mount in service.volumes if mount.name and not mount.read_only
        }
        is_own = live is not None and bool(live.volumes or live.tmpfs or self.code.is_store(service))
        return is_own or bool(written & self.volumes)

    def listed_edits(self, key: Key) -> Iterator[Path]:
        """Yield the changed files for which a finished job's `restartOnChange` asks."""
        run = self.finished[key]
        for source in self.desired[key].sources:
            yield from self.code.listed_edits(run, source)
        for mount in self.desired[key].watched:
            yield from (edit.path for edit in self.code.baselines.below(run, Path(mount), Scope.MOUNT))

    def may_repeat(self, key: Key) -> bool:
        """Whether a job has `restartOnChange` paths, and those or its settings have changed."""
        return any(self.listed_edits(key)) or (bool(self.desired[key].sources) and self.has_new_settings(key))

    def has_new_settings(self, key: Key) -> bool:
        last = self.observed.get(key) or self.state.resources[key]
        return self.desired[key].fingerprint not in ("", last.fingerprint)

    def edits(self, key: Key) -> set[Path]:
        """Return the files that a finished job sees, and that have changed since it ran."""
        job = self.services[key.name]
        found = self.code.edits(job, self.finished[key], is_job=True)
        for path, is_new in self._changed_inputs(key):
            if self._names(key, path) or (not self.code.is_declared(job) and self._counts(key, path, is_new)):
                found.add(path)
        return found

    def _names(self, key: Key, built: Path) -> bool:
        """Whether a job's command names a file of its image. The build may have put it in any folder."""
        words = command_files(command_line(self.services[key.name]), Path("/"))
        is_named = any(word.name == built.name and not is_output for word, is_output in words.items())
        return is_named and any(self.built_images(key)) and self.code.may_be_input(built)

    def _counts(self, key: Key, built: Path, is_new: bool) -> bool:
        context = self.code.context(self.services[key.name]) or self.code.root
        _, status = self.code.baselines.listing(context, Scope.PROJECT).get(str(built), ("", None))
        if status is not GitStatus.TRACKED:
            is_ignored = status is None and os.path.lexists(built)
            if any(map(is_written_by_programs, Path(os.path.relpath(built, context)).parts)):
                return False
            if (is_new or is_ignored) and not has_code_suffix(built.name):
                return False
        return self.code.matters(built)

    def inputs(self, key: Key) -> dict[str, str]:
        """Return a hash of each file from which a service's image is built, by absolute path."""
        found: dict[str, str] = {}
        for recipe in (image.build for image in self.built_images(key) if image.build):
            for name, digest in recipe.inputs.items():
                found[os.path.normpath(f"{recipe.context}/{name}")] = digest
        return found

    def _changed_inputs(self, key: Key) -> Iterator[tuple[Path, bool]]:
        """Yield each file of the job's image that changed since the job ran, with whether it is new."""
        now, run = self.inputs(key), self.finished[key]
        baseline = self.code.baselines.read(key.name)
        before = baseline.built_from if now and baseline.started_at == run.started_at else {}
        for path in now.keys() | before.keys():
            if now.get(path) != before.get(path) and (before or changed_at(path) > run.started_at):
                yield Path(path), path not in before
