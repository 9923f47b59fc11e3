"""Build tariffs from the `spending` of a grid's InferenceProviders, which arrives in the topology.

A provider gateway gets the prices and caps of its backends, and an edge the prices of its clusters. A cap
covers all models of a backend, so it becomes the cap of an account. A gateway's own options come first.
"""

from collections import Counter
from collections.abc import Iterable, Mapping
from dataclasses import replace

from msgspec import structs

from edge.config.spending import Caps, Spending
from edge.config.vendors import find_listing, vendor_id
from edge.filters.usage.options import Options, read_budgets
from edge.money.prices.price_list import PriceList
from edge.money.prices.tariffs import ANY_EXTERNAL, Payee, Tariff, upstream_name
from grid.contract.spending import BackendSpending, Prices
from grid.contract.topology import Upstream

type Tariffs = dict[tuple[str, str], Tariff]


def declared_tariffs(
    options: Options, configured: Mapping[tuple[str, str], Tariff], upstreams: Iterable[Upstream]
) -> Tariffs:
    """Return the tariffs that the topology's *upstreams* declare, by cluster and model."""
    declaring = [upstream for upstream in upstreams if upstream.prices]
    users = Counter((_api_name(each), prices.model) for each in declaring for prices in each.prices)
    tariffs: Tariffs = {}
    for upstream in declaring:
        api = _api_name(upstream)
        for prices in upstream.prices:
            key = (upstream.name, prices.model)
            own = configured.get(key)
            # Two providers of one model and key each have their own cap, so their spend must stay apart.
            name = api if users[api, prices.model] == 1 else f"{api} {upstream.name}"
            payee = Payee(prices.model, upstream_name(name, prices.model))
            if upstream.spending is None:
                # A second payee for the model would take its spend away from the cap in `paid`.
                if own is None and (ANY_EXTERNAL, prices.model) not in configured:
                    tariffs[key] = _priced(options, upstream, prices, payee)
            elif own is None or not own.account:  # a tariff has only one account
                tariffs[key] = _capped(own or _priced(options, upstream, prices, payee), upstream.spending)
    return tariffs


def _api_name(upstream: Upstream) -> str:
    """Return the name that identifies a paid API in the usage file, where its costs are added up.

    A provider gateway names a backend by its site, URL and key's name, so that a renamed provider keeps its
    spend. One whose URL or key changes keeps it too, through its account.
    """
    if upstream.spending is None:
        return upstream.name
    site = upstream.spending.account.partition("/")[0]
    name = f"{site}/{upstream.address}{upstream.base_path}"
    credential = upstream.credential
    return name if credential is None else f"{name} {credential.secret}/{credential.key}"


def _priced(options: Options, upstream: Upstream, prices: Prices, payee: Payee) -> Tariff:
    typed = structs.asdict(prices)
    model = typed.pop("model")
    spending = Spending(**typed)
    url = (
        None
        if upstream.provider_hop or upstream.sni is None
        else f"https://{upstream.sni}{upstream.base_path}/"
    )
    vendor = vendor_id(url)
    return Tariff(
        upstream.name,
        payee,
        spending,
        PriceList(spending.typed_prices),
        budgets=read_budgets(options),
        vendor=vendor,
        prices_reranking=vendor != "cohere" or find_listing(url, [model]) is not None,
    )


def _capped(tariff: Tariff, stated: BackendSpending) -> Tariff:
    changes: dict[str, object] = {"account": stated.account}
    if tariff.spending.read_after_hang_up is None:
        changes["read_after_hang_up"] = stated.read_after_hang_up
    caps = Caps(usd_per_day=stated.usd_per_day, usd_per_month=stated.usd_per_month)
    return replace(tariff, spending=tariff.spending.model_copy(update=changes), account_caps=caps)
