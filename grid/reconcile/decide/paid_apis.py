"""Decide what a provider's `spending` means, and which paid APIs stay at their own site.

A cap binds only the gateway that counts it. `spending` is counted by the provider gateway, which every edge
goes through. A cap in an edge's own configuration is not, so no other site may use that API.
"""

from collections.abc import Iterator

from msgspec import UNSET

from grid.contract.spending import LOWEST_PRICE, OTHER_MODELS, Prices
from grid.contract.status import EdgeCap
from grid.crd.network import GridNetwork
from grid.crd.provider import InferenceProvider, ModelPrices
from grid.mesh.model import ProviderCapacity
from grid.reconcile.observed_state import ObservedState
from grid.reconcile.provider_settings import SettingsError

SHARED = "Shared"
"""The condition that is false for a paid API which is offered only to its own site."""


def declared_prices(provider: InferenceProvider) -> tuple[Prices, ...]:
    """Return the prices in a provider's `spending`, and those of its models."""
    stated = [
        (OTHER_MODELS, provider.spec.spending),
        *((each.name, each.prices) for each in provider.spec.models),
    ]
    return tuple(
        Prices(model, *(getattr(prices, name) for name in ModelPrices.model_fields))
        for model, prices in stated
        if prices is not None
    )


def spending_error(provider: InferenceProvider, network: GridNetwork) -> SettingsError | None:
    """Return why the cap in a provider's `spending` could not hold, or None."""
    spending = provider.spec.spending
    if spending is None:
        if any(model.prices for model in provider.spec.models):
            return SettingsError(
                "SpendingInvalid", "models[].prices needs spending, with the other models' prices"
            )
        return None
    if spending.has_cap and network.spec.provider_gateway is None:
        why = "only a provider gateway enforces the cap in spending: set providerGateway in the GridNetwork"
        return SettingsError("SpendingInvalid", why)
    for prices in declared_prices(provider):
        for name, field in ModelPrices.model_fields.items():
            usd = getattr(prices, name)
            if usd and usd < LOWEST_PRICE:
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
    if not capacity.external or provider.spec.spending is not None:
        return ""
    reports = list(_caps_at(capacity.site, network, observed))
    for caps in reports:
        for cap in caps or ():
            if cap.model in capacity.models and cap.cluster in (
                "",
                capacity.cluster,
                capacity.former_cluster,
            ):
                return (
                    f"offered only to {capacity.site}, whose edge caps {cap.model} for itself. To share it "
                    f"under one cap, add `spending: {cap.spending}` to the InferenceProvider "
                    f"{capacity.provider}. That cap counts from 0, so after its first request, carry over "
                    f"this month's spend with `praxis-edge reprice TODAY {cap.model} --usd TOTAL` at the "
                    "provider gateway"
                )
    if None not in reports or provider.status is None:
        return ""
    return next((each.message for each in provider.status.conditions if each.type == SHARED), "")


def _caps_at(
    site: str, network: GridNetwork, observed: ObservedState
) -> Iterator[tuple[EdgeCap, ...] | None]:
    """Yield the caps of each gateway at *site* that has a statusEndpoint, or None if they are unknown."""
    for ref in network.spec.gateway_refs:
        if ref.status_endpoint and (ref.local_site_name or observed.site) == site:
            status = observed.recent_statuses.get((ref.namespace, ref.name))
            yield None if status is None or status.limits is UNSET else status.limits.caps
