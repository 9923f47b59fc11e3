"""The providers, members and mesh status that gossip supplies to the reconcile loop."""

from __future__ import annotations

from dataclasses import dataclass, field
from enum import StrEnum

from grid.contract.overlay import Credential
from grid.scoring.health import ProviderPhase
from grid.scoring.signals import BackendKind, Signals
from grid.seal.grant import Grant

# How long a report on a provider stays fresh by default.
FRESH_FOR_S = 30.0


class Drain(StrEnum):
    """The values of an InferenceProvider's `trafficPolicy.drain`."""

    NONE = "none"
    EXISTING_ONLY = "existingOnly"
    ALL = "all"


@dataclass(frozen=True, slots=True)
class ProviderCapacity:
    """A provider at one site, as gossiped and scored.

    cluster: the gateways' upstream cluster for it.
    access: labels that a gateway's site must have.
    phase: its health according to its own site.
    measured: it has a metricsConfig.
    reading: the latest sample's sequence number; None before the first.
    signals: the latest sample, plus cost.
    region, sovereignty_zone: where an external provider says that it runs.
    scopes_routes: its operator keeps the routes of networks apart, as those up to 0.2.0 do not.
    max_concurrency, learned_concurrency: the requests that it runs at once, declared or estimated; or 0.
    waiting, running: the latest sample's request counts; None and 0 if unknown.
    has_invalid_settings: it is Unavailable because its settings are invalid. Its site's gateway has no route
        to it.
    former_cluster: if it is a paid API with its own default cluster, the one that it used up to 0.9.0.
    age_s: the report's age when received at `at`. It is stale once its total age exceeds `fresh_for_s`.
    """

    network: str
    site: str
    provider: str
    models: tuple[str, ...]
    cluster: str
    category: BackendKind
    phase: ProviderPhase
    access: tuple[tuple[str, str], ...] = ()
    drain: Drain = Drain.NONE
    measured: bool = False
    reading: int | None = None
    signals: Signals = field(default_factory=Signals)
    age_s: float = 0.0
    at: float = 0.0
    fresh_for_s: float = FRESH_FOR_S
    credential: Credential | None = None
    weight: int = 1
    tools: tuple[str, ...] = ()
    agents: tuple[str, ...] = ()
    region: str = ""
    sovereignty_zone: str = ""
    scopes_routes: bool = True
    max_concurrency: int = 0
    learned_concurrency: int = 0
    waiting: int | None = None
    running: int = 0
    has_invalid_settings: bool = False
    former_cluster: str = ""

    @property
    def external(self) -> bool:
        """Whether the provider may run outside the grid, which includes an unknown `backendKind`."""
        return self.category not in (BackendKind.LOCAL, BackendKind.REMOTE)


class Membership(StrEnum):
    """A site's SWIM membership state."""

    ALIVE = "alive"
    SUSPECT = "suspect"
    DEAD = "dead"
    LEFT = "left"


class SignatureResult(StrEnum):
    """The result of verifying a site's latest state, used as a condition reason."""

    VERIFIED = "SignatureVerified"
    UNSIGNED = "UnsignedAccepted"
    REJECTED = "SignatureRejected"


@dataclass(frozen=True, slots=True)
class SiteMetadata:
    """The role and location that a site gossips. Unset fields are empty."""

    role: str = ""
    region: str = ""
    zone: str = ""
    sovereignty_zone: str = ""
    server_name: str = ""


@dataclass(frozen=True, slots=True)
class SiteMember:
    """A site's membership state, the local time it began, and its gossiped gateway address and metadata.

    grant: what the grid's CA granted it; None unless it has gossiped a certificate from that CA.
    """

    state: Membership
    since: float
    address: str = ""
    facts: SiteMetadata = field(default_factory=SiteMetadata)
    signature: SignatureResult | None = None
    grant: Grant | None = None


@dataclass(frozen=True, slots=True)
class MeshStatus:
    """The local site's membership status in one network.

    taken_by: the address of another live node with our site name, or "".
    omitted: the local providers that do not fit in the gossiped state.
    without_tcp: `site (address)` for each live member that cannot be reached over TCP.
    knows_nobody: it has no seed, no stored peer and no member, so only another site's call can find it.
    """

    running: bool
    reason: str
    message: str = ""
    taken_by: str = ""
    omitted: frozenset[str] = frozenset()
    without_tcp: tuple[str, ...] = ()
    knows_nobody: bool = False
