"""Durations, and the upper bounds that measured times must stay within."""

import math
from collections.abc import Collection, Iterable

from forge.durations import duration_in
from forge.errors import UsageError
from praxis_frozen import Frozen

type Duration = str | float
"""Seconds, or text such as `500ms`, `5s` or `1m30s`."""


class MeasuredTime(Frozen):
    """A measured duration and the bound that it must stay within."""

    name: str
    seconds: float
    bound_s: float

    @property
    def ok(self) -> bool:
        """Whether the time is within its bound."""
        return 0 <= self.seconds <= self.bound_s

    @property
    def violation(self) -> str:
        """Why the time is not within its bound; empty if it is."""
        if self.seconds < 0:
            return f"{self.name} is negative ({self.seconds:.3f} s): the components' clocks disagree"
        over = f"{self.name} took {self.seconds:.3f} s, over its bound of {self.bound_s:g} s"
        return "" if self.ok else over


def invalid(what: str, hint: str) -> UsageError:
    return UsageError("FG0930", what, why=hint, changed=False)


def seconds(duration: Duration, name: str) -> float:
    """Convert a duration of zero or more to seconds.

    Raises UsageError FG0930 if it is invalid. *name* is the argument's name, for that error.
    """
    if not 0 <= (value := _number(duration)) < math.inf:
        raise invalid(f"{name}={duration!r} is not a duration", "write seconds, or 500ms, 5s or 1m30s")
    return value


def parse_bounds(assignments: Iterable[str], names: Collection[str] | None = None) -> dict[str, float]:
    """Parse NAME=DURATION texts into seconds by name. Raises ValueError.

    If *names* is given, any other name is refused.
    """
    bounds = {}
    for assignment in assignments:
        name, _, value = assignment.partition("=")
        if names is not None and name not in names:
            raise ValueError(f"unknown bound {name!r}; choose from {', '.join(names)}")
        bounds[name] = _number(value)
        if not 0 < bounds[name] < math.inf:
            raise ValueError(
                f"{assignment!r} needs a positive number of seconds, such as {name}=2.5, or a unit"
            )
    return bounds


def _number(duration: Duration) -> float:
    try:
        return duration_in("s", duration)
    except TypeError, ValueError:
        return math.nan
