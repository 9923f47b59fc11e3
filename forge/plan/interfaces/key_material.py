"""Interface to the certificates and generated secrets stored on disk."""

from collections.abc import Collection, Mapping
from typing import Protocol

from forge.plan.resources import (
    AuthorityResource,
    LeafResource,
    SecretResource,
)
from forge.plan.values import Key, Observed, Owner


class KeyMaterial(Protocol):
    """Certificates and generated secrets in the state directory.

    Private keys are exposed only as 0600 files and as Secrets. Calls for different resources may run
    concurrently; a leaf needs its authority first. A failed call raises OperationFailed and keeps the old
    files.
    """

    def observe(self, owner: Owner, keys: Collection[Key]) -> Mapping[Key, Observed]:
        """Return the state of those requested CAs, certificates and generated secrets that exist on disk.

        No certificate is parsed, and all count as belonging to the state directory's owner. A complete one is
        PRESENT, with its configuration fingerprint, and with its SHA-256 as `id`. One that is near expiry,
        damaged or signed by another CA key is BROKEN, with the reason.
        """
        ...

    def make_authority(self, wanted: AuthorityResource, fingerprint: str) -> str:
        """Create or repair a CA and return the hex SHA-256 of its certificate.

        The key is kept while the subject is unchanged. The certificate is reissued near expiry or when its
        lifetime, subject, parent or path length changes.
        Raises OperationFailed FG0771 if the key is lost or corrupt while leaves that it signed exist.
        """
        ...

    def make_leaf(self, wanted: LeafResource, fingerprint: str) -> str:
        """Issue a certificate with a new key, record the previous hash and return the new hex SHA-256.

        An intact certificate with this fingerprint and CA key is kept unless near expiry; only its ca.crt
        is refreshed. Raises NotOurs FG0772 rather than overwrite foreign files, and OperationFailed FG0773
        if the CA is missing.
        """
        ...

    def make_secret(self, wanted: SecretResource, fingerprint: str) -> str:
        """Generate the secret if it is missing or its fingerprint changed, and return its hex SHA-256.

        A value that the user supplied is kept.
        """
        ...

    def would_replace(self, wanted: AuthorityResource | SecretResource) -> bool:
        """Return True if creating this resource would replace a CA's key, or a generated secret."""
        ...

    def remove(self, key: Key) -> None:
        """Delete the files and folders that Forge created for the resource. The user's files are kept."""
        ...

    def read_leaf(self, name: str) -> tuple[bytes, bytes, bytes]:
        """Return a consistent tls.crt, tls.key and ca.crt for a Secret. Raises OperationFailed FG0774."""
        ...

    def read_authority(self, name: str) -> tuple[bytes, bytes, bytes]:
        """Return an authority's tls.crt, tls.key and ca.crt. Raises OperationFailed FG0773."""
        ...

    def bundles(self) -> Mapping[str, str]:
        """Map each CA's name to its ca.crt: its own certificate, then those of its issuers."""
        ...

    def read_secret(self, name: str) -> bytes:
        """Return a generated secret's plain value. Raises OperationFailed FG0774 if it cannot be read.

        Use the value only in Kubernetes Secrets and mounted files.
        """
        ...

    def fingerprints(self) -> tuple[Mapping[str, str], Mapping[str, str], Mapping[str, str]]:
        """Return hex SHA-256 hashes by name: current certificates (DER), previous certificates, secrets."""
        ...
