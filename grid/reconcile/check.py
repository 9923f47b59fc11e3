"""`grid-operator --check`: judge a folder's resources by the rules of the running operator. No I/O."""

from collections.abc import Collection, Iterator
from dataclasses import dataclass, field
from typing import Any

from pydantic.alias_generators import to_camel

from grid.contract.status import EdgeCap
from grid.crd.network import GridNetwork, read_network
from grid.crd.provider import InferenceProvider, Spending, read_provider
from grid.crd.routing_cluster import routing_cluster
from grid.folder.references import Documents
from grid.kube.api import GRID_NETWORK, INFERENCE_PROVIDER, Document
from grid.reconcile import provider_settings
from grid.reconcile.decide import policy
from grid.reconcile.decide.gateways import resolve_gateways
from grid.reconcile.decide.paid_apis import cap_at_edge, has_own_spending, spending_error
from grid.reconcile.decide.topology.clusters import TopologyDraft
from grid.reconcile.decide.topology.routes import add_provider
from grid.reconcile.observed_state import ObservedState
from grid.reconcile.price_check import GatewayFacts, price_errors


@dataclass(slots=True)
class Findings:
    """The errors and warnings from a check of a site's resources.

    Attributes:
        errors: The problems for which the operator would refuse to serve something.
        warnings: The settings that the operator would ignore.
    """

    errors: list[str] = field(default_factory=list)
    warnings: list[str] = field(default_factory=list)


def check_resources(
    documents: Collection[Document],
    site: str,
    namespace: str,
    caps: Collection[EdgeCap],
    gateways: GatewayFacts,
) -> Findings:
    """Return the operator's errors and warnings for resources that passed the folder's validation.

    *caps* are those of the site's edge, if there are other sites, which they would keep from a paid API.
    """
    networks = [read_network(each) for each in documents if each["kind"] == GRID_NETWORK.name]
    providers = [read_provider(each) for each in documents if each["kind"] == INFERENCE_PROVIDER.name]
    observed = ObservedState(site, namespace, tuple(networks))
    found = Findings()
    for network in networks:
        who = f"GridNetwork {network.metadata.name}"
        _, unserved = resolve_gateways(network, {}, observed)
        found.errors += [f"{who}: {why}" for why in unserved]
        found.warnings += [f"{who}: {why}" for why in policy.spec_warnings(network, namespace)]
    for provider in providers:
        who = f"InferenceProvider {provider.metadata.name}"
        errors = list(_provider_errors(provider, networks, namespace))
        errors = errors or list(price_errors(provider, networks, gateways))
        found.errors += [f"{who}: {why}" for why in errors]
        spec, clusters = provider.spec, routing_cluster(provider, site, networks, ())
        is_for_all = not spec.is_own_server and not spec.access_policy.site_selector.match_labels
        why = cap_at_edge(provider, site, [each.name for each in spec.models], clusters, caps)
        if why and is_for_all and not has_own_spending(provider):
            found.errors.append(f"{who}: {why}. To keep it at this site, give it an accessPolicy")
        found.warnings += [f"{who}: {why}" for why in provider_settings.spec_warnings(provider)]
        if ignored := provider_settings.metrics_error(provider, namespace):
            found.warnings.append(f"{who}: metricsConfig is ignored: {ignored.message}")
    return found


def capped_at_edge(documents: Documents, site: str, caps: Collection[EdgeCap]) -> Documents:
    """Return the providers without `spending` whose every model is limited by one of an edge's *caps*."""
    networks = [read_network(each) for each in documents.values() if each["kind"] == GRID_NETWORK.name]
    found = {}
    for key, document in documents.items():
        if document["kind"] != INFERENCE_PROVIDER.name:
            continue
        provider = read_provider(document)
        spec, clusters = provider.spec, routing_cluster(provider, site, networks, ())
        is_capped = all(cap_at_edge(provider, site, [each.name], clusters, caps) for each in spec.models)
        if is_capped and spec.spending is None and spec.model_discovery is None:
            found[key] = document
    return found


def edge_caps(edge_config: Any) -> Iterator[EdgeCap]:
    """Yield the caps on upstreams in the `usage` filters of an edge's parsed configuration."""
    for usage in (each for chain in edge_config["filter_chains"] for each in chain["filters"]):
        paid = [{"model": model, "spending": each} for model, each in usage.get("paid", {}).items()]
        for entry in (*paid, *usage.get("upstreams", ())):
            stated = usage.get("accounts", {}).get(entry["spending"].get("account"), {}) | entry["spending"]
            lines = [f"{to_camel(name)}: {stated[name]}" for name in Spending.model_fields if name in stated]
            if stated.get("usd_per_day") is not None or stated.get("usd_per_month") is not None:
                spending = "{" + ", ".join(line for line in lines if not line.endswith("None")) + "}"
                yield EdgeCap(model=entry["model"], cluster=entry.get("cluster", ""), spending=spending)


def _provider_errors(
    provider: InferenceProvider, networks: list[GridNetwork], namespace: str
) -> Iterator[str]:
    if error := provider_settings.settings_error(provider, namespace):
        yield error.message
        return
    if error := provider_settings.discovery_error(provider, namespace):
        yield f"modelDiscovery: {error.message}"
    for network in networks:
        if network.metadata.name != provider.spec.grid_network_ref:
            continue
        if error := spending_error(provider, network):
            yield error.message
        if gateway := network.spec.provider_gateway:
            draft = TopologyDraft()
            add_provider(draft, provider, gateway.namespace, None)
            yield from (message for _, message in draft.problems)
