"""Work out where and how often each local provider is checked and scraped."""

from collections.abc import Iterable, Mapping
from dataclasses import field
from urllib.parse import urlsplit

from grid.contract.inference import without_endpoint
from grid.crd.base import EndpointTls
from grid.crd.durations import MIN_INTERVAL_S, seconds
from grid.crd.network import SCRAPE_EVERY_S, GridNetwork
from grid.crd.provider import InferenceProvider, MetricsConfig
from grid.scoring.health import HealthThresholds
from praxis_frozen import Frozen

HEALTH_EVERY_S = 5.0
HEALTH_TIMEOUT_S = 5.0
SCRAPE_TIMEOUT_S = 2.0


class ProviderProbe(Frozen):
    """The settings of one periodic health check or scrape.

    config: set for a scrape, None for a health check.
    tls: the CA to trust and an optional client certificate. None uses the system CAs.
    empty_is_idle: True if an empty metrics page means an idle server, as TGI shows before its first request.
    """

    url: str
    every_s: float
    timeout_s: float
    thresholds: HealthThresholds = field(default_factory=HealthThresholds)
    config: MetricsConfig | None = None
    sets_health: bool = True
    tls: EndpointTls | None = None
    empty_is_idle: bool = False

    @property
    def source(self) -> tuple[object, ...]:
        """The probe's URL, TLS settings and metric selection, which together determine what it measures.

        Earlier results are discarded when these change, and kept when other settings do.
        """
        series = (self.config.pool_name, self.config.signal_names) if self.config else None
        return self.url, self.tls, series


def provider_probes(
    providers: Iterable[InferenceProvider], networks: Mapping[str, GridNetwork]
) -> dict[tuple[str, str], ProviderProbe]:
    """Build the probe settings, keyed by (provider, "health" or "metrics")."""
    found: dict[tuple[str, str], ProviderProbe] = {}
    for provider in providers:
        name, check, config = provider.metadata.name, provider.spec.health_check, provider.spec.metrics_config
        if check is not None:
            found[name, "health"] = ProviderProbe(
                url=_url(check.endpoint or provider.spec.endpoint, check.path or "/health"),
                every_s=max(MIN_INTERVAL_S, seconds(check.interval, HEALTH_EVERY_S)),
                timeout_s=seconds(check.timeout, HEALTH_TIMEOUT_S),
                thresholds=HealthThresholds(check.failure_threshold, check.success_threshold),
                tls=check.tls,
            )
        if config is not None:
            network = networks.get(provider.spec.grid_network_ref)
            refresh = network.spec.metrics_refresh_interval if network else None
            found[name, "metrics"] = ProviderProbe(
                url=_url(config.metrics_endpoint or provider.spec.endpoint, config.path),
                every_s=max(MIN_INTERVAL_S, seconds(refresh, SCRAPE_EVERY_S)),
                timeout_s=seconds(config.timeout, SCRAPE_TIMEOUT_S),
                config=config,
                sets_health=check is None,
                tls=config.tls,
                empty_is_idle=provider.spec.provider_kind.lower() == "tgi",
            )
    return found


def _url(base: str, path: str) -> str:
    return without_endpoint(base).rstrip("/") + "/" + path.lstrip("/")


def urls_to_try(url: str) -> list[str]:
    """Return *url*, followed by the fallback URLs at which common model servers have that page."""
    base, _, page = url.rpartition("/")
    root = base.removesuffix("/v1") if urlsplit(base).path else base
    urls = [url]
    if root != base and page in ("health", "metrics"):  # the endpoint is an OpenAI client's base URL
        urls.append(f"{root}/{page}")
    if page == "health":
        urls.append(f"{root}/api/version")  # Ollama has no /health
    return urls
