"""The per-user registry of loopback subnets that embedded networks have claimed.

    $XDG_STATE_HOME/praxis-forge/networks/<name>.json     the claim
    <state dir>/runtime/.networks/<id>                    its marker, which holds the registry's path

A claim is valid while both files exist. Deleting an environment's directory therefore frees its subnet,
and a new environment there inherits nothing. Labs that use another registry, such as another user's, learn of
the subnet from a link in a shared folder (subnet_notices.py). While the lab runs, they also see its
supervisor's reservation (forge/embedded/process/network/reservation.py).
"""

import contextlib
import fcntl
import json
import os
import urllib.parse
from collections.abc import Iterator, Mapping
from dataclasses import asdict
from ipaddress import IPv4Network
from pathlib import Path

from forge import atomic
from forge.errors import NotOurs, OperationFailed
from forge.home import default_state_home
from forge.host.embedded import subnet_notices
from praxis_frozen import Frozen


class SubnetClaim(Frozen):
    """A record that one embedded lab uses a loopback subnet.

    Attributes:
        name: The network's name, which is unique per user.
        key: The network's resource key.
        state_dir: The absolute path of the lab's state directory.
    """

    id: str
    name: str
    subnet: str
    key: str
    environment: str
    environment_id: str
    fingerprint: str
    state_dir: str

    @property
    def marker(self) -> Path:
        return Path(self.state_dir) / "runtime" / ".networks" / self.id

    @property
    def holder(self) -> str:
        return f"environment {self.environment} ({self.state_dir})"


def registry_dir(environ: Mapping[str, str], state_dir: Path | None = None) -> Path:
    """Return the directory that holds this user's claims of loopback subnets.

    A lab that already has a claim keeps using its directory, even if HOME changes, as under sudo or cron.
    """
    markers = state_dir / "runtime" / ".networks" if state_dir is not None else None
    for marker in markers.iterdir() if markers is not None and markers.is_dir() else ():
        known = marker.read_text(encoding="utf-8")
        if known and Path(known).is_dir():
            return Path(known)
    state = environ.get("XDG_STATE_HOME", "")
    if state.startswith("/"):
        base = Path(state)
    elif environ.get("HOME"):
        base = Path(environ["HOME"], ".local", "state")
    else:
        base = default_state_home()
    return base / "praxis-forge" / "networks"


def list_claims(folder: Path) -> list[SubnetClaim]:
    """Return the claims to loopback subnets in the registry *folder*, sorted by network name.

    Unreadable files are skipped, and so is a claim whose marker file in the lab's state directory is gone.
    """
    found = []
    with contextlib.suppress(FileNotFoundError):
        for file in sorted(folder.glob("*.json")):
            claim = _read(file)
            if claim is not None and claim.marker.exists():
                found.append(claim)
    return found


def acquire(folder: Path, claim: SubnetClaim) -> None:
    """Record a lab's claim to a loopback subnet in the registry *folder*.

    Raises NotOurs if another environment has a network of that name, and OperationFailed if the subnet
    overlaps another network's.
    """
    folder.mkdir(mode=0o700, parents=True, exist_ok=True)
    with _lock_registry(folder):
        for other in list_claims(folder):
            if other.name == claim.name and other.environment_id != claim.environment_id:
                raise _name_conflict(other)
            if other.name != claim.name and IPv4Network(other.subnet).overlaps(IPv4Network(claim.subnet)):
                raise _subnet_conflict(claim, other)
        claim.marker.parent.mkdir(parents=True, exist_ok=True)
        claim.marker.write_text(str(folder), encoding="utf-8")
        subnet_notices.post(claim.subnet, claim.marker)
        file = _file(folder, claim.name)
        previous = _read(file)
        atomic.write(file, json.dumps(asdict(claim)).encode())
        if previous is not None and previous.marker != claim.marker:
            _remove_marker(previous)


def release(folder: Path, claim_id: str) -> None:
    """Delete a lab's claim to a loopback subnet from the registry *folder*, if it is still there."""
    if not folder.is_dir():
        return
    with _lock_registry(folder):
        for file in folder.glob("*.json"):
            claim = _read(file)
            if claim is not None and claim.id == claim_id:
                _remove_marker(claim)
                file.unlink()


def _remove_marker(claim: SubnetClaim) -> None:
    claim.marker.unlink(missing_ok=True)
    subnet_notices.remove_stale()
    with contextlib.suppress(OSError):
        claim.marker.parent.rmdir()


@contextlib.contextmanager
def _lock_registry(folder: Path) -> Iterator[None]:
    lock = os.open(folder / "lock", os.O_RDWR | os.O_CREAT, 0o600)
    try:
        fcntl.flock(lock, fcntl.LOCK_EX)
        yield
    finally:
        os.close(lock)


def _file(folder: Path, name: str) -> Path:
    return folder / f"{urllib.parse.quote(name, safe='')}.json"


def _read(file: Path) -> SubnetClaim | None:
    try:
        return SubnetClaim(**json.loads(file.read_text(encoding="utf-8")))
    except OSError, ValueError, TypeError:
        return None


def _name_conflict(other: SubnetClaim) -> NotOurs:
    return NotOurs(
        "FG0508",
        f"cannot create network {other.name!r}",
        why=f"it belongs to {other.holder}",
        hint="rename this environment, or take the other one down",
        changed=False,
    )


def _subnet_conflict(claim: SubnetClaim, other: SubnetClaim) -> OperationFailed:
    return OperationFailed(
        "FG0509",
        f"cannot create network {claim.name!r}",
        why=f"its subnet {claim.subnet} overlaps {other.subnet} of {other.holder}",
        hint="take that environment down, or run `down` and `up` here to get a free subnet",
        changed=False,
    )
