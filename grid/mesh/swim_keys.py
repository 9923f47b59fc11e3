"""Read gossip encryption keys from a Secret. Errors never contain key material.

data.key        32 raw bytes; encrypts and decrypts (swimKeyRef.key overrides the name)
data.previous   32 raw bytes, optional; only decrypts, during rotation
"""

import base64
import binascii
from collections.abc import Callable, Mapping
from typing import Any, Final

from grid.crd.base import SecretRef
from grid.seal.aead import Keyring, KeyUnusable
from praxis_frozen import Frozen

KEY: Final = "key"
PREVIOUS: Final = "previous"


class KeyProblem(Frozen):
    """The condition reason and message for an unusable gossip key."""

    reason: str
    message: str


def read_keys(secret: Mapping[str, Any], ref: SecretRef) -> tuple[bytes, ...] | KeyProblem:
    """Decode the gossip keys in a Secret: the current key, then the previous one if there is one.

    Returns a KeyProblem if the current key is missing, or if a key is not valid base64.
    """
    where = f"Secret {ref.namespace}/{ref.name}"
    data = secret.get("data") or {}
    name = ref.key or KEY
    if name not in data:
        return KeyProblem("SwimKeyMalformed", f"{where} has no data.{name}")
    try:
        keys = [base64.b64decode(data[each], validate=True) for each in (name, PREVIOUS) if each in data]
    except binascii.Error, ValueError, TypeError:
        return KeyProblem("SwimKeyMalformed", f"{where} contains invalid base64")
    return tuple(dict.fromkeys(keys))


def build_keyring(
    keys: tuple[bytes, ...], grid_id: str, ref: SecretRef, nonce: Callable[[], bytes]
) -> Keyring | KeyProblem:
    """Build a keyring, or report which key is invalid."""
    try:
        return Keyring(grid_id, keys, nonce)
    except KeyUnusable as error:
        return KeyProblem("SwimKeyMalformed", f"Secret {ref.namespace}/{ref.name}: {error}")
