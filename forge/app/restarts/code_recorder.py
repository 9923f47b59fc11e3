"""Record the files with which a run starts each process, so that a test or a sweep can find later edits."""

import threading
import time
from collections.abc import Iterator, Mapping
from contextlib import contextmanager, suppress
from pathlib import Path
from typing import TYPE_CHECKING

from forge.app.journal import Journal
from forge.app.lab import LocatedLab
from forge.app.restarts.service_code import folder_of, named_inputs, needs_a_guess
from forge.errors import ForgeError
from forge.plan.interfaces.host import Host
from forge.plan.values import PAUSED, Change, Key, Observed, Phase, Verb
from forge.spec.lifetime import Lifetime
from forge.spec.model import EnvironmentSpec
from forge.threads import IMPORT_LOCK

if TYPE_CHECKING:
    from forge.host.code_snapshots import Snapshot


class CodeRecorder:
    """Takes a snapshot of its code just before a service without an image starts, or of a job's migrations.

    The snapshot is not taken once for the whole run, because a job may generate code for a later service.
    """

    def __init__(
        self,
        lab: LocatedLab,
        journal: Journal,
        host: Host,
        spec: EnvironmentSpec,
        observed: Mapping[Key, Observed],
    ) -> None:
        self._lab = lab
        self._journal = journal
        self._host = host
        self._services = {service.name: service for service in spec.services}
        self._lifetimes = spec.lifetimes
        self._observed = observed
        self._lock = threading.Lock()
        self._latest: dict[Path, tuple[float, Snapshot | None]] = {}
        """By a service's folder, the time at which the latest snapshot was finished, and that snapshot."""

    @contextmanager
    def around(self, change: Change) -> Iterator[None]:
        """Record the files of the process that the block starts, if the plan's *change* starts one.

        The record is optional. Without it, edits are detected from the files' timestamps.
        """
        service = self._services.get(change.key.name) if change.key.kind == "service" else None
        may_start = _may_start(change, self._observed.get(change.key))
        root = self._lab.root
        may_migrate = (
            service is not None and service.volumes and self._lifetimes[service.name] is Lifetime.JOB
        )
        if service is None or not may_start or not (may_migrate or needs_a_guess(service, root)):
            yield
            return
        with IMPORT_LOCK:
            from forge.app.restarts.migrations import mounted_migrations
            from forge.host.code_snapshots import Snapshot, digests_of, save_snapshot

        began = time.time()
        files = mounted_migrations(service, root) if may_migrate else named_inputs(service, root)
        project = None if may_migrate else self._snapshot(folder_of(service, root))
        named = digests_of(files, self._journal.state.key)
        snapshot = Snapshot(checkouts=project.checkouts if project else {}, named=named)
        yield
        record = self._journal.state.resources.get(change.key)
        if record is None or not (snapshot.checkouts or named):
            return
        with suppress(ForgeError):
            live = self._host.inspect_service(change.key, record.name)
            if live is not None and live.started_at is not None and live.started_at >= began:
                save_snapshot(self._lab.state_dir, service.name, live.started_at, snapshot)

    def _snapshot(self, folder: Path) -> Snapshot | None:
        """Return a snapshot of the project around a folder, or None if git fails."""
        with IMPORT_LOCK:
            from forge.host.code_snapshots import CodeFolders, take_snapshot

        asked_at = time.monotonic()
        with self._lock:
            finished_at, snapshot = self._latest.get(folder, (0.0, None))
            # Services that start together share the snapshot for which they have waited.
            if finished_at < asked_at:
                snapshot = None
                with suppress(ForgeError):
                    code = CodeFolders.around(folder, self._lab.root)
                    snapshot = take_snapshot(code, self._journal.state.key)
                self._latest[folder] = time.monotonic(), snapshot
            return snapshot


def _may_start(change: Change, observed: Observed | None) -> bool:
    if change.verb is Verb.START:
        return observed is None or not (observed.phase is Phase.RUNNING or observed.detail == PAUSED)
    return change.verb in (Verb.CREATE, Verb.REPLACE, Verb.UPDATE)
