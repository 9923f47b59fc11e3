"""Fill the price book from the `usage` filter's options, and from the InferenceProviders in a topology.

A provider gateway gets the prices and caps of its backends, and an edge the prices of its clusters. A cap
covers all models of a backend, so it becomes the cap of an account. A gateway's own options come first.

A model is priced by the name that is sent, so each tariff can also price the model under another name.
"""

from collections import Counter, defaultdict
from collections.abc import Collection, Iterable, Mapping
from dataclasses import replace
from functools import lru_cache, partial
from typing import Any, Final

from msgspec import structs

from edge.config.problems import Path, did_you_mean
from edge.config.spending import Caps, Price, Spending
from edge.filters.secret_reader import FilterConfigError
from edge.filters.usage.options import Options, PaidUpstream, read_budgets
from edge.money.prices.price_list import PriceList
from edge.money.prices.pricebook import PriceBook, Tariffs
from edge.money.prices.sent_names import UNCHANGED, Renames, SentNames
from edge.money.prices.tariffs import ANY_EXTERNAL, Payee, Tariff, upstream_name
from edge.wire.pool import Cluster
from grid.contract.listings import AZURE, as_sent, bills_by_name, listing_of
from grid.contract.spending import BackendSpending, Prices
from grid.contract.topology import Upstream
from grid.contract.vendor_urls import is_regional, is_regional_vertex, vendor_id

_NAMES_TO_REMEMBER: Final = 32


def read_price_book(
    options: Options,
    clusters: Mapping[str, Cluster],
    generated: Collection[Upstream],
    renames: Renames | None = None,
) -> PriceBook:
    """Return a `usage` filter's price book. Raises FilterConfigError for an unknown price or account."""
    urls = {name: each.url for name, each in clusters.items()}
    names = _sent_names(renames or {}, generated)
    book = PriceBook(urls=urls, free_clusters=frozenset(options.free_clusters))
    for at, entry in enumerate(options.upstreams):
        key = (entry.cluster, entry.model)
        url = entry.url or urls.get(entry.cluster, "")
        book.configured[key] = _configured(options, entry, url, names[key], ("upstreams", at, "spending"))
    described = {each.cluster for each in options.upstreams}
    for model, spending in options.paid.items():
        entry = PaidUpstream.model_construct(
            cluster=ANY_EXTERNAL,
            model=model,
            spending=spending,
            billed_as=ANY_EXTERNAL,
            output_limit=options.output_limits.get(model),
            request_usage=spending.request_usage,
        )
        path = ("paid", model)
        book.configured[ANY_EXTERNAL, model] = _configured(options, entry, "", SentNames(), path)
        for cluster, url in urls.items():
            if cluster not in described and vendor_id(url):
                book.at_vendors[cluster, model] = _configured(
                    options, entry, url, names[cluster, model], path
                )
    return replace(book, declared=_declared_tariffs(options, book.configured, generated, names))


def _sent_names(renames: Renames, generated: Iterable[Upstream]) -> Renames:
    """Return the names of every model: those of `upstream_rewrite`, or else the provider's `model`."""
    names = defaultdict(SentNames, renames)
    for upstream in generated:
        for model, sent in upstream.renames:
            own = names[upstream.name, model]
            names[upstream.name, model] = SentNames(
                own.usual or sent, tuple(each or sent for each in own.others)
            )
    return names


def _configured(options: Options, entry: PaidUpstream, url: str, names: SentNames, path: Path) -> Tariff:
    """Return the tariff of an *entry* in the filter's options, whose API is at *url*."""
    tariff = _without_prices(options, entry, vendor_id(url), path)

    @lru_cache(maxsize=_NAMES_TO_REMEMBER)
    def prices_or_error(name: str) -> PriceList:
        return find_prices(entry, url, path, sent=name, is_limited=tariff.has_cap)

    @lru_cache(maxsize=_NAMES_TO_REMEMBER)
    def prices_by_name(name: str) -> PriceList:
        try:
            return prices_or_error(name)
        except FilterConfigError:
            return PriceList({})

    for name in names.others:
        prices_or_error(name)
    return replace(
        tariff,
        prices=prices_or_error(names.usual),
        names=(*_names_at_api(entry, names.usual), *_stated_names(entry)),
        prices_by_name=prices_by_name,
        other_names=names.others,
        is_limited_by_options=tariff.has_cap,
    )


def _without_prices(options: Options, entry: PaidUpstream, vendor: str, path: Path) -> Tariff:
    account = entry.spending.account
    if account is not None and account not in options.accounts:
        why = f"accounts has no {account!r}{did_you_mean(account, options.accounts)}"
        raise FilterConfigError(why, *path, "account")
    return Tariff(
        entry.cluster,
        Payee(
            entry.model,
            upstream_name(entry.cluster, entry.model) if entry.billed_as is None else entry.billed_as,
        ),
        entry.spending,
        PriceList({}),
        entry.output_limit,
        entry.request_usage,
        options.accounts.get(account or "", Caps()),
        read_budgets(options),
        entry.fixed_params,
        is_known_to_bill=entry.billing != "unknown",
        default_params=entry.default_params,
        vendor=vendor,
        url=entry.url or "",
        source=path,
    )


def _stated_names(entry: PaidUpstream) -> list[str]:
    return [entry.spending.listed_as] if entry.spending.listed_as else entry.listed_as


def _names_at_api(entry: PaidUpstream, sent: str) -> list[str]:
    """Return the model's names at its API, given the one that was *sent* in place of the client's, if any."""
    if sent and sent not in entry.sent_as:
        return [sent, *entry.sent_as]
    return entry.sent_as or [entry.model]


def resolve_prices(readings: Iterable[Prices], *, is_at_vendor: bool) -> PriceList:
    """Return typed prices, completed by the listed ones of the first of their *readings* that is listed.

    All prices come from here, whether a gateway's file or an InferenceProvider states them.
    """
    typed: dict[str, float] = {}
    for prices in readings:
        stated = {name: getattr(prices, f"{name}_price") for name in Price.model_fields}
        typed = {name: usd for name, usd in stated.items() if usd is not None}
        listing = listing_of(prices)
        if listing is not None:
            return PriceList(typed, listing, is_at_vendor)
    return PriceList(typed if "input" in typed else {}, None, is_at_vendor)


def find_prices(
    entry: PaidUpstream, url: str, path: Path = (), *, sent: str = UNCHANGED, is_limited: bool = False
) -> PriceList:
    """Return the prices of an *entry* in the options, whose API is at *url*. Raises FilterConfigError."""
    vendor, spending, stated = vendor_id(url), entry.spending, _stated_names(entry)
    names = _names_at_api(entry, sent)
    # An entry with its own `url` may stand for another gateway, which renames the model unseen.
    is_name_known = bool(sent or entry.sent_as) or entry.url is None
    if stated and not (is_name_known and bills_by_name(vendor, names[0])):
        names = stated
    if spending.needs_listing and vendor == AZURE and is_limited and not stated:
        why = (
            "a limit needs the price of this Azure deployment, and its name may be another model's: add "
            f"`listed_as: {names[0]}` to its spending, with the deployed model's name if that is another. "
            "Only Global Standard rates are listed, so a Data Zone deployment needs input_price, "
            "output_price and cache_read_price"
        )
        raise FilterConfigError(why, *path)
    typed: dict[str, Any] = {f"{name}_price": usd for name, usd in spending.typed_prices.items()}
    unlisted = Prices(
        entry.model, **typed, is_regional=is_regional(url), is_regional_vertex=is_regional_vertex(url)
    )
    readings = []
    for seller in _sellers(entry, vendor):
        readings += [structs.replace(unlisted, vendor=seller, listed_as=name) for name in names]
    prices = resolve_prices(readings or [unlisted], is_at_vendor=bool(vendor))
    if not prices.is_known and (entry.billing == "priced" or typed):
        why = (
            f"genai-prices has no price for {names[0]!r}{vendor and f' at {vendor}'}: set input_price and "
            "output_price in spending, in USD per million tokens, or 0 if it is free. If it is listed under "
            "another name, such as without `google/`, put that in listed_as"
        )
        raise FilterConfigError(why, *path)
    return prices


def _sellers(entry: PaidUpstream, vendor: str) -> list[str]:
    """Return the vendors whose price lists may complete *entry*, in order. "" is the model's maker."""
    if not entry.spending.needs_listing:
        return [vendor] if vendor or _stated_names(entry) else []
    if entry.billing == "unknown":
        return []
    return [vendor, ""] if entry.url is None else [vendor]  # the cluster's vendor may resell the model


def _declared_tariffs(
    options: Options, configured: Tariffs, upstreams: Iterable[Upstream], names: Renames
) -> Tariffs:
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
            tariff = own or _declared(
                options, upstream, prices, names[key], upstream_name(name, prices.model)
            )
            if tariff.account:  # a tariff has only one account
                continue
            if not (tariff.prices.is_known or upstream.spending) and upstream.name in options.free_clusters:
                continue
            if upstream.spending is not None:
                tariffs[key] = _capped(tariff, upstream.spending)
            # A second payee for the model would take its spend away from the cap in `paid`.
            elif own is None and (ANY_EXTERNAL, prices.model) not in configured:
                tariffs[key] = tariff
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


def _declared(
    options: Options, upstream: Upstream, prices: Prices, names: SentNames, billed_as: str
) -> Tariff:
    """Return the tariff of a model in the topology. Its prices are unknown if neither typed nor listed."""
    stated = {name: getattr(prices, name) for name in Spending.model_fields if hasattr(prices, name)}
    entry = PaidUpstream.model_construct(
        cluster=upstream.name,
        model=prices.model,
        spending=Spending.model_construct(**stated),
        billed_as=billed_as,
    )
    prices_by_name = lru_cache(maxsize=_NAMES_TO_REMEMBER)(partial(_declared_prices, upstream, prices))
    return replace(
        _without_prices(options, entry, prices.vendor, ()),
        prices=prices_by_name(names.usual),
        names=(names.usual or prices.model, *_stated_names(entry)),
        prices_by_name=prices_by_name,
        other_names=names.others,
        is_behind_gateway=upstream.provider_hop,
    )


def _declared_prices(upstream: Upstream, prices: Prices, sent: str) -> PriceList:
    """Return the price list of a declared model, given the name that is *sent* in place of the client's."""
    # Until a provider gateway has named the model, `listed_as` says more about it than the client's name.
    if sent or not upstream.provider_hop or prices.prefers_listing:
        if sent != prices.listed_as and (prices.model, prices.listed_as) in upstream.renames:
            prices = structs.replace(prices, listed_as=None)  # `upstream_rewrite` has overridden `model`
        prices = as_sent(prices, sent or prices.model)
    return resolve_prices([prices], is_at_vendor=bool(prices.vendor))


def _capped(tariff: Tariff, stated: BackendSpending) -> Tariff:
    changes: dict[str, object] = {"account": stated.account}
    if tariff.spending.read_after_hang_up is None:
        changes["read_after_hang_up"] = stated.read_after_hang_up
    caps = Caps(usd_per_day=stated.usd_per_day, usd_per_month=stated.usd_per_month)
    return replace(tariff, spending=tariff.spending.model_copy(update=changes), account_caps=caps)
