"""The InferenceProvider resource: a backend's models, endpoint, probes, cost and access policy."""

from __future__ import annotations

from collections.abc import Mapping
from typing import Annotated, Any, Literal

from pydantic import Field

from grid.contract.overlay import MAX_CONCURRENCY, MAX_WEIGHT
from grid.crd.base import (
    Condition,
    Count,
    EndpointTls,
    Metadata,
    Name,
    ResourceModel,
    SecretRef,
    SiteSelector,
    read,
)

KIND = "InferenceProvider"
Threshold = Annotated[int, Field(ge=1, le=100)]
Place = Annotated[str, Field(max_length=256)]


class AccessPolicy(ResourceModel):
    """Restricts the provider to gateways whose site matches site_selector. An empty selector allows all."""

    site_selector: SiteSelector = Field(default_factory=SiteSelector)


class Auth(ResourceModel):
    """The credential that the final hop sends to the provider. The operator never reads the Secret.

    header: the request header for `api_key`; defaults to x-api-key.
    """

    strategy: Literal["api_key", "bearer_token", "custom", "mtls_only", "oauth2", "service_account", "sigv4"]
    manual: bool = False
    header: Annotated[str, Field(pattern=r"^[A-Za-z0-9_-]{1,64}$")] | None = None
    secret_ref: SecretRef | None = None


class Cost(ResourceModel):
    """The provider's price in USD per million tokens. Scoring uses the input price.

    per_million_output_tokens: informational only.
    """

    per_million_input_tokens: float = 0.0
    per_million_output_tokens: float = 0.0


class HealthCheck(ResourceModel):
    """HTTP health check of `path` on `endpoint`, which defaults to the provider's endpoint.

    The thresholds count consecutive results. An invalid interval or timeout falls back to its default.
    """

    endpoint: Name | None = None
    path: str | None = None
    interval: str | None = None
    timeout: str | None = None
    failure_threshold: Threshold = 3
    success_threshold: Threshold = 2
    tls: EndpointTls | None = None


class SignalNames(ResourceModel):
    """Prometheus metric names that override the built-in names for known engines.

    running_requests: a gauge of the requests being served, from which Grid learns the concurrency.
    """

    queue_depth: str | None = None
    kv_cache_utilization: str | None = None
    prefix_cache_hit_ratio: str | None = None
    latency_p99_ms: str | None = Field(default=None, alias="latencyP99Ms")
    error_rate: str | None = None
    healthy: str | None = None
    running_requests: str | None = None


class MetricsConfig(ResourceModel):
    """Prometheus scrape of `path` on `metrics_endpoint`, which defaults to the provider's endpoint.

    bearer_token_secret_ref: a key of the operator's Secret grid-probe-credentials; `token` by default.
    pool_name: use only series whose `name` label has this value.
    queue_capacity: the number of waiting requests that counts as a full queue.
    stale_metrics_seconds: the age at which a sample becomes stale; by default two scrape
    intervals, and at least 30.
    """

    metrics_endpoint: Name | None = None
    path: str = "/metrics"
    bearer_token_secret_ref: SecretRef | None = None
    pool_name: Name | None = None
    queue_capacity: Annotated[int, Field(ge=1, le=2**32 - 1)] | None = None
    signal_names: SignalNames = Field(default_factory=SignalNames)
    stale_metrics_seconds: Annotated[int, Field(ge=1, le=2**32 - 1)] | None = None
    timeout: str = "2s"
    tls: EndpointTls | None = None


class Model(ResourceModel):
    """A model that the provider serves, named as in requests.

    capabilities, context_window: informational only.
    """

    name: str
    capabilities: tuple[str, ...] = ()
    context_window: Count | None = None


class NamedCapability(ResourceModel):
    """An MCP tool or an agent, named as in requests."""

    name: str


class TrafficPolicy(ResourceModel):
    """Manual drain. `existingOnly` lets bound sessions finish; `all` stops all traffic."""

    drain: Literal["none", "existingOnly", "all"] = "none"


class ProviderSpec(ResourceModel):
    """Desired state of an InferenceProvider.

    provider_kind: informational, except that for `tgi` an empty metrics page means idle.
    site_selector: the sites that host the provider; empty means the operator's own site.
    routing_cluster_ref: the gateways' upstream cluster for it; defaults to `gateway-<site>`.
    backend_kind: local, remote, cloud_managed or api_provider. All but the first two are outside the grid.
    region, sovereignty_zone: where a provider outside the grid runs. Each counts only if its site, which
    relays the requests, has the same.
    capacity_weight: its share of new traffic relative to equal providers; 1 if unset.
    max_concurrency: the requests that it serves at once, over all its models. Gateways with
    `spread: least_request` send no more. If unset, Grid learns a soft limit from its metrics.
    tools: MCP tools served at `/mcp`. agents: announced to other sites, but not routed.
    """

    grid_network_ref: str
    provider_kind: str
    backend_kind: str
    endpoint: str
    models: tuple[Model, ...] = ()
    region: Place | None = None
    sovereignty_zone: Place | None = None
    routing_cluster_ref: str | None = None
    site_selector: SiteSelector = Field(default_factory=SiteSelector)
    access_policy: AccessPolicy = Field(default_factory=AccessPolicy)
    auth: Auth | None = None
    cost: Cost | None = None
    health_check: HealthCheck | None = None
    metrics_config: MetricsConfig | None = None
    traffic_policy: TrafficPolicy | None = None
    capacity_weight: Annotated[int, Field(ge=1, le=MAX_WEIGHT)] | None = None
    max_concurrency: Annotated[int, Field(ge=1, le=MAX_CONCURRENCY)] | None = None
    tools: tuple[NamedCapability, ...] | None = None
    agents: tuple[NamedCapability, ...] | None = None


class AdmissionStatus(ResourceModel):
    """The sessions that the provider accepts, and why. A restarted operator resumes from this state."""

    state: Literal["new_and_existing", "existing_only", "none"]
    reason: str = ""


class ProviderStatus(ResourceModel):
    """Observed state of an InferenceProvider. matching_sites lists the sites that host it."""

    phase: Literal["Pending", "Available", "Degraded", "Unavailable"] = "Pending"
    reason: str | None = None
    matching_sites: tuple[str, ...] = ()
    admission: AdmissionStatus | None = None
    conditions: tuple[Condition, ...] = ()
    observed_generation: int = 0


class InferenceProvider(ResourceModel):
    """An inference backend that a site offers to the grid."""

    metadata: Metadata
    spec: ProviderSpec
    status: ProviderStatus | None = None


def read_provider(document: Mapping[str, Any]) -> InferenceProvider:
    """Parse an InferenceProvider object. Raises ResourceInvalid."""
    return read(InferenceProvider, KIND, document)
