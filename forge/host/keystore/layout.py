"""Locate the folders that hold a lab's certificate authorities, certificates and secrets.

It also opens the JSON index records that describe them.
"""

import threading
from collections.abc import Callable
from dataclasses import field
from pathlib import Path

from forge.host.keystore.records import AuthorityRecord, LeafRecord, RecordIndex, SecretRecord
from forge.plan.details import reported
from forge.plan.values import Key, Observed, Owner, Phase
from praxis_frozen import Frozen

SECRETS = "secrets"
INDEX_DIR = "_forge"
"""The folder inside `.forge/secrets` that holds the CAs' keys and the JSON index records.

The underscore keeps it from colliding with a secret's folder, whose name is a DNS label.
"""


class KeyStoreLayout(Frozen):
    """The folders of a lab's keys, certificates and secrets.

    Attributes:
        state_dir: The lab's state directory, as an absolute path.
        now: Returns the current Unix time in seconds.
        folder_lock: The lock that threads hold while they create certificate directories.
    """

    state_dir: Path
    now: Callable[[], float]
    folder_lock: threading.Lock = field(default_factory=threading.Lock)

    @property
    def secrets(self) -> Path:
        return self.state_dir / SECRETS

    @property
    def index_dir(self) -> Path:
        return self.secrets / INDEX_DIR

    @property
    def authorities(self) -> RecordIndex[AuthorityRecord]:
        return RecordIndex(self.index_dir / "authority", AuthorityRecord.parse)

    @property
    def leaves(self) -> RecordIndex[LeafRecord]:
        return RecordIndex(self.index_dir / "certificate", LeafRecord.parse)

    @property
    def secret_records(self) -> RecordIndex[SecretRecord]:
        return RecordIndex(self.index_dir / "secret", SecretRecord.parse)

    def is_inside(self, folder: Path) -> bool:
        """Whether *folder* is under the state directory, where Forge owns every file."""
        return folder.is_relative_to(self.state_dir)


def observation(owner: Owner, key: Key, fingerprint: str | None, identity: str, detail: str) -> Observed:
    """Return the observed state of a CA, certificate or secret: BROKEN if *detail* is set, else PRESENT.

    *detail* describes what is wrong with the resource's files.
    """
    return Observed(
        key, owner, fingerprint, Phase.BROKEN if detail else Phase.PRESENT, identity, detail=reported(detail)
    )
