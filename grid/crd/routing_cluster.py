"""Choose the name of the upstream cluster through which gateways reach a provider."""

from collections.abc import Iterable

from grid.contract.names import api_cluster, site_cluster
from grid.contract.overlay import is_identifier
from grid.crd.network import GridNetwork
from grid.crd.provider import InferenceProvider
from grid.crd.spending_rules import INSIDE_THE_GRID


def routing_cluster(
    provider: InferenceProvider, site: str, networks: Iterable[GridNetwork], sites: Iterable[str]
) -> tuple[str, str]:
    """Return the upstream cluster name through which gateways reach a provider at *site*, and its old name.

    The name is `routingClusterRef` if that is set, and otherwise the site's shared `gateway-SITE`. A provider
    outside the grid, such as a paid API, gets a name of its own if its network has a `providerGateway`. The
    old name is the shared one, whose prices and caps it inherits, or "" if it is the same.

    Args:
        sites: The names of all known sites.
    """
    spec = provider.spec
    stated = (spec.routing_cluster_ref or "").strip()
    if is_identifier(stated):
        return stated, ""
    shared = site_cluster(site)
    if spec.backend_kind in INSIDE_THE_GRID:
        return shared, ""
    # A provider gateway whose routes are all written by hand has none for a new cluster name.
    has_generated_routes = any(
        network.metadata.name == spec.grid_network_ref and network.spec.provider_gateway is not None
        for network in networks
    )
    own = api_cluster(site, provider.metadata.name, sites) if has_generated_routes else shared
    return own, "" if own == shared else shared
