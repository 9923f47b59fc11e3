"""Convert between RFC 3339 timestamps and Unix seconds."""

import re
from datetime import UTC, datetime

# RFC 3339, 5.6. `fromisoformat` alone would also accept week dates and missing seconds or zones.
_SHAPE = re.compile(r"\d{4}-\d\d-\d\d[Tt]\d\d:\d\d:\d\d(\.\d{1,9})?([Zz]|[+-]\d\d:\d\d)", re.ASCII)
_MICROSECONDS = 6


def read_instant(text: str) -> float:
    """Parse an RFC 3339 timestamp to Unix seconds. Raises ValueError."""
    found = _SHAPE.fullmatch(text)
    if found is None:
        raise ValueError("not an RFC 3339 timestamp")
    fraction = found[1] or ""
    text = text.replace(fraction, fraction[: _MICROSECONDS + 1], 1) if fraction else text
    return datetime.fromisoformat(text.upper()).timestamp()


def write_instant(at: float) -> str:
    """Format Unix seconds as RFC 3339 in UTC, with milliseconds unless they are zero."""
    milliseconds = round(at * 1000)
    seconds, rest = divmod(milliseconds, 1000)
    text = datetime.fromtimestamp(seconds, UTC).strftime("%Y-%m-%dT%H:%M:%S")
    return f"{text}.{rest:03d}Z" if rest else f"{text}Z"
