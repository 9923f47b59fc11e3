"""Load and validate the site's TLS identity from a mounted Secret.

    tls.crt   the leaf: issued by ca.crt and unexpired; either pinned in the GridSite, with the site as its
              common name, or issued for the site's DNS name by the GridNetwork's CA
    tls.key   the leaf's private key, which may appear in no other file
    ca.crt    the grid's CA

The operator never generates missing material, because a new CA would cut off every site. Errors name the file
and never quote its content.
"""

import ssl
from dataclasses import dataclass, field
from pathlib import Path

from cryptography import x509
from cryptography.exceptions import InvalidSignature, UnsupportedAlgorithm
from cryptography.hazmat.primitives.serialization import Encoding, PublicFormat, load_pem_private_key

from grid.crd.site import GridSite
from grid.reconcile.observed_state import IdentityCheck, TlsResult
from grid.seal.chain import CaIdentity, bundle_der, trusted_until
from grid.seal.expiry import Expiry, expiries
from grid.seal.signature import SigningKey, load_signing_key
from grid.seal.trust import CertificateRejection, LeafCertificate, parse_leaf, verify

CA, CERTIFICATE, KEY = "ca.crt", "tls.crt", "tls.key"
# Fits a bundle of sixteen large CAs; a key or chain takes a few KiB.
_MAX_BYTES = 256 * 1024
_MAX_CHAIN = 4
_SECRET = b"PRIVATE KEY"
_REFUSED = {
    CertificateRejection.TOO_LARGE: "is too large",
    CertificateRejection.PRIVATE_KEY: "contains a private key: rotate it and keep only certificates here",
    CertificateRejection.UNREADABLE: "contains no valid certificate",
}
_UNVERIFIED = {
    CertificateRejection.WRONG_NAME: IdentityCheck(
        TlsResult.IDENTITY_MISMATCH, "the common name of tls.crt does not match the site name"
    ),
    CertificateRejection.NO_PINS: IdentityCheck(
        TlsResult.TRUST_MATERIAL_MISSING,
        "set the GridNetwork's trust, or the local GridSite's trust.canonicalFingerprints",
    ),
    CertificateRejection.NOT_PINNED: IdentityCheck(
        TlsResult.PIN_MISMATCH, "tls.crt matches none of the local GridSite's trust.canonicalFingerprints"
    ),
}

Stamp = tuple[tuple[int, int, int] | None, ...]


@dataclass(slots=True)
class SiteIdentity:
    """The site's certificate, key and CA in `folder`, reloaded when a file changes."""

    folder: Path
    _stamp: Stamp = ()
    _read: LeafCertificate | IdentityCheck | None = None
    _key: SigningKey | None = None
    _expiries: tuple[Expiry, ...] = ()
    _contexts: dict[tuple[bool, str], ssl.SSLContext] = field(default_factory=dict)

    def context(self, *, check_name: bool, bundle: str = "") -> ssl.SSLContext:
        """Return a client TLS context that trusts only the CAs of the PEM *bundle*, or else of ca.crt.

        Raises OSError, including SSLError, if the files are unusable.
        """
        self._refresh()
        context = self._contexts.get((check_name, bundle))
        if context is None:
            context = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
            context.minimum_version = ssl.TLSVersion.TLSv1_2
            context.check_hostname = check_name
            if bundle:
                context.load_verify_locations(cadata=bundle_der(bundle))
                context.verify_flags |= ssl.VERIFY_X509_PARTIAL_CHAIN
            else:
                context.load_verify_locations(self.folder / CA)
            context.load_cert_chain(self.folder / CERTIFICATE, self.folder / KEY)
            self._contexts[check_name, bundle] = context
        return context

    def check(self, site: GridSite, now: float, identity: CaIdentity | None = None) -> IdentityCheck:
        """Check that this site's own certificate is usable and valid at the wall-clock time *now*.

        With *identity*, the certificate must be issued for that DNS name by the network's CA. Without it, the
        certificate must have *site*'s name as its common name and match one of its pinned fingerprints.
        """
        self._refresh()
        if not isinstance(self._read, LeafCertificate):
            return self._read or IdentityCheck(TlsResult.TRUST_MATERIAL_MISSING)
        if now < self._read.not_before:
            return IdentityCheck(
                TlsResult.CERTIFICATE_NOT_YET_VALID,
                "tls.crt is not valid yet: check this machine's clock, and that of the one that issued it",
            )
        if now > self._read.not_after:
            return IdentityCheck(TlsResult.CERTIFICATE_EXPIRED, "tls.crt has expired")
        if identity is not None:
            if self._key is not None and now < trusted_until(self._key.certificate, identity):
                return IdentityCheck(TlsResult.VERIFIED)
            why = f"tls.crt must be valid for {identity.dns_name} under the GridNetwork's trust.caBundle"
            return IdentityCheck(TlsResult.UNTRUSTED_ISSUER, why)
        trust = site.spec.trust
        if trust is not None and trust.cert_fingerprint is not None:
            return IdentityCheck(
                TlsResult.TRUST_MATERIAL_INVALID,
                "certFingerprint is not supported: use canonicalFingerprints",
            )
        pins = trust.canonical_fingerprints if trust else None
        refused = verify(site.metadata.name, self._read, pins or ())
        return IdentityCheck(TlsResult.VERIFIED) if refused is None else _UNVERIFIED[refused]

    def signing_key(self) -> SigningKey | None:
        """Return the site's private key and certificate for signing gossip, or None if none was ever valid.

        The last usable key is kept, so that a broken Secret does not make peers reject this site's state.
        """
        self._refresh()
        return self._key

    def expiries(self) -> tuple[Expiry, ...]:
        """Return when the site's certificate and its CA expire, or () while the files are unusable."""
        self._refresh()
        return self._expiries

    def _refresh(self) -> None:
        stamp = tuple(_stamp(self.folder / name) for name in (CA, CERTIFICATE, KEY))
        if stamp != self._stamp:
            self._stamp, self._read = stamp, read_identity(self.folder)
            self._contexts.clear()
            self._key = _read_signing_key(self.folder) or self._key
            self._expiries = _read_expiries(self.folder) if isinstance(self._read, LeafCertificate) else ()


def _read_expiries(folder: Path) -> tuple[Expiry, ...]:
    try:
        chain = x509.load_pem_x509_certificates((folder / CERTIFICATE).read_bytes())
        roots = x509.load_pem_x509_certificates((folder / CA).read_bytes())
        return expiries(chain[:_MAX_CHAIN], roots)
    except OSError, ValueError:
        return ()


def _read_signing_key(folder: Path) -> SigningKey | None:
    try:
        certificate, key = (folder / CERTIFICATE).read_bytes(), (folder / KEY).read_bytes()
    except OSError:
        return None
    # The certificate is gossiped, so it must not contain a private key.
    return (
        load_signing_key(certificate, key) if isinstance(parse_leaf(certificate), LeafCertificate) else None
    )


def read_identity(folder: Path) -> LeafCertificate | IdentityCheck:
    """Load `ca.crt`, `tls.crt` and `tls.key` from *folder*, and return the site's parsed certificate.

    Returns a failed IdentityCheck instead if a file is missing or invalid, the key does not match the
    certificate, or the CA did not issue it.
    """
    texts: dict[str, bytes] = {}
    for name in (CA, CERTIFICATE, KEY):
        try:
            with (folder / name).open("rb") as file:
                texts[name] = file.read(_MAX_BYTES + 1)
        except OSError:
            return IdentityCheck(
                TlsResult.TRUST_MATERIAL_MISSING, f"{name} cannot be read from the site's Secret"
            )
        if len(texts[name]) > _MAX_BYTES:
            return _invalid(name, _REFUSED[CertificateRejection.TOO_LARGE])
    leaf = parse_leaf(texts[CERTIFICATE])
    if isinstance(leaf, CertificateRejection):
        return _invalid(CERTIFICATE, _REFUSED[leaf])
    if _SECRET in texts[CA].upper():
        return _invalid(CA, _REFUSED[CertificateRejection.PRIVATE_KEY])
    return _check_key_and_chain(texts) or leaf


def _check_key_and_chain(texts: dict[str, bytes]) -> IdentityCheck | None:
    """Return an error unless the key matches the certificate and the chain leads to the CA."""
    try:
        authorities = x509.load_pem_x509_certificates(texts[CA])
    except ValueError:
        return _invalid(CA, _REFUSED[CertificateRejection.UNREADABLE])
    chain = x509.load_pem_x509_certificates(texts[CERTIFICATE])[:_MAX_CHAIN]
    try:
        key = load_pem_private_key(texts[KEY], None).public_key()
    except ValueError, TypeError, UnsupportedAlgorithm:
        return _invalid(KEY, "contains no valid unencrypted private key")
    whole = (Encoding.DER, PublicFormat.SubjectPublicKeyInfo)
    if key.public_bytes(*whole) != chain[0].public_key().public_bytes(*whole):
        return _invalid(KEY, "does not match tls.crt")
    for issuer in chain[1:]:
        if not _is_issued(chain[0], issuer):
            break
        chain = chain[1:]
    if not any(_is_issued(chain[0], authority) for authority in authorities):
        return IdentityCheck(TlsResult.UNTRUSTED_ISSUER, "tls.crt was not issued by ca.crt")
    return None


def _is_issued(certificate: x509.Certificate, issuer: x509.Certificate) -> bool:
    try:
        certificate.verify_directly_issued_by(issuer)
    except ValueError, TypeError, InvalidSignature, UnsupportedAlgorithm:
        return False
    return True


def _invalid(name: str, why: str) -> IdentityCheck:
    return IdentityCheck(TlsResult.TRUST_MATERIAL_INVALID, f"{name} {why}")


def _stamp(path: Path) -> tuple[int, int, int] | None:
    """Return a file's inode, mtime and size, following the symlink that a Secret mount swaps."""
    try:
        found = path.stat()
    except OSError:
        return None
    return (found.st_ino, found.st_mtime_ns, found.st_size)
