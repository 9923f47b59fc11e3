"""The InferenceProvider resource: a backend's models, endpoint, probes, cost and access policy."""

from collections.abc import Mapping
from typing import Annotated, Any, Literal

from pydantic import Field

from grid.contract.overlay import MAX_CONCURRENCY, MAX_WEIGHT
from grid.contract.spending import MAX_PRICE, MAX_USD
from grid.contract.vendor_urls import is_vendors_api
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
from grid.crd.spending_rules import INSIDE_THE_GRID, cel_rules

KIND = "InferenceProvider"
Threshold = Annotated[int, Field(ge=1, le=100)]
Place = Annotated[str, Field(max_length=256)]
Price = Annotated[float, Field(ge=0, le=MAX_PRICE)]
Usd = Annotated[float, Field(ge=0, le=MAX_USD)]


class AccessPolicy(ResourceModel):
    """Restricts the gateways that may use the provider."""

    site_selector: SiteSelector = Field(
        default_factory=SiteSelector,
        description="Selects the sites of the allowed gateways; empty allows all.",
    )


class Auth(ResourceModel):
    """The credential that the last gateway on a request's path sends to the provider.

    The operator itself reads the credential only for modelDiscovery.
    """

    strategy: Literal[
        "api_key", "bearer_token", "custom", "mtls_only", "oauth2", "service_account", "sigv4"
    ] = Field(
        description="How to authenticate. All but `bearer_token`, `api_key` and `mtls_only` need `manual`."
    )
    manual: bool = Field(
        default=False, description="Render no credential; the gateway's own configuration supplies it."
    )
    header: Annotated[str, Field(pattern=r"^[A-Za-z0-9_-]{1,64}$")] | None = Field(
        default=None, description="The request header for `api_key`; x-api-key if unset."
    )
    secret_ref: SecretRef | None = Field(
        default=None,
        description="The token, in the namespace of the gateway that sends it; key `token` by default.",
    )


class Cost(ResourceModel):
    """The provider's prices."""

    per_million_input_tokens: float = Field(
        default=0.0, description="USD per million input tokens, for scoring."
    )
    per_million_output_tokens: float = Field(
        default=0.0, description="USD per million output tokens; informational only."
    )


class ModelPrices(ResourceModel):
    """USD per million tokens. A vendor's listed rates fill the gaps. A reported cost comes first."""

    input_price: Price | None = Field(default=None, description="The price of prompt tokens.")
    output_price: Price | None = Field(default=None, description="The price of generated tokens.")
    cache_read_price: Price | None = Field(default=None, description="The price of cache reads.")
    cache_write_price: Price | None = Field(default=None, description="The price of cache writes.")
    long_cache_write_price: Price | None = Field(default=None, description="The same for an hour or more.")
    listed_as: Place | None = Field(
        default=None,
        description="The model's name in genai-prices, at Azure or if the name that is sent is not listed.",
    )

    @property
    def states_a_price(self) -> bool:
        return any(getattr(self, name) is not None for name in ModelPrices.model_fields)


class Spending(ModelPrices):
    """The provider's prices, which edges use for budgets, and the caps that its provider gateway enforces.

    A cap covers all its models and all edges together. Days and months begin at 00:00 UTC.
    """

    usd_per_day: Usd | None = Field(default=None, description="The most to spend in a day.")
    usd_per_month: Usd | None = Field(default=None, description="The most to spend in a calendar month.")
    unlimited: bool | None = Field(default=None, description="Says that a paid API has no cap on purpose.")
    read_after_hang_up: bool | None = Field(
        default=None,
        description="Whether gateways read a stream to its end after its client has left. If unset, they do "
        "at the vendors that are known to bill the whole answer.",
    )

    @property
    def has_cap(self) -> bool:
        return self.usd_per_day is not None or self.usd_per_month is not None

    @property
    def is_only_unlimited(self) -> bool:
        """Whether it says that there is no cap, and nothing about prices."""
        return bool(self.unlimited) and not (self.has_cap or self.states_a_price)


class HealthCheck(ResourceModel):
    """The operator's HTTP health check of the provider."""

    endpoint: Name | None = Field(
        default=None, description="The base URL to check; the provider's endpoint if unset."
    )
    path: str | None = Field(default=None, description="The path to request; /health if unset.")
    interval: str | None = Field(default=None, description="The time between checks; 5s if unset or invalid.")
    timeout: str | None = Field(
        default=None, description="The time allowed for a check; 5s if unset or invalid."
    )
    failure_threshold: Threshold = Field(
        default=3, description="Failed checks in a row that make it Degraded or Unavailable."
    )
    success_threshold: Threshold = Field(
        default=2, description="Good checks in a row that make it Available again."
    )
    ends_requests: bool | None = Field(
        default=None,
        description="Whether gateways end waiting requests once the server has answered nothing for 30 s. "
        "Set it only for a server inside the grid that answers HTTP while its model is busy.",
    )
    tls: EndpointTls | None = None


class SignalNames(ResourceModel):
    """The Prometheus metrics from which to read the provider's load, instead of the default metrics.

    Each is a metric name, or a selector such as `name{label="value"}`.
    """

    queue_depth: str | None = Field(
        default=None,
        description="A gauge of the queue in use, 0 to 1, or of waiting requests if queueCapacity is set.",
    )
    kv_cache_utilization: str | None = Field(
        default=None, description="A gauge of the KV cache in use, 0 to 1."
    )
    prefix_cache_hit_ratio: str | None = Field(
        default=None, description="A gauge of the prefix cache hit ratio, 0 to 1."
    )
    latency_p99_ms: str | None = Field(
        default=None,
        alias="latencyP99Ms",
        description="A gauge of the P99 latency in milliseconds, or a latency histogram.",
    )
    error_rate: str | None = Field(
        default=None,
        description="A gauge of the share of failed requests; 1 is unhealthy unless a health gauge exists.",
    )
    healthy: str | None = Field(
        default=None, description="A gauge that is 0 while the provider is unhealthy."
    )
    running_requests: str | None = Field(
        default=None,
        description="A gauge of the requests being served, from which Grid learns the concurrency.",
    )


class MetricsConfig(ResourceModel):
    """The operator's Prometheus scrape of the provider's load."""

    metrics_endpoint: Name | None = Field(
        default=None, description="The base URL to scrape; the provider's endpoint if unset."
    )
    path: str = Field(default="/metrics", description="The path of the metrics page.")
    bearer_token_secret_ref: SecretRef | None = Field(
        default=None,
        description="A token in the operator's Secret grid-probe-credentials; key `token` by default.",
    )
    per_replica: bool | None = Field(
        default=None,
        description="Whether to scrape every ready pod of a Service; true if unset. Set false if each "
        "reports the load of all.",
    )
    pool_name: Name | None = Field(
        default=None, description="Use only series whose `name` label has this value."
    )
    queue_capacity: Annotated[int, Field(ge=1, le=2**32 - 1)] | None = Field(
        default=None, description="The number of waiting requests at which one replica's queue is full."
    )
    signal_names: SignalNames = Field(default_factory=SignalNames)
    stale_metrics_seconds: Annotated[int, Field(ge=1, le=2**32 - 1)] | None = Field(
        default=None,
        description="The age in seconds at which a sample is stale; if unset, two scrape intervals and at "
        "least 30.",
    )
    timeout: str = Field(default="2s", description="The time allowed for a scrape.")
    tls: EndpointTls | None = None


class Model(ResourceModel):
    """A model that the provider serves, named as in requests."""

    name: str = Field(description="The model, as named in requests.")
    model: Annotated[str, Field(pattern=r"^[!-~]{1,256}$")] | None = Field(
        default=None,
        description="Its name at the vendor or server, which is sent and priced; `name` if unset.",
    )
    capabilities: tuple[str, ...] = Field(default=(), description="What it can do; informational only.")
    context_window: Count | None = Field(
        default=None, description="Its context in tokens; `/v1/models` reports the smallest of all providers."
    )
    prices: ModelPrices | None = Field(
        default=None, description="Its prices, in place of those in `spending`."
    )


class OpenAiModels(ResourceModel):
    """The endpoint that lists the provider's models in the OpenAI format.

    The operator sends the provider's token with the request, unless `auth` is manual.
    """

    endpoint: Name | None = Field(default=None, description="The base URL; the provider's endpoint if unset.")
    path: Name = Field(default="/v1/models", description="The path of the list.")
    tls: EndpointTls | None = None


class ModelDiscovery(ResourceModel):
    """Makes the provider also offer the models that its server lists, in addition to those in `models`."""

    open_ai_models: OpenAiModels = Field(default_factory=OpenAiModels)


class NamedCapability(ResourceModel):
    """An MCP tool or an agent, named as in requests."""

    name: str = Field(description="The name that requests use.")


class TrafficPolicy(ResourceModel):
    """Manual control of the provider's traffic."""

    drain: Literal["none", "existingOnly", "all"] = Field(
        default="none", description="`existingOnly` lets bound sessions finish; `all` stops all traffic."
    )


class ProviderSpec(ResourceModel):
    """Desired state of an InferenceProvider."""

    grid_network_ref: str = Field(description="The GridNetwork that it serves.")
    provider_kind: str = Field(
        description="The engine; informational, except that for `tgi` an empty metrics page means idle."
    )
    backend_kind: str = Field(
        description="One of local, remote, cloud_managed and api_provider. All but the first two are "
        "outside the grid, and so is a known vendor's own API."
    )
    endpoint: str = Field(description="The backend's http or https base URL.")
    models: tuple[Model, ...] = Field(default=(), description="The models that it serves.")
    model_discovery: ModelDiscovery | None = None
    region: Place | None = Field(
        default=None,
        description="The region of a provider outside the grid; it counts only if its relaying site has the "
        "same.",
    )
    sovereignty_zone: Place | None = Field(
        default=None,
        description="The sovereignty zone of a provider outside the grid; it counts only if its site has "
        "the same.",
    )
    routing_cluster_ref: str | None = Field(
        default=None,
        description="The gateways' upstream cluster for it. The default is `gateway-<site>`, or "
        "`gateway-<site>-<name>` for a provider outside the grid and for a model's later servers, if the "
        "network has a `providerGateway`.",
    )
    site_selector: SiteSelector = Field(
        default_factory=SiteSelector,
        description="Selects the sites that host it; empty means the operator's own site.",
    )
    access_policy: AccessPolicy = Field(default_factory=AccessPolicy)
    auth: Auth | None = None
    cost: Cost | None = None
    spending: Spending | None = None
    health_check: HealthCheck | None = None
    metrics_config: MetricsConfig | None = None
    traffic_policy: TrafficPolicy | None = None
    capacity_weight: Annotated[int, Field(ge=1, le=MAX_WEIGHT)] | None = Field(
        default=None, description="Its share of new traffic relative to equal providers; 1 if unset."
    )
    max_concurrency: Annotated[int, Field(ge=1, le=MAX_CONCURRENCY)] | None = Field(
        default=None,
        description="The requests that it serves at once, over all its models. Gateways with `spread: "
        "least_request` send no more. If unset, Grid learns a soft limit from its metrics.",
    )
    tools: tuple[NamedCapability, ...] | None = Field(
        default=None, description="The MCP tools that it serves at `/mcp`."
    )
    agents: tuple[NamedCapability, ...] | None = Field(
        default=None, description="Agents that are announced to other sites, but not routed."
    )

    @classmethod
    def rules(cls) -> Mapping[str, str]:
        return cel_rules()

    @property
    def is_mislabelled_api(self) -> bool:
        """Whether `backendKind` says local or remote, although the endpoint is a vendor's paid API."""
        return self.backend_kind in INSIDE_THE_GRID and is_vendors_api(self.endpoint)

    @property
    def kind(self) -> str:
        """The `backendKind` that counts."""
        return "api_provider" if self.is_mislabelled_api else self.backend_kind

    @property
    def is_own_server(self) -> bool:
        return self.kind in INSIDE_THE_GRID


class AdmissionStatus(ResourceModel):
    """The sessions that the provider accepts, and why. A restarted operator resumes from this state."""

    state: Literal["new_and_existing", "existing_only", "none"] = Field(
        description="Whether it takes all sessions, only bound ones, or none."
    )
    reason: str = Field(default="", description="The cause of the state, such as `open` or `overloaded`.")


class ProviderStatus(ResourceModel):
    """Observed state of an InferenceProvider."""

    phase: Literal["Pending", "Available", "Degraded", "Unavailable"] = Field(
        default="Pending",
        description="Pending until it has a network, a site and a probe result. Degraded responds with "
        "errors; Unavailable does not respond or has an invalid spec.",
    )
    reason: str | None = Field(default=None, description="Why it is not Available, in CamelCase.")
    matching_sites: tuple[str, ...] = Field(default=(), description="The sites that host it.")
    admission: AdmissionStatus | None = None
    routing_cluster: str | None = Field(
        default=None,
        description="The upstream cluster that the operator chose for an own server, which keeps it.",
    )
    discovered_models: tuple[str, ...] | None = Field(
        default=None, description="The models that modelDiscovery last found."
    )
    unlisted_models: tuple[str, ...] | None = Field(
        default=None, description="The names in spec.models that its server does not list."
    )
    conditions: tuple[Condition, ...] = Field(
        default=(),
        description="Ready, SpecHonoured, ModelsDiscovered, MetricsRead, OpenToNewWork and Shared.",
    )
    observed_generation: int = Field(default=0, description="The metadata.generation that it reflects.")


class InferenceProvider(ResourceModel):
    """An inference backend that a site offers to the grid."""

    metadata: Metadata
    spec: ProviderSpec
    status: ProviderStatus | None = None


def read_provider(document: Mapping[str, Any]) -> InferenceProvider:
    """Parse an InferenceProvider object. Raises ResourceInvalid."""
    return read(InferenceProvider, KIND, document)
