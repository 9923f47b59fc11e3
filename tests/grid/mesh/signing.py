"""Self-signed site identities. The default key depends only on the name, so seeded runs are reproducible."""

import hashlib
from datetime import UTC, datetime

from cryptography import x509
from cryptography.hazmat.primitives.asymmetric.ed25519 import Ed25519PrivateKey
from cryptography.hazmat.primitives.hashes import SHA256
from cryptography.hazmat.primitives.serialization import Encoding, NoEncryption, PrivateFormat

from grid.seal.trust import parse_leaf


def self_signed(site: str, key=None) -> tuple[bytes, bytes]:
    """Return a PEM certificate and key."""
    key = key or Ed25519PrivateKey.from_private_bytes(hashlib.sha256(site.encode()).digest())
    name = x509.Name.from_rfc4514_string(f"CN={site}")
    builder = x509.CertificateBuilder(name, name, key.public_key(), 1)
    builder = builder.not_valid_before(datetime(2020, 1, 1, tzinfo=UTC))
    builder = builder.not_valid_after(datetime(2090, 1, 1, tzinfo=UTC))
    certificate = builder.sign(key, None if isinstance(key, Ed25519PrivateKey) else SHA256())
    private = key.private_bytes(Encoding.PEM, PrivateFormat.PKCS8, NoEncryption())
    return certificate.public_bytes(Encoding.PEM), private


def pin(certificate: bytes) -> str:
    return parse_leaf(certificate).fingerprint
