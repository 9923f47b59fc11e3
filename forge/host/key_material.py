"""Store a lab's certificate authorities, certificates and generated secrets on disk."""

import time
from collections.abc import Callable, Collection, Mapping
from dataclasses import replace
from functools import cached_property
from pathlib import Path
from typing import TYPE_CHECKING

from forge import atomic
from forge.host.keystore import disk
from forge.host.keystore.layout import KeyStoreLayout
from forge.host.secrets import SecretStore
from forge.plan.interfaces.key_material import KeyMaterial
from forge.plan.resources import AuthorityResource, LeafResource, SecretResource
from forge.plan.values import Key, Observed, Owner
from forge.threads import IMPORT_LOCK

if TYPE_CHECKING:
    from forge.host.pki.authorities import AuthorityStore
    from forge.host.pki.leaves import CertificateStore


def open_material(state_dir: Path) -> KeyMaterial:
    """Return the store of a lab's authorities, certificates and secrets. Nothing is read or written yet.

    *state_dir* must be absolute.
    """
    return DiskMaterial(state_dir)


def follow_move(state_dir: Path, old_root: Path, new_root: Path) -> None:
    """Update the paths in the certificates' index records after a lab's folder has been moved."""

    def moved(path: str) -> str:
        if not Path(path).is_relative_to(old_root):
            return path
        return str(new_root / Path(path).relative_to(old_root))

    leaves = KeyStoreLayout(state_dir, time.time).leaves
    for name, record in leaves.all().items():
        if not Path(record.directory).is_relative_to(new_root) or old_root.is_relative_to(new_root):
            folders = tuple(map(moved, record.folders))
            leaves.write(name, replace(record, directory=moved(record.directory), folders=folders))


def copy_secret(name: str, source: Path, target: Path) -> None:
    """Copy a secret from one state directory to another, if the first has it and the second does not.

    Raises OperationFailed FG0770.
    """
    theirs, ours = KeyStoreLayout(source, time.time), KeyStoreLayout(target, time.time)
    record = theirs.secret_records.read(name)
    value = SecretStore(theirs).read(name)
    path = ours.secrets / name / "value"
    if record is None or value is None or path.exists():
        return
    try:
        disk.make_folder(path.parent, 0o700)
        ours.secret_records.write(name, record)
        atomic.write(path, value, disk.PRIVATE)
    except OSError as error:
        raise disk.cannot_write(path, error) from error


class DiskMaterial:
    """Stores a lab's certificate authorities, certificates and secrets as files.

    It detects missing or modified files by comparing them with the hashes that it recorded. Only the `read_`
    methods return secret bytes.
    """

    def __init__(self, state_dir: Path, now: Callable[[], float] = time.time) -> None:
        self._layout = KeyStoreLayout(state_dir, now)
        self._secrets = SecretStore(self._layout)

    @cached_property
    def _authorities(self) -> AuthorityStore:
        with IMPORT_LOCK:  # only a lab with certificates loads `cryptography`
            from forge.host.pki.authorities import AuthorityStore

        return AuthorityStore(self._layout)

    @cached_property
    def _leaves(self) -> CertificateStore:
        with IMPORT_LOCK:
            from forge.host.pki.leaves import CertificateStore

        return CertificateStore(self._layout, self._authorities)

    def observe(self, owner: Owner, keys: Collection[Key]) -> Mapping[Key, Observed]:
        found = {key: self._observe(owner, key) for key in keys}
        return {key: observed for key, observed in found.items() if observed is not None}

    def _observe(self, owner: Owner, key: Key) -> Observed | None:
        match key.kind:
            case "authority":
                return self._authorities.observe(owner, key)
            case "certificate":
                return self._leaves.observe(owner, key)
            case "secret":
                return self._secrets.observe(owner, key)
            case _:
                return None

    def make_authority(self, wanted: AuthorityResource, fingerprint: str) -> str:
        return self._authorities.ensure(wanted, fingerprint)

    def make_leaf(self, wanted: LeafResource, fingerprint: str) -> str:
        return self._leaves.ensure(wanted, fingerprint)

    def make_secret(self, wanted: SecretResource, fingerprint: str) -> str:
        return self._secrets.ensure(wanted, fingerprint)

    def would_replace(self, wanted: AuthorityResource | SecretResource) -> bool:
        if isinstance(wanted, AuthorityResource):
            return self._authorities.would_replace(wanted)
        return self._secrets.would_replace(wanted)

    def remove(self, key: Key) -> None:
        try:
            match key.kind:
                case "authority":
                    self._authorities.remove(key.name)
                case "certificate":
                    self._leaves.remove(key.name)
                case "secret":
                    self._secrets.remove(key.name)
                case other:
                    raise ValueError(f"unknown kind of key material: {other}")
        except OSError as error:
            raise disk.cannot_write(self._layout.index_dir, error) from error
        self._prune()

    def _prune(self) -> None:
        """Remove the key store's empty directories."""
        index_dir = self._layout.index_dir
        disk.remove_empty([*(index_dir / kind for kind in ("authority", "certificate", "secret")), index_dir])
        disk.remove_empty([self._layout.secrets])

    def read_leaf(self, name: str) -> tuple[bytes, bytes, bytes]:
        found = self._leaves.read(name)
        if found is None:
            raise disk.unreadable_error(f"certificate {name}")
        return found

    def read_authority(self, name: str) -> tuple[bytes, bytes, bytes]:
        return self._authorities.read(name)

    def bundles(self) -> Mapping[str, str]:
        return self._authorities.bundles() if self._layout.authorities.all() else {}

    def read_secret(self, name: str) -> bytes:
        value = self._secrets.read(name)
        if value is None:
            raise disk.unreadable_error(f"secret {name}")
        return value

    def fingerprints(self) -> tuple[Mapping[str, str], Mapping[str, str], Mapping[str, str]]:
        leaves = self._layout.leaves.all()
        return (
            {name: record.sha256 for name, record in leaves.items()},
            {name: record.previous for name, record in leaves.items() if record.previous is not None},
            {name: record.sha256 for name, record in self._layout.secret_records.all().items()},
        )
