"""Options of the `load_balancer` filter."""

from __future__ import annotations

from pydantic import Field

from edge.config.model import Cluster as ClusterOptions
from edge.config.strict import StrictModel


class Options(StrictModel):
    """Inline clusters. They add to the top-level ones, or repeat them without health checks."""

    clusters: list[ClusterOptions] = Field(default_factory=list, max_length=10_000)
