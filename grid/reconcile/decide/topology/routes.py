"""Render a provider gateway's backends and route map from the site's InferenceProviders.

Drained and unhealthy providers keep their routes, because an edge may still use an older overlay.
"""

from collections.abc import Iterable, Mapping
from urllib.parse import urlsplit

from msgspec import structs

from grid.contract.inference import without_endpoint
from grid.contract.names import LABEL_ONLY_SITE, backend_cluster
from grid.contract.spending import BackendSpending
from grid.contract.topology import ProviderRoute
from grid.crd.provider import InferenceProvider
from grid.mesh.addresses import join
from grid.mesh.model import ProviderCapacity
from grid.reconcile.decide.networks import NetworkContext
from grid.reconcile.decide.offers import ProviderAdmission, ProviderKey, key_of
from grid.reconcile.decide.sharing import SharedCandidates, serving_order
from grid.reconcile.decide.topology.clusters import RENDER_FAILED, TopologyDraft, model_prices
from grid.reconcile.decide.topology.peers import allowed_sites, site_identities
from grid.scoring.offer import Offer


def provider_routes(
    context: NetworkContext,
    admissions: Mapping[ProviderKey, ProviderAdmission],
    namespace: str,
    shared: SharedCandidates,
) -> TopologyDraft:
    """Render the topology of the local provider gateway, which runs in *namespace*."""
    draft, observed = TopologyDraft(), context.observed
    providers = {provider.metadata.name: provider for provider in observed.providers}
    offers: list[Offer] = []
    callers: set[str] = set()
    for capacity in context.local:
        admission = admissions.get(key_of(capacity))
        if capacity.site == observed.site and admission and not capacity.has_invalid_settings:
            provider = providers[capacity.provider]
            allowed = allowed_sites(context, provider)
            if (LABEL_ONLY_SITE, observed.site) in capacity.access and _can_prove_itself(context):
                allowed = (observed.site,) if allowed is None or observed.site in allowed else ()
            add_provider(draft, provider, namespace, allowed)
            _add_spending(draft, provider, capacity)
            callers.update(allowed or ())
            offers += admission.offers
    draft.callers = tuple(site_identities(context, callers))
    served = [offer for offer in offers if backend_cluster(offer.provider) in draft.clusters]
    for route_id, offer in _serving_offers(served, offers).items():
        networks = {
            each.network for each in shared.get((offer.kind, offer.name, observed.site, offer.cluster), ())
        }
        scope = f"{context.network.grid_id}/" if len(networks) > 1 else ""
        draft.routes.append(
            ProviderRoute(scope + route_id, offer.name, backend_cluster(offer.provider), offer.kind)
        )
    draft.routes.sort(key=lambda route: route.candidate_id.rpartition("/")[2])
    return draft


def _can_prove_itself(context: NetworkContext) -> bool:
    """Return whether the provider gateway can tell this site's edges from others by their certificate."""
    site = context.observed.site
    return site in context.sites and any(site_identities(context, [site]))


def _add_spending(draft: TopologyDraft, provider: InferenceProvider, capacity: ProviderCapacity) -> None:
    spending, backend = provider.spec.spending, draft.clusters.get(backend_cluster(capacity.provider))
    if spending is None and backend is not None and capacity.prices:  # a vendor's API at its listed prices
        draft.clusters[backend.name] = structs.replace(backend, prices=model_prices([capacity]))
    elif spending is not None and backend is not None:
        account = f"{capacity.site}/{capacity.provider}"
        caps = BackendSpending(
            account, spending.usd_per_day, spending.usd_per_month, spending.read_after_hang_up
        )
        draft.clusters[backend.name] = structs.replace(
            backend, prices=model_prices([capacity]), spending=caps
        )


def _serving_offers(served: Iterable[Offer], offered: Iterable[Offer]) -> dict[str, Offer]:
    """Choose the provider that gets each routing candidate's requests, and return its offer by stable id.

    Several of a site's providers may share one candidate. *served* are the offers that have a backend
    cluster, and *offered* are all of the site's offers. A candidate is left out if it has an unrestricted
    provider but only restricted ones have a backend cluster.
    """
    unrestricted = {offer.stable_id for offer in offered if not offer.access}
    chosen: dict[str, Offer] = {}
    for offer in sorted(served, key=serving_order):
        # If a candidate has an unrestricted provider, older operators give it to every edge. A provider with
        # an access policy must then not serve it, or those edges would bypass the policy.
        if not offer.access or offer.stable_id not in unrestricted:
            chosen.setdefault(offer.stable_id, offer)
    return chosen


def add_provider(
    draft: TopologyDraft, provider: InferenceProvider, namespace: str, allowed: tuple[str, ...] | None
) -> None:
    """Add a provider's backend cluster to *draft*, or record why its endpoint cannot be used."""
    name, url, auth = (
        backend_cluster(provider.metadata.name),
        urlsplit(provider.spec.endpoint),
        provider.spec.auth,
    )
    if url.username is not None or url.query:
        draft.reject(name, RENDER_FAILED, "endpoint must not contain a user or a query; use auth.secretRef")
        return
    host, is_https = (url.hostname or "").removesuffix("."), url.scheme == "https"
    if is_https and ":" in host:
        draft.reject(name, RENDER_FAILED, "an https endpoint needs a host name instead of an IPv6 address")
        return
    port = url.port or (443 if is_https else 80)
    tls = "mutual_tls" if auth and auth.strategy == "mtls_only" else "tls"
    draft.add_backend(
        name,
        provider,
        namespace,
        address=join(host, port),
        transport=tls if is_https else "plaintext",
        sni=host if is_https else None,
        # Request paths begin with /v1, and so do the base URLs that API providers publish.
        base_path=without_endpoint(url.path).rstrip("/").removesuffix("/v1"),
        allowed_sites=allowed,
    )
