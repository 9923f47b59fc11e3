"""The providers, members and mesh status that gossip supplies to the reconcile loop."""

from dataclasses import field
from enum import StrEnum

from grid.contract.overlay import Credential
from grid.contract.spending import Prices
from grid.scoring.health import ProviderPhase
from grid.scoring.signals import BackendKind, Signals
from grid.seal.grant import Grant
from praxis_frozen import Frozen

# How long a report on a provider stays fresh by default.
FRESH_FOR_S = 30.0


class Drain(StrEnum):
    """The values of an InferenceProvider's `trafficPolicy.drain`."""

    NONE = "none"
    EXISTING_ONLY = "existingOnly"
    ALL = "all"


class ProviderCapacity(Frozen):
    """One provider at one site, with its models, health and load, as it is gossiped and scored.

    Attributes:
        cluster: The name of the upstream cluster through which gateways reach the provider.
        access: The labels that a gateway's site must have to use the provider.
        phase: The provider's health according to its own site.
        measured: True if the provider has a metricsConfig.
        reading: The sequence number of the latest metrics sample, or None before the first.
        signals: The latest sample's load values, and the provider's price.
        region, sovereignty_zone: Where a provider outside the grid says that it runs.
        max_concurrency, learned_concurrency: The number of requests that the provider runs at once, as
            declared and as estimated from metrics; 0 if unknown.
        waiting, running: The latest sample's request counts; None and 0 if unknown.
        has_invalid_settings: True if the provider is Unavailable because its settings are invalid. Its site's
            gateway then has no route to it.
        former_cluster: For a paid API or a model's later server, the site's shared cluster.
        prices: The prices that the provider declares.
        context_windows: The name and the context in tokens of each model that declares one.
        age_s: The report's age when received at `at`. It is stale once its total age exceeds `fresh_for_s`.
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
    max_concurrency: int = 0
    learned_concurrency: int = 0
    waiting: int | None = None
    running: int = 0
    has_invalid_settings: bool = False
    former_cluster: str = ""
    prices: tuple[Prices, ...] = ()
    context_windows: tuple[tuple[str, int], ...] = ()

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
    """The result of checking the signature on a site's latest gossiped state, as a condition reason."""

    VERIFIED = "SignatureVerified"
    UNSIGNED = "UnsignedAccepted"
    REJECTED = "SignatureRejected"


class SiteMetadata(Frozen):
    """The role and location that a site gossips. Unset fields are empty."""

    role: str = ""
    region: str = ""
    zone: str = ""
    sovereignty_zone: str = ""
    server_name: str = ""


class SiteMember(Frozen):
    """A site's membership state, the local time it began, and its gossiped gateway address and metadata.

    grant: the region, zone and labels in the site's certificate; None unless it has gossiped a certificate
        from the grid's CA.
    """

    state: Membership
    since: float
    address: str = ""
    facts: SiteMetadata = field(default_factory=SiteMetadata)
    signature: SignatureResult | None = None
    grant: Grant | None = None


class MeshStatus(Frozen):
    """The state of the local site's gossip in one network.

    Attributes:
        taken_by: The address of another live node with this site's name, or "".
        omitted: The local providers that do not fit in the gossiped state.
        without_tcp: `site (address)` for each live member that cannot be reached over TCP.
        knows_nobody: True if the node started without a seed or stored peer, and has no member after 10 s. It
            then joins only if another site calls it.
    """

    running: bool
    reason: str
    message: str = ""
    taken_by: str = ""
    omitted: frozenset[str] = frozenset()
    without_tcp: tuple[str, ...] = ()
    knows_nobody: bool = False
