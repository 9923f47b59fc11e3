"""Validate an InferenceProvider's settings, for the running operator and for `grid-operator --check`.

Credential references are checked for shape only. Probes can use only the mounted Secrets.
"""

from collections.abc import Iterator
from typing import NamedTuple
from urllib.parse import urlsplit

from grid.contract.overlay import Credential, is_identifier
from grid.contract.vendor_urls import missing_tls
from grid.crd.base import EndpointTls
from grid.crd.durations import MIN_INTERVAL_S, is_duration, seconds
from grid.crd.metric_selectors import parse_selector
from grid.crd.provider import Auth, InferenceProvider, SignalNames
from grid.reconcile.observed_state import CA_KEY, PROBE_SECRET, SITE_SECRET
from grid.scoring.signals import BackendKind

DEFAULT_CREDENTIAL_KEY = "token"
CATEGORIES = {category.value: category for category in BackendKind}


class SettingsError(NamedTuple):
    """An error in a provider's settings, as the reason and message of a status condition."""

    reason: str
    message: str


def settings_error(provider: InferenceProvider, namespace: str) -> SettingsError | None:
    """Return the first error that keeps a provider from serving. *namespace* is the operator's."""
    spec = provider.spec
    if not _is_http_url(spec.endpoint):
        return SettingsError("EndpointInvalid", "endpoint is not an http or https URL")
    if why := missing_tls(spec.endpoint):
        return SettingsError("EndpointInvalid", f"endpoint {why}")
    names = [each.name for group in (spec.models, spec.tools, spec.agents) for each in group or ()]
    if not (names or spec.model_discovery) or not all(map(is_identifier, names)):
        return SettingsError(
            "ModelInvalid",
            "a model, tool or agent is required, and names must be 1 to 256 bytes without control characters",
        )
    if spec.routing_cluster_ref and not is_identifier(spec.routing_cluster_ref):
        return SettingsError(
            "ClusterInvalid",
            "routingClusterRef must be 1 to 256 bytes without control characters",
        )
    check = spec.health_check
    if check is not None and check.tls is not None:
        url = check.endpoint or spec.endpoint
        return _auth_error(spec.auth) or _tls_error("HealthCheck", check.tls, url, namespace)
    return _auth_error(spec.auth)


def metrics_error(provider: InferenceProvider, namespace: str) -> SettingsError | None:
    """Return why a provider's `metricsConfig` cannot be used, or None if it can or is not set.

    A provider with such an error serves as if it had no `metricsConfig`.
    """
    metrics = provider.spec.metrics_config
    if metrics is None:
        return None
    if metrics.metrics_endpoint and not _is_http_url(metrics.metrics_endpoint):
        return SettingsError("MetricsEndpointInvalid", "metricsEndpoint is not an http or https URL")
    token = metrics.bearer_token_secret_ref
    if token is not None and (token.namespace, token.name) != (namespace, PROBE_SECRET):
        message = f"bearerTokenSecretRef must reference the Secret {namespace}/{PROBE_SECRET}"
        return SettingsError("MetricsTokenSecretMissing", message)
    if metrics.tls is not None:
        return _tls_error(
            "Metrics", metrics.tls, metrics.metrics_endpoint or provider.spec.endpoint, namespace
        )
    return None


def discovery_error(provider: InferenceProvider, namespace: str) -> SettingsError | None:
    """Return why a provider's `modelDiscovery` cannot be used, or None if it can or is not set."""
    if provider.spec.model_discovery is None:
        return None
    source = provider.spec.model_discovery.open_ai_models
    url = source.endpoint or provider.spec.endpoint
    if not _is_http_url(url):
        return SettingsError("DiscoveryEndpointInvalid", "its endpoint is not an http or https URL")
    return None if source.tls is None else _tls_error("Discovery", source.tls, url, namespace)


def _tls_error(probe: str, tls: EndpointTls, url: str, namespace: str) -> SettingsError | None:
    """Return an error unless a probe's `tls` is for an https URL and uses only the operator's Secrets.

    Those are the two that the operator mounts from its own *namespace*. *probe* starts the error's reason.
    """
    if not url.startswith("https://"):
        return SettingsError(f"{probe}TlsWithoutHttps", "tls requires an https endpoint")
    if not _is_mounted(tls, namespace):
        message = (
            f"tls must reference the mounted Secret {namespace}/{SITE_SECRET} with its default keys, "
            f"or {namespace}/{PROBE_SECRET}"
        )
        return SettingsError(f"{probe}TlsSecretMissing", message)
    return None


def _is_http_url(text: str) -> bool:
    try:
        parts = urlsplit(text)
        return parts.scheme in {"http", "https"} and bool(parts.hostname) and parts.port != 0
    except ValueError:  # also raised for an invalid port
        return False


def _auth_error(auth: Auth | None) -> SettingsError | None:
    credential = credential_of(auth)
    if credential and not all(map(is_identifier, (credential.namespace, credential.name, credential.key))):
        why = "auth.secretRef fields must be 1 to 256 bytes without newlines or other control characters"
        return SettingsError("CredentialSecretRefInvalid", why)
    if auth is None or auth.manual or auth.strategy == "mtls_only":
        return None
    if auth.strategy not in {"bearer_token", "api_key"}:
        why = f"{auth.strategy} is not supported; configure it on the gateway and set auth.manual: true"
        return SettingsError("UnsupportedAuthStrategy", why)
    reference = auth.secret_ref
    if reference is None or not reference.name.strip() or not reference.namespace.strip():
        return SettingsError("CredentialSecretRefInvalid", f"{auth.strategy} needs a secretRef")
    return None


def _is_mounted(tls: EndpointTls, namespace: str) -> bool:
    """Return whether *tls* references only the two Secrets that the operator mounts from *namespace*.

    Any key of the probe credentials Secret may be used, but only the default keys of the site's TLS Secret.
    """
    ca, client = tls.ca_secret_ref, tls.client_certificate_secret_ref
    refs = [(ca.namespace, ca.name, ca.key in {None, CA_KEY})]
    if client is not None:
        keys = (client.certificate_key, client.private_key_key)
        refs.append((client.namespace, client.name, keys == ("tls.crt", "tls.key")))
    return all(
        found == namespace and (name == PROBE_SECRET or (name == SITE_SECRET and has_default_keys))
        for found, name, has_default_keys in refs
    )


def spec_warnings(provider: InferenceProvider) -> Iterator[str]:
    """Yield warnings about an InferenceProvider's health check, metrics and `backendKind` settings.

    They cover invalid durations, a health check interval below the minimum, an invalid health check URL,
    malformed `signalNames` selectors and an unknown `backendKind`. Other problems are reported by
    `settings_error`, `metrics_error` and `discovery_error`.
    """
    check, metrics = provider.spec.health_check, provider.spec.metrics_config
    durations = (
        ("healthCheck.interval", check.interval if check else None),
        ("healthCheck.timeout", check.timeout if check else None),
        ("metricsConfig.timeout", metrics.timeout if metrics else None),
    )
    yield from (f"{field} is not a valid duration" for field, text in durations if not is_duration(text))
    if check is not None and seconds(check.interval, MIN_INTERVAL_S) < MIN_INTERVAL_S:
        yield "healthCheck.interval is below the minimum; using 100ms"
    if check is not None and check.endpoint and not _is_http_url(check.endpoint):
        yield "healthCheck.endpoint is not an http or https URL"
    for signal, text in metrics.signal_names if metrics else ():
        if text and parse_selector(text) is None:
            field = f"metricsConfig.signalNames.{SignalNames.model_fields[signal].alias}"
            yield f'{field} must have the form name or name{{label="value", other!="value"}}'
    if provider.spec.backend_kind not in CATEGORIES:
        kinds = "local, remote, cloud_managed or api_provider"
        yield f"backendKind is not {kinds}, so the provider counts as outside the grid"


def credential_of(auth: Auth | None) -> Credential | None:
    if auth is None or auth.secret_ref is None:
        return None
    reference = auth.secret_ref
    return Credential(
        auth.strategy, reference.namespace, reference.name, reference.key or DEFAULT_CREDENTIAL_KEY
    )


def without_unusable_metrics(provider: InferenceProvider, namespace: str) -> InferenceProvider:
    """Return the provider without its `metricsConfig` if that is unusable, and otherwise unchanged."""
    if metrics_error(provider, namespace) is None:
        return provider
    return provider.model_copy(update={"spec": provider.spec.model_copy(update={"metrics_config": None})})
