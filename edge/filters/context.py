"""The dependencies passed to a filter when it is built, which is its only chance to do blocking I/O.

A filter class has an options model `config` and a method `build(options, context)`. State that must survive a
reload, such as rate limit buckets, comes from `context.state`.
"""

from collections.abc import Callable, Mapping
from dataclasses import dataclass, field
from pathlib import Path
from typing import Any, Protocol

from pydantic import BaseModel

from edge.chain import Filter
from edge.config.limits import NO_LIMITS, Limits
from edge.filters.secret_reader import SecretReader
from edge.money.prices.sent_names import Renames
from edge.money.tenant_spend import SpendCounter
from edge.routing.health.health_registry import HealthRegistry
from edge.shared_memory import SharedMemory
from edge.store.client import Store
from edge.store.settings import StorePlan
from edge.telemetry.log_writer import AccessLogSink
from edge.telemetry.metrics import EdgeMetrics
from edge.wire.own_request import Outbound
from edge.wire.pool import Cluster
from grid.contract.topology import Topology, Upstream
from praxis_frozen import Frozen


@dataclass(slots=True)
class FilterStateStore:
    """Filter state that survives reloads. `end()` drops the entries that were not used since `begin()`.

    shared: memory for limits that hold across workers; None in a single process.
    health, outbound: the servers' health, and the connector for probing them. All filters share these.
    """

    shared: SharedMemory | None = None
    health: HealthRegistry = field(default_factory=HealthRegistry)
    outbound: Outbound = field(default_factory=Outbound)
    _state: dict[tuple[str, type], object] = field(default_factory=dict)
    _used: set[tuple[str, type]] = field(default_factory=set)

    def begin(self) -> None:
        self._used = set()

    def get_or_create[T](self, filter_id: str, kind: type[T], make: Callable[[], T]) -> T:
        key = (filter_id, kind)
        self._used.add(key)
        existing = self._state.get(key)
        if isinstance(existing, kind):
            return existing
        created = make()
        self._state[key] = created
        return created

    def end(self) -> None:
        """Drop the filter state that the newly activated configuration does not use."""
        self._state = {key: value for key, value in self._state.items() if key in self._used}


class GeneratedRouting(Frozen):
    """The upstream clusters and provider routes from the topology files that the Grid operator writes.

    `credentials_dir` is the directory in which the Secrets with those clusters' credentials are mounted.
    """

    upstreams: Mapping[str, Upstream]
    topologies: tuple[Topology, ...]
    credentials_dir: Path

    def provider_hops(self) -> set[str]:
        return {name for name, upstream in self.upstreams.items() if upstream.provider_hop}

    def sites(self) -> dict[str, str]:
        """Return the name of each upstream cluster's site, for the clusters whose topology names one."""
        return {name: upstream.site for name, upstream in self.upstreams.items() if upstream.site}

    def credential_files(self) -> dict[str, Path]:
        """Map each cluster that has a credential to its file."""
        return {
            name: self.credentials_dir / upstream.credential.secret / upstream.credential.key
            for name, upstream in self.upstreams.items()
            if upstream.credential
        }


class FilterContext(Frozen):
    """The inputs of a filter's `build`.

    filter_id: the filter's identifier, which is stable across reloads, such as `main/rate_limit#1`.
    now, wall: clocks that return monotonic seconds and Unix seconds.
    new_id: generates a unique ID.
    access: receives access log records.
    topology: the clusters and routes from the topology files; None if the configuration has no `topology`.
    store: the client of the store that gateways share, and this configuration's plan for using it; None if
        the configuration has no `store`.
    environ: the environment variables, for secrets that are not in files.
    path: where the configuration has the filter.
    renames: the names under which `upstream_rewrite` may send the models of this filter's requests.
    inherited: the limits of other gateways, which the filter applies on top of its own.
    spare_usage_file: the usage file for an inherited budget, if the configuration names none.
    """

    filter_id: str
    state: FilterStateStore
    files: SecretReader
    metrics: EdgeMetrics
    clusters: Mapping[str, Cluster]
    now: Callable[[], float]
    wall: Callable[[], float]
    new_id: Callable[[], str]
    access: AccessLogSink
    topology: GeneratedRouting | None = None
    store: tuple[Store, StorePlan] | None = None
    environ: Mapping[str, str] = field(default_factory=dict, repr=False)
    path: tuple[str | int, ...] = ()
    renames: Renames = field(default_factory=dict)
    inherited: Limits = NO_LIMITS
    spare_usage_file: str | None = None

    def spend_counter(self) -> SpendCounter:
        """Return the spend counter for Grid's budgets, which all filters of this process share."""
        workers = self.state.shared.workers if self.state.shared else 1
        return self.state.get_or_create("spend", SpendCounter, lambda: SpendCounter(self.wall, workers))

    def may_have_cluster(self, name: str) -> bool:
        """Return whether a filter's settings may refer to the upstream cluster *name*.

        The cluster must be configured, unless the gateway has a topology file, which can add or remove
        clusters later.
        """
        return name in self.clusters or self.topology is not None


class FilterType(Protocol):
    """The interface of a configurable filter's class: its options model and its `build` method."""

    @property
    def config(self) -> type[BaseModel]:
        """The filter's options model."""

    def build(self, options: Any, context: FilterContext, /) -> Filter:
        """Build the filter. Raises FilterConfigError."""
