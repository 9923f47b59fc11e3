"""Options of the `circuit_breaker` filter."""

from typing import Annotated

from pydantic import Field

from edge.config.strict import StrictModel
from edge.filters.circuit_breaker.state import BreakerSettings


class ClusterBreakerOptions(StrictModel):
    """One cluster's breaker.

    name: the cluster; `*` gives a breaker to each cluster that is not listed.
    consecutive_failures: failures in a row that open the circuit.
    recovery_window_secs: seconds that the circuit stays open before a probe.
    half_open_timeout_secs: seconds that an unfinished probe blocks the next.
    """

    name: str
    consecutive_failures: Annotated[int, Field(ge=1)]
    recovery_window_secs: Annotated[int, Field(ge=1, le=86_400)]
    half_open_timeout_secs: Annotated[int, Field(ge=1, le=86_400)] = 30

    @property
    def settings(self) -> BreakerSettings:
        return BreakerSettings(
            self.consecutive_failures, self.recovery_window_secs, self.half_open_timeout_secs
        )


class Options(StrictModel):
    """Options of the `circuit_breaker` filter.

    After `grid_route` or `provider_route`, each model at a cluster has its own circuit. Error status: 503.

    clusters: the breaker of each cluster; an unlisted cluster has none.
    """

    clusters: Annotated[list[ClusterBreakerOptions], Field(min_length=1)]
