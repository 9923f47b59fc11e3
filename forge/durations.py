"""Parse durations such as `500ms` and `1m30s`, for forge.yaml and for the flags of every command."""

import math
import re

_UNITS_S = {"us": 1e-6, "ms": 0.001, "s": 1.0, "m": 60.0, "h": 3600.0, "d": 86400.0}
_PART = re.compile(r"([0-9]{1,18}(?:\.[0-9]+)?|\.[0-9]+)(us|ms|s|m|h|d)")
_DURATION = re.compile(f"(?:{_PART.pattern})+")


def seconds(duration: str) -> float:
    """Convert a duration with a unit, such as `1m30s`, to seconds.

    Raises ValueError with a message that shows the expected format.
    """
    if not _DURATION.fullmatch(duration):
        raise ValueError("not a duration; write a number and a unit, such as 200ms, 30s or 5m")
    return sum(float(number) * _UNITS_S[unit] for number, unit in _PART.findall(duration))


def duration_in(unit: str, duration: str | float) -> float:
    """Convert a duration to *unit*, such as `ms`.

    A bare number is taken to be in that unit. Raises ValueError.
    """
    try:
        number = float(duration)
    except ValueError:
        number = math.nan
    return seconds(str(duration)) / _UNITS_S[unit] if math.isnan(number) else number
