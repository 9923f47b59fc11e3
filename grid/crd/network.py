"""The GridNetwork resource: a grid's gateways, routing policy, seeds and keys."""

from __future__ import annotations

from collections.abc import Mapping
from typing import Annotated, Any, Literal

from pydantic import Field

from grid.crd.base import Condition, Count, Duration, Metadata, Name, Ratio, ResourceModel, SecretRef, read
from grid.crd.spend import SpendLedger

KIND = "GridNetwork"
# The default of `metricsRefreshInterval`.
SCRAPE_EVERY_S = 15.0
Weight = Annotated[float, Field(ge=0, le=1000)]
BudgetPeriod = Literal["daily", "weekly", "monthly"]
Threshold = Annotated[int, Field(ge=1, le=100)]


class PressurePolicy(ResourceModel):
    """Load thresholds and delays for closing a provider to new sessions and reopening it."""

    enter_threshold: Ratio = Field(
        default=0.85, description="The load, 0 to 1, from which a sample is overloaded."
    )
    exit_threshold: Ratio = Field(
        default=0.70, description="The load, 0 to 1, up to which a sample counts as recovered."
    )
    failure_threshold: Threshold = Field(
        default=2, description="Overloaded samples in a row that close a provider."
    )
    success_threshold: Threshold = Field(
        default=3, description="Recovered samples in a row that reopen a provider."
    )
    minimum_state_duration: Duration = Field(
        default="10s", description="The least time between changes caused by load."
    )
    recovery_hold_down: Duration = Field(
        default="30s", description="How long samples must stay good before reopening."
    )

    @classmethod
    def rules(cls) -> Mapping[str, str]:
        return {"self.exitThreshold < self.enterThreshold": "exitThreshold must be less than enterThreshold"}


class AdmissionPolicy(ResourceModel):
    """Closes overloaded providers to new sessions."""

    mode: Literal["instantaneous", "stabilized"] = Field(
        default="stabilized",
        description="`instantaneous` acts on each sample by enterThreshold alone; `stabilized` uses all of "
        "pressure.",
    )
    missing_metrics: Literal["existingOnly", "excluded"] = Field(
        default="existingOnly",
        description="Whether a provider whose metrics show no load signal keeps its sessions or gets "
        "nothing.",
    )
    last_resort: Literal["overloaded", "healthy"] = Field(
        default="overloaded",
        description="Which closed providers serve a model that has no open one. `healthy` adds those that "
        "pass their health check but have missing or late metrics, or are in the hold-down.",
    )
    pressure: PressurePolicy = Field(default_factory=PressurePolicy)


class ScoringWeights(ResourceModel):
    """The weight of each signal in a provider's score. Requires strategy `combined`."""

    locality: Weight = Field(default=3.0, description="The weight of nearness to the gateway.")
    queue_depth: Weight = Field(default=3.0, description="The weight of a short queue.")
    kv_cache: Weight = Field(default=2.0, description="The weight of free KV cache.")
    prefix_cache: Weight = Field(default=2.0, description="The weight of the prefix cache hit ratio.")
    latency: Weight = Field(default=2.0, description="The weight of a low P99 latency; 5 s scores zero.")
    cost: Weight = Field(default=1.0, description="The weight of a low input price.")


class ScoringPolicy(ResourceModel):
    """How providers are scored for ranking."""

    strategy: Literal["combined", "noMetrics", "queueDepth", "kvCachePressure"] = Field(
        default="combined",
        description="Score by all signals, by none, by the queue alone or by the KV cache alone.",
    )
    weights: ScoringWeights | None = None
    dead_band: Annotated[float, Field(ge=0, le=1000)] = Field(
        default=0.25, description="Two candidates swap ranks only if their scores differ by more than this."
    )

    @classmethod
    def rules(cls) -> Mapping[str, str]:
        return {
            "!has(self.weights) || self.strategy == 'combined'": "weights requires strategy combined",
        }


class TenantBudget(ResourceModel):
    """A tenant's spending cap in USD, over all sites."""

    tenant_id: str = Field(description="The tenant, as the gateways name it.")
    cap_usd: Annotated[float, Field(ge=0)] = Field(
        description="The cap in USD for each period, over all sites."
    )
    period: BudgetPeriod | None = Field(
        default=None,
        description="Spend starts from zero at 00:00 UTC each day, each Monday or on the first of each "
        "month; never if unset.",
    )


class BudgetPolicy(ResourceModel):
    """Tenant budgets."""

    mode: Literal["informational", "report", "enforce"] | None = Field(
        default=None,
        description="`report` collects spend from the gateways' statusEndpoint and shares it with other "
        "sites. `enforce` also makes gateways refuse a tenant at its cap. Unset or "
        "`informational` only lists the caps.",
    )
    tenants: tuple[TenantBudget, ...] = Field(default=(), description="The tenants' spending caps.")

    @property
    def tracks_spend(self) -> bool:
        return self.mode in ("report", "enforce")


class EndpointTransport(ResourceModel):
    """Transport security from a gateway to an upstream cluster. A cluster without it is left out."""

    mode: Literal["mutual_tls", "plaintext"] = Field(
        description="`mutual_tls` for a provider gateway, `plaintext` for a backend."
    )
    sni: str | None = Field(
        default=None,
        description="The server name to verify; required with `mutual_tls`, and only then allowed.",
    )


class ClusterEndpoint(ResourceModel):
    """The address of one of a gateway's upstream clusters."""

    cluster: str = Field(description="The cluster's name in the overlay.")
    address: str = Field(description="The `host:port` to connect to.")
    transport: EndpointTransport | None = None


class ConsumerConfig(ResourceModel):
    """Renders the gateway's upstream clusters from the Active sites into a ConfigMap.

    A gateway with the `workload` profile also gets a whole praxis.yaml.
    """

    enabled: bool = Field(default=False, description="Whether to render the ConfigMap.")
    config_map_name: str = Field(
        default="praxis-consumer-config", description="The ConfigMap to write, in the gateway's namespace."
    )
    cluster_endpoints: tuple[ClusterEndpoint, ...] = Field(
        default=(), description="Clusters to add, or to reach at another address."
    )
    credential_mount_base: str = Field(
        default="/run/secrets/grid-credentials",
        description="The directory of backend credentials in praxis.yaml.",
    )
    listener_port: Annotated[int, Field(ge=0, le=65535)] = Field(
        default=8080, description="The port on which praxis.yaml accepts requests."
    )
    tls_cert_mount_path: str = Field(
        default="/etc/praxis/tls", description="The directory of the mutual TLS files in praxis.yaml."
    )
    spread: Literal["round_robin", "least_request"] | None = Field(
        default=None,
        description="How praxis.yaml shares requests; `round_robin` if unset. `least_request` needs a "
        "gateway newer than 0.2.0.",
    )


class GatewayRef(ResourceModel):
    """A gateway that receives a routing overlay, ranked as seen from local_site_name."""

    name: str = Field(description="The gateway's name in its overlay and in that ConfigMap's name.")
    namespace: str = Field(description="The namespace of its overlay ConfigMap.")
    local_site_name: str | None = Field(
        default=None,
        description="The GridSite that gives its locality and sovereignty zone; the network's name if "
        "unset. It gets no candidates while a site named here is missing.",
    )
    external_egress: Literal["Allow", "Deny"] | None = Field(
        default=None, description="`Deny` keeps providers outside the grid out of its overlay."
    )
    profile: Literal["external", "workload"] = Field(
        default="external",
        description="`external` sends no new sessions to providers of unknown load or health; `workload` "
        "does.",
    )
    status_endpoint: Annotated[str, Field(max_length=2048, pattern="^https://.+")] | None = Field(
        default=None,
        description="The https URL of the gateway's /status, which reports its revision and spend.",
    )
    max_age: Duration = Field(
        default="5m", description="How long an overlay stays valid unless renewed; at least 10s."
    )
    consumer_config: ConsumerConfig | None = None


class ProviderGatewayRef(ResourceModel):
    """This site's provider gateway, which gets a route for each model of each local InferenceProvider."""

    name: Name = Field(description="The gateway's name.")
    namespace: Name = Field(description="The namespace of its routes ConfigMap.")
    config_map_name: Name | None = Field(
        default=None, description="The ConfigMap to write; `grid-routes-<network>` if unset."
    )


class SwimSpec(ResourceModel):
    """SWIM membership settings. An invalid duration falls back to its default."""

    probe_interval: str = Field(default="5s", description="The time between probes of other members.")
    suspicion_timeout: str = Field(
        default="10s", description="The least time before a suspect member counts as dead."
    )
    gossip_nodes: Count = Field(default=3, description="The fewest members that a gossip round goes to.")


class NetworkTls(ResourceModel):
    """Secrets for site-to-site mTLS and for gossip encryption."""

    ca_secret_ref: SecretRef | None = Field(
        default=None, description="Informational only; the operator uses its mounted Secret site-tls."
    )
    site_secret_ref: SecretRef | None = Field(
        default=None, description="Informational only; the operator uses its mounted Secret site-tls."
    )
    swim_key_ref: SecretRef | None = Field(
        default=None,
        description="The 32 raw bytes that encrypt gossip; key `key` by default. Without it, there is no "
        "gossip.",
    )


_LABEL_WORD = "[A-Za-z0-9]([-A-Za-z0-9_.]{0,61}[A-Za-z0-9])?"
_LABEL_PREFIX = r"([a-z0-9]([-a-z0-9]*[a-z0-9])?\.)*[a-z0-9]([-a-z0-9]*[a-z0-9])?/"
_Label = Annotated[str, Field(max_length=317, pattern=f"^({_LABEL_PREFIX})?{_LABEL_WORD}={_LABEL_WORD}$")]


class SiteGrant(ResourceModel):
    """What a discovered site is granted now. It replaces the grant in the site's certificate."""

    site: Annotated[str, Field(pattern=r"^[a-z0-9]([-a-z0-9]{0,61}[a-z0-9])?$")] = Field(
        description="The site's name."
    )
    region: str = Field(default="", description="Its region; if empty, the site keeps the one that it has.")
    zone: str = Field(default="", description="Its zone; if empty, the site keeps the one that it has.")
    labels: tuple[_Label, ...] = Field(default=(), description="All of its labels, each as `NAME=VALUE`.")


class NetworkTrust(ResourceModel):
    """Trusts each site without pinned certificates by a CA and its name, so that it can renew on its own."""

    ca_bundle: Annotated[str, Field(min_length=1, max_length=65536)] = Field(
        description="The PEM certificates of the grid's CA; list two during rotation."
    )
    domain: Annotated[str, Field(max_length=189, pattern=r"^[a-z0-9-]+(\.[a-z0-9-]+)*$")] = Field(
        description="A site's certificate must have the DNS name `<site>.<domain>`."
    )
    revoked_sites: Annotated[tuple[Name, ...], Field(max_length=1024)] = Field(
        default=(), description="Sites that are not trusted, whatever certificate or pins they have."
    )
    grants: Annotated[tuple[SiteGrant, ...], Field(max_length=1024)] = Field(
        default=(),
        description="Takes back what earlier certificates grant. Of several entries for a site, the last "
        "counts.",
    )


class NetworkSpec(ResourceModel):
    """Desired state of a GridNetwork."""

    grid_id: str = Field(
        default="", description="Authenticated in every gossip message; the network's name if empty."
    )
    region: str | None = Field(default=None, description="Ignored; set it on each gateway's GridSite.")
    zone: str | None = Field(default=None, description="Ignored; set it on each gateway's GridSite.")
    seeds: tuple[str, ...] = Field(default=(), description="The SWIM addresses (`host:port`) of other sites.")
    gateway_refs: tuple[GatewayRef, ...] = Field(
        default=(), description="The gateways that get a routing overlay."
    )
    provider_gateway: ProviderGatewayRef | None = None
    routing_policy: Literal["geographyFirst", "scoreFirst"] | None = Field(
        default=None,
        description="Whether locality or score ranks candidates first; `geographyFirst` if unset.",
    )
    scoring_policy: ScoringPolicy | None = None
    admission_policy: AdmissionPolicy | None = None
    budget_policy: BudgetPolicy | None = None
    metrics_refresh_interval: Duration | None = Field(
        default=None, description="The time between scrapes of each provider's metrics; 15s if unset."
    )
    stale_candidate_ttl_seconds: Annotated[int, Field(ge=1, le=2**32 - 1)] | None = Field(
        default=None,
        description="Seconds that a provider with a stale report keeps its sessions before removal; 300 if "
        "unset.",
    )
    failback_ramp: Duration | None = Field(
        default=None,
        description="How long a provider that opens takes to reach its full share of new traffic.",
    )
    startup_grace: Duration = Field(
        default="10s",
        description="The longest that a new leader keeps the stored candidates while it awaits peers and "
        "scrapes.",
    )
    swim: SwimSpec = Field(default_factory=SwimSpec)
    tls: NetworkTls = Field(default_factory=NetworkTls)
    trust: NetworkTrust | None = None


class OverlayStatus(ResourceModel):
    """Rollout status of one gateway's overlay."""

    gateway_name: str = Field(description="The gateway's name in gatewayRefs.")
    namespace: str = Field(description="The namespace of the overlay ConfigMap.")
    config_map_name: str = Field(description="The name of the overlay ConfigMap.")
    schema_version: str = Field(description="The version of the overlay format.")
    rendered_revision: str = Field(description="The latest revision that the operator rendered.")
    distributed_revision: str = Field(description="The latest revision seen in the ConfigMap.")
    accepted_revision: str = Field(
        default="", description="The revision that the gateway reports as accepted."
    )
    serving_revision: str = Field(default="", description="The revision that the gateway reports as serving.")
    content_digest: str = Field(description="The digest of the rendered overlay.")
    candidate_count: Count = Field(default=0, description="The candidates in the overlay.")
    dropped_candidates: Count = Field(
        default=0, description="The candidates left out because the overlay is full."
    )
    rendered_at: str = Field(default="", description="When the overlay was generated, in RFC 3339.")
    config_map_resource_version: str = Field(default="", description="The ConfigMap's resourceVersion.")
    phase: Literal[
        "Pending", "Desired", "Rendered", "Distributed", "Accepted", "Serving", "Error", "Retained"
    ] = Field(
        default="Pending",
        description="The last confirmed step of Desired, Rendered, Distributed, Accepted and Serving. "
        "Pending, Error and Retained are kept for older clients.",
    )
    reason: str = Field(default="", description="The overlay's problem in CamelCase, or empty.")
    message: str = Field(default="", description="Details of the problem.")
    observed_generation: int = Field(default=0, description="The metadata.generation that it reflects.")


class ConsumerConfigStatus(ResourceModel):
    """Status of one gateway's generated configuration."""

    gateway_name: str = Field(description="The gateway's name.")
    namespace: str = Field(description="The namespace of the generated ConfigMap.")
    config_map_name: str = Field(default="", description="The name of the generated ConfigMap.")
    phase: Literal["Rendered", "Error", "Disabled"] = Field(
        description="Whether the configuration was rendered."
    )
    reason: str = Field(default="", description="The cause of the phase, in CamelCase.")
    message: str = Field(default="", description="Details of any problem.")
    observed_generation: int = Field(default=0, description="The metadata.generation that it reflects.")


class BudgetStatus(ResourceModel):
    """One tenant's cap, and a lower bound of its spend at all sites; zero unless spend is tracked."""

    tenant_id: str = Field(description="The tenant, as the gateways name it.")
    cap_usd: float = Field(description="The tenant's cap in USD.")
    spend_usd: float = Field(description="A lower bound of its spend at all sites in this period, in USD.")
    spend_ratio: float = Field(description="Spend divided by the cap; 1 means that the cap is reached.")
    resets_at: str | None = Field(default=None, description="When its period ends, in RFC 3339.")


class NetworkStatus(ResourceModel):
    """Observed state of a GridNetwork."""

    grid_id: str = Field(default="", description="The grid ID in effect.")
    phase: Literal["Pending", "Initializing", "Active", "Degraded"] = Field(
        default="Pending",
        description="Pending without provider sites, Initializing until one is Active, Degraded while one "
        "is Unreachable.",
    )
    connected_sites: Count = Field(default=0, description="The number of Active provider sites.")
    distributed_provider_count: Count = Field(
        default=0, description="The number of providers at other sites."
    )
    overlay_status: tuple[OverlayStatus, ...] = Field(
        default=(), description="The rollout of each gateway's overlay."
    )
    consumer_config_status: tuple[ConsumerConfigStatus, ...] = Field(
        default=(), description="The state of each gateway's generated configuration."
    )
    budget_status: tuple[BudgetStatus, ...] = Field(
        default=(), description="Each tenant's cap and spend; spend is zero unless it is tracked."
    )
    spend_ledger: SpendLedger | None = None
    conditions: tuple[Condition, ...] = Field(
        default=(), description="Ready, and the checks of gateways, candidates, the spec and the mesh."
    )
    observed_generation: int = Field(default=0, description="The metadata.generation that it reflects.")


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
