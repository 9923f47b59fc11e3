"""Hard constraints that exclude a provider from a gateway's overlay regardless of its score.

    access policy -> residency -> external egress -> trust -> lifecycle -> freshness -> admission

The first constraint that rejects an offer supplies the reason.
"""

from enum import StrEnum

from grid.contract.names import LABEL_ONLY_SITE
from grid.contract.overlay import Admission
from grid.scoring.admission import UNKNOWN
from grid.scoring.health import ProviderPhase
from grid.scoring.offer import Freshness, GatewayProfile, GatewayView, Offer

# Constraints run about 50,000 times per reconcile, and these aliases are four times faster than enum lookups.
_UNAVAILABLE, _EXPIRED, _NONE = ProviderPhase.UNAVAILABLE, Freshness.EXPIRED, Admission.NONE
_WORKLOAD = GatewayProfile.WORKLOAD


class Refusal(StrEnum):
    """The constraint that rejected an offer, shown by `explain` and in conditions."""

    ACCESS_POLICY = "access_policy"
    GATEWAY_SITE_UNKNOWN = "gateway_site_unknown"
    RESIDENCY = "residency"
    EXTERNAL_EGRESS = "external_egress"
    SITE_NOT_ACTIVE = "site_not_active"
    PROVIDER_UNAVAILABLE = "provider_unavailable"
    STATE_EXPIRED = "state_expired"
    ADMISSION_CLOSED = "admission_closed"


def access_policy(offer: Offer, view: GatewayView) -> Refusal | None:
    """Require the gateway's site to have every label in the provider's access policy."""
    for label, value in offer.access:
        if label == LABEL_ONLY_SITE:
            # A gateway without a GridSite may be that site's own. The provider gateway refuses it otherwise.
            is_met = view.place.site in (value, "")
        else:
            is_met = view.labels.get(label) == value
        if not is_met:
            return Refusal.ACCESS_POLICY
    return None


def residency(offer: Offer, view: GatewayView) -> Refusal | None:
    """Reject a provider unless it is in the gateway's sovereignty zone, if the gateway has one.

    Every provider is rejected if the gateway's zone is unknown because of an error with its GridSite.
    """
    if view.site_error:
        return Refusal.GATEWAY_SITE_UNKNOWN
    zone = view.place.sovereignty_zone
    return Refusal.RESIDENCY if zone and zone != offer.runs_at.sovereignty_zone else None


def external_egress(offer: Offer, view: GatewayView) -> Refusal | None:
    """Restrict a gateway without external egress to providers that are known to be inside the grid."""
    return None if view.external_egress or offer.external is False else Refusal.EXTERNAL_EGRESS


def trust(offer: Offer, view: GatewayView) -> Refusal | None:  # noqa: ARG001 (all have one signature)
    """Reject providers that are not trusted, such as those at a site that is not Active."""
    return None if offer.trusted else Refusal.SITE_NOT_ACTIVE


def lifecycle(offer: Offer, view: GatewayView) -> Refusal | None:  # noqa: ARG001
    """Reject Unavailable providers, which do not answer health checks or have invalid settings."""
    return Refusal.PROVIDER_UNAVAILABLE if offer.phase is _UNAVAILABLE else None


def freshness(offer: Offer, view: GatewayView) -> Refusal | None:  # noqa: ARG001
    """Reject a provider whose last health and load report is so old that it has expired.

    A report that is only stale passes here, and limits the provider's admission state instead.
    """
    return Refusal.STATE_EXPIRED if offer.freshness is _EXPIRED else None


def admission(offer: Offer, view: GatewayView) -> Refusal | None:
    return Refusal.ADMISSION_CLOSED if admitted(offer, view) is _NONE else None


def refuse(offer: Offer, view: GatewayView) -> Refusal | None:
    """Return why a provider must be left out of a gateway's overlay, or None if it may be listed.

    The reason is that of the first hard constraint that the provider fails.
    """
    is_confined = view.place.sovereignty_zone or view.site_error or not view.external_egress
    if not offer.access and not is_confined and _is_open(offer):
        return None  # fast path for the common case
    return (
        access_policy(offer, view)
        or residency(offer, view)
        or external_egress(offer, view)
        or trust(offer, view)
        or lifecycle(offer, view)
        or freshness(offer, view)
        or admission(offer, view)
    )


def _is_open(offer: Offer) -> bool:
    """Return whether a provider is trusted, not Unavailable, not expired, and takes existing sessions."""
    return (
        offer.trusted
        and offer.phase is not _UNAVAILABLE
        and offer.freshness is not _EXPIRED
        and offer.admission is not _NONE
    )


def admitted(offer: Offer, view: GatewayView) -> Admission:
    """Return the admission state to publish for an offer in one gateway's overlay.

    For a gateway with the `workload` profile, a provider that is closed only for lack of metrics or of health
    check results is open.
    """
    if view.profile is _WORKLOAD and offer.reason in UNKNOWN:
        return Admission.NEW_AND_EXISTING
    return offer.admission
