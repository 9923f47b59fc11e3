"""The grid CA's answer to a site's request. It is of no use without that site's key, so it may be public.

The shared keys are encrypted to the site's key (ephemeral ECDH, HKDF, AES-GCM), and the CA signs the whole.
"""

from __future__ import annotations

from collections.abc import Iterable
from typing import Final, Literal, NamedTuple

import msgspec
from cryptography import x509
from cryptography.hazmat.primitives.asymmetric import ec
from cryptography.hazmat.primitives.ciphers.aead import AESGCM
from cryptography.hazmat.primitives.hashes import SHA256
from cryptography.hazmat.primitives.kdf.hkdf import HKDF
from cryptography.hazmat.primitives.serialization import Encoding, PublicFormat

from grid.admin.certificates import Issuer, Key, new_key, pem
from grid.seal.grant import Grant, read_grant
from grid.seal.signature import SigningKey, verify_signature

VERSION: Final = "invitation.grid.praxis.fast/v1alpha1"
_NONCE: Final = bytes(12)  # each key encrypts one message


class SharedKeys(NamedTuple):
    """The keys that all sites have, of 32 bytes each."""

    gossip: bytes
    affinity: bytes

    @property
    def id(self) -> str:
        """A public name for these keys."""
        return _derive_key(b"".join(self), "id").hex()


class Invitation(msgspec.Struct, frozen=True):
    """A site's CA certificate in PEM, the gossip addresses to call first, and the encrypted shared keys."""

    api_version: Literal["invitation.grid.praxis.fast/v1alpha1"]
    site: str
    certificate: str
    seeds: tuple[str, ...]
    ephemeral_key: bytes
    encrypted_keys: bytes
    keys_id: str
    signature: bytes = b""

    def signer(self, authorities: Iterable[x509.Certificate]) -> x509.Certificate | None:
        message = msgspec.json.encode(msgspec.structs.replace(self, signature=b""))
        return next((ca for ca in authorities if verify_signature(pem(ca), self.signature, message)), None)

    def grant(self) -> Grant:
        """Return the grant in the certificate. Verify the invitation first."""
        return read_grant(x509.load_pem_x509_certificate(self.certificate.encode()))

    def shared_keys(self, key: Key) -> SharedKeys:
        ephemeral = ec.EllipticCurvePublicKey.from_encoded_point(key.curve, self.ephemeral_key)
        both = _cipher(key, ephemeral).decrypt(_NONCE, self.encrypted_keys, self.ephemeral_key)
        return SharedKeys(both[:32], both[32:])


def write_invitation(
    site: str,
    site_key: ec.EllipticCurvePublicKey,
    certificate: x509.Certificate,
    seeds: tuple[str, ...],
    keys: SharedKeys,
    issuer: Issuer,
) -> bytes:
    ephemeral = new_key()
    point = ephemeral.public_key().public_bytes(Encoding.X962, PublicFormat.UncompressedPoint)
    encrypted = _cipher(ephemeral, site_key).encrypt(_NONCE, b"".join(keys), point)
    unsigned = Invitation(VERSION, site, pem(certificate).decode(), seeds, point, encrypted, keys.id)
    signature = SigningKey(pem(issuer[0]), issuer[1]).sign(msgspec.json.encode(unsigned))
    signed = msgspec.structs.replace(unsigned, signature=signature)
    return msgspec.json.format(msgspec.json.encode(signed)) + b"\n"


def read_invitation(data: bytes) -> Invitation:
    """Parse an invitation without verifying it. Raises ValueError."""
    return msgspec.json.decode(data, type=Invitation)


def _derive_key(secret: bytes, purpose: str) -> bytes:
    return HKDF(SHA256(), 32, None, purpose.encode()).derive(secret)


def _cipher(ours: Key, theirs: ec.EllipticCurvePublicKey) -> AESGCM:
    return AESGCM(_derive_key(ours.exchange(ec.ECDH(), theirs), VERSION))
