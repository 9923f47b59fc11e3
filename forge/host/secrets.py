"""Generate a lab's random secrets, and keep each one until its size or encoding changes.

A value that the user has written into a secret's file is never replaced.
"""

import base64
import hashlib
import os
from dataclasses import replace
from pathlib import Path

from forge import atomic
from forge.host.keystore import disk
from forge.host.keystore.layout import KeyStoreLayout, observation
from forge.host.keystore.records import SecretRecord
from forge.plan.fingerprint import fingerprint as fingerprint_of
from forge.plan.resources import SecretResource
from forge.plan.values import Key, Observed, Owner


class SecretStore:
    def __init__(self, layout: KeyStoreLayout) -> None:
        self._layout = layout

    def observe(self, owner: Owner, key: Key) -> Observed | None:
        record = self._layout.secret_records.read(key.name)
        if record is None:
            return None
        found = disk.sha256(self._path(key.name))
        problem = (
            ""
            if found == record.sha256
            else "its value is gone"
            if found is None
            else "its value was changed"
        )
        is_generated = record.made and found == record.sha256
        live = observation(owner, key, record.fingerprint, record.sha256, problem)
        return replace(live, kept=not is_generated)

    def would_replace(self, wanted: SecretResource) -> bool:
        """Return whether `ensure` would discard a generated secret, because its size or encoding changed."""
        record = self._layout.secret_records.read(wanted.name)
        if record is None or not record.made or disk.sha256(Path(wanted.path)) != record.sha256:
            return False
        return not _has_settings(record, wanted)

    def ensure(self, wanted: SecretResource, fingerprint: str) -> str:
        """Generate the secret if needed; return its SHA-256. Raises OperationFailed FG0770."""
        path = Path(wanted.path)
        try:
            value, made = self._choose_value(wanted, fingerprint)
            digest = hashlib.sha256(value).hexdigest()
            record = SecretRecord(fingerprint, digest, made, wanted.path)
            if made and disk.read(path) != value:
                self._store(path, value, wanted.name, record)
            self._layout.secret_records.write(wanted.name, record)
        except OSError as error:
            raise disk.cannot_write(path, error) from error
        return digest

    def _store(self, path: Path, value: bytes, name: str, record: SecretRecord) -> None:
        """Write a generated secret and its index record.

        The old value is deleted and the record is saved first, so that a crash never makes a generated value
        look user-supplied.
        """
        path.unlink(missing_ok=True)
        self._layout.secret_records.write(name, record)
        disk.make_folder(path.parent, 0o700)
        atomic.write(path, value, disk.PRIVATE)

    def _choose_value(self, wanted: SecretResource, fingerprint: str) -> tuple[bytes, bool]:
        """Return the value to store, and whether Forge generated it. Raises OSError."""
        record = self._layout.secret_records.read(wanted.name)
        # A file that cannot be read, such as one that the user has written with sudo, must not be replaced.
        try:
            existing = Path(wanted.path).read_bytes()
        except FileNotFoundError:
            existing = b""
        if not existing:
            return _generate(wanted), True
        made = record is not None and record.made and hashlib.sha256(existing).hexdigest() == record.sha256
        if (
            made
            and record is not None
            and record.fingerprint != fingerprint
            and not _has_settings(record, wanted)
        ):
            return _generate(wanted), True
        return existing, made

    def _path(self, name: str) -> Path:
        """Return the path of a secret's value.

        The path in its record is not used, because it is stale once the state directory has moved.
        """
        return self._layout.secrets / name / "value"

    def read(self, name: str) -> bytes | None:
        record = self._layout.secret_records.read(name)
        return None if record is None else disk.read(self._path(name))

    def remove(self, name: str) -> None:
        """Delete the secret's record, and its value if Forge generated it. Raises OSError."""
        record = self._layout.secret_records.read(name)
        if record is not None:
            path = self._path(name)
            if record.made and (disk.sha256(path) == record.sha256 or not os.path.lexists(path)):
                atomic.remove(path)
                disk.remove_empty([path.parent])
        self._layout.secret_records.remove(name)


def _has_settings(record: SecretRecord, wanted: SecretResource) -> bool:
    """Return whether a stored secret was generated with the settings in *wanted*.

    Its path is ignored, because moving the state directory must not replace the secret.
    """
    return record.fingerprint == fingerprint_of(replace(wanted, path=record.path))


def _generate(wanted: SecretResource) -> bytes:
    value = os.urandom(wanted.bytes)
    match wanted.encoding:
        case "raw":
            return value
        case "hex":
            return value.hex().encode()
        case "base64":
            return base64.b64encode(value)
        case other:
            raise ValueError(f"unknown encoding {other!r}")
