"""Load and validate the site's TLS identity from a mounted Secret.

    tls.crt   the leaf: common name equal to the site, issued by ca.crt, unexpired, pinned in the GridSite
    tls.key   the leaf's private key, which may appear in no other file
    ca.crt    the grid's CA

The operator never generates missing material, because a new CA would cut off every site. Errors name the file
and never quote its content.
"""

from __future__ import annotations

import ssl
from dataclasses import dataclass, field
from pathlib import Path

from cryptography import x509
from cryptography.exceptions import InvalidSignature, UnsupportedAlgorithm
from cryptography.hazmat.primitives.serialization import Encoding, PublicFormat, load_pem_private_key

from grid.crd.site import GridSite
from grid.reconcile.world import Identified, Trust
from grid.seal.trust import Leaf, Refusal, leaf_of, verify

CA, CERTIFICATE, KEY = "ca.crt", "tls.crt", "tls.key"
# Fits a bundle of sixteen large CAs; a key or chain takes a few KiB.
_MAX_BYTES = 256 * 1024
_MAX_CHAIN = 4
_SECRET = b"PRIVATE KEY"
_REFUSED = {
    Refusal.TOO_LARGE: "is too large",
    Refusal.PRIVATE_KEY: "contains a private key: rotate that key and store only certificates in this file",
    Refusal.UNREADABLE: "contains no valid certificate",
}
_UNVERIFIED = {
    Refusal.WRONG_NAME: Identified(
        Trust.IDENTITY_MISMATCH, "the common name of tls.crt does not match the site name"
    ),
    Refusal.NO_PINS: Identified(
        Trust.TRUST_MATERIAL_MISSING, "the local GridSite has no trust.canonicalFingerprints"
    ),
    Refusal.NOT_PINNED: Identified(
        Trust.PIN_MISMATCH, "tls.crt matches none of the local GridSite's trust.canonicalFingerprints"
    ),
}

Stamp = tuple[tuple[int, int, int] | None, ...]


@dataclass(slots=True)
class Identity:
    """The site's certificate, key and CA in `folder`, reloaded when a file changes."""

    folder: Path
    _stamp: Stamp = ()
    _read: Leaf | Identified | None = None
    _contexts: dict[tuple[bool, bool], ssl.SSLContext] = field(default_factory=dict)

    def context(self, *, check_name: bool, show: bool = True) -> ssl.SSLContext:
        """Return a client TLS context that trusts only the grid's CA.

        Raises OSError, including SSLError, if the files are unusable.
        """
        self._refresh()
        made = self._contexts.get((check_name, show))
        if made is None:
            made = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
            made.minimum_version = ssl.TLSVersion.TLSv1_2
            made.check_hostname = check_name
            made.load_verify_locations(self.folder / CA)
            if show:
                made.load_cert_chain(self.folder / CERTIFICATE, self.folder / KEY)
            self._contexts[check_name, show] = made
        return made

    def check(self, site: GridSite, now: float) -> Identified:
        """Verify the certificate against *site*'s name and pins, at wall-clock time *now*."""
        self._refresh()
        if not isinstance(self._read, Leaf):
            return self._read or Identified(Trust.TRUST_MATERIAL_MISSING)
        if now < self._read.not_before:
            return Identified(Trust.CERTIFICATE_NOT_YET_VALID, "tls.crt is not valid yet")
        if now > self._read.not_after:
            return Identified(Trust.CERTIFICATE_EXPIRED, "tls.crt has expired")
        trust = site.spec.trust
        if trust is not None and trust.cert_fingerprint is not None:
            return Identified(
                Trust.TRUST_MATERIAL_INVALID, "certFingerprint is not supported: use canonicalFingerprints"
            )
        pins = trust.canonical_fingerprints if trust else None
        refused = verify(site.metadata.name, self._read, pins or ())
        return Identified(Trust.VERIFIED) if refused is None else _UNVERIFIED[refused]

    def _refresh(self) -> None:
        stamp = tuple(_stamp(self.folder / name) for name in (CA, CERTIFICATE, KEY))
        if stamp != self._stamp:
            self._stamp, self._read = stamp, read_identity(self.folder)
            self._contexts.clear()


def read_identity(folder: Path) -> Leaf | Identified:
    """Return the leaf certificate if the three files are consistent, or else the error."""
    texts: dict[str, bytes] = {}
    for name in (CA, CERTIFICATE, KEY):
        try:
            with (folder / name).open("rb") as file:
                texts[name] = file.read(_MAX_BYTES + 1)
        except OSError:
            return Identified(Trust.TRUST_MATERIAL_MISSING, f"{name} cannot be read from the site's Secret")
        if len(texts[name]) > _MAX_BYTES:
            return _invalid(name, _REFUSED[Refusal.TOO_LARGE])
    leaf = leaf_of(texts[CERTIFICATE])
    if isinstance(leaf, Refusal):
        return _invalid(CERTIFICATE, _REFUSED[leaf])
    if _SECRET in texts[CA].upper():
        return _invalid(CA, _REFUSED[Refusal.PRIVATE_KEY])
    return _unfit(texts) or leaf


def _unfit(texts: dict[str, bytes]) -> Identified | None:
    """Check that the key matches the certificate and that the chain leads to the CA."""
    try:
        authorities = x509.load_pem_x509_certificates(texts[CA])
    except ValueError:
        return _invalid(CA, _REFUSED[Refusal.UNREADABLE])
    chain = x509.load_pem_x509_certificates(texts[CERTIFICATE])[:_MAX_CHAIN]
    try:
        key = load_pem_private_key(texts[KEY], None).public_key()
    except (ValueError, TypeError, UnsupportedAlgorithm):
        return _invalid(KEY, "contains no valid unencrypted private key")
    whole = (Encoding.DER, PublicFormat.SubjectPublicKeyInfo)
    if key.public_bytes(*whole) != chain[0].public_key().public_bytes(*whole):
        return _invalid(KEY, "does not match tls.crt")
    for issuer in chain[1:]:
        if not _is_issued(chain[0], issuer):
            break
        chain = chain[1:]
    if not any(_is_issued(chain[0], authority) for authority in authorities):
        return Identified(Trust.UNTRUSTED_ISSUER, "tls.crt was not issued by ca.crt")
    return None


def _is_issued(certificate: x509.Certificate, issuer: x509.Certificate) -> bool:
    try:
        certificate.verify_directly_issued_by(issuer)
    except (ValueError, TypeError, InvalidSignature, UnsupportedAlgorithm):
        return False
    return True


def _invalid(name: str, why: str) -> Identified:
    return Identified(Trust.TRUST_MATERIAL_INVALID, f"{name} {why}")


def _stamp(path: Path) -> tuple[int, int, int] | None:
    """Return a file's inode, mtime and size, following the symlink that a Secret mount swaps."""
    try:
        found = path.stat()
    except OSError:
        return None
    return (found.st_ino, found.st_mtime_ns, found.st_size)
