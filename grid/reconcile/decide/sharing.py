"""Apply the strictest constraints where several providers share one routing candidate.

A candidate is a kind, name, site and cluster. Its site's gateway picks the provider behind it, and knows
nothing about the constraints of the gateway that sent the request.
"""

from collections import defaultdict
from collections.abc import Iterable, Iterator, Mapping, Sequence
from dataclasses import replace

from grid.contract.names import INFERENCE_MODEL, MCP_TOOL
from grid.contract.overlay import ADMISSION_ORDER
from grid.mesh.model import ProviderCapacity
from grid.scoring.offer import Freshness, Offer
from grid.scoring.signals import BackendKind

# The providers of each candidate that has several, by (kind, name, site, cluster).
type SharedCandidates = Mapping[tuple[str, str, str, str], Sequence[ProviderCapacity]]


def shared_candidates(capacities: Iterable[ProviderCapacity]) -> SharedCandidates:
    """Find the candidates with several providers, in one network or across networks."""
    found = defaultdict(list)
    for each in capacities:
        for kind, names in ((INFERENCE_MODEL, each.models), (MCP_TOOL, each.tools)):
            for name in names:
                found[kind, name, each.site, each.cluster].append(each)
    return {identity: same for identity, same in found.items() if len(same) > 1}


def sharing_warnings(shared: SharedCandidates) -> dict[str, str]:
    """Return a warning, by provider name, if providers with different constraints share a candidate.

    Providers share a routing candidate if they serve the same model or tool at one site under one upstream
    cluster name, so that other gateways cannot tell them apart. The constraints are the network, access
    labels, region, sovereignty zone and whether the provider is outside the grid.
    """
    warnings: dict[str, str] = {}
    for (_, name, _, _), same in shared.items():
        by_constraints = {_constraints(each): each for each in same}
        for each in same:
            other = next(
                (one for constraints, one in by_constraints.items() if constraints != _constraints(each)),
                None,
            )
            if other is None:
                continue
            effect = _effect_of_sharing(each, other)
            why = (
                f"shares a candidate for {name} with {other.provider}, {effect}: give one a routingClusterRef"
            )
            warnings.setdefault(each.provider, why)
    return warnings


def _effect_of_sharing(one: ProviderCapacity, other: ProviderCapacity) -> str:
    if other.network != one.network:
        return f"in network {other.network}, which manual routes cannot tell apart"
    if one.external or other.external:
        return "so gateways must pass the constraints of both, and book both at one price"
    return "so gateways must pass the constraints of both"


def _constraints(capacity: ProviderCapacity) -> tuple[object, ...]:
    return capacity.network, capacity.access, capacity.external, capacity.region, capacity.sovereignty_zone


def with_shared_constraints(offers: Sequence[Offer]) -> tuple[Offer, ...]:
    """Return a model's or tool's offers, with the strictest constraints on those that share a candidate.

    The constraints are access labels, residency and whether a provider is outside the grid.
    """
    if len(offers) == len({offer.stable_id for offer in offers}):
        return tuple(offers)
    by_id = defaultdict(list)
    for offer in offers:
        by_id[offer.stable_id].append(offer)
    return tuple(offer for same in by_id.values() for offer in _strictest(_with_served_load(same)))


def with_api_clusters(offers: tuple[Offer, ...]) -> tuple[Offer, ...]:
    """Mark the offers whose upstream cluster name is also the `former_cluster` of an API for the same model.

    Each such offer gets the current cluster names of those APIs in `api_clusters`. An edge may have a price
    under the shared name, which is meant for the API. The edge has to know this even while the API is
    down or forbidden to it, or it would charge for the site's own servers, including the later ones.
    """
    apis = defaultdict(set)
    for offer in offers:
        if offer.former_cluster and offer.external:
            apis[offer.place.site, offer.former_cluster].add(offer.cluster)
    if not apis:
        return offers
    told = []
    for offer in offers:
        shared = offer.cluster if offer.external else offer.former_cluster or offer.cluster
        clusters = apis.get((offer.place.site, shared))
        told.append(replace(offer, api_clusters=tuple(sorted(clusters))) if clusters else offer)
    return tuple(told)


def serving_order(offer: Offer) -> tuple[int, bool, bool, bool, str]:
    """Return the sort key by which a site's gateway picks among the providers of one candidate."""
    return (
        ADMISSION_ORDER[offer.admission],
        offer.freshness is not Freshness.FRESH,
        not offer.overflow,
        offer.category is BackendKind.API_PROVIDER,
        offer.provider,
    )


def _with_served_load(same: Sequence[Offer]) -> Sequence[Offer]:
    """Return *same* with the load of the one provider that actually gets their requests.

    *same* are the offers of several providers that share one routing candidate. The site's gateway sends all
    of the candidate's requests to one of them, so that provider's `load_percent` and concurrency limits are
    copied to the others.
    """
    if len(same) == 1:
        return same
    routed = [offer for offer in same if not offer.access]
    served = min(routed or same, key=serving_order)
    return [
        replace(
            offer,
            load_percent=served.load_percent,
            max_concurrency=served.max_concurrency,
            learned_concurrency=served.learned_concurrency,
            overflow=offer.overflow and offer is served,
        )
        for offer in same
    ]


def _strictest(same: Sequence[Offer]) -> Iterator[Offer]:
    access = tuple(sorted({label for offer in same for label in offer.access}))
    external = any(offer.external for offer in same)
    residence = same[0].runs_at
    for offer in same:
        residence = residence.narrowed(offer.runs_at.region, offer.runs_at.sovereignty_zone)
    for offer in same:
        if access or external:
            yield replace(offer, access=access, external=external, residence=residence)
        else:
            yield offer
