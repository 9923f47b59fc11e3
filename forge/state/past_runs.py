"""Which services ran as jobs in the labs of a folder, kept per user because `down` deletes the state.

A Compose file does not tell a seed from a worker, and the data that a seed may drop outlives the lab.
"""

from __future__ import annotations

import hashlib
import json
import os
from collections.abc import Mapping
from contextlib import suppress
from pathlib import Path

from forge import atomic
from forge.state.lock import host_directory


def recall(root: Path) -> dict[str, bool]:
    """Return whether each service that has run in this folder was a job."""
    return _read(_file(root))[1]


def remember(root: Path, was_job: Mapping[str, bool]) -> None:
    """Add to what is known of a folder, and forget deleted folders. A failure only makes a sweep ask."""
    if not was_job:
        return
    file = _file(root)
    known = recall(root)
    for name, is_job in was_job.items():
        known[name] = is_job or known.get(name, False)  # `down` may have cut a job short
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
    except (OSError, ValueError, TypeError, KeyError):
        return "", {}
