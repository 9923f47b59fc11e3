"""Find the budgets and spending caps that have no effect on the gateway's current routes.

An overlay adds and removes routes while the gateway runs, so `praxis-edge -t` cannot check this. The gateway
reports the findings in `/status?limits`, and the operator, which knows whether a budget is enforced, judges
them.
"""

from collections.abc import Iterator

from pydantic.alias_generators import to_camel

from edge.chain import Chain
from edge.config.spending import Caps
from edge.filters.grid_route.filter import GridRoute
from edge.filters.quota.filter import Quota
from edge.filters.usage.filter import Usage
from edge.money.prices.pricebook import Pricing
from edge.money.prices.tariffs import ANY_EXTERNAL, Tariff
from edge.routing.snapshot import Snapshot
from edge.server.cache_price_checks import miscounted_caches
from edge.server.price_checks import IDLE_BUDGET, idle_budgets
from edge.server.runtime_config import RuntimeConfig
from grid.contract.names import INFERENCE_MODEL
from grid.contract.overlay import Candidate
from grid.contract.status import EdgeCap, LimitReport, merge_limits

_UNSTOPPED = (
    "the budgets in usage count {model} at the cluster {cluster} but cannot stop it, since only quota.prices "
    "prices it: give it spending in usage.upstreams or usage.paid"
)
_UNPRICED = (
    "tenants with a budget cannot use {model} at the cluster {cluster}, since that API has no price: "
    "add `spending: {{inputPrice: 0, outputPrice: 0}}` to its InferenceProvider, with its prices "
    "unless it is free"
)
_UNLISTED = (
    "tenants with a budget cannot use {model} at the cluster {cluster}, since its vendor does not list that "
    "name: in its InferenceProvider, give it `model: NAME` or `prices`"
)


def limit_report(config: RuntimeConfig) -> LimitReport:
    """Report the models without a price, and the caps and budgets that cannot apply, for all listeners."""
    idle = [f"usage.{name} {IDLE_BUDGET}" for usage in config.filters(Usage) for name in idle_budgets(usage)]
    miscounted = [why for usage in config.filters(Usage) for why in miscounted_caches(usage)]
    reports = [
        LimitReport(
            idle_caps=tuple(idle),
            caps=tuple(_own_caps(config)),
            problems=(*config.sharing_problems, *miscounted),
            differences=config.limits.differences,
        )
    ]
    caps: set[tuple[str, str]] = set()
    matched: set[tuple[str, str]] = set()
    for chain in config.chains.values():
        quotas = chain.filters(Quota)
        has_tenants = any("tenant" in step.filter.traits.writes for step in chain.steps)
        unpriced = []
        unstopped = []
        for candidate in _candidates(chain):
            tariffs = list(_tariffs_of(chain, candidate))
            matched.update((tariff.cluster, candidate.name) for tariff in tariffs)
            has_tariff = any(tariff.prices.is_known for tariff in tariffs)
            has_quota_price = any(quota.prices.of(candidate.name) for quota in quotas)
            if has_tenants and not (has_tariff or has_quota_price):
                unpriced.append(candidate.name)
            for usage in chain.filters(Usage):
                if not has_tariff and usage.budgets.are_set:
                    terms = usage.book.terms(candidate, candidate.name, [quota.prices for quota in quotas])
                    # A quota's prices count towards a budget, which stops only upstreams with a tariff.
                    if terms.escapes_budgets or terms.pricing is Pricing.PRICED:
                        why = _UNPRICED if terms.escapes_budgets else _UNSTOPPED
                        if terms.escapes_budgets and terms.tariff is not None and terms.tariff.awaits_name:
                            why = _UNLISTED
                        unstopped.append(why.format(model=candidate.name, cluster=candidate.cluster))
        for snapshot in _snapshots(chain):
            # A provider that is down has no candidate in the overlay. Its cap is still configured correctly,
            # and must not be reported as matching no route.
            for model, cluster, is_external in snapshot.overlay.unavailable_routes:
                down = Candidate(INFERENCE_MODEL, model, "", cluster, "", external=is_external)
                matched.update((each.cluster, model) for each in _tariffs_of(chain, down))
        caps.update(_caps_to_check(chain))
        reports.append(LimitReport(unpriced=tuple(unpriced), idle_caps=tuple(unstopped)))
    reports.append(LimitReport(idle_caps=tuple(_describe(*cap) for cap in caps - matched)))
    return merge_limits(reports)


def _own_caps(config: RuntimeConfig) -> Iterator[EdgeCap]:
    """Yield the caps on upstreams in the options of a grid's edge, which bind no other edge."""
    if config.loaded.gateway.topology is None:
        return
    for usage in config.filters(Usage):
        for (cluster, model), tariff in usage.book.configured.items():
            caps = tariff.spending if tariff.spending.has_cap else tariff.account_caps
            if caps.has_cap:
                prices = tariff.prices.rates(0, usage.wall()).text.model_dump(exclude_none=True)
                stated = {f"{name}_price": usd for name, usd in prices.items()}
                stated |= caps.model_dump(include=set(Caps.model_fields), exclude_none=True)
                lines = ", ".join(f"{to_camel(name)}: {usd:.12g}" for name, usd in stated.items())
                yield EdgeCap(model=model, cluster=cluster, spending=f"{{{lines}}}")


def _snapshots(chain: Chain) -> Iterator[Snapshot]:
    for route in chain.filters(GridRoute):
        if route.view.snapshot is not None:
            yield route.view.snapshot


def _candidates(chain: Chain) -> Iterator[Candidate]:
    """Yield the routing candidates of the chain's real models.

    Logical models (aliases) are left out, because each is priced as the real model that serves it.
    """
    for snapshot in _snapshots(chain):
        for route in snapshot.routes.values():
            if route.kind == INFERENCE_MODEL:
                yield from route.candidates


def _tariffs_of(chain: Chain, candidate: Candidate) -> Iterator[Tariff]:
    for usage in chain.filters(Usage):
        tariff = usage.book.tariff_of(candidate, candidate.name)
        if tariff is not None:
            yield tariff


def _caps_to_check(chain: Chain) -> Iterator[tuple[str, str]]:
    """Yield the cluster and model of each spending cap that should match a route.

    A cap is skipped while its model is unavailable. Nothing is yielded if the chain has no routes yet, or has
    a `router` filter.
    """
    snapshots = list(_snapshots(chain))
    if not any(each.routes for each in snapshots) or any(step.name == "router" for step in chain.steps):
        return
    for usage in chain.filters(Usage):
        for (cluster, model), tariff in usage.book.configured.items():
            is_down = any(model in each.overlay.unavailable_models for each in snapshots)
            if tariff.has_cap and not is_down:
                yield cluster, model


def _describe(cluster: str, model: str) -> str:
    if cluster == ANY_EXTERNAL:
        return f"the cap of {model} in usage.paid matches no route to an external API"
    advice = "name its provider's routingClusterRef, or use usage.paid"
    return f"the cap of {model} at the cluster {cluster} matches no route: {advice}"
