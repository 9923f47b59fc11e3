"""Record a folder's volumes and their generated secrets, for the `up` and the `down -v` after a `down`.

A volume's name proves nothing, since two folders may hold labs of one name. Its label has the id of the lab
that created it, and this record has the ids of a folder's earlier labs. The record lies outside the state
directory: `git clean` must not lose it, and a copy of the folder must not inherit it.
"""

import hashlib
import os
from collections.abc import Collection, Mapping
from contextlib import suppress
from dataclasses import dataclass, field, replace
from operator import itemgetter
from pathlib import Path

from pydantic import BaseModel

from forge import atomic
from forge.plan.runtimes import traits_of
from forge.plan.services.volumes import Kept, is_named_volume
from forge.plan.values import Key, Observed
from forge.state.lock import host_directory
from praxis_frozen import Frozen

USERS_VALUE = ""
"""What `KeptVolume.secrets` has in place of the digest of a value that the user wrote, which may be weak."""


class KeptVolume(Frozen):
    """What a folder knows about one of its named volumes.

    Attributes:
        name: Its name in forge.yaml, or "" if a later volume has taken that name.
        made_by: The id of the lab that created it.
        is_own: True if that lab was one of this state directory.
        kept: `UNTIL_DOWN_V` if forge.yaml declared it without `keep`, and otherwise `ALWAYS`.
        secrets: The digest of each generated secret that its services got.
        compose_names: The names under which Docker Compose would store its data.
    """

    name: str
    made_by: str
    is_own: bool
    kept: Kept
    secrets: Mapping[str, str]
    compose_names: frozenset[str]


@dataclass(slots=True)
class KeptData:
    """A record of the volumes, secrets and CAs of one state directory, lab name and runtime.

    `up` uses it to refuse a volume that does not fit. A later `down -v` uses it to find the data, and to tell
    which of the volumes this folder's labs created.

    Attributes:
        root: The folder of forge.yaml.
        environment: The lab's name.
        state_dir: The state directory; empty if the record lacks it.
        volumes: The named volumes, by their actual names.
        others: The actual name of each kept secret, CA and volume below a mounted folder.
    """

    root: str
    environment: str
    runtime: str
    state_dir: str = ""
    volumes: dict[str, KeptVolume] = field(default_factory=dict)
    others: dict[Key, str] = field(default_factory=dict)

    def has(self, volume: Observed) -> bool:
        """Whether the record is about this volume, and not about an earlier one of its name."""
        known = self.volumes.get(volume.id)
        if known is None:
            return False
        return (
            known.made_by == volume.made_by or not traits_of(self.runtime).has_volumes
        )  # a folder has no label

    def remember(
        self, volume: Observed, lab_id: str, secrets: Mapping[str, str], compose_names: Collection[str]
    ) -> None:
        """Record that the lab with the id *lab_id* has a volume. What is known of that volume stays."""
        for actual, other in self.volumes.items():
            if other.name == volume.key.name and actual != volume.id:
                self.volumes[actual] = replace(other, name="")
        new = KeptVolume("", volume.made_by, volume.made_by == lab_id, Kept.ALWAYS, {}, frozenset())
        known = self.volumes[volume.id] if self.has(volume) else new
        self.volumes[volume.id] = replace(
            known,
            name=volume.key.name,
            kept=Kept.UNTIL_DOWN_V if volume.fingerprint == Kept.UNTIL_DOWN_V else Kept.ALWAYS,
            secrets={**known.secrets, **secrets},
            compose_names=frozenset(compose_names) or known.compose_names,
        )

    def forget(self, volumes: Collection[str]) -> None:
        """Drop the volumes with these actual names."""
        self.volumes = {actual: one for actual, one in self.volumes.items() if actual not in volumes}

    def actual_names(self) -> dict[Key, str]:
        named = {Key("volume", one.name): actual for actual, one in self.volumes.items() if one.name}
        return self.others | named


class _Stored(BaseModel, defer_build=True):
    """The file format of `KeptData`, with one collection for each field of `KeptVolume`."""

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


def _decode(text: bytes) -> KeptData:
    """Raises ValueError for a damaged record."""
    stored = _Stored.model_validate_json(text)
    record = KeptData(stored.root, stored.environment, stored.runtime, stored.state_dir)
    names = {}
    for key, actual in zip(map(Key.parse, stored.names), stored.names.values(), strict=True):
        if is_named_volume(key) and actual in stored.made_by:
            names[actual] = key.name
        else:
            record.others[key] = actual
    for actual, made_by in stored.made_by.items():
        name = names.get(actual, "")
        record.volumes[actual] = KeptVolume(
            name,
            made_by,
            made_by in stored.own_ids,
            Kept.UNTIL_DOWN_V if actual in stored.by_default else Kept.ALWAYS,
            stored.secrets.get(actual, {}),
            frozenset(stored.compose_names.get(name, ())),
        )
    return record


def _encode(record: KeptData) -> bytes:
    volumes = record.volumes
    stored = _Stored(
        root=record.root,
        environment=record.environment,
        runtime=record.runtime,
        names={str(key): actual for key, actual in record.actual_names().items()},
        made_by={actual: one.made_by for actual, one in volumes.items()},
        own_ids={one.made_by for one in volumes.values() if one.is_own},
        compose_names={one.name: set(one.compose_names) for one in volumes.values() if one.name},
        secrets={actual: dict(one.secrets) for actual, one in volumes.items()},
        by_default={actual for actual, one in volumes.items() if one.kept is Kept.UNTIL_DOWN_V},
        state_dir=record.state_dir,
    )
    return stored.model_dump_json().encode()


def own(state_dir: Path) -> list[KeptData]:
    """Return the records of a state directory, latest first. It has one for each lab name and runtime.

    A damaged record is left out. A `down -v` of a lab that is down then deletes no volume on an engine.
    """
    return list(_records(f"{_digest(state_dir)}*.json").values())


def of_lab(state_dir: Path, root: Path, environment: str, runtime: str) -> KeptData:
    """Return a state directory's record for a lab name and runtime, or a new and empty one."""
    empty = KeptData("", environment, runtime)
    record = next((one for one in own(state_dir) if _is_same_lab(one, empty)), empty)
    return replace(record, root=str(root), state_dir=str(state_dir))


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
            record.forget(taken)
            _write(file, record)


def _is_same_lab(first: KeptData, second: KeptData) -> bool:
    return (first.environment, first.runtime) == (second.environment, second.runtime)


def _write(file: Path, kept: KeptData) -> None:
    with suppress(OSError):
        if kept.volumes:
            file.parent.mkdir(mode=0o700, parents=True, exist_ok=True)
            atomic.write(file, _encode(kept))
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
        with suppress(OSError, ValueError):
            found.append((file.stat().st_mtime_ns, file, _decode(file.read_bytes())))
    return {file: record for _, file, record in sorted(found, key=itemgetter(0, 1), reverse=True)}
