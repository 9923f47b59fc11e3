"""Decide which site an upstream cluster name belongs to when providers at several sites use that name.

A gateway has only one address for each cluster name. A routing candidate must therefore not promise one
site's region or zone while its requests go to another site.
"""

from collections import defaultdict
from collections.abc import Collection, Iterable, Mapping, Sequence
from dataclasses import replace

from grid.contract.overlay import Candidate
from grid.contract.topology import Upstream
from grid.overlay.render import Offers
from grid.reconcile.decide.gateways import Gateway
from grid.reconcile.decide.networks import NetworkContext
from grid.scoring.offer import Offer


def cluster_claims(
    context: NetworkContext, gateway: Gateway, candidates: Iterable[Candidate]
) -> dict[str, set[str]]:
    """Map each cluster name to the sites that use it and may get this gateway's requests."""
    view = gateway.target.view
    zone = view.place.sovereignty_zone
    allowed = {
        name
        for name, site in context.sites.items()
        if context.site_states[name].verified
        and not view.site_error
        and zone in {"", site.spec.sovereignty_zone}
    }
    claims = defaultdict(set)
    for capacity in (*context.local, *context.remote):
        if capacity.site in allowed:
            claims[capacity.cluster].add(capacity.site)
            if capacity.former_cluster:  # an edge uses it until its topology has caught up with its overlay
                claims[capacity.former_cluster].add(capacity.site)
    for candidate in candidates:
        if candidate.site in context.sites:
            claims[candidate.cluster].add(candidate.site)
    return claims


def cluster_owner(name: str, claimants: set[str], before: Upstream | None, context: NetworkContext) -> str:
    """Return the site to which a gateway sends the requests for upstream cluster *name*, or "" if none.

    *claimants* are the sites whose providers use the name. `gateway-SITE` always belongs to SITE. Any other
    name stays with its previous owner, from *before*, for as long as that site uses it, so that no site can
    take over another's traffic. Failing that, it goes to the only claimant, or to no site if there are
    several.
    """
    site = _site_in_name(name, context.sites)
    if site:
        return site
    if before and before.site in claimants:
        return before.site
    return min(claimants) if len(claimants) == 1 else ""


def contested_names(offers: Offers) -> dict[str, list[Offer]]:
    """Find the upstream cluster names that several sites use, and return the offers that use each name.

    An offer is one provider's model or tool.
    """
    first_site: dict[str, str] = {}
    contested: dict[str, list[Offer]] = {}
    for group in offers.values():
        for offer in group:
            site = offer.place.site
            if first_site.setdefault(offer.cluster, site) != site:
                contested[offer.cluster] = []
    if contested:
        for group in offers.values():
            for offer in group:
                if offer.cluster in contested:
                    contested[offer.cluster].append(offer)
    return contested


def settle_names(
    offers: Offers,
    contested: Mapping[str, Sequence[Offer]],
    gateway: Gateway,
    stored: Iterable[Candidate],
    context: NetworkContext,
) -> Offers:
    """Drop the offers whose requests a gateway would send to the wrong site, and return the rest.

    An offer is one provider's model or tool, and names the upstream cluster that gets its requests.
    *contested* has the cluster names that several sites use. A gateway has one address for each name, so only
    the offers of the site that owns the name are kept, and none if no site can be chosen.

    If the address is configured by hand and the name does not show the site, requests may go to any site that
    uses the name. All of its offers are then kept, each with the access and residency constraints of all of
    them.

    *stored* has the candidates from the previous overlay for sites that have not reported since a restart.
    """
    if not contested:
        return offers
    owners = _known_owners(contested, gateway, stored, context)
    bounds = {name: _strictest(users) for name, users in contested.items() if name not in owners}
    settled = dict(offers)
    for capability, group in offers.items():
        if not any(offer.cluster in contested for offer in group):
            continue
        kept = []
        for offer in group:
            if offer.cluster in bounds:
                kept.append(_with_constraints_of(offer, bounds[offer.cluster]))
            elif owners.get(offer.cluster, offer.place.site) == offer.place.site:
                kept.append(offer)
        settled[capability] = kept
    return settled


def _known_owners(
    contested: Mapping[str, Sequence[Offer]],
    gateway: Gateway,
    stored: Iterable[Candidate],
    context: NetworkContext,
) -> dict[str, str]:
    """Return the site that gets the requests for each upstream cluster name that several sites use.

    The site is "" if the operator renders no address for the name. A name is left out if its address is
    configured by hand and the name does not show the site.
    """
    owners = {}
    for name, users in contested.items():
        site = _site_in_name(name, {offer.place.site for offer in users})
        if site:
            owners[name] = site
    config = gateway.ref.consumer_config
    if config is None or not config.enabled:
        return owners
    claims = cluster_claims(context, gateway, stored)
    topology = context.observed.topologies.get((gateway.ref.namespace, config.config_map_name))
    explicit = {endpoint.cluster for endpoint in config.cluster_endpoints}
    for name in contested.keys() - explicit:
        before = topology.clusters.get(name) if topology else None
        owners[name] = cluster_owner(name, claims.get(name, set()), before, context)
    return owners


def _site_in_name(name: str, sites: Collection[str]) -> str:
    """Return SITE if the cluster name is `gateway-SITE` for one of *sites*, and "" otherwise."""
    site = name.removeprefix("gateway-")
    return site if site != name and site in sites else ""


def _strictest(users: Sequence[Offer]) -> Offer:
    """Return a copy of the first offer in *users* that has the residency and access constraints of all."""
    strictest = users[0]
    for offer in users[1:]:
        strictest = _with_constraints_of(strictest, offer)
    return strictest


def _with_constraints_of(offer: Offer, other: Offer) -> Offer:
    residence = offer.runs_at.narrowed(other.runs_at.region, other.runs_at.sovereignty_zone)
    access = tuple(sorted({*offer.access, *other.access}))
    external = offer.external
    if other.external or external is False:
        external = other.external
    return replace(offer, residence=residence, access=access, external=external)
