"""Decide whether a request waits for a new server's first health checks, instead of going to a paid API."""

from collections.abc import Mapping
from typing import Final

from edge.routing.snapshot import Route

# Checks can be far apart, and the operator can stop before it has a result.
LONGEST_WAIT_S: Final = 30.0


def awaits_first_check(route: Route, unchecked_at: Mapping[str, float], wall: float) -> bool:
    """Return whether a paid API would get the request, although one of the route's servers may be healthy.

    *unchecked_at* says since when each model's server has been awaiting its checks, in Unix seconds.
    """
    best = route.choices.equals
    if not best or not best[0].may_be_external:
        return False
    for candidate in route.candidates:
        since = unchecked_at.get(candidate.name)
        if since is not None and not candidate.may_be_external and wall - since < LONGEST_WAIT_S:
            return True
    return False
