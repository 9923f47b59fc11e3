"""The GridNetwork resource: a grid's gateways, routing policy, seeds and keys."""

from __future__ import annotations

from collections.abc import Mapping
from typing import Annotated, Any, Literal

from pydantic import Field

from grid.crd.base import Condition, Count, Duration, Metadata, Name, Ratio, ResourceModel, SecretRef, read

KIND = "GridNetwork"
# The default of `metricsRefreshInterval`.
SCRAPE_EVERY_S = 15.0
Weight = Annotated[float, Field(ge=0, le=1000)]
Total = Annotated[int, Field(ge=0)]
Threshold = Annotated[int, Field(ge=1, le=100)]


class PressurePolicy(ResourceModel):
    """Load thresholds and delays for closing a provider to new sessions and reopening it."""

    enter_threshold: Ratio = 0.85
    exit_threshold: Ratio = 0.70
    failure_threshold: Threshold = 2
    success_threshold: Threshold = 3
    minimum_state_duration: Duration = "10s"
    recovery_hold_down: Duration = "30s"

    @classmethod
    def rules(cls) -> Mapping[str, str]:
        return {"self.exitThreshold < self.enterThreshold": "exitThreshold must be less than enterThreshold"}


class AdmissionPolicy(ResourceModel):
    """Load-based admission. missing_metrics applies to providers whose metrics show no load signal."""

    mode: Literal["instantaneous", "stabilized"] = "stabilized"
    missing_metrics: Literal["existingOnly", "excluded"] = "existingOnly"
    pressure: PressurePolicy = Field(default_factory=PressurePolicy)


class ScoringWeights(ResourceModel):
    """The weight of each signal in a provider's score. Requires strategy `combined`."""

    locality: Weight = 3.0
    queue_depth: Weight = 3.0
    kv_cache: Weight = 2.0
    prefix_cache: Weight = 2.0
    latency: Weight = 2.0
    cost: Weight = 1.0


class ScoringPolicy(ResourceModel):
    """Provider scoring. Two candidates swap ranks only if their scores differ by more than dead_band."""

    strategy: Literal["combined", "noMetrics", "queueDepth", "kvCachePressure"] = "combined"
    weights: ScoringWeights | None = None
    dead_band: Annotated[float, Field(ge=0, le=1000)] = 0.25

    @classmethod
    def rules(cls) -> Mapping[str, str]:
        return {
            "!has(self.weights) || self.strategy == 'combined'": "weights requires strategy combined",
        }


class TenantBudget(ResourceModel):
    """A tenant's spending cap in USD, over all sites and all time."""

    tenant_id: str
    cap_usd: Annotated[float, Field(ge=0)]


class BudgetPolicy(ResourceModel):
    """Tenant budgets.

    mode: `report` collects spend from the gateways' statusEndpoint and shares it with other sites. `enforce`
    also makes gateways refuse a tenant at its cap. Unset or `informational` only lists the caps.
    """

    mode: Literal["informational", "report", "enforce"] | None = None
    tenants: tuple[TenantBudget, ...] = ()

    @property
    def tracks_spend(self) -> bool:
        return self.mode in ("report", "enforce")


class EndpointTransport(ResourceModel):
    """Transport security from a gateway to an upstream cluster."""

    mode: Literal["mutual_tls", "plaintext"]
    sni: str | None = None


class ClusterEndpoint(ResourceModel):
    """The address of one of a gateway's upstream clusters."""

    cluster: str
    address: str
    transport: EndpointTransport | None = None


class ConsumerConfig(ResourceModel):
    """Render the gateway's upstream clusters from the Active sites into the ConfigMap config_map_name.

    cluster_endpoints: clusters to add, or to reach at another address.
    credential_mount_base, listener_port, tls_cert_mount_path: for the praxis.yaml that a gateway with the
    `workload` profile also gets.
    spread: how that praxis.yaml shares requests. `least_request` needs a gateway newer than 0.2.0.
    """

    enabled: bool = False
    config_map_name: str = "praxis-consumer-config"
    cluster_endpoints: tuple[ClusterEndpoint, ...] = ()
    credential_mount_base: str = "/run/secrets/grid-credentials"
    listener_port: Annotated[int, Field(ge=0, le=65535)] = 8080
    tls_cert_mount_path: str = "/etc/praxis/tls"
    spread: Literal["round_robin", "least_request"] | None = None


class GatewayRef(ResourceModel):
    """A gateway that receives a routing overlay.

    namespace: the namespace of its overlay ConfigMap.
    local_site_name: the GridSite that gives its locality and sovereignty zone. It gets no candidates while
    that site is missing.
    external_egress: `Deny` keeps providers outside the grid out of its overlay.
    profile: `external` sends no new sessions to providers of unknown load or health; `workload` does.
    status_endpoint: the https URL of the gateway's /status.
    max_age: how long an overlay stays valid unless the operator renews it.
    """

    name: str
    namespace: str
    local_site_name: str | None = None
    external_egress: Literal["Allow", "Deny"] | None = None
    profile: Literal["external", "workload"] = "external"
    status_endpoint: Annotated[str, Field(max_length=2048, pattern="^https://.+")] | None = None
    max_age: Duration = "5m"
    consumer_config: ConsumerConfig | None = None


class ProviderGatewayRef(ResourceModel):
    """This site's provider gateway, which gets a route for each model of each local InferenceProvider.

    config_map_name: defaults to `grid-routes-<network>`.
    """

    name: Name
    namespace: Name
    config_map_name: Name | None = None


class SwimSpec(ResourceModel):
    """SWIM membership settings. An invalid duration falls back to its default."""

    probe_interval: str = "5s"
    suspicion_timeout: str = "10s"
    gossip_nodes: Count = 3


class NetworkTls(ResourceModel):
    """Secrets for site-to-site mTLS and for gossip encryption. swim_key_ref must contain 32 raw bytes.

    ca_secret_ref, site_secret_ref: informational only; the operator uses its mounted Secret site-tls.
    """

    ca_secret_ref: SecretRef | None = None
    site_secret_ref: SecretRef | None = None
    swim_key_ref: SecretRef | None = None


class NetworkSpec(ResourceModel):
    """Desired state of a GridNetwork.

    grid_id: authenticated in every gossip message; defaults to the network's name.
    region, zone: informational only; locality comes from each gateway's GridSite.
    seeds: the SWIM addresses (`host:port`) of other sites.
    failback_ramp: how long a provider that opens takes to reach its full share of new traffic.
    """

    grid_id: str = ""
    region: str | None = None
    zone: str | None = None
    seeds: tuple[str, ...] = ()
    gateway_refs: tuple[GatewayRef, ...] = ()
    provider_gateway: ProviderGatewayRef | None = None
    routing_policy: Literal["geographyFirst", "scoreFirst"] | None = None
    scoring_policy: ScoringPolicy | None = None
    admission_policy: AdmissionPolicy | None = None
    budget_policy: BudgetPolicy | None = None
    metrics_refresh_interval: Duration | None = None
    stale_candidate_ttl_seconds: Annotated[int, Field(ge=1, le=2**32 - 1)] | None = None
    failback_ramp: Duration | None = None
    startup_grace: Duration = "10s"
    swim: SwimSpec = Field(default_factory=SwimSpec)
    tls: NetworkTls = Field(default_factory=NetworkTls)


class OverlayStatus(ResourceModel):
    """Rollout status of one gateway's overlay.

    phase: the last confirmed step of Desired, Rendered, Distributed, Accepted and Serving. Pending, Error and
    Retained are kept for older clients.
    """

    gateway_name: str
    namespace: str
    config_map_name: str
    schema_version: str
    rendered_revision: str
    distributed_revision: str
    accepted_revision: str = ""
    serving_revision: str = ""
    content_digest: str
    candidate_count: Count = 0
    dropped_candidates: Count = 0
    rendered_at: str = ""
    config_map_resource_version: str = ""
    phase: Literal[
        "Pending", "Desired", "Rendered", "Distributed", "Accepted", "Serving", "Error", "Retained"
    ] = "Pending"
    reason: str = ""
    message: str = ""
    observed_generation: int = 0


class ConsumerConfigStatus(ResourceModel):
    """Status of one gateway's generated configuration."""

    gateway_name: str
    namespace: str
    config_map_name: str = ""
    phase: Literal["Rendered", "Error", "Disabled"]
    reason: str = ""
    message: str = ""
    observed_generation: int = 0


class BudgetStatus(ResourceModel):
    """One tenant's cap, and a lower bound of its spend at all sites; zero unless spend is tracked."""

    tenant_id: str
    cap_usd: float
    spend_usd: float
    spend_ratio: float


class SiteSpend(ResourceModel):
    """What tenants have spent through one site's gateways, in millionths of a dollar."""

    site: str
    micro_usd: Mapping[str, Total]


class SpendSource(ResourceModel):
    """The last report of one gateway process. started_at: Unix seconds."""

    source: str
    started_at: Total
    micro_usd: Mapping[str, Total]


class SpendLedger(ResourceModel):
    """The operator's record of spend, from which a new leader continues.

    sources: the reports that this site's totals include.
    forgotten_before: sources that started before this Unix time may have been dropped from the list.
    """

    sites: tuple[SiteSpend, ...] = ()
    sources: tuple[SpendSource, ...] = ()
    forgotten_before: Total = 0


class NetworkStatus(ResourceModel):
    """Observed state of a GridNetwork.

    connected_sites: the number of Active provider sites.
    distributed_provider_count: the number of providers at other sites.
    """

    grid_id: str = ""
    phase: Literal["Pending", "Initializing", "Active", "Degraded"] = "Pending"
    connected_sites: Count = 0
    distributed_provider_count: Count = 0
    overlay_status: tuple[OverlayStatus, ...] = ()
    consumer_config_status: tuple[ConsumerConfigStatus, ...] = ()
    budget_status: tuple[BudgetStatus, ...] = ()
    spend_ledger: SpendLedger | None = None
    conditions: tuple[Condition, ...] = ()
    observed_generation: int = 0


class GridNetwork(ResourceModel):
    """A grid of sites, with the gateways that receive routing overlays and the ranking policy."""

    metadata: Metadata
    spec: NetworkSpec
    status: NetworkStatus | None = None

    @property
    def grid_id(self) -> str:
        return self.spec.grid_id or self.metadata.name


def read_network(document: Mapping[str, Any]) -> GridNetwork:
    """Parse a GridNetwork object. Raises ResourceInvalid."""
    return read(GridNetwork, KIND, document)
