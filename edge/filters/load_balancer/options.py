"""Options of the `load_balancer` filter."""

from pydantic import Field

from edge.config.clusters import Cluster as ClusterOptions
from edge.config.strict import StrictModel


class Options(StrictModel):
    """Options of the `load_balancer` filter.

    Error statuses: 404 if no filter chose a cluster, 502, 503, 504.

    clusters: clusters in addition to the top-level ones, or repeating them without health checks.
    """

    clusters: list[ClusterOptions] = Field(default_factory=list, max_length=10_000)
