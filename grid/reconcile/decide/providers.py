"""Validate local InferenceProviders and derive their phase and capacity.

A provider that is being deleted, or has no network or matching site, is not offered to gateways. One with
invalid settings is still offered, as Unavailable, so that every site knows why its models fail. Probe results
determine the phase of all others.
"""

import math
from collections.abc import Iterable, Iterator, Mapping
from dataclasses import replace

from grid.contract.names import LABEL_ONLY_SITE
from grid.contract.overlay import is_identifier
from grid.crd.declared_prices import declared_prices
from grid.crd.durations import seconds
from grid.crd.network import SCRAPE_EVERY_S, GridNetwork
from grid.crd.provider import InferenceProvider
from grid.crd.routing_cluster import routing_cluster
from grid.crd.site import GridSite
from grid.mesh.model import FRESH_FOR_S, Drain, ProviderCapacity
from grid.mesh.state_codec import is_publishable
from grid.reconcile.decide.later_servers import separate_servers
from grid.reconcile.decide.messages import NO_TLS
from grid.reconcile.decide.paid_apis import spending_error, why_not_shared
from grid.reconcile.observed_state import DiscoveredModels, ObservedState
from grid.reconcile.provider_settings import (
    CATEGORIES,
    SettingsError,
    credential_of,
    metrics_error,
    settings_error,
    without_unusable_metrics,
)
from grid.scoring.health import ProbeResult, ProviderPhase
from grid.scoring.signals import BackendKind, Signals
from praxis_frozen import Frozen

_PER_1K = 1 / 1000  # the CRD prices per million tokens, scoring per thousand


class ProviderState(Frozen):
    """The evaluated state of a local InferenceProvider.

    Attributes:
        reason: Why the provider is not Available, or "" if it is.
        sites: The names of the sites that host the provider.
        read: True if metrics scrapes succeed and False if they fail. None before the first scrape or without
            metricsConfig.
        scrape_error: Why metrics scrapes fail, or "".
        warnings: The spec problems that depend on the provider's network or site.
        scrape_note: A message about the signals that the last metrics sample lacks, or "".
        served_models: The model names that the provider's server lists, or None if they are unknown.
        discovered: The models that modelDiscovery found, or None if it is not enabled.
        metrics_error: Why the provider's metricsConfig is ignored, or None.
        not_shared: Why a paid API is offered only to its own site, or "".
        routing_cluster: The upstream cluster that the operator chose for an own server at this site, or "".
    """

    provider: InferenceProvider
    phase: ProviderPhase
    reason: str = ""
    message: str = ""
    sites: tuple[str, ...] = ()
    capacities: tuple[ProviderCapacity, ...] = ()
    read: bool | None = None
    scrape_error: str = ""
    warnings: tuple[str, ...] = ()
    scrape_note: str = ""
    served_models: frozenset[str] | None = None
    metrics_error: SettingsError | None = None
    discovered: DiscoveredModels | None = None
    not_shared: str = ""
    routing_cluster: str = ""

    @property
    def is_usable(self) -> bool:
        """Whether the provider is offered to gateways and its settings are valid."""
        return bool(self.capacities) and not self.capacities[0].has_invalid_settings


def evaluate_providers(observed: ObservedState) -> list[ProviderState]:
    """Return the state of every local InferenceProvider."""
    networks = {network.metadata.name: network for network in observed.networks}
    sites = {name: observed.sites_of(name) for name in networks}
    states = [evaluate_provider(provider, networks, sites, observed) for provider in observed.providers]
    chosen = separate_servers(
        ((each.provider, offered) for each in states for offered in each.capacities), observed
    )
    return [_kept_at_its_site(_in_chosen_cluster(state, chosen), networks, observed) for state in states]


def _in_chosen_cluster(state: ProviderState, chosen: Mapping[str, ProviderCapacity]) -> ProviderState:
    local = chosen.get(state.provider.metadata.name)
    if local is None:
        return state
    capacities = tuple(local if each.site == local.site else each for each in state.capacities)
    return replace(state, capacities=capacities, routing_cluster=local.cluster)


def _kept_at_its_site(
    state: ProviderState, networks: Mapping[str, GridNetwork], observed: ObservedState
) -> ProviderState:
    """Restrict a paid API to its own site, if only that site's edge caps it."""
    for at, capacity in enumerate(state.capacities):
        if why := why_not_shared(state.provider, capacity, networks[capacity.network], observed):
            capacities = list(state.capacities)
            access = tuple(sorted((*capacity.access, (LABEL_ONLY_SITE, capacity.site))))
            capacities[at] = replace(capacity, access=access)
            state = replace(state, capacities=tuple(capacities), not_shared=why)
    return state


def evaluate_provider(
    provider: InferenceProvider,
    networks: Mapping[str, GridNetwork],
    sites: Mapping[str, tuple[GridSite, ...]],
    observed: ObservedState,
) -> ProviderState:
    """Return an InferenceProvider's phase, the sites that host it, and the capacity that it offers there.

    *networks* and *sites* are both keyed by network name.
    """
    reference = provider.spec.grid_network_ref
    if provider.metadata.deletion_message:
        return ProviderState(
            provider, ProviderPhase.UNAVAILABLE, "BeingDeleted", provider.metadata.deletion_message
        )
    if reference not in networks:
        return ProviderState(
            provider, ProviderPhase.PENDING, "NetworkMissing", f"GridNetwork {reference} does not exist"
        )
    matching = matching_sites(provider, sites.get(reference, ()), observed.site)
    if not matching:
        return ProviderState(
            provider, ProviderPhase.PENDING, "NoMatchingSite", "no GridSite matches siteSelector"
        )
    interval_s = seconds(networks[reference].spec.metrics_refresh_interval, SCRAPE_EVERY_S)
    error = settings_error(provider, observed.namespace) or spending_error(provider, networks[reference])
    if error is None:
        return _probed_state(provider, matching, observed, interval_s)
    phase = ProviderPhase.UNAVAILABLE
    offered = tuple(
        replace(
            _capacity(provider, site, phase, observed, interval_s), credential=None, has_invalid_settings=True
        )
        for site in matching
    )
    return ProviderState(
        provider,
        phase,
        error.reason,
        error.message,
        matching,
        offered,
        discovered=_discovered(provider, observed),
    )


def _probed_state(
    provider: InferenceProvider, sites: tuple[str, ...], observed: ObservedState, interval_s: float
) -> ProviderState:
    name = provider.metadata.name
    probed = without_unusable_metrics(provider, observed.namespace)
    phase, reason, message = _health_phase(probed, observed)
    if phase is ProviderPhase.AVAILABLE and name in observed.reported_unhealthy:
        phase, reason = ProviderPhase.DEGRADED, "HealthCheckError"
        message = "the provider's metrics report that it is unhealthy or has no ready endpoints"
    offered = tuple(_capacity(probed, site, phase, observed, interval_s) for site in sites)
    scrape_error = observed.scrape_errors.get(name, "")
    read = False if scrape_error else True if name in observed.readings else None
    return ProviderState(
        provider,
        phase,
        reason,
        message,
        sites,
        offered,
        read,
        scrape_error,
        warnings=tuple(_network_warnings(offered[0], interval_s, observed)),
        scrape_note=observed.readings[name].note if read else "",
        served_models=observed.served_models.get(name),
        metrics_error=metrics_error(provider, observed.namespace),
        discovered=_discovered(provider, observed),
    )


def _discovered(provider: InferenceProvider, observed: ObservedState) -> DiscoveredModels | None:
    """Return the models that `modelDiscovery` found for a provider, or None if it is not enabled.

    Until the server's list has been read, as after a restart, the models in the provider's status are used.
    """
    if provider.spec.model_discovery is None:
        return None
    found = observed.discovered.get(provider.metadata.name, DiscoveredModels(None))
    if found.names is None and provider.status is not None:
        return replace(found, names=provider.status.discovered_models)
    return found


def _model_names(provider: InferenceProvider, observed: ObservedState) -> tuple[str, ...]:
    names = [model.name for model in provider.spec.models]
    if discovered := _discovered(provider, observed):
        names += discovered.names or ()
    return _valid_names(names)


def _network_warnings(
    capacity: ProviderCapacity, interval_s: float, observed: ObservedState
) -> Iterator[str]:
    if capacity.fresh_for_s <= interval_s:
        yield "metricsConfig.staleMetricsSeconds must exceed the network's metricsRefreshInterval"
    if capacity.region or capacity.sovereignty_zone:
        yield from _place_warnings(capacity, observed)
    mesh = observed.meshes.get(capacity.network)
    if mesh is not None and capacity.provider in mesh.omitted:
        yield "not published to other sites: a site gossips at most 1,024 providers and 1 MiB, smallest first"
    if observed.has_mesh(capacity.network) and not is_publishable(capacity):
        yield "not published to other sites: gossip allows 64 accessPolicy labels of 256 printable bytes"


def _place_warnings(capacity: ProviderCapacity, observed: ObservedState) -> Iterator[str]:
    if not capacity.external:
        yield "region and sovereigntyZone are ignored for a local or remote provider: set them on its site"
    elif site := observed.site_named(capacity.site):
        for field, stated, actual in (
            ("region", capacity.region, site.spec.region),
            ("sovereigntyZone", capacity.sovereignty_zone, site.spec.sovereignty_zone),
        ):
            if stated and actual and stated != actual:
                yield f"{field} is ignored: GridSite {capacity.site} relays the requests, and is in {actual}"


def matching_sites(provider: InferenceProvider, sites: tuple[GridSite, ...], own: str) -> tuple[str, ...]:
    """Return the names of the sites that host a provider. An empty selector means the local site."""
    selector = provider.spec.site_selector
    if not selector.match_labels:
        return (own,)
    return tuple(
        sorted(
            site.metadata.name
            for site in sites
            if site.spec.role != "edge" and selector.matches(site.metadata.labels)
        )
    )


_BY_HEALTH_CHECK = {
    ProviderPhase.AVAILABLE: (ProviderPhase.AVAILABLE, "", ""),
    ProviderPhase.DEGRADED: (
        ProviderPhase.DEGRADED,
        "HealthCheckError",
        "health checks return an error or a redirect",
    ),
    ProviderPhase.UNAVAILABLE: (
        ProviderPhase.UNAVAILABLE,
        "HealthCheckFailed",
        "health checks get no response",
    ),
    ProviderPhase.PENDING: (ProviderPhase.PENDING, "AwaitingProbe", "waiting for more health check results"),
}


# Without a healthCheck, scrape results determine health.
_BY_METRICS = {
    **_BY_HEALTH_CHECK,
    ProviderPhase.DEGRADED: (
        ProviderPhase.DEGRADED,
        "HealthCheckError",
        "no healthCheck is set, and the metrics endpoint reports a failure",
    ),
    ProviderPhase.UNAVAILABLE: (
        ProviderPhase.UNAVAILABLE,
        "HealthCheckFailed",
        "no healthCheck is set, and the metrics endpoint does not respond",
    ),
}


def _health_phase(provider: InferenceProvider, observed: ObservedState) -> tuple[ProviderPhase, str, str]:
    """Return a provider's phase, reason and message from its probes.

    Until the probes decide, the stored status of the same generation is reused. A provider with neither a
    healthCheck nor a metricsConfig is always Available.
    """
    if provider.spec.health_check is None and provider.spec.metrics_config is None:
        return _BY_HEALTH_CHECK[ProviderPhase.AVAILABLE]
    phases = _BY_METRICS if provider.spec.health_check is None else _BY_HEALTH_CHECK
    health, before = observed.health.get(provider.metadata.name), provider.status
    if health is not None and health.phase is not ProviderPhase.PENDING:
        phase, reason, message = phases[health.phase]
        unproved = phase is ProviderPhase.UNAVAILABLE and health.last is ProbeResult.UNTRUSTED
        failed_check = observed.health_errors.get(provider.metadata.name)
        if message and failed_check:
            message += f": {failed_check}"
        return phase, reason, NO_TLS if unproved else message
    if before is not None and before.observed_generation == provider.metadata.generation:
        return phases[ProviderPhase(before.phase)]
    return phases[ProviderPhase.PENDING]


def _capacity(
    provider: InferenceProvider,
    site: str,
    phase: ProviderPhase,
    observed: ObservedState,
    interval_s: float,
) -> ProviderCapacity:
    spec, reading = provider.spec, observed.readings.get(provider.metadata.name)
    cost = None if spec.cost is None else spec.cost.per_million_input_tokens * _PER_1K
    # Only this site's provider gateway gets its routes from this operator.
    networks = observed.networks if site == observed.site else ()
    site_names = (each.metadata.name for each in observed.sites)
    cluster, former_cluster = routing_cluster(provider, site, networks, site_names)
    return ProviderCapacity(
        network=spec.grid_network_ref,
        site=site,
        provider=provider.metadata.name,
        models=_model_names(provider, observed),
        cluster=cluster,
        former_cluster=former_cluster,
        category=CATEGORIES.get(spec.kind, BackendKind.OTHER),
        phase=phase,
        access=tuple(sorted(spec.access_policy.site_selector.match_labels.items())),
        drain=Drain(spec.traffic_policy.drain) if spec.traffic_policy else Drain.NONE,
        measured=spec.metrics_config is not None,
        reading=reading.number if reading else None,
        signals=replace(reading.signals if reading else Signals(), cost_usd_per_1k=cost),
        at=reading.at if reading else 0.0,
        fresh_for_s=_fresh_for_s(provider, interval_s) if reading else math.inf,
        credential=credential_of(spec.auth),
        weight=spec.capacity_weight or 1,
        tools=_valid_names(tool.name for tool in spec.tools or ()),
        agents=_valid_names(agent.name for agent in spec.agents or ()),
        region=spec.region or "",
        sovereignty_zone=spec.sovereignty_zone or "",
        max_concurrency=spec.max_concurrency or 0,
        learned_concurrency=reading.learned_concurrency if reading and not spec.max_concurrency else 0,
        waiting=reading.waiting if reading else None,
        running=reading.running if reading else 0,
        prices=declared_prices(provider),
        context_windows=tuple(
            (each.name, each.context_window) for each in spec.models if each.context_window
        ),
    )


def _valid_names(names: Iterable[str]) -> tuple[str, ...]:
    return tuple(dict.fromkeys(filter(is_identifier, names)))


def _fresh_for_s(provider: InferenceProvider, interval_s: float) -> float:
    config = provider.spec.metrics_config
    if config and config.stale_metrics_seconds:
        return float(config.stale_metrics_seconds)
    return max(FRESH_FOR_S, 2 * interval_s)
