"""Give a model's second and later servers at a site upstream clusters of their own.

A site's own servers share the cluster `gateway-SITE`, in which a model is one candidate with one server. The
server that holds it keeps it, because edges count spend and caps under that name. Its status records that.
"""

from collections.abc import Iterable
from dataclasses import replace

from msgspec import structs

from grid.contract.names import api_cluster, is_api_cluster, site_cluster
from grid.contract.spending import prices_of
from grid.crd.provider import InferenceProvider
from grid.crd.routing_cluster import has_generated_routes, stated_cluster
from grid.mesh.model import ProviderCapacity
from grid.reconcile.observed_state import ObservedState


def separate_servers(
    offered: Iterable[tuple[InferenceProvider, ProviderCapacity]], observed: ObservedState
) -> dict[str, ProviderCapacity]:
    """Return the capacity of each own server at this site whose cluster the operator chooses, by its name."""
    site = observed.site
    servers = []
    for provider, capacity in offered:
        is_chosen_here = stated_cluster(provider) is None and has_generated_routes(
            provider, observed.networks
        )
        if capacity.site == site and not capacity.external and is_chosen_here:
            servers.append((provider, capacity))
    servers.sort(key=lambda each: _seniority(*each))
    first_of: dict[tuple[str, str], ProviderCapacity] = {}
    capacities = {}
    for provider, capacity in servers:
        models = [(capacity.network, model) for model in capacity.models]
        earlier = {
            model: first_of[network, model] for network, model in models if (network, model) in first_of
        }
        has_own_cluster = is_api_cluster(_stored_cluster(provider), site)
        separate = _in_own_cluster(capacity, earlier, observed) if earlier or has_own_cluster else capacity
        if separate.cluster == capacity.cluster:
            for key in models:
                first_of.setdefault(key, capacity)
        capacities[capacity.provider] = separate
    return capacities


def _stored_cluster(provider: InferenceProvider) -> str:
    return (provider.status.routing_cluster if provider.status else None) or ""


def _seniority(provider: InferenceProvider, capacity: ProviderCapacity) -> tuple[bool, bool, bool, str]:
    """Order servers: those that hold `gateway-SITE`, then new ones, then those with clusters of their own."""
    stored, site = _stored_cluster(provider), capacity.site
    is_changed = _may_have_new_model(provider, capacity)  # which another holder may already serve
    return is_api_cluster(stored, site), stored != site_cluster(site), is_changed, provider.metadata.name


def _may_have_new_model(provider: InferenceProvider, capacity: ProviderCapacity) -> bool:
    """Return whether the provider was edited, or has discovered a model, since its status was written."""
    status = provider.status
    if status is None or status.observed_generation != provider.metadata.generation:
        return True
    known = {model.name for model in provider.spec.models}.union(status.discovered_models or ())
    return not known.issuperset(capacity.models)


def _in_own_cluster(
    capacity: ProviderCapacity, earlier: dict[str, ProviderCapacity], observed: ObservedState
) -> ProviderCapacity:
    """Return *capacity* in its own cluster, with the prices of the *earlier* servers where it states none."""
    cluster = api_cluster(capacity.site, capacity.provider, (each.metadata.name for each in observed.sites))
    if cluster == capacity.cluster:  # the name would be too long
        return capacity
    prices = list(capacity.prices)
    for model, first in earlier.items():
        own, inherited = prices_of(model, capacity.prices), prices_of(model, first.prices)
        if inherited is not None and (own is None or not own.can_be_priced):
            prices.append(structs.replace(inherited, model=model))
    return replace(capacity, cluster=cluster, former_cluster=capacity.cluster, prices=tuple(prices))
