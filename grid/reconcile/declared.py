"""Validate local InferenceProviders and derive their phase and capacity.

The first spec error determines the phase; otherwise probe results do. Credential references are checked for
shape only, since the operator cannot read those Secrets. TLS probes can use only the mounted site Secret, and
a provider that names another is Unavailable.
"""

from __future__ import annotations

import math
from collections.abc import Iterator, Mapping
from dataclasses import dataclass, replace
from urllib.parse import urlsplit

from grid.contract.overlay import Credential, is_identifier
from grid.crd.base import EndpointTls
from grid.crd.durations import is_duration, seconds
from grid.crd.network import GridNetwork
from grid.crd.provider import Auth, InferenceProvider
from grid.crd.site import GridSite
from grid.reconcile.sentences import NO_TLS
from grid.reconcile.world import CA_KEY, SITE_SECRET, Capacity, Drain, World
from grid.scoring.health import Phase, Verdict
from grid.scoring.signals import Category, Signals

FRESH_FOR_S = 30.0
# Guards against a typo such as `5ms` for `5s`, which would send 200 requests per second.
MIN_EVERY_S = 0.1
DEFAULT_CREDENTIAL_KEY = "token"
_PER_1K = 1 / 1000  # the CRD prices per million tokens, scoring per thousand
_CATEGORIES = {category.value: category for category in Category}


@dataclass(frozen=True, slots=True)
class Declared:
    """The evaluated state of a local InferenceProvider.

    reason: empty if Available.
    sites: the names of the sites that host it.
    read: whether scrapes succeed; None before the first or without metricsConfig.
    scrape_error: why scrapes fail.
    """

    provider: InferenceProvider
    phase: Phase
    reason: str = ""
    message: str = ""
    sites: tuple[str, ...] = ()
    capacities: tuple[Capacity, ...] = ()
    read: bool | None = None
    unread: str = ""


def declared(
    provider: InferenceProvider,
    networks: Mapping[str, GridNetwork],
    sites: Mapping[str, tuple[GridSite, ...]],
    world: World,
) -> Declared:
    """Evaluate one provider. *networks* and *sites* are both keyed by network name."""
    reference = provider.spec.grid_network_ref
    if provider.metadata.held:
        return Declared(provider, Phase.UNAVAILABLE, "BeingDeleted", provider.metadata.held)
    if reference not in networks:
        return Declared(provider, Phase.PENDING, "NetworkMissing", f"GridNetwork {reference} does not exist")
    matching = matching_sites(provider, sites.get(reference, ()), world.site)
    if not matching:
        return Declared(provider, Phase.PENDING, "NoMatchingSite", "no GridSite matches siteSelector")
    models = tuple(dict.fromkeys(model.name for model in provider.spec.models if is_identifier(model.name)))
    wrong = _wrong(provider) or _wrong_tls(provider, world.namespace)
    phase, reason, message = wrong or _healthy(provider, world)
    offered = tuple(_capacity(provider, site, models, phase, world) for site in matching)
    name = provider.metadata.name
    unread = "" if wrong else world.unread.get(name, "")
    read = False if unread else True if name in world.readings else None
    return Declared(provider, phase, reason, message, matching, () if wrong else offered, read, unread)


def slips(provider: InferenceProvider) -> Iterator[str]:
    """Yield a warning for each provider setting that is invalid or ignored."""
    check, metrics = provider.spec.health_check, provider.spec.metrics_config
    durations = (
        ("healthCheck.interval", check.interval if check else None),
        ("healthCheck.timeout", check.timeout if check else None),
        ("metricsConfig.timeout", metrics.timeout if metrics else None),
    )
    yield from (f"{field} is not a valid duration" for field, text in durations if not is_duration(text))
    if check is not None and seconds(check.interval, MIN_EVERY_S) < MIN_EVERY_S:
        yield "healthCheck.interval is below the minimum; using 100ms"
    urls = (
        ("healthCheck.endpoint", check.endpoint if check else None),
        ("metricsConfig.metricsEndpoint", metrics.metrics_endpoint if metrics else None),
    )
    yield from (
        f"{field} is not an http or https URL" for field, url in urls if url and not _is_http_url(url)
    )
    if provider.spec.backend_kind not in _CATEGORIES:
        kinds = "local, remote, cloud_managed or api_provider"
        yield f"backendKind is not {kinds}, so locality is not scored"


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


def _wrong(provider: InferenceProvider) -> tuple[Phase, str, str] | None:
    """Return the phase, reason and message for the first spec error, or None."""
    spec = provider.spec
    if not _is_http_url(spec.endpoint):
        return Phase.UNAVAILABLE, "EndpointInvalid", "endpoint is not an http or https URL"
    if not spec.models or not all(is_identifier(model.name) for model in spec.models):
        return (
            Phase.UNAVAILABLE,
            "ModelInvalid",
            "models must not be empty, and each name must be 1 to 256 bytes without control characters",
        )
    if spec.routing_cluster_ref and not is_identifier(spec.routing_cluster_ref):
        return (
            Phase.UNAVAILABLE,
            "ClusterInvalid",
            "routingClusterRef must be 1 to 256 bytes without control characters",
        )
    return _wrong_auth(spec.auth)


def _is_http_url(text: str) -> bool:
    try:
        parts = urlsplit(text)
        return parts.scheme in {"http", "https"} and bool(parts.hostname) and parts.port != 0
    except ValueError:  # also raised for an invalid port
        return False


def _wrong_auth(auth: Auth | None) -> tuple[Phase, str, str] | None:
    if auth is None or auth.manual or auth.strategy == "mtls_only":
        return None
    if auth.strategy != "bearer_token":
        why = f"{auth.strategy} is not supported; configure it on the gateway and set auth.manual: true"
        return Phase.UNAVAILABLE, "UnsupportedAuthStrategy", why
    reference = auth.secret_ref
    if reference is None or not reference.name.strip() or not reference.namespace.strip():
        return Phase.UNAVAILABLE, "CredentialSecretRefInvalid", "bearer_token needs a secretRef"
    return None


def _wrong_tls(provider: InferenceProvider, namespace: str) -> tuple[Phase, str, str] | None:
    """Check that probe TLS settings use https and the site Secret mounted from *namespace*."""
    check, metrics = provider.spec.health_check, provider.spec.metrics_config
    asked: list[tuple[str, EndpointTls, str | None]] = []
    if check is not None and check.tls is not None:
        asked.append(("HealthCheck", check.tls, check.endpoint))
    if metrics is not None and metrics.tls is not None:
        asked.append(("Metrics", metrics.tls, metrics.metrics_endpoint))
    for name, tls, url in asked:
        if not (url or provider.spec.endpoint).startswith("https://"):
            return Phase.UNAVAILABLE, f"{name}TlsWithoutHttps", "tls requires an https endpoint"
        if not _is_mounted(tls, namespace):
            message = f"tls must reference the mounted Secret {namespace}/{SITE_SECRET} with its default keys"
            return Phase.UNAVAILABLE, f"{name}TlsSecretMissing", message
    return None


def _is_mounted(tls: EndpointTls, namespace: str) -> bool:
    """Check that *tls* references the mounted site Secret with its default keys."""
    ca, client = tls.ca_secret_ref, tls.client_certificate_secret_ref
    wanted = (namespace, SITE_SECRET)
    return (
        (ca.namespace, ca.name) == wanted
        and ca.key in {None, CA_KEY}
        and (
            client is None
            or (client.namespace, client.name, client.certificate_key, client.private_key_key)
            == (*wanted, "tls.crt", "tls.key")
        )
    )


_JUDGED = {
    Phase.AVAILABLE: (Phase.AVAILABLE, "", ""),
    Phase.DEGRADED: (Phase.DEGRADED, "HealthCheckError", "health checks return an error or a redirect"),
    Phase.UNAVAILABLE: (Phase.UNAVAILABLE, "HealthCheckFailed", "health checks get no response"),
    Phase.PENDING: (Phase.PENDING, "AwaitingProbe", "waiting for more health check results"),
}


# Without a healthCheck, scrape results determine health.
_BY_METRICS = {
    **_JUDGED,
    Phase.DEGRADED: (
        Phase.DEGRADED,
        "HealthCheckError",
        "no healthCheck is set, and the metrics are unusable or report a failure",
    ),
    Phase.UNAVAILABLE: (
        Phase.UNAVAILABLE,
        "HealthCheckFailed",
        "no healthCheck is set, and the metrics endpoint does not respond",
    ),
}


def _healthy(provider: InferenceProvider, world: World) -> tuple[Phase, str, str]:
    """Derive the phase from probes. Until they decide, reuse the stored status of the same generation."""
    if provider.spec.health_check is None and provider.spec.metrics_config is None:
        return _JUDGED[Phase.AVAILABLE]
    judged = _BY_METRICS if provider.spec.health_check is None else _JUDGED
    health, before = world.health.get(provider.metadata.name), provider.status
    if health is not None and health.phase is not Phase.PENDING:
        phase, reason, message = judged[health.phase]
        unproved = phase is Phase.UNAVAILABLE and health.last is Verdict.UNTRUSTED
        return phase, reason, NO_TLS if unproved else message
    if before is not None and before.observed_generation == provider.metadata.generation:
        return judged[Phase(before.phase)]
    return judged[Phase.PENDING]


def _capacity(
    provider: InferenceProvider, site: str, models: tuple[str, ...], phase: Phase, world: World
) -> Capacity:
    spec, reading = provider.spec, world.readings.get(provider.metadata.name)
    cost = None if spec.cost is None else spec.cost.per_million_input_tokens * _PER_1K
    return Capacity(
        network=spec.grid_network_ref,
        site=site,
        provider=provider.metadata.name,
        models=models,
        cluster=(spec.routing_cluster_ref or "").strip() or f"gateway-{site}",
        category=_CATEGORIES.get(spec.backend_kind, Category.OTHER),
        phase=phase,
        access=tuple(sorted(spec.access_policy.site_selector.match_labels.items())),
        drain=Drain(spec.traffic_policy.drain) if spec.traffic_policy else Drain.NONE,
        measured=spec.metrics_config is not None,
        reading=reading.number if reading else None,
        signals=replace(reading.signals if reading else Signals(), cost_usd_per_1k=cost),
        at=reading.at if reading else 0.0,
        fresh_for_s=_fresh_for_s(provider) if reading else math.inf,
        credential=_credential(spec.auth),
    )


def _fresh_for_s(provider: InferenceProvider) -> float:
    config = provider.spec.metrics_config
    return float(config.stale_metrics_seconds) if config and config.stale_metrics_seconds else FRESH_FOR_S


def _credential(auth: Auth | None) -> Credential | None:
    if auth is None or auth.secret_ref is None:
        return None
    reference = auth.secret_ref
    return Credential(
        auth.strategy, reference.namespace, reference.name, reference.key or DEFAULT_CREDENTIAL_KEY
    )
