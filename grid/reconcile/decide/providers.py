"""Validate local InferenceProviders and derive their phase and capacity.

The first spec error determines the phase; otherwise probe results do. Credential references are checked for
shape only, since the operator cannot read those Secrets. Probes can use only the mounted Secrets, and
a provider that names another is Unavailable.
"""

from __future__ import annotations

import math
from collections.abc import Iterator, Mapping
from dataclasses import dataclass, replace
from urllib.parse import urlsplit

from grid.contract.overlay import Credential, is_identifier
from grid.crd.base import EndpointTls
from grid.crd.durations import MIN_INTERVAL_S, is_duration, seconds
from grid.crd.metric_selectors import parse_selector
from grid.crd.network import SCRAPE_EVERY_S, GridNetwork
from grid.crd.provider import Auth, InferenceProvider, SignalNames
from grid.crd.site import GridSite
from grid.mesh.model import FRESH_FOR_S, Drain, ProviderCapacity
from grid.mesh.state_codec import is_publishable
from grid.reconcile.decide.messages import NO_TLS
from grid.reconcile.observed_state import CA_KEY, PROBE_SECRET, SITE_SECRET, ObservedState
from grid.scoring.health import ProbeResult, ProviderPhase
from grid.scoring.signals import BackendKind, Signals

DEFAULT_CREDENTIAL_KEY = "token"
_PER_1K = 1 / 1000  # the CRD prices per million tokens, scoring per thousand
_CATEGORIES = {category.value: category for category in BackendKind}


@dataclass(frozen=True, slots=True)
class ProviderState:
    """The evaluated state of a local InferenceProvider.

    reason: empty if Available.
    sites: the names of the sites that host it.
    read: whether scrapes succeed; None before the first or without metricsConfig.
    scrape_error: why scrapes fail.
    warnings: spec problems that depend on its network.
    scrape_note: what its last sample lacks.
    served_models: the names that its server lists; None if they are unknown.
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


def evaluate_providers(observed: ObservedState) -> list[ProviderState]:
    """Return the state of every local InferenceProvider."""
    networks = {network.metadata.name: network for network in observed.networks}
    sites = {name: observed.sites_of(name) for name in networks}
    return [evaluate_provider(provider, networks, sites, observed) for provider in observed.providers]


def evaluate_provider(
    provider: InferenceProvider,
    networks: Mapping[str, GridNetwork],
    sites: Mapping[str, tuple[GridSite, ...]],
    observed: ObservedState,
) -> ProviderState:
    """Evaluate one provider. *networks* and *sites* are both keyed by network name."""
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
    models = tuple(dict.fromkeys(model.name for model in provider.spec.models if is_identifier(model.name)))
    error = _spec_error(provider) or _probe_secret_error(provider, observed.namespace)
    phase, reason, message = error or _health_phase(provider, observed)
    if phase is ProviderPhase.AVAILABLE and provider.metadata.name in observed.reported_unhealthy:
        phase, reason = ProviderPhase.DEGRADED, "HealthCheckError"
        message = "the provider's metrics report that it is unhealthy or has no ready endpoints"
    interval_s = seconds(networks[reference].spec.metrics_refresh_interval, SCRAPE_EVERY_S)
    offered = tuple(_capacity(provider, site, models, phase, observed, interval_s) for site in matching)
    name = provider.metadata.name
    scrape_error = "" if error else observed.scrape_errors.get(name, "")
    read = False if scrape_error else True if name in observed.readings else None
    warnings = () if error else tuple(_network_warnings(offered[0], interval_s, observed))
    note = observed.readings[name].note if read else ""
    return ProviderState(
        provider,
        phase,
        reason,
        message,
        matching,
        () if error else offered,
        read,
        scrape_error,
        warnings,
        note,
        observed.served_models.get(name),
    )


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


def spec_warnings(provider: InferenceProvider) -> Iterator[str]:
    """Yield a warning for each provider setting that is invalid or ignored."""
    check, metrics = provider.spec.health_check, provider.spec.metrics_config
    durations = (
        ("healthCheck.interval", check.interval if check else None),
        ("healthCheck.timeout", check.timeout if check else None),
        ("metricsConfig.timeout", metrics.timeout if metrics else None),
    )
    yield from (f"{field} is not a valid duration" for field, text in durations if not is_duration(text))
    if check is not None and seconds(check.interval, MIN_INTERVAL_S) < MIN_INTERVAL_S:
        yield "healthCheck.interval is below the minimum; using 100ms"
    urls = (
        ("healthCheck.endpoint", check.endpoint if check else None),
        ("metricsConfig.metricsEndpoint", metrics.metrics_endpoint if metrics else None),
    )
    yield from (
        f"{field} is not an http or https URL" for field, url in urls if url and not _is_http_url(url)
    )
    for signal, text in metrics.signal_names if metrics else ():
        if text and parse_selector(text) is None:
            field = f"metricsConfig.signalNames.{SignalNames.model_fields[signal].alias}"
            yield f'{field} must have the form name or name{{label="value", other!="value"}}'
    if provider.spec.backend_kind not in _CATEGORIES:
        kinds = "local, remote, cloud_managed or api_provider"
        yield f"backendKind is not {kinds}, so the provider counts as outside the grid"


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


def _spec_error(provider: InferenceProvider) -> tuple[ProviderPhase, str, str] | None:
    """Return the phase, reason and message for the first spec error, or None."""
    spec = provider.spec
    if not _is_http_url(spec.endpoint):
        return ProviderPhase.UNAVAILABLE, "EndpointInvalid", "endpoint is not an http or https URL"
    names = [each.name for group in (spec.models, spec.tools, spec.agents) for each in group or ()]
    if not names or not all(map(is_identifier, names)):
        return (
            ProviderPhase.UNAVAILABLE,
            "ModelInvalid",
            "a model, tool or agent is required, and names must be 1 to 256 bytes without control characters",
        )
    if spec.routing_cluster_ref and not is_identifier(spec.routing_cluster_ref):
        return (
            ProviderPhase.UNAVAILABLE,
            "ClusterInvalid",
            "routingClusterRef must be 1 to 256 bytes without control characters",
        )
    return _auth_error(spec.auth)


def _is_http_url(text: str) -> bool:
    try:
        parts = urlsplit(text)
        return parts.scheme in {"http", "https"} and bool(parts.hostname) and parts.port != 0
    except ValueError:  # also raised for an invalid port
        return False


def _auth_error(auth: Auth | None) -> tuple[ProviderPhase, str, str] | None:
    credential = _credential(auth)
    if credential and not all(map(is_identifier, (credential.namespace, credential.name, credential.key))):
        why = "auth.secretRef fields must be 1 to 256 bytes without newlines or other control characters"
        return ProviderPhase.UNAVAILABLE, "CredentialSecretRefInvalid", why
    if auth is None or auth.manual or auth.strategy == "mtls_only":
        return None
    if auth.strategy not in {"bearer_token", "api_key"}:
        why = f"{auth.strategy} is not supported; configure it on the gateway and set auth.manual: true"
        return ProviderPhase.UNAVAILABLE, "UnsupportedAuthStrategy", why
    reference = auth.secret_ref
    if reference is None or not reference.name.strip() or not reference.namespace.strip():
        return ProviderPhase.UNAVAILABLE, "CredentialSecretRefInvalid", f"{auth.strategy} needs a secretRef"
    return None


def _probe_secret_error(provider: InferenceProvider, namespace: str) -> tuple[ProviderPhase, str, str] | None:
    """Check that probes use TLS only with https, and only the Secrets mounted from *namespace*."""
    check, metrics = provider.spec.health_check, provider.spec.metrics_config
    asked: list[tuple[str, EndpointTls, str | None]] = []
    if check is not None and check.tls is not None:
        asked.append(("HealthCheck", check.tls, check.endpoint))
    if metrics is not None and metrics.tls is not None:
        asked.append(("Metrics", metrics.tls, metrics.metrics_endpoint))
    for name, tls, url in asked:
        if not (url or provider.spec.endpoint).startswith("https://"):
            return ProviderPhase.UNAVAILABLE, f"{name}TlsWithoutHttps", "tls requires an https endpoint"
        if not _is_mounted(tls, namespace):
            message = (
                f"tls must reference the mounted Secret {namespace}/{SITE_SECRET} with its default keys, "
                f"or {namespace}/{PROBE_SECRET}"
            )
            return ProviderPhase.UNAVAILABLE, f"{name}TlsSecretMissing", message
    token = metrics.bearer_token_secret_ref if metrics else None
    if token is not None and (token.namespace, token.name) != (namespace, PROBE_SECRET):
        message = f"bearerTokenSecretRef must reference the mounted Secret {namespace}/{PROBE_SECRET}"
        return ProviderPhase.UNAVAILABLE, "MetricsTokenSecretMissing", message
    return None


def _is_mounted(tls: EndpointTls, namespace: str) -> bool:
    """Check that *tls* references only the probe Secret, or the site Secret with its default keys."""
    ca, client = tls.ca_secret_ref, tls.client_certificate_secret_ref
    refs = [(ca.namespace, ca.name, ca.key in {None, CA_KEY})]
    if client is not None:
        keys = (client.certificate_key, client.private_key_key)
        refs.append((client.namespace, client.name, keys == ("tls.crt", "tls.key")))
    return all(
        found == namespace and (name == PROBE_SECRET or (name == SITE_SECRET and has_default_keys))
        for found, name, has_default_keys in refs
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
        "no healthCheck is set, and the metrics are unusable or report a failure",
    ),
    ProviderPhase.UNAVAILABLE: (
        ProviderPhase.UNAVAILABLE,
        "HealthCheckFailed",
        "no healthCheck is set, and the metrics endpoint does not respond",
    ),
}


def _health_phase(provider: InferenceProvider, observed: ObservedState) -> tuple[ProviderPhase, str, str]:
    """Derive the phase from probes. Until they decide, reuse the stored status of the same generation."""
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
    models: tuple[str, ...],
    phase: ProviderPhase,
    observed: ObservedState,
    interval_s: float,
) -> ProviderCapacity:
    spec, reading = provider.spec, observed.readings.get(provider.metadata.name)
    cost = None if spec.cost is None else spec.cost.per_million_input_tokens * _PER_1K
    return ProviderCapacity(
        network=spec.grid_network_ref,
        site=site,
        provider=provider.metadata.name,
        models=models,
        cluster=(spec.routing_cluster_ref or "").strip() or f"gateway-{site}",
        category=_CATEGORIES.get(spec.backend_kind, BackendKind.OTHER),
        phase=phase,
        access=tuple(sorted(spec.access_policy.site_selector.match_labels.items())),
        drain=Drain(spec.traffic_policy.drain) if spec.traffic_policy else Drain.NONE,
        measured=spec.metrics_config is not None,
        reading=reading.number if reading else None,
        signals=replace(reading.signals if reading else Signals(), cost_usd_per_1k=cost),
        at=reading.at if reading else 0.0,
        fresh_for_s=_fresh_for_s(provider, interval_s) if reading else math.inf,
        credential=_credential(spec.auth),
        weight=spec.capacity_weight or 1,
        tools=tuple(dict.fromkeys(tool.name for tool in spec.tools or ())),
        agents=tuple(dict.fromkeys(agent.name for agent in spec.agents or ())),
        region=spec.region or "",
        sovereignty_zone=spec.sovereignty_zone or "",
        max_concurrency=spec.max_concurrency or 0,
        learned_concurrency=reading.learned_concurrency if reading and not spec.max_concurrency else 0,
        waiting=reading.waiting if reading else None,
        running=reading.running if reading else 0,
    )


def _fresh_for_s(provider: InferenceProvider, interval_s: float) -> float:
    config = provider.spec.metrics_config
    if config and config.stale_metrics_seconds:
        return float(config.stale_metrics_seconds)
    return max(FRESH_FOR_S, 2 * interval_s)


def _credential(auth: Auth | None) -> Credential | None:
    if auth is None or auth.secret_ref is None:
        return None
    reference = auth.secret_ref
    return Credential(
        auth.strategy, reference.namespace, reference.name, reference.key or DEFAULT_CREDENTIAL_KEY
    )
