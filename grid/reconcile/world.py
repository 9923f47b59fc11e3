"""The immutable snapshot that `observe` produces and `decide` consumes.

Timestamps are Unix seconds on the local clock. Other sites contribute only ages.
"""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import dataclass, field
from enum import StrEnum

from grid.contract.overlay import Credential
from grid.contract.status import GatewayStatus
from grid.crd.network import GridNetwork
from grid.crd.provider import InferenceProvider
from grid.crd.site import GridSite
from grid.scoring.health import Health, Phase
from grid.scoring.signals import Category, Signals

# The Secret with the site's certificate, in the operator's namespace, and its CA key.
SITE_SECRET, CA_KEY = "site-tls", "ca.crt"
# How long a report on a provider stays fresh by default.
FRESH_FOR_S = 30.0


@dataclass(frozen=True, slots=True)
class Reading:
    """One scrape's signals, with a per-provider sequence number and the sample time."""

    number: int
    at: float
    signals: Signals


class Drain(StrEnum):
    """The values of an InferenceProvider's `trafficPolicy.drain`."""

    NONE = "none"
    EXISTING_ONLY = "existingOnly"
    ALL = "all"


@dataclass(frozen=True, slots=True)
class Capacity:
    """A provider at one site, as gossiped and scored.

    cluster: the gateways' upstream cluster for it.
    access: labels that a gateway's site must have.
    phase: its health according to its own site.
    measured: it has a metricsConfig.
    reading: the latest sample's sequence number; None before the first.
    signals: the latest sample, plus cost.
    age_s: the report's age when received at `at`. It is stale once its total age exceeds `fresh_for_s`.
    """

    network: str
    site: str
    provider: str
    models: tuple[str, ...]
    cluster: str
    category: Category
    phase: Phase
    access: tuple[tuple[str, str], ...] = ()
    drain: Drain = Drain.NONE
    measured: bool = False
    reading: int | None = None
    signals: Signals = field(default_factory=Signals)
    age_s: float = 0.0
    at: float = 0.0
    fresh_for_s: float = FRESH_FOR_S
    credential: Credential | None = None


class Membership(StrEnum):
    """A site's SWIM membership state."""

    ALIVE = "alive"
    SUSPECT = "suspect"
    DEAD = "dead"
    LEFT = "left"


@dataclass(frozen=True, slots=True)
class SiteFacts:
    """The role and location that a site gossips. Unset fields are empty."""

    role: str = ""
    region: str = ""
    zone: str = ""
    sovereignty_zone: str = ""
    server_name: str = ""


@dataclass(frozen=True, slots=True)
class Member:
    """A site's membership state, the local time it began, and its gossiped gateway address and metadata."""

    state: Membership
    since: float
    address: str = ""
    facts: SiteFacts = field(default_factory=SiteFacts)


@dataclass(frozen=True, slots=True)
class MeshStanding:
    """The local site's membership status in one network.

    taken_by: the address of another live node with our site name, or "".
    """

    running: bool
    reason: str
    message: str = ""
    taken_by: str = ""


class Trust(StrEnum):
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


@dataclass(frozen=True, slots=True)
class Identified:
    """The result of checking the local certificate, with an error message if it failed."""

    found: Trust
    detail: str = ""


UNREACHED = frozenset({Trust.CONNECTION_FAILED, Trust.CONNECT_TIMEOUT})


@dataclass(frozen=True, slots=True)
class Reach:
    """A site's latest probe result and its count of consecutive successes or failures."""

    found: Trust
    health: Health


@dataclass(frozen=True, slots=True)
class Stored:
    """An overlay ConfigMap as observed.

    text: None if the data key is missing.
    revision: from the annotation, or 0; used if the text is lost.
    immutable: the API server rejects updates to it.
    overlay: the parsed text; None if it is invalid or this process already tracks the gateway.
    """

    namespace: str
    name: str
    network: str
    gateway: str
    text: str | None
    revision: int = 0
    immutable: bool = False


@dataclass(frozen=True, slots=True)
class World:
    """Everything that one reconcile reads.

    site, namespace: the operator's own.
    networks, sites, providers: the custom resources, sorted by name.
    unreadable: parse errors by `Kind name`.
    health, readings, scrape_errors: probe results of local providers, by name.
    capacities: the providers of other sites.
    members, certificates: gossiped membership and PEM, by (network, site).
    site_probes: gateway probe results by site.
    identity: the local certificate check; None without a local GridSite.
    gateways: the last /status by (namespace, gateway).
    stored: the overlay ConfigMaps in readable namespaces.
    forbidden_namespaces: the error for each namespace whose ConfigMaps are unreadable.
    write_errors: the errors of failed overlay writes, by (namespace, name).
    gateway: the local gateway's `host:port`, or "".
    meshes: mesh status by network.
    settled: the mesh has synced and every provider probe has run once.
    clock_offset_s: wall-clock minus monotonic time. Ages use the latter, published timestamps the former.
    reported: each (network, site) whose provider list has arrived, even if it is empty.
    """

    site: str
    namespace: str = "grid-system"
    networks: tuple[GridNetwork, ...] = ()
    sites: tuple[GridSite, ...] = ()
    providers: tuple[InferenceProvider, ...] = ()
    unreadable: Mapping[str, tuple[str, ...]] = field(default_factory=dict)
    health: Mapping[str, Health] = field(default_factory=dict)
    readings: Mapping[str, Reading] = field(default_factory=dict)
    unread: Mapping[str, str] = field(default_factory=dict)
    capacities: tuple[Capacity, ...] = ()
    members: Mapping[tuple[str, str], Member] = field(default_factory=dict)
    reached: Mapping[str, Reach] = field(default_factory=dict)
    identity: Identified | None = None
    gateways: Mapping[tuple[str, str], GatewayStatus] = field(default_factory=dict)
    stored: tuple[Stored, ...] = ()
    closed: Mapping[str, str] = field(default_factory=dict)
    unwritten: Mapping[tuple[str, str], str] = field(default_factory=dict)
    gateway: str = ""
    meshes: Mapping[str, MeshStanding] = field(default_factory=dict)
    certificates: Mapping[tuple[str, str], bytes] = field(default_factory=dict)
    started_at: float = 0.0
    settled: bool = True
    ahead_s: float = 0.0
    reported: frozenset[tuple[str, str]] = frozenset()

    def has_mesh(self, network: str) -> bool:
        """Check whether *network* is configured for gossip, whether or not its mesh is running."""
        return any(
            each.metadata.name == network and each.spec.tls.swim_key_ref is not None for each in self.networks
        )
