"""Session affinity: every edge maps a session to the same one of several equal candidates.

    lp(x)  = length of x as 8 bytes big-endian, then x
    key    = HMAC-SHA-256(secret, lp("praxis-affinity-v1") lp(tenant) lp(session) lp(kind) lp(name) lp(class))
    score  = HMAC-SHA-256(key, lp(stable_id))         the highest wins; of two equal the greater stable_id

This is rendezvous hashing (Thaler and Ravishankar 1998), so removing a candidate moves only its own sessions.
The secret stops clients from predicting placement. Tenant and session leave this module only as the key. Test
vectors are in tests/golden/affinity.json.
"""

import math
import re
from collections.abc import Iterable, Sequence
from functools import lru_cache
from hashlib import sha256
from typing import Final

from grid.contract.overlay import Candidate

VERSION: Final = b"praxis-affinity-v1"
# Always empty: a route class belongs to a logical model, whose name is already in the key.
ROUTE_CLASS: Final = b""
# A UUID is 36 bytes, a conversation id of the known APIs under 70.
MAX_SESSION_BYTES: Final = 128

# C0, DEL and UTF-8 encoded C1 controls. All other bytes are opaque.
_CONTROL: Final = re.compile(rb"[\x00-\x1f\x7f]|\xc2[\x80-\x9f]")
_PRINTABLE: Final = bytes(range(0x20, 0x7F))  # fast path: nearly every ID consists of these
_BLOCK: Final = 64
_INNER: Final = bytes(byte ^ 0x36 for byte in range(256))
_OUTER: Final = bytes(byte ^ 0x5C for byte in range(256))
_HEAD: Final = len(VERSION).to_bytes(8, "big") + VERSION


class InvalidSessionId(Exception):
    """The session header is invalid, which results in a 400. The message never quotes the header."""


def read_session(value: bytes | None, *, repeated: bool, max_bytes: int = MAX_SESSION_BYTES) -> bytes | None:
    """Return the session ID in the session header's *value*, or None if there is no such header.

    Raises InvalidSessionId if the header is *repeated*, empty or too long, or has control characters.
    Silently ignoring the requested affinity would be worse.
    """
    if value is None:
        return None
    if repeated:
        raise InvalidSessionId("must be sent once")
    if not 1 <= len(value) <= max_bytes:
        raise InvalidSessionId(f"must be 1 to {max_bytes} bytes long")
    if value.translate(None, _PRINTABLE) and _CONTROL.search(value):
        raise InvalidSessionId("must not contain control characters")
    return value


class AffinitySecret:
    """An affinity secret, stored only as HMAC's two hash states so that no dump or repr reveals it."""

    __slots__ = ("_inner", "_outer")

    def __init__(self, material: bytes | bytearray) -> None:
        """Derive the hash states; the caller may then wipe *material*. Raises ValueError if it is empty."""
        if not material:
            raise ValueError("an affinity secret must not be empty")
        block = bytearray(sha256(material).digest() if len(material) > _BLOCK else material)
        block.extend(bytes(_BLOCK - len(block)))
        pads = block.translate(_INNER), block.translate(_OUTER)
        self._inner, self._outer = (sha256(pad) for pad in pads)
        for used in (block, *pads):
            used[:] = bytes(_BLOCK)

    def sign(self, message: bytes) -> bytes:
        """HMAC-SHA-256 of *message*."""
        inner, outer = self._inner.copy(), self._outer.copy()
        inner.update(message)
        outer.update(inner.digest())
        return outer.digest()

    def __reduce__(self) -> str:
        raise TypeError("an affinity secret cannot be pickled or copied")


def lp(part: bytes) -> bytes:
    """Length-prefix *part*, so that concatenated parts are unambiguous."""
    return len(part).to_bytes(8, "big") + part


def session_key(secret: AffinitySecret, tenant: str, session: bytes, kind: str, name: str) -> bytes:
    """Return the 32-byte keyed hash that identifies a tenant's session for one model or tool.

    Routing hashes this key to a candidate. *tenant* must come from authentication.
    """
    return secret.sign(
        _key_prefix(tenant) + len(session).to_bytes(8, "big") + session + _key_suffix(kind, name)
    )


@lru_cache(maxsize=1024)
def _key_prefix(tenant: str) -> bytes:
    """Return the part of the affinity key's HMAC input that precedes the session ID."""
    return _HEAD + lp(tenant.encode())


@lru_cache(maxsize=1024)
def _key_suffix(kind: str, name: str) -> bytes:
    """Return the part of the affinity key's HMAC input that follows the session ID."""
    return lp(kind.encode()) + lp(name.encode()) + lp(ROUTE_CLASS)


def tenant_tag(secret: AffinitySecret, tenant: str) -> bytes:
    """Return a 16-byte keyed hash of a tenant's name, to store in place of the name.

    It is used in tables that outlive a request, such as the session bindings' rate limiter.
    """
    return secret.sign(lp(b"praxis-affinity-tenant-v1") + lp(tenant.encode()))[:16]


def scores(key: bytes, frames: Iterable[bytes]) -> list[bytes]:
    """Return each candidate's 32-byte rendezvous hash score for the affinity *key*.

    *frames* are the candidates' length-prefixed stable IDs. HMAC is inlined (RFC 2104, 2) to reuse the key's
    two hash states; the library call costs twice as much.
    """
    block = key.ljust(_BLOCK, b"\0")
    inner, outer = sha256(block.translate(_INNER)), sha256(block.translate(_OUTER))
    found = []
    for frame in frames:
        within, around = inner.copy(), outer.copy()
        within.update(frame)
        around.update(within.digest())
        found.append(around.digest())
    return found


def rendezvous(key: bytes, candidates: Sequence[Candidate], frames: Sequence[bytes]) -> Candidate:
    """Return the candidate to which rendezvous hashing maps *key*, regardless of the candidates' order.

    There must be at least one. *frames* are their length-prefixed stable IDs, in the same order.
    """
    if len(candidates) == 1:
        return candidates[0]
    found = scores(key, frames)
    highest = max(found)
    first = candidates[found.index(highest)]
    if found.count(highest) == 1:
        return first
    tied = (candidate for candidate, score in zip(candidates, found, strict=True) if score == highest)
    return max(tied, key=lambda candidate: candidate.stable_id)


def weighted_rendezvous(
    key: bytes, candidates: Sequence[Candidate], frames: Sequence[bytes], weights: Sequence[int] = ()
) -> Candidate:
    """Return the candidate to which rendezvous hashing maps *key*, with shares proportional to the weights.

    The highest ln(u) / weight wins, where u is the candidate's score as a fraction of 1. So equal weights
    choose as `rendezvous` does, and changing a weight moves keys only to or from that candidate. *weights*
    replace the candidates' own.
    """
    weights = weights or [candidate.weight for candidate in candidates]
    weighted = [
        (math.log((int.from_bytes(score[:6], "big") + 0.5) / 2.0**48) / weight, score)
        for weight, score in zip(weights, scores(key, frames), strict=True)
    ]
    return candidates[weighted.index(max(weighted))]
