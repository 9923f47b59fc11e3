"""The immutable snapshot of resources, probe results and gossip on which one reconcile decides.

Timestamps are Unix seconds on the local clock. Other sites gossip how old their reports are, not when they
were made. The spend stamps of peers and the times in a gateway's status are on the sender's clock.
"""

from collections.abc import Mapping
from dataclasses import field
from enum import StrEnum
from typing import Final

from grid.contract.names import PROBE_SECRET as PROBE_SECRET  # noqa: PLC0414 (a re-export)
from grid.contract.names import SITE_SECRET as SITE_SECRET  # noqa: PLC0414 (a re-export)
from grid.contract.overlay import Overlay
from grid.contract.status import GatewayStatus
from grid.contract.topology import Upstream
from grid.crd.network import GridNetwork
from grid.crd.provider import InferenceProvider
from grid.crd.site import GridSite
from grid.mesh.model import Membership, MeshStatus, ProviderCapacity, SiteMember
from grid.mesh.spend_codec import SpendGossip
from grid.scoring.health import HealthState
from grid.scoring.signals import Signals
from grid.seal.expiry import Expiry
from praxis_frozen import Frozen

# The key of the CA in SITE_SECRET.
CA_KEY = "ca.crt"
# Scrape outcomes without a response; ScrapeReason has the others.
NO_ANSWER: Final = "no_answer"
UNTRUSTED: Final = "untrusted"


class MetricsSample(Frozen):
    """The load signals from one scrape of a provider's metrics, with a sequence number and the sample time.

    waiting, running: the numbers of queued and of running requests. `waiting` is None if it is unknown.
    learned_concurrency: the estimated number of requests that the provider can run at once, or 0 if unknown.
    note: a remark for the status if the sample does not cover every replica.
    """

    number: int
    at: float
    signals: Signals
    waiting: int | None = None
    running: int = 0
    learned_concurrency: int = 0
    note: str = ""


class DiscoveredModels(Frozen):
    """The models that a provider's server lists.

    Attributes:
        names: The model names from the last successful read; None before the first.
        error: Why the latest read failed, or "".
    """

    names: tuple[str, ...] | None
    error: str = ""


class ScrapeReason(StrEnum):
    """Reasons why a metrics response is unusable, for metric labels and conditions."""

    REFUSED = "refused"
    OVERSIZED = "oversized"
    MALFORMED = "malformed"
    POOL_MISSING = "pool_missing"
    CREDENTIAL_UNUSABLE = "credential_unusable"


class TlsResult(StrEnum):
    """The result of verifying a certificate. Connection failures and timeouts say nothing about trust."""

    VERIFIED = "TlsVerified"
    PIN_MISMATCH = "PinMismatch"
    UNTRUSTED_ISSUER = "UntrustedIssuer"
    IDENTITY_MISMATCH = "IdentityMismatch"
    CERTIFICATE_EXPIRED = "CertificateExpired"
    CERTIFICATE_NOT_YET_VALID = "CertificateNotYetValid"
    TRUST_MATERIAL_MISSING = "TrustMaterialMissing"
    TRUST_MATERIAL_INVALID = "TrustMaterialInvalid"
    TLS_PROTOCOL_ERROR = "TlsProtocolError"
    CONNECTION_FAILED = "ConnectionFailed"
    CONNECT_TIMEOUT = "ConnectTimeout"


class IdentityCheck(Frozen):
    """The result of checking the local certificate, with an error message if it failed."""

    found: TlsResult
    detail: str = ""


CONNECTION_ERRORS = frozenset({TlsResult.CONNECTION_FAILED, TlsResult.CONNECT_TIMEOUT})


class SiteProbe(Frozen):
    """A site's latest probe result and its count of consecutive successes or failures.

    at: when the probe finished.
    ever_connected: True if this or an earlier probe connected to the site's gateway.
    """

    found: TlsResult
    health: HealthState
    at: float | None = None
    ever_connected: bool = False


class StoredOverlay(Frozen):
    """An overlay ConfigMap as observed.

    text: None if the data key is missing.
    revision: the revision in the ConfigMap's annotation, or 0. It is used if the text is lost.
    immutable: True if the ConfigMap is marked immutable, so the API server rejects updates to it.
    overlay: the parsed text; None if it is invalid or this process already tracks the gateway.
    """

    namespace: str
    name: str
    network: str
    gateway: str
    text: str | None
    revision: int = 0
    immutable: bool = False
    overlay: Overlay | None = None
    resource_version: str = ""


class StoredTopology(Frozen):
    """A topology ConfigMap as observed. `network` and `gateway` are label values."""

    network: str
    gateway: str
    data: Mapping[str, str]
    clusters: Mapping[str, Upstream]
    has_grid_id: bool = False


class ObservedState(Frozen):
    """Everything that one reconcile reads.

    site, namespace: the operator's own.
    networks, sites, providers: the custom resources, sorted by name.
    unreadable: parse errors by `Kind name`.
    health, reported_unhealthy, readings, scrape_errors: probe results of local providers, by name.
    capacities: the providers of other sites.
    members, certificates: gossiped membership and PEM, by (network, site).
    site_probes: gateway probe results by site.
    identity: the local certificate check; None without a local GridSite.
    expiries: when the local certificate and its CA expire.
    gateways: the last /status by (namespace, gateway).
    stored: the overlay ConfigMaps in readable namespaces.
    topologies: the topology ConfigMaps by (namespace, name).
    server_name: the DNS name in the local certificate, or "".
    forbidden_namespaces: the error for each namespace whose ConfigMaps are unreadable.
    write_errors: the errors of failed overlay and topology writes, by (namespace, name).
    gateway: the local gateway's `host:port`, or "".
    meshes: mesh status by network.
    settled: True once the mesh has synced and every provider probe has run once.
    clock_offset_s: wall-clock minus monotonic time. Ages use the latter, published timestamps the former.
    reported: each (network, site) whose provider list has arrived, even if it is empty.
    spend: the gossiped spend, by (network, site).
    health_errors: the URL and the result of each provider's last failed health check.
    served_models: the names in each provider's model list, where that is known.
    local_gateway: the `host:port` at which this site reaches its own gateway, or "" for its gatewayEndpoint.
    own_certificate: the PEM that this site gossips.
    discovered: the result of each provider's modelDiscovery, once it has run.
    recent_statuses: like `gateways`, over the replicas that were read lately; None if no recent read got an
        answer.
    """

    site: str
    namespace: str = "grid-system"
    networks: tuple[GridNetwork, ...] = ()
    sites: tuple[GridSite, ...] = ()
    providers: tuple[InferenceProvider, ...] = ()
    unreadable: Mapping[str, tuple[str, ...]] = field(default_factory=dict)
    health: Mapping[str, HealthState] = field(default_factory=dict)
    reported_unhealthy: frozenset[str] = frozenset()
    readings: Mapping[str, MetricsSample] = field(default_factory=dict)
    scrape_errors: Mapping[str, str] = field(default_factory=dict)
    capacities: tuple[ProviderCapacity, ...] = ()
    members: Mapping[tuple[str, str], SiteMember] = field(default_factory=dict)
    site_probes: Mapping[str, SiteProbe] = field(default_factory=dict)
    identity: IdentityCheck | None = None
    gateways: Mapping[tuple[str, str], GatewayStatus] = field(default_factory=dict)
    stored: tuple[StoredOverlay, ...] = ()
    topologies: Mapping[tuple[str, str], StoredTopology] = field(default_factory=dict)
    server_name: str = ""
    forbidden_namespaces: Mapping[str, str] = field(default_factory=dict)
    write_errors: Mapping[tuple[str, str], str] = field(default_factory=dict)
    gateway: str = ""
    meshes: Mapping[str, MeshStatus] = field(default_factory=dict)
    certificates: Mapping[tuple[str, str], bytes] = field(default_factory=dict)
    started_at: float = 0.0
    settled: bool = True
    clock_offset_s: float = 0.0
    reported: frozenset[tuple[str, str]] = frozenset()
    spend: Mapping[tuple[str, str], SpendGossip] = field(default_factory=dict)
    expiries: tuple[Expiry, ...] = ()
    health_errors: Mapping[str, str] = field(default_factory=dict)
    served_models: Mapping[str, frozenset[str]] = field(default_factory=dict)
    local_gateway: str = ""
    own_certificate: bytes = b""
    recent_statuses: Mapping[tuple[str, str], GatewayStatus | None] = field(default_factory=dict)
    discovered: Mapping[str, DiscoveredModels] = field(default_factory=dict)

    def sites_of(self, network: str) -> tuple[GridSite, ...]:
        """Return a network's sites. The operator's own site belongs to every network."""
        return tuple(
            site for site in self.sites if network in site.networks or site.metadata.name == self.site
        )

    def site_named(self, name: str) -> GridSite | None:
        return next((site for site in self.sites if site.metadata.name == name), None)

    def mesh_key(self, site: GridSite) -> tuple[str, str]:
        """Return the (network, site) key whose gossip membership decides a site's status.

        For a site in several networks, that is the network where its membership is healthiest.
        """
        name = site.metadata.name
        primary = (site.spec.grid_network_ref, name)
        if not site.spec.additional_network_refs:
            return primary
        keys = [(network, name) for network in site.networks if (network, name) in self.members]
        return min(keys, key=lambda key: list(Membership).index(self.members[key].state), default=primary)

    def has_mesh(self, network: str) -> bool:
        """Check whether *network* is configured for gossip, whether or not its mesh is running."""
        return any(
            each.metadata.name == network and each.spec.tls.swim_key_ref is not None for each in self.networks
        )
