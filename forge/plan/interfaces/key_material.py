"""Interface to the certificates and generated secrets stored on disk."""

from __future__ import annotations

from collections.abc import Collection, Mapping
from typing import Protocol

from forge.plan.resources import (
    AuthorityResource,
    LeafResource,
    SecretResource,
)
from forge.plan.values import Key, Observed, Owner


class KeyMaterial(Protocol):
    """Certificates and generated secrets on disk, below the state directory. Private keys never leave
    it but as files of mode 0600 and as Secrets.

    Calls for one key come one at a time; those for different keys may come at once. A leaf needs its
    authority first. Raises OperationFailed; what was there before is there still.
    """

    def observe(self, owner: Owner, keys: Collection[Key]) -> Mapping[Key, Observed]:
        """Those of the authorities, leaves and secrets asked for that are here, even in part. Whatever
        is below a state directory is the owner's whose directory that is. PRESENT when whole, with the
        fingerprint they were made with and their SHA-256 as id. What is near its end, damaged, or of
        another authority's key is BROKEN with the reason as detail. Changes nothing, and parses no
        certificate."""
        ...

    def make_authority(self, wanted: AuthorityResource, fingerprint: str) -> str:
        """Makes it, or puts it right: its key stays for as long as its subject does, and its
        certificate stays unless lifetime or subject changed or it is near its end. Gives the hex
        SHA-256 of its certificate. Raises OperationFailed FG0771 when its key is lost or spoiled while
        leaves stand that it signed: nothing is made then."""
        ...

    def make_leaf(self, wanted: LeafResource, fingerprint: str) -> str:
        """Issues it anew (a new key), and remembers the hash of the one before it. A whole one of this
        fingerprint that the authority's key signed, and that is not near its end, stays; only ca.crt
        follows. Gives the hex SHA-256 of its certificate. Raises NotOurs FG0772 where its folder holds
        files of those names that Forge did not write, OperationFailed FG0773 without its authority."""
        ...

    def make_secret(self, wanted: SecretResource, fingerprint: str) -> str:
        """Makes it once, or anew where its fingerprint changed. A value that a user put there is taken
        as it is. Gives the hex SHA-256 of its value."""
        ...

    def remove(self, key: Key) -> None:
        """Takes its files away, and folders that were made for them; never what a user put there. What
        is gone is a success."""
        ...

    def read_leaf(self, name: str) -> tuple[bytes, bytes, bytes]:
        """tls.crt, tls.key, ca.crt: for the Secret of a cluster alone. They fit each other. Raises
        OperationFailed FG0774 where it is not here."""
        ...

    def read_secret(self, name: str) -> bytes:
        """The value: for Secrets and mounted files alone. Raises OperationFailed FG0774."""
        ...

    def fingerprints(self) -> tuple[Mapping[str, str], Mapping[str, str], Mapping[str, str]]:
        """leaf -> hex SHA-256 of its certificate's DER; the same of the one before it, for those that
        had one; secret -> hex SHA-256 of its value. Of those that were made here."""
        ...
