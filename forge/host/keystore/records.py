"""Read and write index records: a JSON file that describes each CA, certificate or secret on disk.

The dataclasses' field names are the file format. Records hold hashes, times and directories, never keys or
values. Every file that Forge writes has a record, so that removal finds it. If Forge is killed and leaves a
file and its record inconsistent, the resource counts as broken until the next `up`.
"""

import json
from collections.abc import Callable, Mapping
from dataclasses import asdict, fields
from pathlib import Path
from typing import Any

from forge import atomic
from forge.host.keystore import disk
from praxis_frozen import Frozen

VERSION = 1


class AuthorityRecord(Frozen):
    """The index record of a certificate authority.

    Attributes:
        subject: The common name and the organization.
        sha256: The SHA-256 of the DER certificate.
        key_id: The SHA-256 of the public key.
        pem, key: The SHA-256 of the certificate file, and of the key file.
        made_at, not_after: The times of issue and of expiry, in Unix seconds.
        directory: The folder in which ca.crt is published.
        parent, parent_pem: For an intermediate CA, the name of the authority that signed it, and the SHA-256
            of that authority's certificate file at the time.
    """

    fingerprint: str
    subject: tuple[str, str | None]
    sha256: str
    key_id: str
    pem: str
    key: str
    made_at: float
    not_after: float
    directory: str
    parent: str | None = None
    parent_pem: str | None = None

    @classmethod
    def parse(cls, value: Mapping[str, Any]) -> AuthorityRecord:
        name, organization = value["subject"]
        return cls(**{**value, "subject": (str(name), organization)})


class LeafRecord(Frozen):
    """The index record of a leaf certificate. Fields not listed here are as in AuthorityRecord.

    Attributes:
        key_id: The SHA-256 of the public key of the authority that signed it.
        previous: The SHA-256 of the DER certificate that this one replaced, if any.
        files: The SHA-256 of each file, by name.
        folders: The directories that Forge created on the way to the certificate's files.
        done: False while the files are being written.
        left: The directories in which the certificate was before it moved, and whose files must still be
            deleted.
        chain: The SHA-256 of the signing authority's certificate file, if that is an intermediate CA.
    """

    fingerprint: str
    authority: str
    key_id: str
    sha256: str
    previous: str | None
    files: Mapping[str, str]
    made_at: float
    not_after: float
    directory: str
    folders: tuple[str, ...]
    done: bool
    left: tuple[str, ...]
    chain: str | None = None

    @classmethod
    def parse(cls, value: Mapping[str, Any]) -> LeafRecord:
        return cls(
            **{
                **value,
                "files": dict(value["files"]),
                "folders": tuple(value["folders"]),
                "left": tuple(value["left"]),
            }
        )


class SecretRecord(Frozen):
    """The index record of a secret.

    Attributes:
        sha256: The SHA-256 of the value.
        made: True if Forge generated the value, and False if the user supplied it.
    """

    fingerprint: str
    sha256: str
    made: bool
    path: str

    @classmethod
    def parse(cls, value: Mapping[str, Any]) -> SecretRecord:
        return cls(**value)


Record = AuthorityRecord | LeafRecord | SecretRecord


class RecordIndex[R: AuthorityRecord | LeafRecord | SecretRecord]:
    """A directory of JSON files, each of which describes one CA, certificate or secret of a single kind."""

    def __init__(self, folder: Path, parse: Callable[[Mapping[str, Any]], R]) -> None:
        self._folder = folder
        self._parse = parse

    def path(self, name: str) -> Path:
        return self._folder / f"{name}.json"

    def read(self, name: str) -> R | None:
        """Return the record, or None if it is missing or unreadable."""
        try:
            document = json.loads(self.path(name).read_text(encoding="utf-8"))
            if document.pop("version") != VERSION:
                return None
            record: R = self._parse(document)
        except OSError, ValueError, KeyError, TypeError, AttributeError:
            return None
        return record

    def all(self) -> dict[str, R]:
        """Return the readable records by name."""
        names = sorted(path.stem for path in self._folder.glob("*.json"))
        return {name: record for name in names if (record := self.read(name)) is not None}

    def write(self, name: str, record: R) -> None:
        """Write the record unless it is unchanged. Raises OSError."""
        if self.read(name) == record:
            return
        disk.make_folder(self._folder, 0o700)
        unset = {f.name for f in fields(record) if f.default is None and getattr(record, f.name) is None}
        values = {key: value for key, value in asdict(record).items() if key not in unset}
        data = json.dumps({"version": VERSION, **values}, indent=1).encode()
        atomic.write(self.path(name), data + b"\n", disk.PRIVATE)

    def remove(self, name: str) -> None:
        atomic.remove(self.path(name))
