"""Parse CRD durations: an integer and a unit, such as `300ms`, `10s`, `5m` or `1h`."""

import re

DURATION = r"^[1-9][0-9]*(ms|s|m|h)$"

# Shortest probe interval. Guards against `5ms` for `5s`, which would send 200 requests per second.
MIN_INTERVAL_S = 0.1
# Cap durations at about 30 years so that timestamp arithmetic stays finite.
_LONGEST_S = 1e9

_SHAPE = re.compile(DURATION, re.ASCII)
_SECONDS = {"ms": 0.001, "s": 1.0, "m": 60.0, "h": 3600.0}


def seconds(text: str | None, default: float) -> float:
    """Convert a duration to seconds, or return *default* if it is unset or invalid.

    Some CRD fields are unvalidated strings. A status condition reports invalid values.
    """
    if text is None or _SHAPE.fullmatch(text) is None:
        return default
    unit = text.lstrip("0123456789")
    return min(float(text.removesuffix(unit)) * _SECONDS[unit], _LONGEST_S)


def is_duration(text: str | None) -> bool:
    """Return whether *text* is None or a valid duration, such as `10s`."""
    return text is None or _SHAPE.fullmatch(text) is not None
