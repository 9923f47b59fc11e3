"""Endpoint health as a pure state machine over consecutive results.

Probes and real requests update the same state, with separate thresholds. The pool skips unhealthy endpoints
unless it is in panic mode. With none left it responds with 503, and an edge tries its next candidate.
"""

from praxis_frozen import Frozen


class HealthThresholds(Frozen):
    """The consecutive failures that make an endpoint unhealthy, and the successes that restore it.

    None disables that transition.
    """

    to_unhealthy: int | None = 3
    to_healthy: int | None = 2


class EndpointHealth(Frozen):
    """Whether an endpoint is healthy, and how many consecutive results have suggested the opposite."""

    healthy: bool = True
    streak: int = 0


def observe(health: EndpointHealth, ok: bool, thresholds: HealthThresholds) -> EndpointHealth:
    """Return an endpoint's new health state after one more probe or request, which succeeded if *ok*."""
    if ok == health.healthy:
        return EndpointHealth(health.healthy)
    streak = health.streak + 1
    needed = thresholds.to_healthy if ok else thresholds.to_unhealthy
    if needed is not None and streak >= needed:
        return EndpointHealth(ok)
    return EndpointHealth(health.healthy, streak)
