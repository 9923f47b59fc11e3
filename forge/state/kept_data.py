"""Record the volumes that `down` has kept, so that a later `down -v` knows that this folder made them.

A volume's name proves nothing, since two folders may hold labs of one name. Its label has the id of the lab
that created it, and this record has the ids of a folder's earlier labs. The record lies outside the state
directory: `git clean` must not lose it, and a copy of the folder must not inherit it.
"""

from __future__ import annotations

import hashlib
import os
from contextlib import suppress
from pathlib import Path

from pydantic import BaseModel, ValidationError

from forge import atomic
from forge.state.lock import host_directory


class KeptData(BaseModel, defer_build=True):
    """A record of the volumes, secrets and CAs that `down` left in place, for one state directory.

    A later `down -v` uses it to find that data, and to tell which of the volumes this folder's labs created.

    Attributes:
        root: The folder of forge.yaml.
        environment: The lab's name.
        names: The actual name of each kept volume, secret and CA, by its resource key.
        made_by: The id of the lab that created each kept volume, by the volume's actual name.
        own_ids: The ids in `made_by` that belong to labs of this state directory.
        compose_names: For each volume of the lab, the names under which Docker Compose would store its data.
    """

    root: str
    environment: str
    runtime: str
    names: dict[str, str]
    made_by: dict[str, str]
    own_ids: set[str]
    compose_names: dict[str, set[str]] = {}


def read(state_dir: Path) -> KeptData | None:
    """Return the record of the data that `down` has kept for a state directory.

    Return None if the record is missing or damaged. A `down -v` of a lab that is already down then deletes
    nothing.
    """
    return _read(_file(state_dir))


def of_other_folders(state_dir: Path) -> list[KeptData]:
    own = _file(state_dir)
    records = [_read(file) for file in own.parent.glob("*.json") if file != own]
    return [record for record in records if record is not None and Path(record.root).exists()]


def write(state_dir: Path, kept: KeptData) -> None:
    """Save the record of kept data, or delete it if it lists no volume.

    Errors are ignored. A failure only makes a later `down -v` spare the volumes, and `down` must work on a
    full disk.
    """
    file = _file(state_dir)
    with suppress(OSError):
        if kept.made_by:
            file.parent.mkdir(mode=0o700, parents=True, exist_ok=True)
            atomic.write(file, kept.model_dump_json().encode())
        else:
            file.unlink(missing_ok=True)


def _file(state_dir: Path) -> Path:
    digest = hashlib.sha256(os.fsencode(state_dir)).hexdigest()
    return host_directory() / "kept-data" / f"{digest[:16]}.json"


def _read(file: Path) -> KeptData | None:
    try:
        return KeptData.model_validate_json(file.read_bytes())
    except (OSError, ValidationError):
        return None
