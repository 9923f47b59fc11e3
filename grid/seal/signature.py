"""Sign and verify with a site certificate's key: ECDSA, RSA-PSS or EdDSA."""

from dataclasses import field
from functools import lru_cache
from typing import Any

from cryptography import x509
from cryptography.exceptions import InvalidSignature, UnsupportedAlgorithm
from cryptography.hazmat.primitives.asymmetric import ec, ed448, ed25519, padding, rsa
from cryptography.hazmat.primitives.hashes import SHA256
from cryptography.hazmat.primitives.serialization import load_pem_private_key

from praxis_frozen import Frozen

_PrivateKey = (
    ec.EllipticCurvePrivateKey | rsa.RSAPrivateKey | ed25519.Ed25519PrivateKey | ed448.Ed448PrivateKey
)
_PublicKey = ec.EllipticCurvePublicKey | rsa.RSAPublicKey | ed25519.Ed25519PublicKey | ed448.Ed448PublicKey
# The first one imports OpenSSL's backend, which a standby operator must not leave until it takes over.
_ECDSA = ec.ECDSA(SHA256())


class SigningKey(Frozen):
    """A private key and its PEM certificate."""

    certificate: bytes
    key: _PrivateKey = field(compare=False, repr=False)

    def sign(self, message: bytes) -> bytes:
        return self.key.sign(message, *_algorithm(self.key))


def load_signing_key(certificate: bytes, key: bytes) -> SigningKey | None:
    """Parse a PEM certificate and key. Return None if either is unusable or they do not match."""
    try:
        private = load_pem_private_key(key, None)
        matches = private.public_key() == x509.load_pem_x509_certificate(certificate).public_key()
    except ValueError, TypeError, UnsupportedAlgorithm:
        return None
    return SigningKey(certificate, private) if matches and isinstance(private, _PrivateKey) else None


def verify_signature(certificate: bytes, signature: bytes, message: bytes) -> bool:
    """Check that the key of a PEM certificate signed *message*."""
    try:
        if (key := _public_key(certificate)) is None:
            return False
        key.verify(signature, message, *_algorithm(key))
    except ValueError, InvalidSignature, UnsupportedAlgorithm:
        return False
    return True


@lru_cache(maxsize=2048)  # a mesh has at most 1,024 sites, and each signs again every 10 s
def _public_key(certificate: bytes) -> _PublicKey | None:
    key = x509.load_pem_x509_certificate(certificate).public_key()
    return key if isinstance(key, _PublicKey) else None


def _algorithm(key: _PrivateKey | _PublicKey) -> tuple[Any, ...]:
    """Return the hash and padding arguments that `sign` and `verify` need for this type of key."""
    if isinstance(key, ec.EllipticCurvePrivateKey | ec.EllipticCurvePublicKey):
        return (_ECDSA,)
    if isinstance(key, rsa.RSAPrivateKey | rsa.RSAPublicKey):
        return padding.PSS(padding.MGF1(SHA256()), padding.PSS.DIGEST_LENGTH), SHA256()
    return ()
