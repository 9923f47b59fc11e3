"""Build upstream clusters from the configuration, reusing unchanged ones across reloads.

A cluster can be defined at the top level, inside a `load_balancer`, or in both with the same endpoints.
Praxis AI's files use both, with the health check at the top level.
"""

import ssl
from collections.abc import Callable, Collection, Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass, field
from functools import cache
from pathlib import Path as FilesystemPath
from typing import Any

from edge.clusters.topology import cluster_model
from edge.config import validate
from edge.config.clusters import Cluster as Model
from edge.config.load import LoadedConfig, lacks_sni
from edge.config.problems import ConfigProblem, Path
from edge.config.proxy_url import choose_proxy
from edge.config.snapshot import FileSnapshot
from edge.config.values import split_address
from edge.filters.load_balancer import options as load_balancer
from edge.tls import TlsConfigError, UpstreamContext, UpstreamFiles
from edge.wire.load_balancing import KeyFrom, build_strategy
from edge.wire.pool import Balancing, Cluster, Endpoint, PoolLimits, Proxy, Timeouts, UpstreamTls
from grid.contract.topology import Upstream
from praxis_frozen import Frozen

_SESSION_FILTERS = frozenset(("grid_route", "intelligent_route"))


@dataclass(slots=True)
class ReloadableTlsContext:
    """The TLS context for a cluster's new connections; replaced when its certificates change."""

    current: UpstreamContext

    def __call__(self) -> ssl.SSLContext:
        return self.current()


class ManagedCluster(Frozen):
    """A running cluster with its configuration.

    context: the TLS context that the cluster's new connections use; None without TLS.
    renewed: the freshly loaded TLS context, which replaces that one when this configuration is activated.
    """

    model: Model
    cluster: Cluster
    context: ReloadableTlsContext | None = None
    renewed: UpstreamContext | None = None

    def activate_tls(self) -> None:
        if self.context is not None and self.renewed is not None:
            self.context.current = self.renewed


@dataclass(slots=True)
class ClusterSet:
    """The result of building all clusters.

    live: the valid clusters by name.
    generated: names of the clusters that come from a topology.
    unusable: names of the invalid ones; None if one of them has no readable name.
    snapshot: the hashes of the clusters' TLS files, to detect later changes.
    """

    live: dict[str, ManagedCluster] = field(default_factory=dict)
    generated: set[str] = field(default_factory=set)
    unusable: set[str] | None = field(default_factory=set)
    problems: list[ConfigProblem] = field(default_factory=list)
    snapshot: FileSnapshot = field(default_factory=FileSnapshot)

    def mark_unusable(self, names: Iterable[str] | None) -> None:
        self.unusable = None if names is None or self.unusable is None else self.unusable.union(names)


def build_clusters(
    loaded: LoadedConfig,
    previous: Mapping[str, ManagedCluster],
    idle: int,
    upstreams: Collection[Upstream] = (),
) -> ClusterSet:
    """Build every cluster, and collect the configuration problems of those that are invalid.

    An unchanged cluster in *previous* is reused with its connections. *idle* is the number of idle
    connections to keep for each endpoint, and *upstreams* are the topology's clusters.
    """
    found = ClusterSet()
    found.mark_unusable(loaded.dropped_names("clusters"))
    sessions = _has_affinity(loaded)
    tls_context = cache(UpstreamContext)  # the clusters of a topology share their certificates
    for path, model in _with_topology(loaded, found, upstreams):
        if model.load_balancer_strategy.key == "session" and not sessions:
            at = (*path, "load_balancer_strategy")
            found.problems.append(
                loaded.document.problem(at, "key: session needs a grid_route with affinity")
            )
        try:
            proxy = _proxy(model, loaded.load_context.environ)
        except ValueError as invalid:
            found.problems.append(loaded.document.problem((*path, "proxy"), str(invalid)))
            proxy = None
        found.snapshot.add_before_reading(tls_files(model))
        try:
            found.live[model.name] = _build_cluster(model, previous.get(model.name), idle, tls_context, proxy)
        except TlsConfigError as unusable:
            key = "certs_dir" if model.name in found.generated else "tls"
            found.problems.append(loaded.document.problem((*path, key), str(unusable)))
            found.mark_unusable((model.name,))
    return found


def _with_topology(
    loaded: LoadedConfig, result: ClusterSet, upstreams: Iterable[Upstream]
) -> Iterable[tuple[Path, Model]]:
    """Return the configured clusters, plus the topology's clusters whose names are not taken."""
    found = {model.name: (path, model) for path, model in _models(loaded, result)}
    for upstream in upstreams:
        if loaded.gateway.topology and upstream.name not in found:
            found[upstream.name] = ("topology",), cluster_model(upstream, loaded.gateway.topology)
            result.generated.add(upstream.name)
    return found.values()


def _models(loaded: LoadedConfig, result: ClusterSet) -> Iterator[tuple[Path, Model]]:
    """Yield each cluster once with its path, merging repeated definitions and reporting conflicts."""
    found: dict[str, tuple[Path, Model]] = {
        model.name: (("clusters", index), model) for index, model in enumerate(loaded.gateway.clusters)
    }
    document, top = loaded.document, set(found)
    for path, options in _inline(loaded):
        read = validate.validate_model(load_balancer.Options, options, document, loaded.load_context, path)
        if read.dropped or read.model is None:  # reported when the filter is built
            result.mark_unusable(_cluster_names(options))
        for index, model in enumerate(read.model.clusters if read.model else ()):
            at = (*path, "clusters", index)
            if lacks_sni(model) and not loaded.gateway.insecure_options.allow_tls_without_sni:
                result.problems.append(
                    read.document.problem((*at, "tls"), "sni is required unless verify is false")
                )
            if model.name not in found:
                found[model.name] = at, model
                continue
            known = found[model.name][1]
            merged = _merge(known, model) if model.name in top else known
            if merged is None or (model.name not in top and model != known):
                where = "at the top of the file" if model.name in top else "in another load_balancer"
                why = f"{model.name} is defined with different endpoints or settings {where}"
                result.problems.append(read.document.problem(at, why))
            else:
                found[model.name] = found[model.name][0], merged
    yield from found.values()


def _cluster_names(options: Mapping[str, Any]) -> set[str] | None:
    """Return the names of the clusters in an invalid `load_balancer` filter's raw options.

    Returns None if a cluster has no name, or `clusters` is not a list.
    """
    listed = options.get("clusters")
    if listed and not isinstance(listed, list):
        return None
    names = [item.get("name") if isinstance(item, dict) else None for item in listed or ()]
    return None if None in names else {str(name) for name in names}


def _inline(loaded: LoadedConfig) -> Iterator[tuple[Path, dict[str, Any]]]:
    for index, chain in enumerate(loaded.gateway.filter_chains):
        for at, entry in enumerate(chain.filters):
            if entry.filter == "load_balancer":
                yield ("filter_chains", index, "filters", at), entry.options


def _has_affinity(loaded: LoadedConfig) -> bool:
    """Return whether any filter has session affinity enabled."""
    for chain in loaded.gateway.filter_chains:
        if any(
            entry.filter in _SESSION_FILTERS and _binds_sessions(entry.options) for entry in chain.filters
        ):
            return True
    return False


def _binds_sessions(options: Mapping[str, Any]) -> bool:
    """Return whether a routing filter's unvalidated options enable `affinity` or `session_affinity`."""
    for option, is_enabled_by_default in (("affinity", True), ("session_affinity", False)):
        settings = options.get(option)
        if isinstance(settings, dict) and settings.get("enabled", is_enabled_by_default):
            return True
    return False


def _merge(top: Model, inline: Model) -> Model | None:
    """Merge the two definitions of a cluster, or return None if they conflict."""
    if top.endpoints != inline.endpoints:
        return None
    both = top.model_fields_set & inline.model_fields_set
    if any(getattr(top, name) != getattr(inline, name) for name in both):
        return None
    return inline.model_copy(update={name: getattr(top, name) for name in top.model_fields_set - both})


def _build_cluster(
    model: Model,
    before: ManagedCluster | None,
    idle: int,
    tls_context: Callable[[UpstreamFiles], UpstreamContext],
    proxy: Proxy | None,
) -> ManagedCluster:
    """Build a cluster, or reuse *before* if it is unchanged. Raises TlsConfigError."""
    renewed = None if model.tls is None else tls_context(_files(model))
    if before is not None and before.model == model:
        return ManagedCluster(model, before.cluster, before.context, renewed)
    context = None if renewed is None else ReloadableTlsContext(renewed)
    endpoints = [Endpoint(*split_address(e.address), weight=e.weight) for e in model.endpoints]
    server_name = (model.tls.sni if model.tls else None) or endpoints[0].host
    cluster = Cluster(
        model.name,
        endpoints,
        authority=model.host,
        timeouts=_timeouts(model),
        caps=PoolLimits(
            model.max_connections, idle, _idle_s(model), model.max_attempts, model.dns_refresh_ms / 1000
        ),
        balancing=_balancing(model, endpoints),
        tls=None if context is None else UpstreamTls(context, server_name, proxy),
    )
    return ManagedCluster(model, cluster, context, renewed)


def _proxy(model: Model, environ: Mapping[str, str]) -> Proxy | None:
    """Return the egress proxy for the cluster's first endpoint, or None to connect directly.

    Raises ValueError if the proxy's URL is invalid.
    """
    host, port = split_address(model.endpoints[0].address)
    url = choose_proxy(model.proxy, host, port, environ)
    return None if url is None else Proxy(url.host, url.port, url.authorization)


def _balancing(model: Model, endpoints: Sequence[Endpoint]) -> Balancing:
    strategy, key_from = model.load_balancer_strategy, None
    if strategy.name == "consistent_hash":
        key_from = KeyFrom(strategy.hash_source, (strategy.header or "").lower().encode())
    panic_percent = model.health_check.panic_threshold_percent if model.health_check else 0
    return Balancing(build_strategy(strategy.name, endpoints), key_from, panic_percent)


def _files(model: Model) -> UpstreamFiles:
    tls = model.tls
    if tls is None:
        return UpstreamFiles()
    client = tls.client_cert
    return UpstreamFiles(
        ca=FilesystemPath(tls.ca.ca_path) if tls.ca else None,
        certificate=FilesystemPath(client.cert_path) if client else None,
        key=FilesystemPath(client.key_path) if client else None,
        verify=tls.verify,
    )


def _timeouts(model: Model) -> Timeouts:
    default = Timeouts()

    def seconds(millis: int | None, otherwise: float) -> float:
        return otherwise if millis is None else millis / 1000

    connect = model.total_connection_timeout_ms or model.connection_timeout_ms
    first_byte_s = seconds(model.first_byte_timeout_ms, default.first_byte_s)
    # vLLM sends a stream's headers before it queues the request, so the wait in its queue comes after the
    # first byte. The first event is therefore allowed at least as long as the first byte.
    first_event_s = max(first_byte_s, default.idle_s) if model.read_timeout_ms is None else 0.0
    return Timeouts(
        connect_s=seconds(connect, default.connect_s),
        first_byte_s=first_byte_s,
        first_event_s=first_event_s,
        idle_s=seconds(model.read_timeout_ms, default.idle_s),
        total_s=None if model.total_timeout_ms is None else model.total_timeout_ms / 1000,
    )


def _idle_s(model: Model) -> float:
    return PoolLimits().idle_s if model.idle_timeout_ms is None else model.idle_timeout_ms / 1000


def tls_files(model: Model) -> Iterator[FilesystemPath]:
    """Yield the paths of the cluster's CA, certificate and key."""
    files = _files(model)
    yield from (path for path in (files.ca, files.certificate, files.key) if path is not None)
