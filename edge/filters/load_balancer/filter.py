"""Resolve the routed cluster name to its upstream cluster. The pool picks the endpoint at send time."""

import copy
from collections.abc import Mapping
from dataclasses import dataclass, field, replace
from typing import ClassVar

from edge.chain import Exchange, Response, Traits, refuse
from edge.filters.context import FilterContext
from edge.filters.load_balancer.options import Options
from edge.wire.pool import Cluster


class _FilterMetadata:
    """A filter's class attributes, such as its options model, which are read when a chain is built."""

    __slots__ = ()

    config: ClassVar[type[Options]] = Options
    traits: ClassVar[Traits] = Traits(reads=frozenset({"cluster"}), writes=frozenset({"upstream"}))


@dataclass(frozen=True, slots=True)
class LoadBalancer(_FilterMetadata):
    """The `load_balancer` filter, which looks up the upstream cluster that routing has named.

    `timeout_variants` caches copies of clusters, by name and seconds, that have a `timeout` filter's
    first-byte timeout. A copy shares the original's connections.
    """

    clusters: Mapping[str, Cluster]
    timeout_variants: dict[tuple[str, float], Cluster] = field(default_factory=dict)

    @classmethod
    def build(cls, _: Options, context: FilterContext) -> LoadBalancer:
        return cls(context.clusters)

    def on_body(self, exchange: Exchange) -> Response | None:
        if exchange.cluster is None:  # no routing filter's condition matched
            return refuse(exchange, 404, "no_route")
        cluster = self.clusters.get(exchange.cluster)
        if cluster is None:
            return refuse(exchange, 503, "no_cluster", retry_after_s=1)
        seconds = exchange.first_byte_s
        exchange.upstream = cluster if seconds is None else self._with_timeout(cluster, seconds)
        return None

    def _with_timeout(self, cluster: Cluster, seconds: float) -> Cluster:
        """Return a cached copy of *cluster* whose first-byte timeout is at most *seconds*."""
        key = (cluster.name, seconds)
        found = self.timeout_variants.get(key)
        if found is None:
            found = self.timeout_variants[key] = copy.copy(cluster)
            within = min(seconds, cluster.timeouts.first_byte_s)
            found.timeouts = replace(cluster.timeouts, first_byte_s=within)
        return found
