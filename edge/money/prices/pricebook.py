"""Decide what an attempt costs, for every form of the configuration. No I/O.

A cost that the API reports comes first. Then come the prices in the `usage` filter, those that an
InferenceProvider declares, and those of a `quota` filter.
"""

from collections.abc import Callable, Mapping, Sequence
from dataclasses import field, replace
from enum import Enum, auto
from typing import NamedTuple, Protocol, runtime_checkable

from edge.config.spending import Price
from edge.config.vendors import bills_whole_streams
from edge.money.prices.price_list import PriceList
from edge.money.prices.tariffs import ANY_EXTERNAL, Payee, Tariff, TenantBudgets
from grid.contract.overlay import Candidate
from praxis_frozen import Frozen

type Tariffs = dict[tuple[str, str], Tariff]
"""Tariffs by cluster and model."""


class Pricing(Enum):
    """Whether an attempt costs money. A budget treats UNKNOWN as paid, but no report may say that it is."""

    FREE = auto()
    PRICED = auto()
    UNKNOWN = auto()


class Terms(NamedTuple):
    """What one attempt at one upstream costs.

    Attributes:
        tariff: The upstream's own prices and caps.
        prices: The prices to book: the tariff's, or else a quota's.
        is_metered: True if the attempt reserves its cost. False for a server that may be self-hosted.
        escapes_budgets: True for a third party's API that has no price and is not declared free.
        reads_stream_on, reads_body_on: Whether to wait for the usage report after the client has left.
    """

    tariff: Tariff | None
    prices: PriceList | None
    pricing: Pricing
    is_metered: bool
    escapes_budgets: bool
    reads_stream_on: bool
    reads_body_on: bool


class ModelPrices:
    """A `quota` filter's prices by model, with the stable IDs of the candidates that have reported a cost."""

    def __init__(self, prices: Mapping[str, Price]) -> None:
        self._lists = {name: PriceList(price.model_dump(exclude_none=True)) for name, price in prices.items()}
        self.cost_reporters: set[str] = set()

    def of(self, model: str) -> PriceList | None:
        return self._lists.get(model) or self._lists.get("*")


def last_prices(quotas: Sequence[ModelPrices], model: str) -> PriceList | None:
    """Return the prices of *model* from the last `quota` filter that prices it, or None."""
    return next(filter(None, (table.of(model) for table in reversed(quotas))), None)


class PriceBook(Frozen):
    """All that one `usage` filter knows about prices. The two sets at the end outlast a reload.

    Attributes:
        configured: The tariffs in its options. Those of `paid` have the cluster ANY_EXTERNAL.
        at_vendors: The tariffs of `paid`, completed by the listed rates of each known vendor's cluster.
        declared: The tariffs of a grid's InferenceProviders.
        urls: The URL of each cluster.
        wall: Returns the Unix time, on which listed prices depend.
        cost_reporters: The upstreams that have reported a cost above 0.
        hops_billing_whole: The clusters and models whose provider gateway says that they bill whole streams.
    """

    configured: Tariffs = field(default_factory=dict)
    at_vendors: Tariffs = field(default_factory=dict)
    declared: Tariffs = field(default_factory=dict)
    urls: Mapping[str, str] = field(default_factory=dict)
    free_clusters: frozenset[str] = frozenset()
    wall: Callable[[], float] = float
    cost_reporters: set[Payee] = field(default_factory=set)
    hops_billing_whole: set[tuple[str, str]] = field(default_factory=set)

    def with_budgets(self, budgets: TenantBudgets) -> PriceBook:
        """Return this book under other *budgets*. Only the options' own budgets make a price required."""
        configured, at_vendors, declared = (
            {key: replace(tariff, budgets=budgets) for key, tariff in tariffs.items()}
            for tariffs in (self.configured, self.at_vendors, self.declared)
        )
        return replace(self, configured=configured, at_vendors=at_vendors, declared=declared)

    def all_tariffs(self) -> list[Tariff]:
        usual = [*(self.configured | self.declared).values(), *self.at_vendors.values()]
        return usual + [tariff.for_name(name) for tariff in usual for name in tariff.other_names]

    def tariff_of(self, route: Candidate, model: str) -> Tariff | None:
        """Return the prices and caps of *model* at *route*, or None if it has none."""
        declared = self.declared.get((route.cluster, model))
        if declared is not None and declared.account:  # it has any configured prices, and the provider's cap
            return declared
        # A price or cap under a site's cluster name applies to the site's paid API, and not to its own
        # server. That ends once the API has an entry under its own cluster name.
        is_meant_for_api = any((api, model) not in self.configured for api in route.api_clusters)
        for cluster in route.cluster_names[:-1] if is_meant_for_api else route.cluster_names:
            if cluster and (cluster, model) in self.configured:
                return self.configured[cluster, model]
        if route.external and (ANY_EXTERNAL, model) in self.configured:
            return self.at_vendors.get((route.cluster, model)) or self.configured[ANY_EXTERNAL, model]
        return declared

    def reports_cost(self, tariff: Tariff) -> bool:
        if tariff.payee in self.cost_reporters or tariff.cluster != ANY_EXTERNAL:
            return tariff.payee in self.cost_reporters
        # The usage file names these upstreams by their clusters.
        reporters = {each for each in self.cost_reporters if each.model == tariff.payee.model}
        return bool(reporters and reporters.difference(each.payee for each in self.configured.values()))

    def terms(
        self, route: Candidate, model: str, quotas: Sequence[ModelPrices] = (), sent_as: str | None = None
    ) -> Terms:
        """Return the terms of an attempt for *model* at *route*, under the *quotas* that it has passed.

        *sent_as* is the name that `upstream_rewrite` will give the model, if that depends on the request.
        """
        tariff = self.tariff_of(route, model)
        if tariff is not None and sent_as is not None:
            tariff = tariff.for_name(sent_as)
        prices = last_prices(quotas, model) if quotas else None
        has_reported = has_own_prices = is_metered = False
        stated = None
        if tariff is not None:
            has_reported, has_own_prices = self.reports_cost(tariff), tariff.prices.is_known
            is_limited = tariff.spending.has_cap or bool(tariff.account)
            is_metered = tariff.is_known_to_bill or has_reported or is_limited
            stated = tariff.spending.read_after_hang_up
            if has_own_prices or prices is None:
                prices = tariff.prices
        is_declared_free = not self.free_clusters.isdisjoint(route.cluster_names)
        has_prices = prices is not None and prices.is_known
        if has_reported or (prices is not None and has_prices and not prices.is_free(self.wall())):
            pricing = Pricing.PRICED
        elif has_own_prices or (is_declared_free and not is_metered):
            pricing = Pricing.FREE
        else:
            # A quota's price of 0 does not cover an API, which may have reported a cost elsewhere.
            may_bill = route.external or any(route.stable_id in each.cost_reporters for each in quotas)
            pricing = Pricing.FREE if has_prices and not (may_bill or is_metered) else Pricing.UNKNOWN
        is_priced = pricing is Pricing.PRICED or (tariff is not None and tariff.awaits_name)
        return Terms(
            tariff,
            prices,
            pricing,
            is_metered,
            escapes_budgets=bool(route.external) and not (has_reported or has_own_prices or is_declared_free),
            reads_stream_on=is_priced and self._bills_whole(route, model, tariff)
            if stated is None
            else stated,
            reads_body_on=is_priced or stated is True,  # nothing else shows what such an answer has cost
        )

    def _bills_whole(self, route: Candidate, model: str, tariff: Tariff | None) -> bool:
        if (route.cluster, model) in self.hops_billing_whole:
            return True
        url = (tariff and tariff.url) or self.urls.get(route.cluster, "")
        return bills_whole_streams(url, tariff.names if tariff else (model,))


@runtime_checkable
class PricingFilter(Protocol):
    """A filter that prices attempts and keeps caps. Other filters find it with `pricing_filters`."""

    book: PriceBook
    keeps_provider_caps: bool

    def is_closed_at(self, route: Candidate, tenant: str) -> bool:
        """Return whether a cap or *tenant*'s budget at *route* was used up when last read."""

    def needs_store_at(self, route: Candidate, tenant: str) -> bool:
        """Return whether a request of *tenant* at *route* must reserve money under a limit."""
