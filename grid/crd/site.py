"""The GridSite resource: a site's location, gateway address and pinned certificates."""

from collections.abc import Mapping
from typing import Annotated, Any, Literal

from pydantic import Field

from grid.crd.base import Condition, ResourceModel, read
from grid.crd.ownership import OwnedMetadata

KIND = "GridSite"
Fingerprint = Annotated[str, Field(pattern=r"^[0-9a-f]{64}$")]


class EgressTls(ResourceModel):
    """TLS settings for a site's gateway."""

    mode: Literal["Mutual", "Plaintext"] = Field(
        default="Mutual", description="Only `Mutual` can verify the site, so `Plaintext` gets no traffic."
    )
    server_name: Annotated[str, Field(min_length=1, max_length=253)] | None = Field(
        default=None, description="The name sent as SNI, which the certificate must contain."
    )


class GatewayEndpoint(ResourceModel):
    """The address (`host:port`) and TLS settings of the site's gateway."""

    address: str = Field(default_factory=str, description="The gateway's `host:port`; discovered if unset.")
    tls: EgressTls = Field(default_factory=EgressTls)


class SiteTrust(ResourceModel):
    """The site's pinned certificate fingerprints, and whether its gossip must be signed.

    A site with pins is verified by them instead of by the CA in its network's `trust`.
    """

    canonical_fingerprints: Annotated[tuple[Fingerprint, ...], Field(min_length=1, max_length=2)] | None = (
        Field(
            default=None, description="The hex SHA-256 of the DER leaf certificate; list two during rotation."
        )
    )
    cert_fingerprint: str | None = Field(
        default=None, description="Unsupported legacy field; a site that sets it is not trusted."
    )
    signatures: Literal["Required", "Optional"] | None = Field(
        default=None,
        description="Whether gossiped state must be signed with a trusted key. If unset, it must, except "
        "from a pinned site that has never signed.",
    )


class SiteSpec(ResourceModel):
    """Desired state of a GridSite."""

    grid_network_ref: str = Field(description="The GridNetwork that it belongs to.")
    additional_network_refs: Annotated[tuple[str, ...], Field(max_length=16)] | None = Field(
        default=None,
        description="Other GridNetworks that trust this site. The operator's own site is in all.",
    )
    role: Literal["provider", "edge", "combined"] = Field(
        default="provider",
        description="An edge only consumes capacity and needs no peers; a provider gets traffic once "
        "verified.",
    )
    region: str | None = Field(default=None, description="Its region, for locality and tenant regions.")
    zone: str | None = Field(default=None, description="Its zone within the region, for locality.")
    sovereignty_zone: str | None = Field(
        default=None, description="Gateways at this site use only providers with the same value."
    )
    gateway_endpoint: GatewayEndpoint | None = Field(
        default=None,
        description="The gateway's address and TLS settings. The operator fills in what you omit.",
    )
    egress: GatewayEndpoint | None = Field(default=None, description="The legacy name of gatewayEndpoint.")
    trust: SiteTrust | None = None

    @classmethod
    def rules(cls) -> Mapping[str, str]:
        return {
            "!has(self.egress) || !has(self.gatewayEndpoint) || "
            "self.egress.address == self.gatewayEndpoint.address": (
                "egress is the legacy name of gatewayEndpoint, so their addresses must match"
            ),
        }


class Capabilities(ResourceModel):
    """The kinds of service that the site offers."""

    inference: bool = Field(default=False, description="Whether it offers models.")
    agent_tools: bool = Field(default=False, description="Whether it offers MCP tools.")
    agent_to_agent: bool = Field(default=False, description="Whether it offers agents.")


class GossipedProvider(ResourceModel):
    """A summary of one InferenceProvider at another site, as that site reports it through gossip."""

    name: str = Field(description="The InferenceProvider's name at that site.")
    phase: str = Field(description="Its phase there.")
    drain: str = Field(description="Its trafficPolicy.drain.")
    invalid: bool = Field(default=False, description="Whether a settings error makes it Unavailable.")
    cluster: str = Field(description="The gateways' upstream cluster for it.")
    serves: tuple[str, ...] = Field(default=(), description="Its models and tools.")


class SiteStatus(ResourceModel):
    """Observed state of a GridSite."""

    phase: Literal["Pending", "Discovered", "Connecting", "Active", "Unreachable", "Left"] = Field(
        default="Pending",
        description="The site's progress from discovery to Active, which means verified, or its loss.",
    )
    reason: str = Field(default="", description="The cause of the phase, in CamelCase.")
    message: str = Field(default="", description="Details of any problem.")
    capabilities: Capabilities = Field(default_factory=Capabilities)
    providers: tuple[GossipedProvider, ...] | None = Field(
        default=None, description="What another site gossips, up to 256 KiB of names."
    )
    last_probe_time: str | None = Field(
        default=None,
        description="When its gateway was probed; updated every ten minutes while nothing else changes.",
    )
    last_transition_time: str | None = Field(
        default=None, description="When the phase last changed, in RFC 3339."
    )
    public_cert_pem: str | None = Field(default=None, description="The certificate that the site gossips.")
    conditions: tuple[Condition, ...] = Field(
        default=(),
        description="Ready, MemberAlive, StateSigned, and any problem with its region or certificate.",
    )
    observed_generation: int = Field(default=0, description="The metadata.generation that it reflects.")


class GridSite(ResourceModel):
    """A participating site: a provider of capacity, an edge that consumes it, or both."""

    metadata: OwnedMetadata
    spec: SiteSpec
    status: SiteStatus | None = None

    @property
    def networks(self) -> tuple[str, ...]:
        return (self.spec.grid_network_ref, *(self.spec.additional_network_refs or ()))

    @property
    def endpoint(self) -> GatewayEndpoint | None:
        """The gateway's endpoint, or None until it has an address."""
        endpoint = self.spec.gateway_endpoint or self.spec.egress
        return endpoint if endpoint and endpoint.address else None


def read_site(document: Mapping[str, Any]) -> GridSite:
    """Parse a GridSite object. Raises ResourceInvalid."""
    return read(GridSite, KIND, document)
