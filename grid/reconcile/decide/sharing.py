"""Apply the strictest constraints where several providers share one routing candidate.

A candidate is a kind, name, site and cluster. Its site's gateway picks the provider behind it, and knows
nothing about the constraints of the gateway that sent the request.
"""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Iterable, Iterator, Mapping, Sequence
from dataclasses import replace

from grid.contract.names import INFERENCE_MODEL, MCP_TOOL
from grid.contract.overlay import ADMISSION_ORDER
from grid.crd.site import GridSite
from grid.mesh.model import ProviderCapacity
from grid.mesh.state_codec import EGRESS_GUARD
from grid.scoring.offer import Freshness, Offer
from grid.scoring.signals import BackendKind

# The providers of each candidate that has several, by (kind, name, site, cluster).
SharedCandidates = Mapping[tuple[str, str, str, str], Sequence[ProviderCapacity]]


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
        return f"in network {other.network}, which older gateways and manual routes cannot tell apart"
    if one.external or other.external:
        return "so gateways must pass the constraints of both, and book both at one price"
    return "so gateways must pass the constraints of both"


def _constraints(capacity: ProviderCapacity) -> tuple[object, ...]:
    return capacity.network, capacity.access, capacity.external, capacity.region, capacity.sovereignty_zone


def routable_capacities(
    heard: Sequence[ProviderCapacity], network: str
) -> tuple[list[ProviderCapacity], list[str]]:
    """Return a network's providers that are safe to route to, and a message for each model left out.

    A model or tool is left out if an older site offers the same candidate in another network, because that
    site could send the request to the wrong network.
    """
    own = {(each.site, each.provider): each for each in heard if each.network == network}
    older = [each for each in heard if not each.scopes_routes] if len(own) < len(heard) else []
    problems = []
    for (_, name, site, _), same in shared_candidates(older).items():
        keys = [(site, each.provider) for each in same if each.network == network]
        if 0 < len(keys) < len(same):
            why = "give it a routingClusterRef there, or upgrade that site"
            problems.append(f"{name} at {site} is left out because another network has that candidate: {why}")
            for key in keys:
                models, tools = (
                    tuple(n for n in names if n != name) for names in (own[key].models, own[key].tools)
                )
                own[key] = replace(own[key], models=models, tools=tools)
    return list(own.values()), problems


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
    """Mark the offers whose upstream cluster name a paid API for the same model used up to release 0.9.0.

    Each such offer gets the current cluster names of those APIs in `api_clusters`. An edge may have a price
    under the old cluster name, which was meant for the API. The edge has to know this even while the API is
    down or forbidden to it, or it would charge for the site's own server.
    """
    apis = defaultdict(set)
    for offer in offers:
        if offer.former_cluster:
            apis[offer.place.site, offer.former_cluster].add(offer.cluster)
    if not apis:
        return offers
    told = []
    for offer in offers:
        clusters = apis.get((offer.place.site, offer.cluster))
        told.append(replace(offer, api_clusters=tuple(sorted(clusters))) if clusters else offer)
    return tuple(told)


def as_earlier_releases_see(capacity: ProviderCapacity) -> ProviderCapacity:
    """Return *capacity* under the cluster name that operators up to 0.9.0 read from gossip."""
    return replace(capacity, cluster=capacity.former_cluster) if capacity.former_cluster else capacity


def serving_order(offer: Offer) -> tuple[int, bool, bool, bool, str]:
    """Return the sort key by which a site's gateway picks among the providers of one candidate."""
    return (
        ADMISSION_ORDER[offer.admission],
        offer.freshness is not Freshness.FRESH,
        offer.older_site or not offer.overflow,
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


def guard_egress(
    capacities: Iterable[ProviderCapacity], shared: SharedCandidates, site: GridSite | None
) -> Iterator[ProviderCapacity]:
    """Yield the providers to gossip, adding an access label to those that send data out of the zone.

    These are external providers, such as paid APIs, that are not in *site*'s sovereignty zone, and the
    providers that share a routing candidate with them. The label hides them from operators up to 0.2.0, which
    place every provider in its site's zone but do enforce access labels.
    """
    zone = site.spec.sovereignty_zone if site else None

    def leaves(capacity: ProviderCapacity) -> bool:
        return bool(zone) and capacity.external and capacity.sovereignty_zone != zone

    beside: set[str] = set()
    for same in shared.values():
        networks = {each.network for each in same if leaves(each)}
        beside.update(each.provider for each in same if each.network in networks)
    for each in capacities:
        is_guarded = leaves(each) or each.provider in beside
        yield replace(each, access=(*each.access, EGRESS_GUARD)) if is_guarded else each
