"""Record a folder's volumes and their generated secrets, for the `up` and the `down -v` after a `down`.

A volume's name proves nothing, since two folders may hold labs of one name. Its label has the id of the lab
that created it, and this record has the ids of a folder's earlier labs. The record lies outside the state
directory: `git clean` must not lose it, and a copy of the folder must not inherit it.
"""

import hashlib
import os
from collections.abc import Collection
from contextlib import suppress
from pathlib import Path

from pydantic import BaseModel, ValidationError

from forge import atomic
from forge.plan.runtimes import traits_of
from forge.plan.values import Observed
from forge.state.lock import host_directory

USERS_VALUE = ""
"""What `KeptData.secrets` has in place of the digest of a value that the user wrote, which may be weak."""


class KeptData(BaseModel, defer_build=True):
    """A record of the volumes, secrets and CAs of one state directory, lab name and runtime.

    `up` uses it to refuse a volume that does not fit. A later `down -v` uses it to find the data, and to tell
    which of the volumes this folder's labs created.

    Attributes:
        root: The folder of forge.yaml.
        environment: The lab's name.
        names: The actual name of each kept volume, secret and CA, by its resource key.
        made_by: The id of the lab that created each kept volume, by the volume's actual name.
        own_ids: The ids in `made_by` that belong to labs of this state directory.
        compose_names: For each volume of the lab, the names under which Docker Compose would store its data.
        secrets: By a volume's actual name, the digest of each generated secret that its services got.
        by_default: The actual names of the volumes that forge.yaml declared without `keep`.
        state_dir: The state directory; empty if the record lacks it.
    """

    root: str
    environment: str
    runtime: str
    names: dict[str, str]
    made_by: dict[str, str]
    own_ids: set[str]
    compose_names: dict[str, set[str]] = {}
    secrets: dict[str, dict[str, str]] = {}
    by_default: set[str] = set()
    state_dir: str = ""

    def has(self, volume: Observed) -> bool:
        """Whether the record is about this volume, and not about an earlier one of its name."""
        if traits_of(self.runtime).has_volumes:
            return self.made_by.get(volume.id) == volume.made_by
        return volume.id in self.made_by  # a folder has no label

    def keep_only(self, volumes: Collection[str]) -> None:
        """Forget all volumes but those with these actual names."""
        for name in self.made_by.keys() - set(volumes):
            self.names = {key: actual for key, actual in self.names.items() if actual != name}
            del self.made_by[name]
            self.secrets.pop(name, None)
            self.by_default.discard(name)
        self.own_ids.intersection_update(self.made_by.values())


def read(state_dir: Path) -> KeptData | None:
    """Return the latest record of a state directory.

    Return None if there is none, or it is damaged. A `down -v` of a lab that is already down then deletes no
    volume on an engine.
    """
    return next(iter(own(state_dir)), None)


def own(state_dir: Path) -> list[KeptData]:
    """Return the records of a state directory, latest first. It has one for each lab name and runtime."""
    return list(_records(f"{_digest(state_dir)}*.json").values())


def of_lab(state_dir: Path, root: Path, environment: str, runtime: str) -> KeptData:
    """Return a state directory's record for a lab name and runtime, or a new and empty one."""
    empty = KeptData(root="", environment=environment, runtime=runtime, names={}, made_by={}, own_ids=set())
    record = next((one for one in own(state_dir) if _is_same_lab(one, empty)), empty)
    return record.model_copy(update={"root": str(root), "state_dir": str(state_dir)})


def others(state_dir: Path) -> list[KeptData]:
    """Return the records of all other state directories, also of those whose folder is gone."""
    return list(_other_records(state_dir).values())


def write(state_dir: Path, kept: KeptData) -> None:
    """Save the record of kept data, or delete it if it lists no volume.

    Errors are ignored. A failure only makes a later `down -v` spare the volumes, and `down` must work on a
    full disk.
    """
    existing = _records(f"{_digest(state_dir)}*.json")
    suffix = f"-{_digest(f'{kept.environment} {kept.runtime}')}" if existing else ""
    new = _folder() / f"{_digest(state_dir)}{suffix}.json"
    _write(next((file for file, one in existing.items() if _is_same_lab(one, kept)), new), kept)


def disown_others(state_dir: Path, volumes: Collection[Observed]) -> None:
    """Remove *volumes* from the records of all other state directories."""
    for file, record in _other_records(state_dir).items():
        if taken := {volume.id for volume in volumes if record.has(volume)}:
            record.keep_only(record.made_by.keys() - taken)
            _write(file, record)


def _is_same_lab(first: KeptData, second: KeptData) -> bool:
    return (first.environment, first.runtime) == (second.environment, second.runtime)


def _write(file: Path, kept: KeptData) -> None:
    with suppress(OSError):
        if kept.made_by:
            file.parent.mkdir(mode=0o700, parents=True, exist_ok=True)
            atomic.write(file, kept.model_dump_json().encode())
        else:
            file.unlink(missing_ok=True)


def _folder() -> Path:
    return host_directory() / "kept-data"


def _digest(name: Path | str) -> str:
    return hashlib.sha256(os.fsencode(name)).hexdigest()[:16]


def _other_records(state_dir: Path) -> dict[Path, KeptData]:
    records = _records("*.json")
    return {file: one for file, one in records.items() if not file.name.startswith(_digest(state_dir))}


def _records(pattern: str) -> dict[Path, KeptData]:
    found = []
    for file in _folder().glob(pattern):
        with suppress(OSError, ValidationError):
            found.append((file.stat().st_mtime_ns, file, KeptData.model_validate_json(file.read_bytes())))
    return {file: record for _, file, record in sorted(found, reverse=True)}
