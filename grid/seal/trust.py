"""Verify a site's certificate against its pinned SHA-256 fingerprints.

Two pins are allowed, so that a certificate can be rotated without a gap. PEM that may contain a private key
is rejected before parsing.
"""

import hashlib
import hmac
import re
from collections.abc import Iterable
from enum import StrEnum
from typing import Final, NewType

from cryptography import x509
from cryptography.hazmat.primitives.serialization import Encoding
from cryptography.x509.oid import NameOID

from praxis_frozen import Frozen

Fingerprint = NewType("Fingerprint", str)
"""64 lower-case hex digits: SHA-256 of a certificate's DER."""

MAX_PEM: Final = 64 * 1024
MAX_PINS: Final = 2
_FORBIDDEN: Final = b"PRIVATE KEY"


class CertificateRejection(StrEnum):
    """Reasons for rejecting a site certificate."""

    TOO_LARGE = "TooLarge"
    PRIVATE_KEY = "PrivateKey"
    UNREADABLE = "Unreadable"
    WRONG_NAME = "WrongName"
    NOT_PINNED = "NotPinned"
    NO_PINS = "NoPins"


class LeafCertificate(Frozen):
    """A leaf certificate's fingerprint, subject common name (or "") and validity in Unix seconds."""

    fingerprint: Fingerprint
    common_name: str
    not_before: float
    not_after: float


def fingerprint(der: bytes) -> Fingerprint:
    return Fingerprint(hashlib.sha256(der).hexdigest())


def parse_fingerprint(text: str) -> Fingerprint | None:
    """Return a SHA-256 certificate fingerprint as 64 lower-case hex digits, or None if *text* is invalid.

    *text* may be in either case, and may have colons and a `sha256:` prefix.
    """
    plain = text.strip().lower().removeprefix("sha256:").replace(":", "")
    return Fingerprint(plain) if re.fullmatch(r"[0-9a-f]{64}", plain) else None


def parse_leaf(pem: bytes) -> LeafCertificate | CertificateRejection:
    """Parse the first certificate in *pem*, or return why the PEM is rejected. Never raises.

    It is rejected if it is malformed, exceeds 64 KiB or may contain a private key.
    """
    if len(pem) > MAX_PEM:
        return CertificateRejection.TOO_LARGE
    if _FORBIDDEN in pem.upper():
        return CertificateRejection.PRIVATE_KEY
    try:
        certificate = x509.load_pem_x509_certificates(pem)[0]
        names = certificate.subject.get_attributes_for_oid(NameOID.COMMON_NAME)
        return LeafCertificate(
            fingerprint(certificate.public_bytes(Encoding.DER)),
            str(names[0].value) if names else "",
            certificate.not_valid_before_utc.timestamp(),
            certificate.not_valid_after_utc.timestamp(),
        )
    except Exception:  # noqa: BLE001 - any parser failure on untrusted bytes means an invalid certificate
        return CertificateRejection.UNREADABLE


def is_pinned(found: Fingerprint, pins: Iterable[str]) -> bool:
    """Return whether a certificate fingerprint equals one of the first two well-formed *pins*."""
    parsed = [pin for text in pins if (pin := parse_fingerprint(text)) is not None]
    return any(hmac.compare_digest(found, pin) for pin in parsed[:MAX_PINS])


def verify(site: str, leaf: LeafCertificate, pins: Iterable[str]) -> CertificateRejection | None:
    """Return None if the certificate names *site* and is pinned, or else the reason to reject it."""
    pins = tuple(pins)
    if not pins:
        return CertificateRejection.NO_PINS
    if leaf.common_name != site:
        return CertificateRejection.WRONG_NAME
    return None if is_pinned(leaf.fingerprint, pins) else CertificateRejection.NOT_PINNED
