"""Record what a run starts each service with, so that tests and later runs can find edits.

The records are optional. Without them, edits are detected from the files' timestamps.
"""

import threading
import time
from collections.abc import Collection, Iterator
from contextlib import contextmanager, suppress
from functools import cache
from pathlib import Path

from forge.app.journal import Journal
from forge.app.lab import LocatedLab
from forge.app.observed import ObservedState
from forge.app.resets import needed_by
from forge.app.restarts.applied_scripts import Applied, AppliedScripts, init_scripts
from forge.app.restarts.jobs import Jobs
from forge.app.restarts.service_code import (
    built_images,
    code_folders,
    listed_paths,
    named_files,
    needs_a_guess,
)
from forge.errors import ForgeError
from forge.host.baselines import Baseline, Baselines
from forge.host.file_lists import Scope, changed_at
from forge.plan.details import Mark
from forge.plan.restarts.source_files import is_numbered
from forge.plan.services.volumes import image_volume_key
from forge.plan.values import Change, Key, Observed, Phase, Verb
from forge.spec.lifetime import Lifetime
from forge.spec.services import Service

_CLOCK_TICK_S = 0.05
"""How far a file's time may lag behind the clock."""


class CodeRecorder:
    """Takes a baseline just before each service starts, and stores them all at the end of the run.

    Each folder is listed once. At the end, the files that changed before a later start are read again,
    because a job may have generated code, or the user may have saved a file.
    """

    def __init__(
        self, lab: LocatedLab, journal: Journal, live: ObservedState, jobs: Jobs, named: Collection[Key]
    ) -> None:
        self._lab = lab
        self._journal = journal
        self._live = live
        self._jobs = jobs
        self._named = named
        # The plan may have listed these folders long ago, so the recorder has a view of its own.
        self._baselines = Baselines(lab.state_dir, journal.state.key)
        self._applied = AppliedScripts(lab, journal.state.test_suffix)
        self._applied.confirm([key.name for key in jobs.finished])
        self._store = cache(self._baselines.store)
        self._lock = threading.Lock()
        self._began = time.time() - _CLOCK_TICK_S
        self._folders: dict[str, list[Path]] = {}
        self._started: dict[str, Baseline] = {}

    @contextmanager
    def around(self, change: Change) -> Iterator[None]:
        """Record the start of the service that the block starts, if the plan's *change* starts one."""
        key = change.key
        service = self._jobs.services.get(key.name) if key.kind == "service" else None
        if service is None or not _may_start(change, self._jobs.observed.get(key)):
            yield
            return
        began = time.time()
        baseline = Baseline()
        with self._lock, suppress(ForgeError):
            baseline = self._baseline(key, service)
        yield
        with suppress(ForgeError):
            live = self._inspect(key.name)
            if live is None or live.started_at is None or live.started_at < began - _CLOCK_TICK_S:
                return
            baseline.started_at = live.started_at
            with self._lock:
                self._started[key.name] = baseline
                self._note_scripts(service, live)
            baseline.volumes = self._filled_volumes(service, live)

    def _baseline(self, key: Key, service: Service) -> Baseline:
        root = self._lab.root
        baseline = Baseline(listings=self._listed(key))
        if not needs_a_guess(service, root):
            return baseline
        self._folders[key.name] = [folder.top for folder in code_folders(service, root)]
        baseline.listings |= {
            f"PROJECT {top}": self._store(top, Scope.PROJECT) for top in self._folders[key.name]
        }
        baseline.files = self._baselines.digests(named_files(service, root))
        if self._jobs.desired[key].lifetime is not Lifetime.SERVER:
            baseline.built_from = self._jobs.inputs(key)
            # With `--no-build`, the image lacks these edits.
            for image in built_images(self._jobs.desired[key], self._jobs.desired):
                context = image.build.context if image.build else ""
                for name in self._live.lab.images.changed_inputs(image):
                    baseline.built_from[f"{context}/{name}"] = "older"
        return baseline

    def _listed(self, key: Key) -> dict[str, str]:
        paths = listed_paths(self._jobs.desired[key])
        return {f"{scope.name} {path}": self._store(Path(path), scope) for path, scope in paths}

    def _note_scripts(self, service: Service, live: Observed) -> None:
        name, applied, desired = service.name, self._applied, self._jobs.desired[live.key]
        if self._jobs.volumes.isdisjoint(_volumes_of(service, live)):
            applied.forget(name)
        if scripts := init_scripts(self._lab, service, next(built_images(desired, self._jobs.desired), None)):
            applied.by_service.setdefault(name, Applied(stores=[name], files=applied.digests(scripts)))
            return
        earlier = applied.by_service.pop(name, Applied())
        if desired.lifetime is Lifetime.SERVER or service.restart_on_change == ():
            return
        migrations = [one for one in self._jobs.migrations(live.key, self._baselines) if is_numbered(one)]
        if not needs_a_guess(service, self._lab.root):
            listed = [Path(path).resolve() for path, _ in listed_paths(desired)]
            migrations = [one for one in migrations if any(map(one.resolve().is_relative_to, listed))]
        tried = applied.digests(migrations)
        has_old_data = earlier.stores or live.key in self._jobs.observed or live.key in self._jobs.finished
        files = earlier.files if has_old_data else {}
        if live.key in self._named or not earlier.stores:
            # Whoever runs the job again has seen to an edited migration, as by rolling it back. One that is
            # gone stays in the schema, unless it was only renamed.
            added = {tried[one] for one in tried.keys() - files.keys()}
            files = {one: files[one] for one in applied.gone(files) if files[one] not in added}
        if tried or files:
            stores = filter(self._has_volumes, {name} | needed_by([name], self._jobs.services.values()))
            applied.by_service[name] = Applied(stores=sorted(stores), files=files, tried=tried)

    def _inspect(self, name: str) -> Observed | None:
        record = self._journal.state.resources.get(Key("service", name))
        return self._live.host.inspect_service(record.key, record.name) if record else None

    def _has_volumes(self, name: str) -> bool:
        live = self._inspect(name)
        return live is not None and bool(_volumes_of(self._jobs.services[name], live))

    def _filled_volumes(self, service: Service, live: Observed) -> dict[str, tuple[str, str]]:
        """Return what a server's own image has put into each of its anonymous volumes."""
        filled = self._baselines.read(service.name).volumes
        desired = self._jobs.desired[live.key]
        if desired.lifetime is Lifetime.JOB or not any(built_images(desired, self._jobs.desired)):
            return {}
        for target in live.volumes.keys() - {mount.target for mount in service.volumes}:
            if image_volume_key(service.name, target) not in self._jobs.volumes:
                digest = self._live.lab.images.digest_below(live.image_id, target, self._live.owner)
                filled[target] = live.image_id, digest
        return filled

    def close(self) -> None:
        """Store the baselines of the services that have started."""
        with suppress(ForgeError):
            self._read_later_changes()
            self._list_running()
            for name, baseline in self._started.items():
                if baseline != Baseline(started_at=baseline.started_at):
                    self._baselines.update(name, baseline)
            if self._started:
                self._baselines.prune()
            for name, one in tuple(self._applied.by_service.items()):
                live = self._inspect(name) if one.tried else None
                if live is not None and live.phase is Phase.COMPLETED:
                    self._applied.confirm([name])
            self._applied.save()

    def _read_later_changes(self) -> None:
        @cache
        def changed_in(top: Path) -> dict[str, float]:
            times = ((path, changed_at(path)) for path in self._baselines.listing(top, Scope.PROJECT))
            return {path: at for path, at in times if at > self._began}

        for name, baseline in self._started.items():
            for top in self._folders.get(name, ()):
                paths = [Path(path) for path, at in changed_in(top).items() if at <= baseline.started_at]
                baseline.files |= self._baselines.digests(paths)

    def _list_running(self) -> None:
        """List the paths that forge.yaml has begun to watch since a start, so that a deletion there shows."""
        for key, live in self._jobs.observed.items():
            desired = self._jobs.desired.get(key)
            if desired is None or not (desired.sources or desired.watched) or key.name in self._started:
                continue
            baseline = self._baselines.read(key.name)
            known = {name.partition(" ")[2] for name in baseline.listings}
            if live.started_at is not None and not known.issuperset((*desired.sources, *desired.watched)):
                baseline.listings = self._listed(key) | baseline.listings
                self._started[key.name] = baseline


def _volumes_of(service: Service, live: Observed) -> set[Key]:
    """Return the named and anonymous volumes that a service can write to."""
    named = {Key("volume", mount.name) for mount in service.volumes if mount.name and not mount.read_only}
    anonymous = live.volumes.keys() - {mount.target for mount in service.volumes}
    return named | {image_volume_key(service.name, target) for target in anonymous}


def _may_start(change: Change, observed: Observed | None) -> bool:
    if change.verb is Verb.START:
        return observed is None or not (observed.phase is Phase.RUNNING or observed.mark is Mark.PAUSED)
    return change.verb in (Verb.CREATE, Verb.REPLACE, Verb.UPDATE)
