"""Keep the stored candidates of sites that a restarted operator has not heard from yet.

Silence is no evidence against a peer while no peer at all gets through: the fault may be our own address.
So stored candidates start to age at the first contact with the mesh, as if their sites had reported then.
"""

from collections.abc import Container, Iterable, Mapping
from dataclasses import replace

from grid.contract.names import INFERENCE_MODEL, MCP_TOOL
from grid.contract.overlay import Admission, Candidate, Tier
from grid.crd.site import GridSite
from grid.mesh.model import FRESH_FOR_S, Membership, ProviderCapacity
from grid.overlay.render import Offers
from grid.reconcile.decide.sites import SiteState, location_of
from grid.reconcile.observed_state import ObservedState
from grid.scoring.admission import AdmissionReason
from grid.scoring.distance import SiteLocation, distance
from grid.scoring.offer import Freshness, GatewayView, Offer
from grid.scoring.rank import RankingPolicy
from grid.scoring.signals import LOCALITY, BackendKind
from praxis_frozen import Frozen


class RetainedCandidates(Frozen):
    """One gateway's candidates from before a restart, which gossip has not confirmed yet.

    Attributes:
        contact_at: When the first peer was heard, or None before that.
        overdue: True if no peer has been heard for as long as a provider's report takes to expire. The
            overlay's validity is then not extended.
    """

    candidates: tuple[Candidate, ...] = ()
    contact_at: float | None = None
    overdue: bool = False


def update(
    before: RetainedCandidates,
    observed: ObservedState,
    network: str,
    own: Iterable[ProviderCapacity],
    ttl_s: float,
    now: float,
) -> RetainedCandidates:
    """Return the routing candidates kept from before an operator restart, updated for the time *now*.

    Candidates are dropped once their site has reported or left, or once they expire. Stale ones are closed to
    new sessions. None are kept for the local site's own providers, or in a network without gossip.
    """
    if not before.candidates or not observed.has_mesh(network):
        return RetainedCandidates()
    contact_at = before.contact_at
    if contact_at is None and _has_contact(observed, network):
        contact_at = now
    declared = {(each.site, each.cluster) for each in own if each.network == network}
    candidates = []
    for candidate in before.candidates:
        key = (network, candidate.site)
        member = observed.members.get(key)
        if candidate.site == observed.site or (candidate.site, candidate.cluster) in declared:
            continue
        if member is not None and (key in observed.reported or member.state is Membership.LEFT):
            continue
        stale_at = (now if contact_at is None else contact_at) + FRESH_FOR_S
        if member is not None and member.state is Membership.DEAD:
            stale_at = min(stale_at, member.since)
        if now < stale_at:
            candidates.append(candidate)
        elif now <= stale_at + ttl_s:
            candidates.append(
                replace(candidate, fresh=False, admission=Admission.EXISTING_ONLY, overflow=False)
            )
    overdue = contact_at is None and now > observed.started_at + FRESH_FOR_S + ttl_s
    return RetainedCandidates(tuple(candidates), contact_at, overdue) if candidates else RetainedCandidates()


def routable_sites(retained: RetainedCandidates, site_states: Mapping[str, SiteState]) -> set[str]:
    """Return the sites whose candidates from before a restart may still get traffic.

    Normally these are the sites that a gateway probe has verified. An operator that hears no peer and reaches
    no gateway may be the one that is cut off, so it keeps the unreachable sites. A site with a wrong
    certificate is always excluded.
    """
    sites = {candidate.site for candidate in retained.candidates} & site_states.keys()
    verified = {site for site in sites if site_states[site].verified}
    if verified or retained.contact_at is not None:
        return verified
    return {site for site in sites if site_states[site].phase == "Unreachable"}


def _has_contact(observed: ObservedState, network: str) -> bool:
    """Return whether the operator has heard a peer of *network*, or has stopped waiting for one.

    It stops waiting once the mesh is running and the operator's start-up has settled.
    """
    mesh = observed.meshes.get(network)
    if observed.settled and mesh is not None and mesh.running:
        return True
    return any(name == network for name, _ in (*observed.members, *observed.reported))


def add_stored_offers(
    offers: Offers,
    stored: Iterable[Candidate],
    sites: Mapping[str, GridSite],
    preference: RankingPolicy,
    view: GatewayView,
    routable: Container[str],
) -> Offers:
    """Return *offers* plus an offer for each stored overlay candidate whose provider has not reported.

    This keeps those routes alive after the operator restarts. Offers at sites outside *routable* are marked
    untrusted.
    """
    known = {(offer.place.site, offer.cluster) for same in offers.values() for offer in same}
    found = {capability: list(same) for capability, same in offers.items()}
    for candidate in stored:
        if candidate.kind not in (INFERENCE_MODEL, MCP_TOOL) or (candidate.site, candidate.cluster) in known:
            continue
        site = sites.get(candidate.site)
        place = location_of(site) if site else SiteLocation(candidate.site)
        tier = distance(view.place, place)
        # Overlays omit the backend kind, but only an API provider has no tier at a known location.
        is_api = (
            candidate.external is not False and candidate.tier is Tier.UNKNOWN and tier is not Tier.UNKNOWN
        )
        external = (is_api or candidate.external) if candidate.may_be_external else False
        # They omit sovereignty zones too, so an external provider has none until its site reports.
        region = "" if is_api and not candidate.external else candidate.region
        residence = place.narrowed(region, "" if external else place.sovereignty_zone)
        is_nowhere = candidate.external is False and not candidate.region
        category = BackendKind.API_PROVIDER if is_api else BackendKind.REMOTE
        locality = preference.weights.locality * LOCALITY[category][tier]
        is_open = candidate.admission is Admission.NEW_AND_EXISTING
        overflow = candidate.overflow and candidate.fresh and candidate.admission is Admission.EXISTING_ONLY
        closed_by = AdmissionReason.OVERLOADED if overflow else AdmissionReason.STALE
        offer = Offer(
            kind=candidate.kind,
            name=candidate.name,
            place=place,
            cluster=candidate.cluster,
            stable_id=candidate.stable_id,
            category=category,
            freshness=Freshness.FRESH if candidate.fresh else Freshness.STALE,
            admission=candidate.admission,
            # A workload gateway would reopen a closed candidate that only awaits a sample.
            reason=AdmissionReason.AWAITING_SAMPLE if is_open else closed_by,
            trusted=candidate.site in routable,
            base=(candidate.score or locality) - locality,
            credential=candidate.credential,
            weight=candidate.weight,
            ramp_percent=candidate.ramp_percent,
            external=external,
            residence=None if external is False and not is_nowhere else residence,
            load_percent=candidate.load_percent,
            max_concurrency=candidate.max_concurrency,
            learned_concurrency=candidate.learned_concurrency,
            overflow=overflow,
            former_cluster=candidate.former_cluster,
            api_clusters=candidate.api_clusters,
        )
        found.setdefault((offer.kind, offer.name), []).append(offer)
    return found
