"""Work out the prices that an InferenceProvider declares for its models."""

from collections.abc import Iterator
from typing import Any

from msgspec import structs

from grid.contract.listings import as_sent, lacks_cache_price, listing_of
from grid.contract.spending import OTHER_MODELS, Prices, prices_of
from grid.contract.vendor_urls import is_regional, is_regional_vertex, vendor_id
from grid.crd.provider import InferenceProvider, ModelPrices


def declared_prices(provider: InferenceProvider) -> tuple[Prices, ...]:
    """Return the prices of a provider's models, and those in `spending` for the others."""
    spec = provider.spec
    if spec.spending is None and not spec.is_mislabelled_api:
        return ()
    shared = _prices(OTHER_MODELS, spec.spending or ModelPrices(), spec.endpoint)
    # One price cannot be right for several models of a vendor, unless it says that all are free.
    has_several = len(spec.models) > 1 or spec.model_discovery is not None
    if shared.vendor and has_several and not shared.is_free:
        shared = structs.replace(shared, prefers_listing=True)
    found = [shared]
    for each in spec.models:
        prices = structs.replace(shared, model=each.name)
        if each.prices is not None:
            prices = _prices(each.name, each.prices, spec.endpoint)
        if each.model is not None:
            found.append(as_sent(prices, each.model))
        elif each.prices is not None:
            found.append(prices)
    has_cap = spec.spending is not None and spec.spending.has_cap
    return tuple(structs.replace(each, is_uncapped=not (has_cap or spec.is_own_server)) for each in found)


def _prices(model: str, stated: ModelPrices, endpoint: str) -> Prices:
    typed = stated.model_dump(include=set(ModelPrices.model_fields), by_alias=False)
    return Prices(
        model,
        **typed,
        vendor=vendor_id(endpoint),
        is_regional=is_regional(endpoint),
        is_regional_vertex=is_regional_vertex(endpoint),
    )


def missing_cache_price(provider: InferenceProvider, model: str, sent: str) -> str:
    """Return a message if a limit would count cached prompts of *model*, sent as *sent*, in full, or ""."""
    declared = prices_of(model, declared_prices(provider))
    if declared is None:
        return ""
    prices = as_sent(structs.replace(declared, model=model), sent)
    if listing_of(prices) is not None or not lacks_cache_price(prices.vendor, prices):
        return ""
    return (
        f"a limit would count the cached prompts of {model} at the full price, because "
        f"{prices.vendor} does not list {sent}: add `cacheReadPrice: USD` beside its inputPrice, per "
        "million tokens. If it is a listed model, name that in `model` or `listedAs`"
    )


def gateway_renames(config: Any) -> dict[tuple[str, str], str]:
    """Return the renames without conditions in a gateway's parsed configuration, by cluster and model."""
    renames = {}
    for entry in filter_entries(config, "upstream_rewrite"):
        if entry.get("conditions"):
            continue
        for rule in entry["clusters"]:
            for model, sent in rule.get("models", {}).items():
                renames[rule["name"], model] = str(sent)
    return renames


def filter_entries(config: Any, kind: str) -> Iterator[Any]:
    """Yield the filters of one *kind* in a gateway's parsed configuration."""
    for chain in config["filter_chains"]:
        yield from (entry for entry in chain["filters"] if entry["filter"] == kind)
