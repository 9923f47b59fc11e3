"""Remember which numbered migrations and init scripts each database has run, for as long as its data lasts.

Running a job again cannot undo a migration that has gone, and a database runs `docker-entrypoint-initdb.d`
only while it is empty. So unlike a baseline, this record outlives a restart, and a `down` that keeps data.
"""

import os
import re
from collections.abc import Collection, Iterator, Mapping
from contextlib import suppress
from pathlib import Path, PurePosixPath

from pydantic import BaseModel, ValidationError

from forge.app.lab import LocatedLab
from forge.app.restarts.jobs import Jobs
from forge.app.restarts.service_code import INIT_SCRIPTS, needs_a_guess
from forge.app.state_cleanup import APPLIED_SCRIPTS
from forge.host import cache_files, git_files
from forge.host.file_lists import Scope, list_files
from forge.plan.resources import ImageResource
from forge.plan.restarts.source_files import may_be_code
from forge.plan.values import Key
from forge.spec.services import Service

_COPIES_INIT_SCRIPTS = re.compile(rf"^\s*(?:COPY|ADD)\s+(.+)\s+{INIT_SCRIPTS}", re.IGNORECASE | re.MULTILINE)


class Applied(BaseModel, defer_build=True):
    """The scripts that one service has run.

    Attributes:
        stores: The services whose volumes hold the result.
        files: The digest of each script, by its path from the lab's folder.
        tried: Likewise for a job's last run, until that is known to have succeeded.
    """

    stores: list[str] = []
    files: dict[str, str] = {}
    tried: dict[str, str] = {}


class AppliedScripts:
    """The records of a lab's services. A lab on the tests' own volumes has others, by its *test_suffix*."""

    def __init__(self, lab: LocatedLab, test_suffix: str | None) -> None:
        self._lab = lab
        self._file = lab.state_dir / APPLIED_SCRIPTS
        self._part = test_suffix or ""
        self.by_service: dict[str, Applied] = {}
        with suppress(ValidationError, AttributeError):
            stored = cache_files.read(self._file).get(self._part, {})
            self.by_service = {name: Applied.model_validate(one) for name, one in stored.items()}
        self._saved = dict(self.by_service)

    def digests(self, paths: Collection[Path]) -> dict[str, str]:
        return {os.path.relpath(path, self._lab.root): git_files.blob_id(path) for path in paths}

    def confirm(self, jobs: Collection[str]) -> None:
        """Note that the last runs of these jobs have succeeded. A migration that has failed may be edited."""
        for name in self.by_service.keys() & jobs:
            one = self.by_service[name]
            self.by_service[name] = Applied(stores=one.stores, files=one.tried | one.files)

    def forget(self, store: str) -> None:
        """Drop the records about a service that starts on empty volumes."""
        self.by_service = {name: one for name, one in self.by_service.items() if store not in one.stores}

    def differing(self, service: str, added: Collection[Path] = ()) -> list[str]:
        """Return the scripts that have changed since they ran, and those of *added* that never ran."""
        if service not in self.by_service:
            return []
        before = self.by_service[service].files
        now = self.digests([*(self._lab.root / name for name in before), *added])
        return sorted(name for name, digest in now.items() if digest != before.get(name))

    def gone(self, scripts: Collection[str]) -> set[str]:
        return {name for name in scripts if not os.path.lexists(self._lab.root / name)}

    def needing_reset(self, jobs: Jobs, key: Key, init: Collection[Path] = ()) -> tuple[list[str], set[str]]:
        """Return a service's scripts that only a reset can apply or undo, and the services to reset.

        "" stands for a service that is unknown. *init* has the service's present init scripts.
        """
        files = self.differing(key.name, init)
        # A list under `restartOnChange` says that a new run applies an edit. No run undoes a deleted file.
        if files and not init and not needs_a_guess(jobs.services[key.name], self._lab.root):
            files = sorted(self.gone(files))
        if not files:
            return [], set()
        stores = jobs.services.keys() & self.by_service[key.name].stores
        mounted = {
            name: {mount.name for mount in one.volumes} - {None} for name, one in jobs.services.items()
        }
        volumes = set[str | None]().union(*(mounted[store] for store in stores))
        # An anonymous volume's key begins with its service's name.
        existing = {volume.name.partition("/")[0] for volume in jobs.volumes}
        has_old_data = existing & (volumes | stores) if stores else key in jobs.finished
        if not has_old_data:
            return [], set()
        return files, stores | {name for name in mounted if mounted[name] & volumes} or {""}

    def save(self) -> None:
        """Write the records to disk if they have changed. Raises OperationFailed FG0756."""
        if self.by_service != self._saved:
            ordinary: Mapping[str, object] = cache_files.read(self._file).get("", {})
            own = {name: one.model_dump() for name, one in self.by_service.items()}
            cache_files.write(self._file, {"": ordinary, self._part: own})


def init_scripts(lab: LocatedLab, service: Service, image: ImageResource | None) -> list[Path]:
    """Return the scripts that a mount or the build puts in a service's `docker-entrypoint-initdb.d`."""
    tops = [
        lab.root / one.source for one in service.volumes if one.source and one.target.startswith(INIT_SCRIPTS)
    ]
    if image is not None and image.build is not None:
        tops += _copied_scripts(Path(image.build.context), image.build.file)
    scripts: list[Path] = []
    for top in tops:
        scripts += map(Path, list_files(top, Scope.SOURCES, lab.state_dir))
    return [path for path in scripts if path.suffix == ".sql" or may_be_code(PurePosixPath(path.name))]


def _copied_scripts(context: Path, build_file: str | None) -> Iterator[Path]:
    for name in [build_file] if build_file else ["Containerfile", "Dockerfile"]:
        with suppress(OSError, ValueError, NotImplementedError):
            for sources in _COPIES_INIT_SCRIPTS.findall((context / name).read_text(encoding="utf-8")):
                for source in sources.split():
                    yield from context.glob(source.strip("/"))
