"""The header with which `grid-admin status --probe` asks an edge to use one candidate.

    Praxis-Probe: SIGNATURE EXPIRY STABLE_ID

A client must not choose its provider, or it could send all of its work to a paid fallback. So the ticket is
signed with the affinity key, which only administrators have. It replaces no API key and lifts no limit.

An edge responds with 204 to a request that has a valid ticket and no model. That lets `grid-admin` detect
older edges, which ignore the header.
"""

import hmac
from collections.abc import Callable
from typing import Final

HEADER: Final = b"praxis-probe"
_PURPOSE: Final = b"praxis-probe-v1 "
# A ticket is used at once, but the edge's clock may differ from that of the administrator's machine.
_LIFETIME_S: Final = 300


def write_ticket(key: bytes, stable_id: str, now: float) -> bytes:
    """Return a signed ticket that asks for the candidate *stable_id*. *now* is in Unix seconds."""
    claim = f"{int(now) + _LIFETIME_S} {stable_id}".encode()
    return hmac.digest(key, _PURPOSE + claim, "sha256").hex().encode() + b" " + claim


def read_ticket(ticket: bytes, sign: Callable[[bytes], bytes], now: float) -> str | None:
    """Return the stable ID in a ticket, or None if the ticket is forged or has expired.

    *sign* computes HMAC-SHA-256 with the affinity key.
    """
    signature, _, claim = ticket.partition(b" ")
    if not hmac.compare_digest(signature, sign(_PURPOSE + claim).hex().encode()):
        return None
    expiry, _, stable_id = claim.partition(b" ")
    if not expiry.isdigit() or float(expiry) < now:
        return None
    return stable_id.decode(errors="replace")
