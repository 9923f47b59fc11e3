"""On-disk process records, from which a new supervisor recovers after a crash.

<folder>/<id>/record.json holds the status, but never argv or the environment. It is written atomically, first
on creation and then after every change. A directory without a record is an aborted creation and is removed.
"""

import functools
import json
import os
import shutil
from collections.abc import Iterator
from dataclasses import replace
from pathlib import Path

from forge import atomic
from forge.embedded.process.kernel import members, procfs
from forge.embedded.process.spec import ProcessPhase, ProcessStatus, is_container, to_json
from praxis_frozen import Frozen

_FILE = "record.json"


class ProcessRecord(Frozen):
    """What the supervisor saves on disk about one process, to clean up after a crash.

    `root` is the directory of the process's emulated mounts, `scope` is the supervisor's id, and `boot` is
    the kernel's boot ID. `root` is empty if the record came from a supervisor with another id, as in a copied
    lab.
    """

    status: ProcessStatus
    root: str
    scope: str
    boot: str


def write(folder: Path, record: ProcessRecord) -> None:
    """Atomically replace a process's record. Raises OSError."""
    location = folder / record.status.id
    kept = {"root": record.root, "scope": record.scope, "boot": record.boot}
    text = json.dumps({"status": to_json(record.status), **kept})
    atomic.write(location / _FILE, text.encode(), sync=False)


def load(folder: Path) -> Iterator[ProcessRecord]:
    """Yield all readable records in ID order. A missing directory yields none."""
    try:
        names = sorted(os.listdir(folder))  # noqa: PTH208 - faster, and relays call this for each connection
    except FileNotFoundError:
        return
    for name in names:
        record = _parse(procfs.read(f"{folder}/{name}/{_FILE}"))
        if record is not None and record.status.id == name:
            yield record


def orphaned_status(status: ProcessStatus) -> ProcessStatus:
    """Return a recorded status as it stands after the process's supervisor has died.

    The PID and ports are cleared, and a running or starting process becomes BROKEN.
    """
    if status.phase not in (ProcessPhase.RUNNING, ProcessPhase.STARTING):
        return replace(status, pid=None, ticks=None, ports=())
    return replace(
        status,
        phase=ProcessPhase.BROKEN,
        pid=None,
        ticks=None,
        ports=(),
        detail="its supervisor exited unexpectedly",
    )


def recover(folder: Path, scope: str) -> list[ProcessRecord]:
    """Kill a dead supervisor's processes, and return its records, updated on disk to show that.

    Directories without a valid record are removed.

    Call this only at start-up, with exclusive use of the directory.
    """
    records = list(load(folder))
    # A copied lab folder has the records of the original's processes, under another scope. Those processes
    # may still be running, and must not be killed.
    own = [record for record in records if record.scope == scope]
    known = [procfs.ProcessIdentity(s.pid, s.ticks, r.boot) for r in own if (s := r.status).pid and s.ticks]
    for record in own:
        status = record.status
        if status.pid and status.ticks and record.boot == procfs.boot_id() and is_container(status.labels):
            members.kill(status.pid, status.ticks)
    procfs.kill_all(f"{scope}/", known)
    kept = {record.status.id for record in records}
    for location in folder.iterdir():
        if location.name not in kept:
            shutil.rmtree(location, ignore_errors=True)
    found = []
    for record in records:
        # The root in a copied or moved record lies in the lab's former folder, which another lab may now use.
        root = record.root if record.scope == scope else ""
        recovered = replace(record, status=orphaned_status(record.status), root=root, scope=scope)
        write(folder, recovered)
        found.append(recovered)
    return found


@functools.lru_cache(maxsize=1024)
def _parse(content: bytes) -> ProcessRecord | None:
    try:
        raw = json.loads(content)
        return ProcessRecord(ProcessStatus.parse(raw["status"]), raw["root"], raw["scope"], raw["boot"])
    except ValueError, KeyError, TypeError:
        return None
