"""Find the models whose cached prompts a limit would count at the full price."""

from collections.abc import Iterator
from typing import Final

from edge.chain import Chain
from edge.config.problems import Path
from edge.filters.grid_route.filter import GridRoute
from edge.filters.usage.filter import Usage
from edge.money.prices.tariffs import Tariff
from edge.server.price_findings import Chains, Findings, usage_filters
from grid.contract.listings import lacks_cache_price
from grid.contract.names import INFERENCE_MODEL
from grid.contract.overlay import Candidate

_NO_CACHE_PRICE: Final = (
    "a limit would count cached prompts at the full price, because genai-prices does not list {name!r} at "
    "{vendor}: add `cache_read_price: USD` to its spending, per million tokens, or `listed_as` for a listed "
    "model under another name"
)


def check_cache_prices(found: Findings, chains: Chains, previous: Chains, *, is_start: bool) -> None:
    """Refuse a model whose cached prompts a limit cannot count, unless that would stop the other models.

    A start goes on without that model. So does each reload after it, which may have to renew a certificate.
    """
    known = {tariff.payee for _, tariff in _without_cache_price(previous)}
    lacking = list(_without_cache_price(chains))
    may_start = is_start and bool(lacking) and any(map(_serves_another, chains.values()))
    for path, tariff in lacking:
        why = _NO_CACHE_PRICE.format(name=tariff.names[0], vendor=tariff.vendor)
        if may_start or tariff.payee in known:
            found.warnings[path] = f"{why}. Until then, requests under a limit are not sent there"
        else:
            found.errors[path] = why


def _without_cache_price(chains: Chains) -> Iterator[tuple[Path, Tariff]]:
    for usage in usage_filters(chains):
        for tariff in usage.book.all_tariffs():
            if tariff.lacks_cache_price:
                yield (*usage.path, *tariff.source), tariff


def _serves_another(chain: Chain) -> bool:
    """Return whether the chain may have a route that is not refused for a missing cache price."""
    routes = [route.options.candidates for route in chain.filters(GridRoute)]
    if not routes or not all(routes):  # the routes come from another filter, or from an overlay
        return True
    for each in (candidate for candidates in routes for candidate in candidates):
        route = Candidate(INFERENCE_MODEL, each.name, "", each.cluster, "", external=each.external)
        tariffs = [usage.book.tariff_of(route, each.name) for usage in chain.filters(Usage)]
        if not any(tariff is not None and tariff.lacks_cache_price for tariff in tariffs):
            return True
    return False


def miscounted_caches(usage: Usage) -> Iterator[str]:
    """Yield a message for each model that is served under a limit, although it lacks a cache price.

    Its price or the limit comes from elsewhere, so refusing it would let a peer's edit stop the model here.
    """
    for tariff in usage.book.all_tariffs():
        model = tariff.payee.model
        prices, _ = tariff.prices_as_sent(
            usage.journal.names_at_hops.get((tariff.cluster, model), tariff.names[0])
        )
        is_served_unlisted = (
            prices.listing is None and tariff.prices.listing is None and not tariff.lacks_cache_price
        )
        if tariff.has_cap and is_served_unlisted and lacks_cache_price(tariff.vendor, tariff.spending):
            line = (
                "`cache_read_price: USD` to its spending"
                if tariff.source
                else "`cacheReadPrice: USD` beside its inputPrice"
            )
            yield (
                f"a limit counts cached prompts of {model} at the full price, because {tariff.vendor} does "
                f"not list it: add {line}, per million tokens"
            )
