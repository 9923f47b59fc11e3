"""The GridSite resource: a site's location, gateway address and pinned certificates."""

from __future__ import annotations

from collections.abc import Mapping
from typing import Annotated, Any, Literal

from pydantic import Field

from grid.crd.base import Condition, Metadata, ResourceModel, read

KIND = "GridSite"
Fingerprint = Annotated[str, Field(pattern=r"^[0-9a-f]{64}$")]


class EgressTls(ResourceModel):
    """TLS settings for a site's gateway. server_name is sent as SNI and must appear in the certificate."""

    mode: Literal["Mutual", "Plaintext"] = "Mutual"
    server_name: Annotated[str, Field(min_length=1, max_length=253)] | None = None


class GatewayEndpoint(ResourceModel):
    """The address (`host:port`) and TLS settings of the site's gateway."""

    address: str
    tls: EgressTls = Field(default_factory=EgressTls)


class SiteTrust(ResourceModel):
    """The site's pinned certificates.

    canonical_fingerprints: hex SHA-256 of the DER leaf certificate; list two during rotation.
    cert_fingerprint: unsupported legacy field; a site that sets it is not trusted.
    signatures: whether gossiped state must be signed with a pinned key; by default, once the site has signed.
    """

    canonical_fingerprints: Annotated[tuple[Fingerprint, ...], Field(min_length=1, max_length=2)] | None = (
        None
    )
    cert_fingerprint: str | None = None
    signatures: Literal["Required", "Optional"] | None = None


class SiteSpec(ResourceModel):
    """Desired state of a GridSite.

    additional_network_refs: other GridNetworks that trust this site. The operator's own site is in all.
    role: an edge only consumes capacity and needs no peers; a provider gets traffic once verified.
    gateway_endpoint: maintained by the operator. egress is its legacy name.
    """

    grid_network_ref: str
    additional_network_refs: Annotated[tuple[str, ...], Field(max_length=16)] | None = None
    role: Literal["provider", "edge", "combined"] = "provider"
    region: str | None = None
    zone: str | None = None
    sovereignty_zone: str | None = None
    gateway_endpoint: GatewayEndpoint | None = None
    egress: GatewayEndpoint | None = None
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

    inference: bool = False
    agent_tools: bool = False
    agent_to_agent: bool = False


class SiteStatus(ResourceModel):
    """Observed state of a GridSite.

    last_probe_time: when its gateway was probed; updated every ten minutes while nothing else changes.
    public_cert_pem: the certificate that the site gossips.
    """

    phase: Literal["Pending", "Discovered", "Connecting", "Active", "Unreachable", "Left"] = "Pending"
    reason: str = ""
    message: str = ""
    capabilities: Capabilities = Field(default_factory=Capabilities)
    last_probe_time: str | None = None
    last_transition_time: str | None = None
    public_cert_pem: str | None = None
    conditions: tuple[Condition, ...] = ()
    observed_generation: int = 0


class GridSite(ResourceModel):
    """A participating site: a provider of capacity, an edge that consumes it, or both."""

    metadata: Metadata
    spec: SiteSpec
    status: SiteStatus | None = None

    @property
    def networks(self) -> tuple[str, ...]:
        return (self.spec.grid_network_ref, *(self.spec.additional_network_refs or ()))

    @property
    def endpoint(self) -> GatewayEndpoint | None:
        return self.spec.gateway_endpoint or self.spec.egress


def read_site(document: Mapping[str, Any]) -> GridSite:
    """Parse a GridSite object. Raises ResourceInvalid."""
    return read(GridSite, KIND, document)
