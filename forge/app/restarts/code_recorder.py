"""Record what a run starts each service with, so that tests and later runs can find edits.

The baselines are optional. Without them, edits are detected from the files' timestamps.
"""

import os
import threading
import time
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from functools import cache
from pathlib import Path

from forge.app.journal import Journal
from forge.app.observed import ObservedState
from forge.app.restarts.applied_scripts import AppliedScripts
from forge.app.restarts.jobs import Jobs
from forge.app.restarts.service_code import LabCode
from forge.errors import ForgeError
from forge.host.baselines import Baseline
from forge.host.file_lists import GitStatus, Scope, changed_at, list_files
from forge.plan.details import Mark
from forge.plan.services.volumes import image_volume_key
from forge.plan.values import Change, Key, Observed, Phase, Verb
from forge.spec.lifetime import Lifetime
from forge.spec.services import Service

_CLOCK_TICK_S = 0.05
"""How far a file's time may lag behind the clock."""
_OLDER = "older"


class CodeRecorder:
    """Takes a baseline just before each service starts, and stores them all at the end of the run.

    Each folder is listed once. At the end, the files that changed before a later start are read again,
    because a job may have generated code, or the user may have saved a file. So are a store's files, since
    some stores rewrite their settings as they start.
    """

    def __init__(self, journal: Journal, live: ObservedState, planned: Jobs) -> None:
        self._journal = journal
        self._live = live
        # The plan may have listed the folders long ago, so the recorder has a view of its own.
        self._code = LabCode(planned.code.lab, planned.code.spec, journal.state.key)
        self._jobs = Jobs(self._code, planned.desired, planned.observed, planned.state)
        self._baselines = self._code.baselines
        self._applied = AppliedScripts(self._jobs)
        self._store = cache(self._baselines.store)
        self._lock = threading.Lock()
        self._began = time.time()
        self._started: dict[str, Baseline] = {}

    @contextmanager
    def around(self, change: Change) -> Iterator[None]:
        """Record the start of the service that the block starts, if the plan's *change* starts one."""
        key = change.key
        service = self._jobs.services.get(key.name) if key.kind == "service" else None
        if service is None or not _may_start(change, self._jobs.observed.get(key)):
            yield
            return
        began = time.time() - _CLOCK_TICK_S
        baseline = Baseline()
        with self._lock:
            with suppress(ForgeError):
                baseline = self._baseline(key, service)
            # With `--no-build`, the image lacks the latest edits.
            unbuilt = {self._code.name(path) for path, one in baseline.built_from.items() if one == _OLDER}
            init = self._applied.digests(self._applied.init_scripts(service))
            self._applied.note_attempt(service, began, unbuilt)
        live = None
        try:
            yield
        finally:
            with suppress(ForgeError):
                live = self._inspect(key.name)
                if live is None:
                    with self._lock:
                        self._applied.tried.pop(key.name, None)
        if live is not None and live.started_at is not None and live.started_at >= began:
            baseline.started_at = live.started_at
            with self._lock:
                self._started[key.name] = baseline
                self._applied.note_start(service, self._applied.migrations(key.name) - unbuilt, init)
            with suppress(ForgeError):
                baseline.volumes = self._filled_volumes(service, live)

    def _baseline(self, key: Key, service: Service) -> Baseline:
        baseline = Baseline(listings=self._listed(key))
        baseline.files = self._baselines.digests(self._code.single_files(service))
        if not self._code.is_declared(service):
            for top in self._code.folders(service):
                baseline.listings[f"PROJECT {top}"] = self._store(top, Scope.PROJECT)
        if self._jobs.desired[key].lifetime is not Lifetime.SERVER:
            baseline.built_from = self._jobs.inputs(key)
            for image in self._jobs.built_images(key):
                context = image.build.context if image.build else ""
                for name in self._live.lab.images.changed_inputs(image):
                    baseline.built_from[f"{context}/{name}"] = _OLDER
        return baseline

    def _listed(self, key: Key) -> dict[str, str]:
        desired = self._jobs.desired[key]
        scopes = dict.fromkeys(desired.sources, Scope.SOURCES) | dict.fromkeys(desired.watched, Scope.MOUNT)
        return {f"{scope.name} {path}": self._store(Path(path), scope) for path, scope in scopes.items()}

    def _inspect(self, name: str) -> Observed | None:
        record = self._journal.state.resources.get(Key("service", name))
        return self._live.host.inspect_service(record.key, record.name) if record else None

    def _filled_volumes(self, service: Service, live: Observed) -> dict[str, tuple[str, str]]:
        """Return what a server's own image has put into each of its anonymous volumes."""
        filled = self._baselines.read(service.name).volumes
        desired = self._jobs.desired[live.key]
        if desired.lifetime is Lifetime.JOB or not any(self._jobs.built_images(live.key)):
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
        with suppress(ForgeError):
            tried = [self._inspect(name) for name in self._applied.tried]
            self._applied.settle({live.key: live for live in tried if live})
            self._applied.save()

    def _read_later_changes(self) -> None:
        @cache
        def changed_in(top: Path, scope: Scope) -> dict[str, GitStatus]:
            listing = list_files(top, scope, self._code.lab.state_dir)
            return {
                path: listing[path][1] for path in listing if changed_at(path) > self._began - _CLOCK_TICK_S
            }

        for name, baseline in self._started.items():
            changed = {path: GitStatus.UNTRACKED for path in baseline.files if changed_at(path) > self._began}
            for scope, _, top in (one.partition(" ") for one in baseline.listings):
                changed |= changed_in(Path(top), Scope[scope]) if scope != Scope.MOUNT.name else {}
            is_store = self._code.is_store(self._jobs.services[name])
            for path, status in changed.items():
                is_ignored = status is GitStatus.IGNORED and changed_at(path) > self._began
                if is_ignored:
                    baseline.generated.append(str(Path(path).resolve()))
                is_built = path in baseline.files and os.path.isfile(path) and self._code.is_built(Path(path))  # noqa: PTH113
                if is_store or is_built or changed_at(path) <= baseline.started_at:
                    baseline.files |= self._baselines.digests([Path(path)])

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


def _may_start(change: Change, observed: Observed | None) -> bool:
    if change.verb is Verb.START:
        return observed is None or not (observed.phase is Phase.RUNNING or observed.mark is Mark.PAUSED)
    return change.verb in (Verb.CREATE, Verb.REPLACE, Verb.UPDATE)
