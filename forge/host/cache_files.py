"""Read and update the JSON objects in a lab's cache folder."""

import json
import threading
from collections.abc import Mapping
from pathlib import Path
from typing import Any

from forge import atomic
from forge.errors import OperationFailed

_updating = threading.Lock()


def read(file: Path) -> dict[str, Any]:
    """Return the JSON object in a cache file, or an empty dict if the file is missing or damaged."""
    try:
        return dict(json.loads(file.read_bytes()))
    except OSError, ValueError, TypeError:
        return {}


def update(file: Path, entries: Mapping[str, object]) -> None:
    """Add or replace entries in a cache file's JSON object. Raises OperationFailed FG0756."""
    with _updating:
        write(file, {**read(file), **entries})


def write(file: Path, entries: Mapping[str, object]) -> None:
    """Replace a cache file's JSON object. Raises OperationFailed FG0756."""
    try:
        file.parent.mkdir(mode=0o700, parents=True, exist_ok=True)
        atomic.write(file, json.dumps(entries).encode())
    except OSError as error:
        raise OperationFailed(
            "FG0756",
            f"cannot write {file}",
            why=error.strerror or str(error),
            hint="check free space and permissions, then run `praxis-forge up` again",
        ) from error
