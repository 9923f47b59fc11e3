"""`grid-operator --check`: judge a folder's resources by the rules of the running operator. No I/O."""

from collections.abc import Collection, Iterator
from dataclasses import dataclass, field

from grid.crd.network import GridNetwork, read_network
from grid.crd.provider import InferenceProvider, read_provider
from grid.kube.api import GRID_NETWORK, INFERENCE_PROVIDER, Document
from grid.reconcile import provider_settings
from grid.reconcile.decide import policy
from grid.reconcile.decide.gateways import resolve_gateways
from grid.reconcile.decide.topology.clusters import TopologyDraft
from grid.reconcile.decide.topology.routes import add_provider
from grid.reconcile.observed_state import ObservedState


@dataclass(slots=True)
class Findings:
    """The errors and warnings from a check of a site's resources.

    Attributes:
        errors: The problems for which the operator would refuse to serve something.
        warnings: The settings that the operator would ignore.
    """

    errors: list[str] = field(default_factory=list)
    warnings: list[str] = field(default_factory=list)


def check_resources(documents: Collection[Document], site: str, namespace: str) -> Findings:
    """Return the operator's errors and warnings for resources that passed the folder's validation."""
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
        found.errors += [f"{who}: {why}" for why in _provider_errors(provider, networks, namespace)]
        found.warnings += [f"{who}: {why}" for why in provider_settings.spec_warnings(provider)]
        if ignored := provider_settings.metrics_error(provider, namespace):
            found.warnings.append(f"{who}: metricsConfig is ignored: {ignored.message}")
    return found


def _provider_errors(
    provider: InferenceProvider, networks: list[GridNetwork], namespace: str
) -> Iterator[str]:
    if error := provider_settings.settings_error(provider, namespace):
        yield error.message
        return
    if error := provider_settings.discovery_error(provider, namespace):
        yield f"modelDiscovery: {error.message}"
    for network in networks:
        gateway = network.spec.provider_gateway
        if gateway is not None and network.metadata.name == provider.spec.grid_network_ref:
            draft = TopologyDraft()
            add_provider(draft, provider, gateway.namespace, None)
            yield from (message for _, message in draft.problems)
