"""The inputs to ranking: a provider's offer and a gateway's view."""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import dataclass, field
from enum import StrEnum

from grid.contract.overlay import FULL_PERCENT, Admission, Credential
from grid.scoring.admission import AdmissionReason
from grid.scoring.distance import SiteLocation
from grid.scoring.health import ProviderPhase
from grid.scoring.signals import BackendKind, Signals


class Freshness(StrEnum):
    """The age class of a provider's report. Stale becomes expired after `staleCandidateTtlSeconds`."""

    FRESH = "fresh"
    STALE = "stale"
    EXPIRED = "expired"


class GatewayProfile(StrEnum):
    """How a gateway treats providers with missing data: `external` fails closed, `workload` fails open."""

    EXTERNAL = "external"
    WORKLOAD = "workload"


@dataclass(frozen=True, slots=True)
class Offer:
    """One capability (kind, name) of one provider, independent of any gateway.

    place: the location of the provider's site.
    cluster: the gateways' upstream cluster for it.
    provider: the InferenceProvider's name, used to resolve and report duplicates.
    access: labels that a gateway's site must have; empty allows all.
    trusted: the provider's site is Active.
    base: the score without locality.
    external: it leads outside the grid; None for a stored candidate that does not say.
    residence: where its requests stay, if that is not `place`.
    load_percent, max_concurrency, learned_concurrency, overflow: as in a Candidate.
    former_cluster, api_clusters: as in a Candidate.
    older_site: its site's operator is of 0.2.0 or before.
    is_last_resort: it opens if no other offer inside the grid is open, whatever its metrics say.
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
    older_site: bool = False
    is_last_resort: bool = False
    former_cluster: str = ""
    api_clusters: tuple[str, ...] = ()

    @property
    def runs_at(self) -> SiteLocation:
        return self.residence or self.place


@dataclass(frozen=True, slots=True)
class GatewayView:
    """A gateway's location, site labels and profile. Without a GridSite, location and labels are empty.

    site_error: why its sovereignty zone is unknown, or "".
    """

    place: SiteLocation
    labels: Mapping[str, str] = field(default_factory=dict)
    profile: GatewayProfile = GatewayProfile.EXTERNAL
    external_egress: bool = True
    site_error: str = ""
