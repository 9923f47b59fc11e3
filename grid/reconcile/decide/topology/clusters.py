"""Map the cluster names in a gateway's overlay to the addresses of verified sites.

A provider's health and load play no part, so a failover never reloads a gateway's configuration.
"""

from collections import defaultdict
from collections.abc import Iterable, Mapping
from dataclasses import dataclass, field

from msgspec import structs

from grid.contract.inference import ALIVE_PATH
from grid.contract.spending import Prices, prices_of
from grid.contract.topology import Peer, ProviderRoute, TopologyRejected, Upstream, upstream
from grid.crd.network_gateways import ClusterEndpoint, ConsumerConfig
from grid.crd.provider import InferenceProvider
from grid.mesh.addresses import join, split
from grid.mesh.model import ProviderCapacity
from grid.mesh.site_trust import ca_identity
from grid.reconcile.decide.cluster_names import cluster_claims, cluster_owner
from grid.reconcile.decide.networks import NetworkContext
from grid.reconcile.decide.overlays import OverlayResult
from grid.reconcile.provider_settings import DEFAULT_CREDENTIAL_KEY

RENDER_FAILED = "ConsumerConfigRenderFailed"


@dataclass(slots=True)
class TopologyDraft:
    """A gateway's topology while it is being built: its upstream clusters, routes and allowed peers.

    `problems` has a (reason, message) for each cluster that was rejected or whose name is in conflict.
    """

    clusters: dict[str, Upstream] = field(default_factory=dict)
    routes: list[ProviderRoute] = field(default_factory=list)
    problems: list[tuple[str, str]] = field(default_factory=list)
    grid_id: str = ""
    peers: tuple[Peer, ...] = ()
    callers: tuple[Peer, ...] = ()

    def add(self, name: str, **fields: object) -> None:
        try:
            self.clusters[name] = upstream(name=name, **fields)
        except TopologyRejected as error:
            self.reject(name, RENDER_FAILED, str(error))

    def reject(self, name: str, reason: str, why: str) -> None:
        self.problems.append((reason, f"cluster {name[:64]}: {why}"))

    def add_backend(self, name: str, provider: InferenceProvider, namespace: str, **fields: object) -> None:
        """Add the upstream cluster *name* for a provider's server, with its credential Secret if it has one.

        The cluster is rejected if that Secret is not in *namespace*, where the gateway runs.
        """
        auth = provider.spec.auth
        fields["renames"] = [(each.name, each.model) for each in provider.spec.models if each.model]
        if _ends_requests(provider):
            fields |= {"ends_requests": True, "health_path": f"{fields.get('base_path', '')}/v1{ALIVE_PATH}"}
        if auth is None or auth.manual or auth.secret_ref is None or auth.strategy == "mtls_only":
            self.add(name, **fields)
        elif auth.secret_ref.namespace != namespace:
            why = f"auth.secretRef must be in the gateway's namespace, {namespace}"
            self.reject(name, "CredentialSecretRefInvalid", why)
        else:
            credential = {
                "strategy": auth.strategy,
                "secret": auth.secret_ref.name,
                "key": auth.secret_ref.key or DEFAULT_CREDENTIAL_KEY,
                **({"header": auth.header} if auth.header else {}),
            }
            self.add(name, credential=credential, **fields)


def _ends_requests(provider: InferenceProvider) -> bool:
    """Return whether the provider asks gateways to end requests at its silent server. A paid API cannot."""
    check = provider.spec.health_check
    return provider.spec.is_own_server and check is not None and check.ends_requests is True


def consumer_clusters(
    context: NetworkContext, result: OverlayResult, config: ConsumerConfig, stored: Mapping[str, Upstream]
) -> TopologyDraft:
    """Return the upstream clusters of a gateway that takes clients' requests.

    *stored* has the clusters that are now in its ConfigMap.
    """
    draft = TopologyDraft()
    explicit = {endpoint.cluster: endpoint for endpoint in config.cluster_endpoints}
    # The address that was stated for a site's cluster also leads to the paid APIs that used to share it.
    for capacity in (*context.local, *context.remote):
        if capacity.former_cluster in explicit and capacity.cluster not in explicit:
            stated = explicit[capacity.former_cluster]
            explicit[capacity.cluster] = stated.model_copy(update={"cluster": capacity.cluster})
    for endpoint in explicit.values():
        _add_explicit(draft, endpoint, context, result.gateway.ref.namespace)
    claims = cluster_claims(context, result.gateway, result.rendered.overlay.candidates)
    for name, claimants in sorted(claims.items()):
        if name in explicit:
            continue
        before = stored.get(name)
        site = cluster_owner(name, claimants, before, context)
        if others := ", ".join(sorted(claimants - {site})[:3]):
            why = f"the name is not unique to site {others}; change routingClusterRef there"
            draft.reject(name, "ClusterNameConflict", why)
        if site not in claimants:
            continue
        if context.site_states[site].verified:
            is_within_site = site == context.observed.site == result.gateway.target.site
            _add_site(draft, name, site, context, context.observed.local_gateway if is_within_site else "")
        elif before and before.site == site:
            # The overlay retains a site that cannot be probed, so keep its last verified address.
            draft.clusters[name] = before
    _add_declarations(draft, context, stored)
    return draft


def _add_declarations(draft: TopologyDraft, context: NetworkContext, stored: Mapping[str, Upstream]) -> None:
    """Give each cluster the prices and context windows that its providers declare."""
    behind = defaultdict(list)
    for capacity in (*context.local, *context.remote):
        behind[capacity.cluster].append(capacity)
    for name, cluster in draft.clusters.items():
        heard = [each for each in behind[name] if cluster.site in ("", each.site)]
        # After a restart the overlay retains a site's candidates until its gossip arrives.
        if not heard and name in stored:
            prices, windows = stored[name].prices, stored[name].context_windows
        else:
            prices, windows = model_prices(heard), _context_windows(heard)
        if (prices, windows) != (cluster.prices, cluster.context_windows):
            draft.clusters[name] = structs.replace(cluster, prices=prices, context_windows=windows)


def _context_windows(providers: Iterable[ProviderCapacity]) -> tuple[tuple[str, int], ...]:
    largest_first = sorted((each for one in providers for each in one.context_windows), reverse=True)
    return tuple(sorted(dict(largest_first).items()))


def model_prices(providers: Iterable[ProviderCapacity]) -> tuple[Prices, ...]:
    """Return the declared prices of each model of *providers*; the highest, if several have the model."""
    found = []
    for provider in providers:
        for model in provider.models if provider.prices else ():
            prices = prices_of(model, provider.prices)
            if prices is not None and prices.can_be_priced:
                found.append(structs.replace(prices, model=model))
    found.sort(key=lambda each: (each.model, (each.input_price or 0) + (each.output_price or 0)))
    return tuple({each.model: each for each in found}.values())


def _add_site(
    draft: TopologyDraft, name: str, site: str, context: NetworkContext, local_address: str
) -> None:
    endpoint, observed = context.sites[site].endpoint, context.observed
    identity = ca_identity(context.sites[site], observed.networks)
    own_name = observed.server_name if site == observed.site else ""
    if endpoint is None:
        draft.reject(name, "MissingClusterEndpoint", f"GridSite {site} has no gatewayEndpoint")
    elif sni := identity.dns_name if identity else endpoint.tls.server_name or own_name:
        # The probe also accepts an IPv6 address without brackets.
        place = split(local_address or endpoint.address)
        draft.add(
            name,
            address=join(*place) if place else endpoint.address,
            transport="mutual_tls",
            sni=sni,
            provider_hop=True,
            site=site,
        )
    else:
        draft.reject(name, "MissingSni", f"GridSite {site} has no gatewayEndpoint.tls.serverName")


def _add_explicit(
    draft: TopologyDraft, endpoint: ClusterEndpoint, context: NetworkContext, namespace: str
) -> None:
    """Add the upstream cluster for one hand-written `clusterEndpoints` entry to *draft*, or reject it.

    The transport `mutual_tls` means that the address is a provider gateway, and `plaintext` that it is a
    model server. The entry is rejected if its transport settings are missing or inconsistent.
    """
    name, address, transport = endpoint.cluster, endpoint.address, endpoint.transport
    if transport is None:
        draft.reject(name, "MissingTransport", "set transport.mode to mutual_tls or plaintext")
    elif transport.mode == "mutual_tls" and not transport.sni:
        draft.reject(name, "MissingSni", "mutual_tls needs transport.sni")
    elif transport.mode == "mutual_tls":
        draft.add(name, address=address, transport="mutual_tls", sni=transport.sni, provider_hop=True)
    elif transport.sni:
        draft.reject(name, "PlaintextWithSni", "plaintext takes no transport.sni")
    elif local := {
        each.provider for each in context.local if each.cluster == name and not each.has_invalid_settings
    }:
        provider = next(each for each in context.observed.providers if each.metadata.name in local)
        if provider.spec.spending is not None and provider.spec.spending.has_cap:
            draft.reject(
                name, RENDER_FAILED, "plaintext would bypass the provider gateway's cap; use mutual_tls"
            )
        else:
            draft.add_backend(name, provider, namespace, address=address, transport="plaintext")
    else:
        draft.add(name, address=address, transport="plaintext")
