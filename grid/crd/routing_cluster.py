"""Choose the name of the upstream cluster through which gateways reach a provider."""

from collections.abc import Iterable

from grid.contract.names import api_cluster, site_cluster
from grid.contract.overlay import is_identifier
from grid.crd.network import GridNetwork
from grid.crd.provider import InferenceProvider


def routing_cluster(
    provider: InferenceProvider, site: str, networks: Iterable[GridNetwork], sites: Iterable[str]
) -> tuple[str, str]:
    """Return the upstream cluster name through which gateways reach a provider at *site*, and its old name.

    The name is `routingClusterRef` if that is set, and otherwise the site's shared `gateway-SITE`. A provider
    outside the grid, such as a paid API, gets a name of its own if its network has a `providerGateway`. The
    old name is the shared one, whose prices and caps it inherits, or "" if it is the same. The operator
    later moves a model's second server to a name of its own, and records that in its status.

    Args:
        sites: The names of all known sites.
    """
    stated = stated_cluster(provider)
    if stated is not None:
        return stated, ""
    shared = site_cluster(site)
    if provider.spec.is_own_server or not has_generated_routes(provider, networks):
        return shared, ""
    own = api_cluster(site, provider.metadata.name, sites)
    return own, "" if own == shared else shared


def stated_cluster(provider: InferenceProvider) -> str | None:
    stated = (provider.spec.routing_cluster_ref or "").strip()
    return stated if is_identifier(stated) else None


def has_generated_routes(provider: InferenceProvider, networks: Iterable[GridNetwork]) -> bool:
    """Return whether the operator writes the provider's routes. Handwritten ones lack a new cluster."""
    name = provider.spec.grid_network_ref
    return any(each.metadata.name == name and each.spec.provider_gateway is not None for each in networks)
