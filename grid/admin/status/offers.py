"""List the models, tools and agents of all local and gossiped providers, for `grid-admin status`.

Each entry has the health that the provider's own site reports.
"""

from collections.abc import Iterator

from grid.admin.status.rows import OK, UNSEEN, Verdict, false_conditions
from grid.admin.status.snapshot import Snapshot
from grid.contract.names import is_api_cluster
from grid.crd.provider import InferenceProvider
from grid.crd.routing_cluster import routing_cluster
from grid.crd.site import GossipedProvider
from praxis_frozen import Frozen

_NO_MODEL = "this provider has no model yet"


class Offer(Frozen):
    """A model, tool or agent of one provider, as `grid-admin status` lists it.

    Attributes:
        verdict: The state by the provider's settings and health alone. The cause of an `ok` is a remark.
        why_closed: Why gateways may send the provider no new sessions.
        unlisted: A message if the server does not list this model. The server may still know it by an alias.
        not_routed: Why gateways do not route to this entry, such as for an agent, or "" if they do.
        provider: The name of the InferenceProvider, if that is known.
    """

    name: str
    site: str
    cluster: str
    verdict: Verdict
    phase: str = "-"
    drain: str = "-"
    why_closed: str = ""
    unlisted: str = ""
    not_routed: str = ""
    provider: str = ""


def offers(snapshot: Snapshot) -> list[Offer]:
    found: list[Offer] = []
    for provider in snapshot.providers:
        found += _own_offers(provider, snapshot)
    for site in snapshot.sites:
        gossiped = site.status.providers if site.status else None
        for each in gossiped or ():
            found += _gossiped_offers(each, site.metadata.name)
    known = {(offer.name, offer.site, offer.cluster) for offer in found}
    for gateway in snapshot.gateways:  # an overlay keeps candidates until gossip confirms them
        for candidate in gateway.overlay.candidates:
            key = (candidate.name, candidate.site, candidate.cluster)
            if key not in known:
                known.add(key)
                found.append(Offer(*key, OK, why_closed=_ask_at(candidate.site)))
    return found


def _own_offers(provider: InferenceProvider, snapshot: Snapshot) -> Iterator[Offer]:
    spec, status = provider.spec, provider.status
    failing = false_conditions(status.conditions if status else ())
    drain = spec.traffic_policy.drain if spec.traffic_policy else "none"
    routed = [model.name for model in spec.models] + [tool.name for tool in spec.tools or ()]
    routed += (status.discovered_models or ()) if status else ()
    names = [*routed, *(agent.name for agent in spec.agents or ())]
    unlisted = status.unlisted_models if status else None
    not_routed = "agents are not routed" if names else _NO_MODEL
    sites = status.matching_sites if status else ()
    site_names = [each.metadata.name for each in snapshot.sites]
    for site in sites or ("-",):
        cluster, _ = routing_cluster(provider, site, snapshot.networks, site_names)
        if status and status.routing_cluster and is_api_cluster(status.routing_cluster, site):
            cluster = status.routing_cluster
        for name in names or [provider.metadata.name]:
            yield Offer(
                name,
                site,
                cluster=cluster,
                verdict=_own_verdict(failing, drain) if status else UNSEEN,
                phase=status.phase if status else "-",
                drain=drain,
                why_closed=failing.get("MetricsRead") or failing.get("OpenToNewWork", ""),
                unlisted=failing.get("ModelsListed", "") if unlisted is None or name in unlisted else "",
                not_routed="" if name in routed else not_routed,
                provider=provider.metadata.name,
            )


def _own_verdict(failing: dict[str, str], drain: str) -> Verdict:
    if drain != "none":
        return Verdict("drained", failing.get("Ready", ""))
    if "Ready" in failing:
        return Verdict("down", failing["Ready"])
    for kind in ("ModelsDiscovered", "SpecHonoured"):
        if kind in failing:
            return Verdict("degraded", failing[kind])
    return Verdict("ok", "; ".join(failing[kind] for kind in ("Shared", "MetricsRead") if kind in failing))


def _gossiped_offers(provider: GossipedProvider, site: str) -> Iterator[Offer]:
    if provider.drain != "none":
        verdict = Verdict("drained")
    elif provider.invalid:
        verdict = Verdict("down", f"the provider {provider.name} has invalid settings; {_ask_at(site)}")
    elif provider.phase == "Pending":
        verdict = Verdict("pending", "waiting for its health checks")
    elif provider.phase != "Available":
        verdict = Verdict("down", f"its server fails its health checks; {_ask_at(site)}")
    else:
        verdict = OK
    for name in provider.serves or (provider.name,):
        not_routed = "" if provider.serves else _NO_MODEL
        yield Offer(
            name,
            site,
            provider.cluster,
            verdict,
            provider.phase,
            provider.drain,
            _ask_at(site),
            not_routed=not_routed,
            provider=provider.name,
        )


def _ask_at(site: str) -> str:
    return f"`grid-admin status` at {site} says why"
