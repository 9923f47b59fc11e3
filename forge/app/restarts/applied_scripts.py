"""Remember which migrations and init scripts a lab has run, for as long as any of its data lasts.

Running a job again neither applies an edited migration nor undoes a deleted one, and a database runs
`docker-entrypoint-initdb.d` only while it is empty. Files cannot show what a database holds. So the lab has
one record, which only an empty lab or `--accept-migrations` changes.
"""

import hashlib
import os
import re
from collections.abc import Collection, Iterator, Mapping
from contextlib import suppress
from functools import cache, cached_property
from pathlib import Path

from pydantic import BaseModel, ValidationError

from forge.app.restarts.jobs import Jobs
from forge.app.restarts.service_code import INIT_SCRIPTS
from forge.app.state_cleanup import APPLIED_SCRIPTS
from forge.app.stores import database_files
from forge.host import cache_files, git_files
from forge.host.file_lists import Scope, changed_at
from forge.plan.readiness.lifetimes import has_succeeded
from forge.plan.restarts.source_files import is_migration, migration_folders, series_folder
from forge.plan.values import Key, Observed, Phase
from forge.spec.services import Service
from forge.state import kept_data

_COPIES_INIT_SCRIPTS = re.compile(rf"^\s*(?:COPY|ADD)\s+(.+)\s+{INIT_SCRIPTS}", re.IGNORECASE | re.MULTILINE)
_NOT_SCRIPTS = ("Dockerfile", "Containerfile", ".")


class _Entry(BaseModel, defer_build=True):
    """A part of the stored record: the lab's own under "", or an unfinished start under its service.

    Attributes:
        stores: The services that have started on this data, and so run no further init script.
        files, tried: The digest of each script that has run, or is being tried, by its path from the lab.
        tried_at: When that start was asked for. It counts only if the service has started since.
        seen: By service, the scripts that were there at its last start, or that the user has accepted since.
    """

    stores: list[str] = []
    files: dict[str, str] = {}
    tried: dict[str, str] = {}
    tried_at: float = 0.0
    seen: dict[str, list[str]] = {}


class AppliedScripts:
    """A lab's record. A lab that has only the tests' own volumes has another, by its `test_suffix`."""

    def __init__(self, jobs: Jobs) -> None:
        self._jobs = jobs
        self._code = jobs.code
        self._file = jobs.code.lab.state_dir / APPLIED_SCRIPTS
        self._stored = cache_files.read(self._file)
        suffix = jobs.state.test_suffix
        shares_data = not suffix or self.databases or jobs.code.lab.load().protected_volumes
        self._part = "" if shares_data else str(suffix)
        self.files: dict[str, str] = {}
        self.started: set[str] = set()
        self.tried: dict[str, _Entry] = {}
        self._below = cache(self._migrations_below)
        self.migrations = cache(self._migrations_of)
        self._seen: dict[str, list[str]] = {}
        if self._part not in self._stored or not self._has_data():
            return
        with suppress(ValidationError, AttributeError):
            for name, stored in self._stored[self._part].items():
                entry = _Entry.model_validate(stored)
                self.files |= {path: digest for path, digest in entry.files.items() if digest}
                self.started.update(entry.stores)
                self.tried[name] = _Entry(tried=entry.tried, tried_at=entry.tried_at)
                self._seen |= entry.seen
        self._seen = dict.fromkeys(self.started, sorted(self.files)) | self._seen
        self.settle(jobs.observed)

    @cached_property
    def databases(self) -> list[str]:
        """The user's files and folders that hold a database. They outlast `down -v`."""
        return sorted(map(self._code.name, database_files(self._code.spec, self._code.root)))

    def _has_data(self) -> bool:
        jobs, lab, state = self._jobs, self._code.lab, self._jobs.state
        if jobs.volumes or any(key.kind == "service" or key.traits.is_storage for key in state.resources):
            return True
        # This run has not looked for the kept volumes that it does not need.
        kept = {
            Key("volume", one.name) for data in kept_data.own(lab.state_dir) for one in data.volumes.values()
        }
        return bool(kept - jobs.desired.keys() or self.databases)

    def settle(self, observed: Mapping[Key, Observed]) -> None:
        """Record what the starts that have succeeded were tried with. A failed migration may be corrected."""
        for name in list(self.tried):
            key = Key("service", name)
            live = observed.get(key)
            if live is None and key in self._jobs.state.resources and key not in self._jobs.finished:
                continue
            if live and (live.phase is Phase.STARTING or (live.is_active and name in self._code.jobs)):
                continue
            attempt = self.tried.pop(name)
            if live and (live.started_at or 0.0) < attempt.tried_at:
                continue
            if live is None or has_succeeded(live) or live.phase not in (Phase.FAILED, Phase.BROKEN):
                self.files = attempt.tried | self.files

    def _migrations_of(self, name: str) -> set[str]:
        """Return the migrations that a service sees, also in its image's build context."""
        code, service = self._code, self._code.services[name]
        mounts = code.mounts(service)
        found = set()
        tops = {*code.folders(service), *filter(os.path.isfile, mounts), code.context(service)}
        for top in filter(None, tops):
            found |= self._below(top, mounts.get(top, ""))
        return found - self._all_init_scripts if found else found

    def _migrations_below(self, top: Path, mounted_at: str) -> set[str]:
        code = self._code
        declared = tuple(f"{(code.root / folder).resolve()}/" for folder in code.spec.migrations)
        found = set()
        for path in code.baselines.listing(top, Scope.PROJECT):
            name = code.name(path)
            # Either name may tell what a folder holds, as in `./migrations:/sql` and `./db:/migrations`.
            target = mounted_at and mounted_at + path.removeprefix(str(top))
            is_numbered = (is_migration(name) or is_migration(target)) and series_folder(name, target)
            counts = f"{path}/".startswith(declared) if declared else is_numbered
            if counts and not code.is_ignored(Path(path)):
                found.add(name)
        return found

    @cached_property
    def _all_init_scripts(self) -> set[str]:
        return {name for service in self._code.spec.services for name in self.init_scripts(service)}

    def _listed_by(self, service: Service) -> set[str]:
        """Return the migrations whose own folder is under a service's `restartOnChange`, unlike a parent."""
        listed = self._names(service.restart_on_change or ()) - {"."}
        seen = self.migrations(service.name) if listed else ()
        folders = listed & self._names(self._code.spec.migrations).union(*map(migration_folders, seen))
        return {name for name in seen if any(map(Path(name).is_relative_to, folders))}

    @cached_property
    def _all_listed(self) -> set[str]:
        return {name for one in self._code.spec.services if one.auto_start for name in self._listed_by(one)}

    def _names(self, paths: Collection[str]) -> set[str]:
        return {self._code.name((self._code.root / path).resolve()) for path in paths}

    def applied_by(self, service: Service) -> set[str]:
        """Return the migrations that a service's start may apply: those that it lists, or that none does."""
        return self._listed_by(service) | (self.migrations(service.name) - self._all_listed)

    def init_scripts(self, service: Service) -> set[str]:
        """Return what a mount, the build or forge.yaml puts in a service's `docker-entrypoint-initdb.d`."""
        code = self._code
        mounts = [one for one in service.volumes if one.target.startswith(INIT_SCRIPTS)]
        tops = [(code.root / one.source).resolve() for one in mounts if one.source]
        for image in code.spec.images:
            if image.name == service.image and image.build is not None:
                file = code.root / image.build.file if image.build.file else None
                tops += _copied_scripts((code.root / image.build.context).resolve(), file)
        paths = [Path(path) for top in tops for path in code.baselines.listing(top, Scope.SOURCES)]
        scripts = [one for one in paths if not one.name.startswith(_NOT_SCRIPTS) and not code.is_ignored(one)]
        return {*map(code.name, scripts), *_inline_scripts(service)}

    def digests(self, scripts: Collection[str]) -> dict[str, str]:
        """Return the present digest of each script. It is "" for one that is gone."""
        inline: dict[str, str] = {}
        for service in self._code.spec.services:
            inline |= _inline_scripts(service)
        found = dict.fromkeys(scripts, "")
        for name in scripts:
            path = self._code.root / name
            if name in inline:  # it may hold a password, which a fast hash would let anyone guess
                found[name] = hashlib.scrypt(
                    inline[name].encode(), salt=name.encode(), n=2**14, r=8, p=1
                ).hex()
            elif not name.startswith("/") and os.path.isfile(path):  # noqa: PTH113 - may be unreadable
                found[name] = git_files.blob_id(path) or f"{path.stat().st_size} bytes"
        return found

    def note_attempt(self, service: Service, at: float, unbuilt: Collection[str] = ()) -> None:
        """Save the new migrations that a start may try, so that a kill loses none. Raises FG0756."""
        attempt = _Entry(
            tried=self.digests(self.applied_by(service).difference(unbuilt, self.files)), tried_at=at
        )
        if attempt.tried:
            self.save({service.name: attempt})
        self.tried[service.name] = attempt

    def note_start(self, service: Service, migrations: Collection[str], init: Mapping[str, str]) -> None:
        """Note a start that saw these scripts. An init script that fails does not run again either."""
        self._seen[service.name] = sorted({*migrations, *init})
        if service.name not in self.started:
            self.files = {**init, **self.files}
        self.started.add(service.name)

    def adopt_running(self) -> None:
        """Record the older scripts of the services whose start the record lacks, as if it had seen them."""
        for key, live in self._jobs.observed.items():
            service = self._jobs.services.get(key.name) if key.kind == "service" else None
            if service and key.name not in self.started and (live.is_active or has_succeeded(live)):
                scripts = self.applied_by(service) | self.init_scripts(service)
                older = [
                    one for one in scripts if changed_at(self._code.root / one) < (live.started_at or 0.0)
                ]
                self.note_start(service, (), self.digests([*older, *_inline_scripts(service)]))

    def changed(self) -> dict[str, str]:
        """Return the present digests of the recorded scripts that have changed or gone."""
        code = self._code
        folders = self._names(code.spec.migrations)
        changed = {}
        for name, digest in self.digests(self.files).items():
            if digest == self.files[name] or code.is_ignored(code.root / name):
                continue
            # `spec.migrations` may have been set since the file was recorded.
            is_outside = folders and not any(map(Path(name).is_relative_to, folders))
            if not (is_outside and digest and name not in self._all_init_scripts):
                changed[name] = digest
        return changed

    def unrecorded(self, scripts: Collection[str]) -> set[str]:
        return set(scripts).difference(self.files, *(one.tried for one in self.tried.values()))

    def missed_by(self, service: Service) -> set[str]:
        """Return the migrations that came after a service's last start, and that it may have to apply."""
        # A server that reloads itself may also migrate, whichever code generator lists the folder.
        is_reloader = service.restart_on_change == () and service.name not in self._code.jobs
        migrations = self.migrations(service.name) if is_reloader else self.applied_by(service)
        unseen = migrations.difference(self._seen.get(service.name, self.files))
        key = Key("service", service.name)
        run = self._jobs.finished.get(key) or self._jobs.observed.get(key)
        started_at = (run and run.started_at) or 0.0
        # A killed command has not saved what its starts have seen.
        return self.unrecorded(unseen) | {
            one for one in unseen if changed_at(self._code.root / one) >= started_at
        }

    def record_for_tests(self) -> None:
        """Record the project's migrations if only the test command can apply them to the lab's stores."""
        services = [one for one in self._code.spec.services if one.auto_start or one.name in self.started]
        if any(map(self._code.is_store, services)) and not any(self.migrations(one.name) for one in services):
            found = self._below(git_files.repository_of(self._code.root) or self._code.root, "")
            self.files |= self.digests(self.unrecorded(found - self._all_init_scripts))
            self.save()

    def accept(self, edited: Collection[str], applied: Collection[str]) -> None:
        """Record the scripts as they are now, and forget those that are gone. The *applied* count as run."""
        files = self.files | self.digests({*edited, *applied})
        self.files = {name: digest for name, digest in files.items() if digest}
        self._seen = {service: sorted({*seen, *applied}) for service, seen in self._seen.items()}

    def save(self, attempts: Mapping[str, _Entry] = {}) -> None:
        """Write the record to disk if it has changed. Raises OperationFailed FG0756."""
        entries = {name: one for name, one in {**self.tried, **attempts}.items() if one.tried}
        entries[""] = _Entry(stores=sorted(self.started), files=self.files, seen=self._seen)
        own = {name: entry.model_dump() for name, entry in entries.items()}
        if own != self._stored.get(self._part) and (self.started or self._stored or attempts):
            stored = {"": self._stored.get("", {}), self._part: own}
            cache_files.write(self._file, stored)
            self._stored = stored


def _inline_scripts(service: Service) -> dict[str, str]:
    files = [file for file in service.files or () if file.target.startswith(INIT_SCRIPTS)]
    return {f"{file.target} of {service.name}": file.content for file in files}


def _copied_scripts(context: Path, build_file: Path | None) -> Iterator[Path]:
    for name in [build_file] if build_file else ["Containerfile", "Dockerfile"]:
        with suppress(OSError, ValueError, NotImplementedError):
            for sources in _COPIES_INIT_SCRIPTS.findall((context / name).read_text(encoding="utf-8")):
                for source in (word.strip("/") for word in sources.split()):
                    yield from [context] if source == "." else context.glob(source)
