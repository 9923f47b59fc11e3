"""Render a provider gateway's backends and route map from the site's InferenceProviders.

Drained and unhealthy providers keep their routes, because an edge may still use an older overlay.
"""

from __future__ import annotations

from collections.abc import Mapping
from urllib.parse import urlsplit

from grid.contract.inference import without_endpoint
from grid.contract.topology import ProviderRoute
from grid.crd.provider import InferenceProvider
from grid.mesh.addresses import join
from grid.reconcile.decide.networks import NetworkContext
from grid.reconcile.decide.offers import ProviderAdmission, ProviderKey, key_of
from grid.reconcile.decide.sharing import SharedCandidates, serving_order
from grid.reconcile.decide.topology.clusters import RENDER_FAILED, TopologyDraft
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
            add_provider(draft, provider, namespace, allowed)
            callers.update(allowed or ())
            offers += admission.offers
    draft.callers = tuple(site_identities(context, callers))
    unrestricted = {offer.stable_id for offer in offers if not offer.access}
    routes: dict[str, ProviderRoute] = {}
    for offer in sorted(offers, key=serving_order):
        # Older operators give every edge a candidate that has an unrestricted provider.
        if _cluster(offer.provider) not in draft.clusters or (
            offer.access and offer.stable_id in unrestricted
        ):
            continue
        networks = {
            each.network for each in shared.get((offer.kind, offer.name, observed.site, offer.cluster), ())
        }
        scope = f"{context.network.grid_id}/" if len(networks) > 1 else ""
        route = ProviderRoute(scope + offer.stable_id, offer.name, _cluster(offer.provider), offer.kind)
        routes.setdefault(offer.stable_id, route)
    draft.routes = [routes[candidate] for candidate in sorted(routes)]
    return draft


def _cluster(provider: str) -> str:
    return f"backend-{provider}"


def add_provider(
    draft: TopologyDraft, provider: InferenceProvider, namespace: str, allowed: tuple[str, ...] | None
) -> None:
    """Add the cluster of a provider with valid settings, or the problem that it has as a backend."""
    name, url, auth = _cluster(provider.metadata.name), urlsplit(provider.spec.endpoint), provider.spec.auth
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
