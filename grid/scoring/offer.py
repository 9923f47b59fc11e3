"""The inputs to ranking: one model or tool at a provider (Offer), and a gateway's situation (GatewayView)."""

from collections.abc import Mapping
from dataclasses import field
from enum import StrEnum

from grid.contract.overlay import FULL_PERCENT, Admission, Credential
from grid.scoring.admission import AdmissionReason
from grid.scoring.distance import SiteLocation
from grid.scoring.health import ProviderPhase
from grid.scoring.signals import BackendKind, Signals
from praxis_frozen import Frozen


class Freshness(StrEnum):
    """The age class of a provider's report. Stale becomes expired after `staleCandidateTtlSeconds`."""

    FRESH = "fresh"
    STALE = "stale"
    EXPIRED = "expired"


class GatewayProfile(StrEnum):
    """Whether a gateway sends new sessions to a provider whose load or health is unknown.

    A `workload` gateway does, and an `external` one does not.
    """

    EXTERNAL = "external"
    WORKLOAD = "workload"


class Offer(Frozen):
    """One model or tool of one provider, as an input to ranking that is the same for every gateway.

    Attributes:
        place: The location of the provider's site.
        cluster: The name of the upstream cluster through which gateways reach the provider.
        provider: The InferenceProvider's name, used to resolve and report duplicates.
        access: The labels that a gateway's site must have. If empty, every gateway is allowed.
        trusted: True if the provider's site may get traffic, which normally means that it is Active.
        base: The score without locality.
        external: True if the provider is outside the grid. None for a stored candidate that does not say.
        residence: The location in which requests to the provider are known to stay, if that is not `place`.
        load_percent, max_concurrency, learned_concurrency, overflow: As in a Candidate.
        former_cluster, api_clusters: As in a Candidate.
        is_last_resort: True if the provider is healthy and the network sets `lastResort: healthy`. The offer
            is then opened, whatever its metrics say, if no other offer is open. An own server that is not
            overloaded may also be opened so that a paid API does not get its traffic.
    """

    kind: str
    name: str
    place: SiteLocation
    cluster: str
    stable_id: str
    provider: str = ""
    category: BackendKind = BackendKind.OTHER
    access: tuple[tuple[str, str], ...] = ()
    trusted: bool = True
    phase: ProviderPhase = ProviderPhase.AVAILABLE
    freshness: Freshness = Freshness.FRESH
    admission: Admission = Admission.NEW_AND_EXISTING
    reason: AdmissionReason = AdmissionReason.OPEN
    signals: Signals = field(default_factory=Signals)
    base: float = 0.0
    credential: Credential | None = None
    weight: int = 1
    ramp_percent: int = FULL_PERCENT
    external: bool | None = False
    residence: SiteLocation | None = None
    load_percent: int = FULL_PERCENT
    max_concurrency: int = 0
    learned_concurrency: int = 0
    overflow: bool = False
    is_last_resort: bool = False
    former_cluster: str = ""
    api_clusters: tuple[str, ...] = ()

    @property
    def runs_at(self) -> SiteLocation:
        return self.residence or self.place


class GatewayView(Frozen):
    """A gateway's location, site labels and profile. Without a GridSite, location and labels are empty.

    site_error: why the gateway's sovereignty zone is unknown, or "". With an error, it gets no candidates.
    """

    place: SiteLocation
    labels: Mapping[str, str] = field(default_factory=dict)
    profile: GatewayProfile = GatewayProfile.EXTERNAL
    external_egress: bool = True
    site_error: str = ""
