"""Remember which services of a folder's labs ran as jobs, even after `down` has deleted the state.

The record is kept in the user's state directory. A Compose file does not distinguish a job that seeds a
database from a worker, and the data that such a job may drop outlives the lab.
"""

import hashlib
import json
import os
from collections.abc import Collection
from contextlib import suppress
from pathlib import Path

from forge import atomic
from forge.state.lock import host_directory


def recall(root: Path) -> set[str]:
    """Return the names of the services that have completed as jobs in earlier labs of the folder *root*."""
    _, was_job = _read(_file(root))
    return {name for name in was_job if was_job[name]}


def remember(root: Path, jobs: Collection[str]) -> None:
    """Record that *jobs* ran as jobs in this folder, and drop the records of deleted folders.

    A failure is ignored.
    """
    if not jobs:
        return
    file = _file(root)
    known = dict.fromkeys(sorted(recall(root).union(jobs)), True)
    content = {"root": str(root.resolve()), "wasJob": known}
    with suppress(OSError):
        file.parent.mkdir(mode=0o700, parents=True, exist_ok=True)
        atomic.write(file, json.dumps(content).encode(), sync=False)
        for other in file.parent.glob("*.json"):
            other_root, _ = _read(other)
            if not Path(other_root).exists():
                other.unlink()


def _file(root: Path) -> Path:
    digest = hashlib.sha256(os.fsencode(root.resolve())).hexdigest()
    return host_directory() / "past-runs" / f"{digest[:16]}.json"


def _read(file: Path) -> tuple[str, dict[str, bool]]:
    try:
        content = json.loads(file.read_bytes())
        return str(content["root"]), dict(content["wasJob"])
    except OSError, ValueError, TypeError, KeyError:
        return "", {}
