"""Encrypt gossip with AES-256-GCM and a rotatable keyring. There is no plaintext mode.

    "GRID" (4) | version 0x01 (1) | nonce (12) | ciphertext | tag (16)        33 bytes more than the text

The grid id is the associated data, so grids that share a key cannot read each other. The first key encrypts
and all keys decrypt. To rotate without loss, add the new key everywhere, promote it everywhere, then remove
the old one.

Nonces are 96 random bits, so a key may encrypt 2**32 messages (collision chance 2**-32; NIST SP 800-38D,
8.3). That is seven weeks at 1,000 messages per second.
"""

from collections.abc import Callable, Sequence
from enum import StrEnum
from typing import Final

from cryptography.exceptions import InvalidTag
from cryptography.hazmat.primitives.ciphers.aead import AESGCM

from praxis_frozen import Frozen

MAGIC: Final = b"GRID"
VERSION: Final = 1
KEY_BYTES: Final = 32
NONCE_BYTES: Final = 12
TAG_BYTES: Final = 16
OVERHEAD: Final = len(MAGIC) + 1 + NONCE_BYTES + TAG_BYTES
MAX_DATAGRAM: Final = 1400
"""The largest encrypted datagram, in bytes.

It fits an Ethernet frame with tunnel headers, as in memberlist and praxis-proxy's Grid.
"""
MAX_TEXT: Final = MAX_DATAGRAM - OVERHEAD


class DropReason(StrEnum):
    """Reasons for dropping a datagram, used as metric labels."""

    TOO_SHORT = "too_short"
    TOO_LARGE = "too_large"
    NOT_OURS = "not_ours"  # no magic: plaintext, or another protocol
    VERSION = "version"
    NOT_AUTHENTIC = "not_authentic"  # wrong key, wrong grid or tampering; indistinguishable


class KeyUnusable(ValueError):
    """A gossip key is invalid. The message never contains key material."""


class DecryptedMessage(Frozen):
    """Decrypted plaintext and the index of the key that decrypted it; 0 is the primary key."""

    text: bytes
    key: int


class Keyring:
    """One grid's 32-byte encryption keys, primary first.

    Raises KeyUnusable if any key is invalid, so that a misconfigured mesh does not start.
    """

    __slots__ = ("_aad", "_ciphers", "_nonce")

    def __init__(self, grid_id: str, keys: Sequence[bytes], nonce: Callable[[], bytes]) -> None:
        if not grid_id:
            raise KeyUnusable("a keyring needs a grid id")
        if not keys:
            raise KeyUnusable("a keyring needs at least one key")
        for place, key in enumerate(keys):
            if len(key) != KEY_BYTES:
                raise KeyUnusable(f"key {place} has {len(key)} bytes, expected {KEY_BYTES}")
            if not any(key):
                raise KeyUnusable(f"key {place} is all zeros")
        if len(set(keys)) != len(keys):
            raise KeyUnusable("the keyring contains a duplicate key")
        self._aad = grid_id.encode()
        self._ciphers = tuple(AESGCM(key) for key in keys)
        self._nonce = nonce

    def seal(self, text: bytes) -> bytes:
        """Encrypt a datagram. Raises ValueError if *text* exceeds MAX_TEXT."""
        if len(text) > MAX_TEXT:
            raise ValueError(f"{len(text)} bytes do not fit a {MAX_DATAGRAM}-byte encrypted datagram")
        return self.seal_frame(text)

    def seal_frame(self, text: bytes) -> bytes:
        """Encrypt a TCP frame. The caller enforces the size limit."""
        nonce = self._nonce()
        return b"".join((MAGIC, bytes((VERSION,)), nonce, self._ciphers[0].encrypt(nonce, text, self._aad)))

    def open(self, datagram: bytes, *, limit: int = MAX_DATAGRAM) -> DecryptedMessage | DropReason:
        """Decrypt a datagram, or return the reason to drop it. Never raises."""
        if len(datagram) > limit:
            return DropReason.TOO_LARGE
        if not datagram.startswith(MAGIC):
            return DropReason.TOO_SHORT if MAGIC.startswith(datagram) else DropReason.NOT_OURS
        if len(datagram) < OVERHEAD:
            return DropReason.TOO_SHORT
        if datagram[len(MAGIC)] != VERSION:
            return DropReason.VERSION
        start = len(MAGIC) + 1
        nonce, sealed = datagram[start : start + NONCE_BYTES], datagram[start + NONCE_BYTES :]
        for place, cipher in enumerate(self._ciphers):
            try:
                return DecryptedMessage(cipher.decrypt(nonce, sealed, self._aad), place)
            except InvalidTag:
                continue
        return DropReason.NOT_AUTHENTIC
