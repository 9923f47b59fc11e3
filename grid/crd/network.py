"""The GridNetwork resource: a grid's gateways, routing policy, seeds and keys."""

from collections.abc import Mapping
from typing import Annotated, Any, Literal

from pydantic import Field

from grid.crd.base import Count, Duration, Metadata, Name, ResourceModel, SecretRef, read
from grid.crd.network_gateways import (
    GatewayRef,
    ProviderGatewayRef,
)
from grid.crd.network_policies import (
    AdmissionPolicy,
    BudgetPolicy,
    ScoringPolicy,
)
from grid.crd.network_status import NetworkStatus

KIND = "GridNetwork"
# The default of `metricsRefreshInterval`.
SCRAPE_EVERY_S = 15.0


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
    """The region, zone and labels that the administrator assigns to one discovered site.

    They replace the region, zone and labels that the grid's CA wrote into the site's certificate.
    """

    site: Annotated[str, Field(pattern=r"^[a-z0-9]([-a-z0-9]{0,61}[a-z0-9])?$")] = Field(
        description="The site's name."
    )
    region: str = Field(default="", description="Its region; if empty, the site keeps the one that it has.")
    zone: str = Field(default="", description="Its zone; if empty, the site keeps the one that it has.")
    labels: tuple[_Label, ...] = Field(default=(), description="All of its labels, each as `NAME=VALUE`.")


class NetworkTrust(ResourceModel):
    """The CA and DNS domain that identify sites, so that a site can renew its certificate on its own.

    They apply to each site that has no pinned certificates.
    """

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
