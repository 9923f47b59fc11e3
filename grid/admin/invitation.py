"""Write and read invitations, which are the grid CA's answers to the requests of sites to join.

An invitation is of no use without that site's key, so it may be public. The shared keys are encrypted to the
site's key (ephemeral ECDH, HKDF, AES-GCM), and the CA signs the whole.

After the affinity key has changed, an invitation also has a keyring. The signature leaves it out, and the
signed ephemeral key authenticates it instead.
"""

from collections.abc import Iterable
from typing import Final, Literal, NamedTuple

import msgspec
from cryptography import x509
from cryptography.exceptions import InvalidTag
from cryptography.hazmat.primitives.asymmetric import ec
from cryptography.hazmat.primitives.ciphers.aead import AESGCM
from cryptography.hazmat.primitives.hashes import SHA256
from cryptography.hazmat.primitives.kdf.hkdf import HKDF
from cryptography.hazmat.primitives.serialization import Encoding, PublicFormat

from grid.admin.certificates import Issuer, Key, new_key, pem
from grid.admin.folder import AdminError
from grid.contract.accepted_keys import parse_accepted, render_accepted
from grid.seal.grant import Grant, read_grant
from grid.seal.signature import SigningKey, verify_signature

VERSION: Final = "invitation.grid.praxis.fast/v1alpha1"
_NONCE: Final = bytes(12)  # each key encrypts one message under each nonce
_KEYRING_NONCE: Final = (1).to_bytes(12)


class SharedKeys(NamedTuple):
    """The gossip encryption key and the affinity key, which all sites of a grid share. Each has 32 bytes.

    Edges use the affinity key to encrypt the IDs of stored responses.
    """

    gossip: bytes
    affinity: bytes

    @property
    def affinity_text(self) -> bytes:
        """The affinity key in hexadecimal, which is the form in an edge's key file."""
        return self.affinity.hex().encode()

    @property
    def id(self) -> str:
        """A hash that identifies these keys and is safe to publish."""
        return _derive_key(b"".join(self), "id").hex()


class SealedKeyring(msgspec.Struct, frozen=True):
    """The encrypted affinity keys with which a site joins, and a public hash that identifies them."""

    id: str
    encrypted: bytes


class Invitation(msgspec.Struct, frozen=True):
    """The signed document with which a site joins the grid.

    It holds the site's CA certificate in PEM, the gossip addresses to call first, and the encrypted shared
    keys.
    """

    api_version: Literal["invitation.grid.praxis.fast/v1alpha1"]
    site: str
    certificate: str
    seeds: tuple[str, ...]
    ephemeral_key: bytes
    encrypted_keys: bytes
    keys_id: str
    signature: bytes = b""
    keyring: SealedKeyring | msgspec.UnsetType = msgspec.UNSET

    def signer(self, authorities: Iterable[x509.Certificate]) -> x509.Certificate | None:
        """Return the CA among *authorities* that signed this invitation, or None if none of them did."""
        message = msgspec.json.encode(msgspec.structs.replace(self, signature=b"", keyring=msgspec.UNSET))
        return next((ca for ca in authorities if verify_signature(pem(ca), self.signature, message)), None)

    def grant(self) -> Grant:
        """Return the region, zone and labels that the certificate grants. Verify the invitation first."""
        return read_grant(x509.load_pem_x509_certificate(self.certificate.encode()))

    def shared_keys(self, key: Key) -> SharedKeys:
        ephemeral = ec.EllipticCurvePublicKey.from_encoded_point(key.curve, self.ephemeral_key)
        both = _cipher(key, ephemeral).decrypt(_NONCE, self.encrypted_keys, self.ephemeral_key)
        return SharedKeys(both[:32], both[32:])

    def affinity_keys(self, key: Key) -> tuple[bytes, ...]:
        """Decrypt the affinity keys that a new edge accepts, with the one to encrypt with first.

        *key* is the site's private key. Raises AdminError.
        """
        if self.keyring is msgspec.UNSET:
            return (self.shared_keys(key).affinity_text,)
        ephemeral = ec.EllipticCurvePublicKey.from_encoded_point(key.curve, self.ephemeral_key)
        cipher = _cipher(key, ephemeral)
        try:
            return parse_accepted(cipher.decrypt(_KEYRING_NONCE, self.keyring.encrypted, self.ephemeral_key))
        except InvalidTag:
            raise AdminError(f"the invitation of {self.site} was altered; get it again") from None

    def has_keyring(self, keyring: tuple[bytes, ...]) -> bool:
        """Return whether the invitation carries exactly the affinity keys in *keyring*.

        It compares hashes, because the CA cannot decrypt the invitation's keyring again. An invitation
        without a keyring matches any *keyring* of at most one key.
        """
        if self.keyring is msgspec.UNSET:
            return len(keyring) <= 1
        return self.keyring.id == _keyring_id(keyring)


def write_invitation(
    site: str,
    site_key: ec.EllipticCurvePublicKey,
    certificate: x509.Certificate,
    seeds: tuple[str, ...],
    keys: SharedKeys,
    issuer: Issuer,
    *,
    keyring: tuple[bytes, ...] = (),
) -> bytes:
    ephemeral = new_key()
    point = ephemeral.public_key().public_bytes(Encoding.X962, PublicFormat.UncompressedPoint)
    encrypted = _cipher(ephemeral, site_key).encrypt(_NONCE, b"".join(keys), point)
    unsigned = Invitation(VERSION, site, pem(certificate).decode(), seeds, point, encrypted, keys.id)
    signature = SigningKey(pem(issuer[0]), issuer[1]).sign(msgspec.json.encode(unsigned))
    signed = msgspec.structs.replace(unsigned, signature=signature)
    if len(keyring) > 1:
        sealed = _cipher(ephemeral, site_key).encrypt(_KEYRING_NONCE, render_accepted(keyring), point)
        signed = msgspec.structs.replace(signed, keyring=SealedKeyring(_keyring_id(keyring), sealed))
    return msgspec.json.format(msgspec.json.encode(signed)) + b"\n"


def read_invitation(data: bytes) -> Invitation:
    """Parse an invitation without verifying it. Raises ValueError."""
    return msgspec.json.decode(data, type=Invitation)


def _keyring_id(keyring: tuple[bytes, ...]) -> str:
    return _derive_key(render_accepted(keyring), "keyring id").hex()


def _derive_key(secret: bytes, purpose: str) -> bytes:
    return HKDF(SHA256(), 32, None, purpose.encode()).derive(secret)


def _cipher(ours: Key, theirs: ec.EllipticCurvePublicKey) -> AESGCM:
    return AESGCM(_derive_key(ours.exchange(ec.ECDH(), theirs), VERSION))
