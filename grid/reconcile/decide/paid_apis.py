"""Decide what a provider's `spending` means, and which paid APIs stay at their own site.

A cap binds only the gateway that counts it. `spending` is counted by the provider gateway, which every edge
goes through. A cap in an edge's own configuration is not, so no other site may use that API.
"""

from collections.abc import Iterable, Iterator, Sequence

from msgspec import UNSET

from grid.contract.spending import LOWEST_PRICE
from grid.contract.status import EdgeCap
from grid.crd.declared_prices import declared_prices
from grid.crd.network import GridNetwork
from grid.crd.provider import InferenceProvider, ModelPrices
from grid.mesh.model import ProviderCapacity
from grid.reconcile.observed_state import ObservedState
from grid.reconcile.provider_settings import SettingsError

SHARED = "Shared"
"""The condition that is false for a paid API which is offered only to its own site."""


def has_own_spending(provider: InferenceProvider) -> bool:
    """Return whether the provider's `spending` takes the place of a cap at its site's edge."""
    spending = provider.spec.spending
    return spending is not None and not spending.is_only_unlimited


def spending_error(provider: InferenceProvider, network: GridNetwork) -> SettingsError | None:
    """Return why the cap in a provider's `spending` could not hold, or None."""
    spending = provider.spec.spending
    if spending is None:
        if any(model.prices for model in provider.spec.models):
            return SettingsError(
                "SpendingInvalid", "models[].prices needs spending, with a cap or `unlimited`"
            )
        return None
    if spending.has_cap and network.spec.provider_gateway is None:
        why = "only a provider gateway enforces the cap in spending: set providerGateway in the GridNetwork"
        return SettingsError("SpendingInvalid", why)
    if not spending.is_only_unlimited and not any(each.can_be_priced for each in declared_prices(provider)):
        why = "the endpoint is no known vendor's, so spending needs inputPrice and outputPrice, or listedAs"
        return SettingsError("SpendingInvalid", why)
    for prices in declared_prices(provider):
        for name, field in ModelPrices.model_fields.items():
            usd = getattr(prices, name)
            if isinstance(usd, float) and 0 < usd < LOWEST_PRICE:
                line = f"{field.alias or name}: {usd * 1e6:g}"
                why = f"a price looks like one per token; it is in USD per million tokens, so write `{line}`"
                return SettingsError("SpendingInvalid", why)
    return None


def why_not_shared(
    provider: InferenceProvider, capacity: ProviderCapacity, network: GridNetwork, observed: ObservedState
) -> str:
    """Return why a paid API is offered only to its own site, with the lines that share it, or "".

    While one of the site's edges does not report its caps, the provider's stored condition stands.
    """
    if not capacity.external or has_own_spending(provider):
        return ""
    reports = list(_caps_at(capacity.site, network, observed))
    caps = [cap for report in reports for cap in report or ()]
    clusters = (capacity.cluster, capacity.former_cluster)
    if why := cap_at_edge(provider, capacity.site, capacity.models, clusters, caps):
        return why
    if None not in reports or provider.status is None:
        return ""
    return next((each.message for each in provider.status.conditions if each.type == SHARED), "")


def cap_at_edge(
    provider: InferenceProvider,
    site: str,
    models: Sequence[str],
    clusters: tuple[str, str],
    caps: Iterable[EdgeCap],
) -> str:
    """Return advice on offering a paid API to other sites if one of an edge's *caps* limits it, or ""."""
    for cap in caps:
        if cap.model in models and cap.cluster in ("", *clusters):
            return (
                f"offered only to {site}, whose edge caps {cap.model} for itself. To share it under one cap, "
                f"add `spending: {cap.spending}` to the InferenceProvider {provider.metadata.name}. That cap "
                "counts from 0, so after its first request, carry over this month's spend with "
                f"`praxis-edge reprice TODAY {cap.model} --usd TOTAL` at the provider gateway"
            )
    return ""


def _caps_at(
    site: str, network: GridNetwork, observed: ObservedState
) -> Iterator[tuple[EdgeCap, ...] | None]:
    """Yield the caps of each gateway at *site* that has a statusEndpoint, or None if they are unknown."""
    for ref in network.spec.gateway_refs:
        if ref.status_endpoint and (ref.local_site_name or observed.site) == site:
            status = observed.recent_statuses.get((ref.namespace, ref.name))
            yield None if status is None or status.limits is UNSET else status.limits.caps
