"""Per-user registry of labs, with one file for each from its first `up` until `down`.

It lets Forge find a lab whose directory is unknown or deleted.
"""

import json
from collections.abc import Iterator
from contextlib import suppress
from dataclasses import asdict
from pathlib import Path
from typing import NamedTuple

from forge import atomic
from forge.state.lock import host_directory
from praxis_frozen import Frozen

_WITNESSED = ".gitignore"
"""The name of the file in a lab's state directory to which the registry keeps a hard link.

The link count later shows whether the directory was moved or deleted. This is the only file there that is
never rewritten and has no secret.
"""


class Place(NamedTuple):
    """Where a lab came up, as its state records it: the state directory, and its file's folder and name."""

    home: str
    root: str
    file: str


class RegistryEntry(Frozen):
    """A registered lab. `state_dir` and `config` are absolute paths."""

    environment: str
    environment_id: str
    state_dir: str
    config: str
    runtime: str

    def place(self) -> Place:
        config = Path(self.config)
        return Place(str(Path(self.state_dir).resolve()), str(config.parent), config.name)


def register(entry: RegistryEntry) -> None:
    """Add a lab to the user's registry of labs. Write errors are ignored, as a lab works without an entry."""
    with suppress(OSError):
        if find(entry.environment_id) != entry:
            _folder().mkdir(mode=0o700, parents=True, exist_ok=True)
            atomic.write(_file(entry.environment_id), json.dumps(asdict(entry)).encode())
        _link_witness(entry)


def unregister(environment_id: str) -> None:
    """Delete a lab's entry from the user's registry of labs, if it has one.

    The registry's folder stays even if it is empty, because another lab may be registering.
    """
    with suppress(OSError):
        _witness(environment_id).unlink(missing_ok=True)
        links_file(environment_id).unlink(missing_ok=True)
        _file(environment_id).unlink()


def entries() -> tuple[RegistryEntry, ...]:
    """Return all labs in the user's registry, sorted by name. Unreadable entries are skipped."""
    return tuple(sorted(_entries(), key=lambda e: (e.environment, e.environment_id)))


def find(environment_id: str) -> RegistryEntry | None:
    return _read(_file(environment_id))


def is_linked_elsewhere(environment_id: str, state_dir: Path) -> bool:
    """Whether a lab's state directory still exists at another path than *state_dir*.

    The registry has a hard link to a file in that directory, whose link count shows that the file exists.
    """
    witness = _witness(environment_id)
    try:
        links = witness.stat().st_nlink
    except OSError:
        return False
    return links > 1 and not _is_same_file(witness, state_dir / _WITNESSED)


def _link_witness(entry: RegistryEntry) -> None:
    """Create a hard link in the registry to a file in the lab's state directory, to detect a later move.

    The link count is 2 after a move, and 1 after a deletion. That needs both on one file system. Without the
    link, only a search finds a moved lab.
    """
    witness = _witness(entry.environment_id)
    file = Path(entry.state_dir, _WITNESSED)
    if not _is_same_file(witness, file):
        witness.unlink(missing_ok=True)
        witness.hardlink_to(file)


def _is_same_file(first: Path, second: Path) -> bool:
    try:
        return first.samefile(second)
    except OSError:
        return False


def links_file(environment_id: str) -> Path:
    """Return the file that lists a lab's kubeconfig links, with which `gc` finds them."""
    return _folder() / f"{environment_id}.kubeconfigs"


def _witness(environment_id: str) -> Path:
    return _folder() / f"{environment_id}.link"


def _entries() -> Iterator[RegistryEntry]:
    folder = _folder()
    for file in folder.glob("*.json") if folder.is_dir() else ():
        entry = _read(file)
        if entry is not None:
            yield entry


def _folder() -> Path:
    return host_directory() / "environments"


def _file(environment_id: str) -> Path:
    return _folder() / f"{environment_id}.json"


def _read(file: Path) -> RegistryEntry | None:
    try:
        found = json.loads(file.read_text(encoding="utf-8"))
        return RegistryEntry(**{name: str(value) for name, value in found.items()})
    except OSError, ValueError, TypeError, AttributeError:
        return None
