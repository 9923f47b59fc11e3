"""`grid-operator --check` for prices: find the declared models whose requests a gateway could not count.

A running operator does not refuse these, because their provider's other models can be served.
"""

from collections.abc import Iterable, Iterator, Mapping
from typing import Any, NamedTuple
from urllib.parse import urlsplit

from msgspec import structs

from grid.contract.listings import AZURE, as_sent, listing_of
from grid.contract.names import backend_cluster
from grid.contract.spending import Prices, prices_of
from grid.crd.declared_prices import declared_prices, filter_entries, missing_cache_price
from grid.crd.network import GridNetwork
from grid.crd.provider import InferenceProvider, Model, Spending


class GatewayFacts(NamedTuple):
    """What the files of a site's gateways add to its resources.

    Attributes:
        renames: By cluster and model, the name that the provider gateway's `upstream_rewrite` always sends.
        has_budgets: True if the edge limits a tenant in USD.
    """

    renames: Mapping[tuple[str, str], str]
    has_budgets: bool


def has_budgets(config: Any) -> bool:
    """Return whether a gateway's parsed configuration limits a tenant in USD."""
    for usage in filter_entries(config, "usage"):
        for budget in (usage.get("usd_per_day"), usage.get("usd_per_month")):
            amounts = budget.values() if isinstance(budget, dict) else [budget]
            if any(usd is not None for usd in amounts):
                return True
    return False


def price_errors(
    provider: InferenceProvider, networks: Iterable[GridNetwork], gateways: GatewayFacts
) -> Iterator[str]:
    """Yield a message for each declared model that lacks a price, or is sent under two names."""
    spec, declared = provider.spec, declared_prices(provider)
    is_limited = gateways.has_budgets or (spec.spending is not None and spec.spending.has_cap)
    for network in networks:
        policy = network.spec.budget_policy
        if network.metadata.name == spec.grid_network_ref and policy is not None and policy.tracks_spend:
            is_limited = True
    if spec.is_mislabelled_api and not _states_limit(spec.spending):
        yield (
            f"{urlsplit(spec.endpoint).hostname} is a vendor's paid API, whatever backendKind says, so it "
            "needs a cap: add `spending: {usdPerMonth: 100}`, or `spending: {unlimited: true}`"
        )
    for model in spec.models:
        renamed = gateways.renames.get((backend_cluster(provider.metadata.name), model.name))
        if renamed and model.model and renamed != model.model:
            yield (
                f"{model.name} has `model: {model.model}`, but upstream_rewrite in provider.yaml sends "
                f"{renamed}: remove that rename, or make the two agree"
            )
            continue
        prices = prices_of(model.name, declared)
        if spec.spending is None or prices is None:
            continue
        if spec.spending.is_only_unlimited and model.prices is None:
            continue
        prices = structs.replace(prices, model=model.name)
        sent = renamed or model.model or model.name
        why = _missing_price(model, prices, sent)
        if not why and is_limited:
            why = missing_cache_price(provider, model.name, sent)
        if why:
            yield why


def _states_limit(spending: Spending | None) -> bool:
    if spending is None:
        return False
    return spending.has_cap or bool(spending.unlimited) or spending.input_price == spending.output_price == 0


def _missing_price(model: Model, declared: Prices, sent: str) -> str:
    prices = as_sent(declared, sent)
    if not _has_price(prices):
        return _how_to_price(model.name, sent, prices.vendor)
    if not _has_price(declared):  # an edge reserves by these, before it hears of the rename
        return f"edges have no price for {model.name}: add `model: {sent}` to its entry in models"
    return ""


def _has_price(prices: Prices) -> bool:
    return prices.input_price is not None or listing_of(prices) is not None


def _how_to_price(model: str, sent: str, vendor: str) -> str:
    typed = "`prices: {inputPrice: USD, outputPrice: USD}`, per million tokens"
    if vendor == AZURE:
        return (
            f"{model} has no price: give it `prices: {{listedAs: MODEL}}`, with the deployed model's name. "
            f"Only Global Standard rates are listed, so a Data Zone deployment needs {typed}"
        )
    if not vendor:
        return f"{model} has no price, and the endpoint is no known vendor's: give it {typed}, or listedAs"
    return (
        f"{model} has no price, because {vendor} does not list {sent}: give it `model: NAME` if the vendor "
        f"has another name for it, `prices: {{listedAs: NAME}}` if only its price list has, or else {typed}"
    )
