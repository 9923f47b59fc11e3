"""Carry a provider gateway's refusal at a spending cap to the edge, whose client gets the same error."""

from typing import Final

import msgspec

from edge.wire.faults import LocalFault

HEADER: Final = b"x-ai-provider-spending"
_CODES: Final = ("upstream_spending_cap", "upstream_spending_unsaved")
_REFUSAL: Final = tuple[str, str, int | None, bool, list[tuple[str, str]]]


def write_refusal(refusal: LocalFault) -> bytes:
    fields = [(name.decode(), value.decode()) for name, value in refusal.fields]
    return msgspec.json.encode((refusal.code, refusal.why, refusal.retry_after_s, refusal.may_retry, fields))


def read_refusal(value: bytes) -> LocalFault | None:
    """Return the 503 in the header's *value*, or None if it is not valid."""
    try:
        code, why, retry_after_s, may_retry, fields = msgspec.json.decode(value, type=_REFUSAL)
    except msgspec.MsgspecError:
        return None
    if code not in _CODES:  # it becomes a label of metrics
        return None
    at_once = ((b"retry-after", b"0"),) if ("retry-after", "0") in fields else ()
    return LocalFault(503, code, why, retry_after_s=retry_after_s, may_retry=may_retry, fields=at_once)
