"""Issue, check, renew and remove leaf certificates."""

import hashlib
from dataclasses import replace
from pathlib import Path
from typing import Final

from forge import atomic
from forge.errors import NotOurs
from forge.host.keystore import disk
from forge.host.keystore.layout import KeyStoreLayout, observation
from forge.host.keystore.records import LeafRecord
from forge.host.pki import signing
from forge.host.pki.authorities import AuthorityStore, invalid_names_error
from forge.plan.certificates import renewal_reason
from forge.plan.resources import LeafResource
from forge.plan.values import Key, Observed, Owner

CERTIFICATE, KEY, CA = "tls.crt", "tls.key", "ca.crt"
NAMES: Final = (CERTIFICATE, KEY, CA)


class CertificateStore:
    def __init__(self, layout: KeyStoreLayout, authorities: AuthorityStore) -> None:
        self._layout = layout
        self._authorities = authorities

    def observe(self, owner: Owner, key: Key) -> Observed | None:
        index = self._layout.leaves
        record = index.read(key.name)
        if record is None:
            existing = index.path(key.name).exists()
            return observation(owner, key, None, "", "its index record is unreadable") if existing else None
        found = _hashes(Path(record.directory))
        return observation(owner, key, record.fingerprint, record.sha256, self._find_problem(record, found))

    def _find_problem(self, record: LeafRecord, found: dict[str, str | None]) -> str:
        modified = [name for name in NAMES if found[name] != record.files.get(name)]
        if modified and not record.done:
            return "its creation was interrupted"
        if modified:
            return f"{', '.join(modified)} gone or changed"
        if record.left:
            return "its move to another directory was interrupted"
        authority = self._layout.authorities.read(record.authority)
        if authority is None:
            return f"authority {record.authority} is gone"
        if authority.key_id != record.key_id:
            return f"authority {record.authority} has a new key"
        if authority.pem != (record.chain or record.files[CA]):
            return f"the certificate of authority {record.authority} was renewed"
        return renewal_reason(record.made_at, record.not_after, self._layout.now())

    def ensure(self, wanted: LeafResource, fingerprint: str) -> str:
        """Issue or renew a leaf certificate if necessary, and return its SHA-256.

        A valid certificate that matches *wanted* is kept. Raises FG0770, FG0772, FG0773 or FG0775.
        """
        folder = Path(wanted.directory)
        try:
            authority = self._authorities.open(wanted.authority)
            record = self._layout.leaves.read(wanted.name)
            self._reject_overwrite(wanted, folder, record)
            if record is not None and self._is_reusable(record, wanted, fingerprint, authority):
                return self._refresh_ca(wanted.name, record, authority)
            return self._issue(wanted, fingerprint, authority, record)
        except OSError as error:
            raise disk.cannot_write(folder, error) from error
        except ValueError as error:
            raise invalid_names_error(f"certificate {wanted.name}", error) from error

    def _reject_overwrite(self, wanted: LeafResource, folder: Path, record: LeafRecord | None) -> None:
        if self._layout.is_inside(folder) or (record is not None and record.directory == wanted.directory):
            return
        existing = [name for name in NAMES if (folder / name).exists() or (folder / name).is_symlink()]
        if existing:
            raise NotOurs(
                "FG0772",
                f"certificate {wanted.name} cannot be written",
                why=f"{folder} holds {', '.join(existing)}, which this environment did not create",
                hint="choose another `directory`, or move those files away",
                changed=False,
            )

    def _is_reusable(
        self, record: LeafRecord, wanted: LeafResource, fingerprint: str, authority: signing.Authority
    ) -> bool:
        """Whether the certificate is intact, as desired, signed by this CA key, and not due for renewal."""
        found = _hashes(Path(wanted.directory))
        return (
            record.fingerprint == fingerprint
            and record.directory == wanted.directory
            and record.key_id == authority.key_id
            and all(found[name] == record.files.get(name) for name in (CERTIFICATE, KEY))
            and not renewal_reason(record.made_at, record.not_after, self._layout.now())
        )

    def _refresh_ca(self, name: str, record: LeafRecord, authority: signing.Authority) -> str:
        """Rewrite a leaf's files if its authority's certificate has changed, and return its SHA-256."""
        folder = Path(record.directory)
        own = signing.split_chain((folder / CERTIFICATE).read_bytes())[0]
        files = _files(own, (folder / KEY).read_bytes(), authority)
        hashes = {part: _hash(data) for part, data in files.items()}
        if hashes != _hashes(folder):
            self._publish(folder, *files.values())
        self._finish(name, replace(record, files=hashes, chain=_chain_hash(authority)))
        return record.sha256

    def _issue(
        self,
        wanted: LeafResource,
        fingerprint: str,
        authority: signing.Authority,
        before: LeafRecord | None,
    ) -> str:
        key = signing.new_key()
        made = signing.issue(wanted, key, authority, self._layout.now())
        files = _files(made.pem, signing.key_pem(key), authority)
        with self._layout.folder_lock:
            record = LeafRecord(
                fingerprint=fingerprint,
                authority=wanted.authority,
                key_id=authority.key_id,
                sha256=made.sha256,
                previous=_last_published(before),
                files={name: _hash(data) for name, data in files.items()},
                made_at=made.made_at,
                not_after=made.not_after,
                directory=wanted.directory,
                folders=self._created_folders(Path(wanted.directory), before),
                done=False,
                left=_former_folders(before, wanted),
                chain=_chain_hash(authority),
            )
            # The record is written before the files, so that `down` still finds them if this run is killed.
            self._layout.leaves.write(wanted.name, record)
            disk.make_folder(Path(wanted.directory))
        self._publish(Path(wanted.directory), *files.values())
        self._finish(wanted.name, record)
        return made.sha256

    def _finish(self, name: str, record: LeafRecord) -> None:
        """Clean up the certificate's former directories and mark its record complete."""
        if record.left:
            with self._layout.folder_lock:
                for folder in record.left:
                    atomic.unpublish(Path(folder), NAMES)
                disk.remove_empty(set(record.folders) - set(_with_parents(record.directory)))
        self._layout.leaves.write(name, replace(record, done=True, left=()))

    def _created_folders(self, folder: Path, before: LeafRecord | None) -> tuple[str, ...]:
        """Return the directories that Forge should remove with a certificate, because it created them.

        They are *folder* and its parents, as far as they are missing or were created for any certificate, and
        the directories in this certificate's previous record *before*.
        """
        made = set(map(str, disk.missing_folders(folder)))
        known = {f for record in self._layout.leaves.all().values() for f in record.folders}
        known &= set(_with_parents(str(folder)))
        own = set(before.folders) if before is not None else set()
        return tuple(sorted(made | known | own))

    def _publish(self, folder: Path, certificate: bytes, key: bytes, ca: bytes) -> None:
        files = {CERTIFICATE: (certificate, disk.PUBLIC), KEY: (key, disk.PRIVATE), CA: (ca, disk.PUBLIC)}
        disk.make_folder(folder)
        atomic.publish(folder, files)

    def read(self, name: str) -> tuple[bytes, bytes, bytes] | None:
        """Return the contents of a certificate's (tls.crt, tls.key, ca.crt), all from the same issue.

        Returns None if the certificate is unknown, or if a file is missing or was modified.
        """
        record = self._layout.leaves.read(name)
        if record is None:
            return None
        try:
            folder = atomic.current_version(Path(record.directory))
            certificate, key, ca = ((folder / part).read_bytes() for part in NAMES)
        except OSError:
            return None
        found = dict(zip(NAMES, map(_hash, (certificate, key, ca)), strict=True))
        return (certificate, key, ca) if found == dict(record.files) else None

    def remove(self, name: str) -> None:
        """Delete the certificate's files and index record. Raises OSError."""
        record = self._layout.leaves.read(name)
        with self._layout.folder_lock:
            if record is not None:
                self._unpublish(record)
            self._layout.leaves.remove(name)

    def _unpublish(self, record: LeafRecord) -> None:
        for folder in (record.directory, *record.left):
            atomic.unpublish(Path(folder), NAMES)
        disk.remove_empty(record.folders)


def _files(certificate: bytes, key: bytes, authority: signing.Authority) -> dict[str, bytes]:
    return {CERTIFICATE: certificate + authority.intermediates, KEY: key, CA: authority.root}


def _chain_hash(authority: signing.Authority) -> str | None:
    return _hash(b"".join(authority.chain)) if authority.issuers else None


def _former_folders(before: LeafRecord | None, wanted: LeafResource) -> tuple[str, ...]:
    """Return the directories that the certificate is moving out of."""
    if before is None:
        return ()
    return tuple({*before.left, before.directory} - {wanted.directory})


def _with_parents(folder: str) -> tuple[str, ...]:
    return (folder, *map(str, Path(folder).parents))


def _last_published(before: LeafRecord | None) -> str | None:
    """Return the SHA-256 of the last version of a leaf certificate that was completely written.

    *before* is the certificate's index record from before a reissue. Without one, the result is None.
    """
    if before is None:
        return None
    written = before.done or _hashes(Path(before.directory)) == before.files
    return before.sha256 if written else before.previous


def _hashes(folder: Path) -> dict[str, str | None]:
    return {name: disk.sha256(folder / name) for name in NAMES}


def _hash(data: bytes) -> str:
    return hashlib.sha256(data).hexdigest()
