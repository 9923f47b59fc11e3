"""Fill the price book from the `usage` filter's options, and from the InferenceProviders in a topology.

A provider gateway gets the prices and caps of its backends, and an edge the prices of its clusters. A cap
covers all models of a backend, so it becomes the cap of an account. A gateway's own options come first.
"""

from collections import Counter
from collections.abc import Iterable, Mapping
from contextlib import suppress
from dataclasses import replace

from msgspec import structs

from edge.config.problems import Path, did_you_mean
from edge.config.spending import Caps, Spending
from edge.config.vendors import find_listing
from edge.filters.secret_reader import FilterConfigError
from edge.filters.usage.options import Options, PaidUpstream, read_budgets
from edge.money.prices.price_list import PriceList
from edge.money.prices.pricebook import PriceBook, Tariffs
from edge.money.prices.tariffs import ANY_EXTERNAL, Payee, Tariff, upstream_name
from edge.wire.pool import Cluster
from grid.contract.spending import BackendSpending, Prices
from grid.contract.topology import Upstream
from grid.contract.vendor_urls import vendor_id


def read_price_book(
    options: Options, clusters: Mapping[str, Cluster], generated: Iterable[Upstream]
) -> PriceBook:
    """Return a `usage` filter's price book. Raises FilterConfigError for an unknown price or account."""
    urls = {name: each.url for name, each in clusters.items()}
    book = PriceBook(urls=urls, free_clusters=frozenset(options.free_clusters))
    for at, entry in enumerate(options.upstreams):
        vendor = vendor_id(entry.url or urls.get(entry.cluster, ""))
        book.configured[entry.cluster, entry.model] = _tariff(
            options, entry, vendor, ("upstreams", at, "spending")
        )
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
        book.configured[ANY_EXTERNAL, model] = _tariff(options, entry, "", ("paid", model))
        for cluster, url in urls.items():
            if cluster not in described and vendor_id(url):
                book.at_vendors[cluster, model] = _tariff(options, entry, vendor_id(url), ("paid", model))
    return replace(book, declared=_declared_tariffs(options, book.configured, generated))


def _tariff(options: Options, entry: PaidUpstream, vendor: str, path: Path) -> Tariff:
    account = entry.spending.account
    if account is not None and account not in options.accounts:
        why = f"accounts has no {account!r}{did_you_mean(account, options.accounts)}"
        raise FilterConfigError(why, *path, "account")
    tariff = Tariff(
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
        names=(*(entry.sent_as or [entry.model]), *_stated_names(entry)),
        url=entry.url or "",
        source=path,
    )
    # A provider's cap or a grid's budget may be kept at another gateway, so declared prices have no path.
    return replace(tariff, prices=find_prices(entry, vendor, path, is_limited=tariff.has_cap or not path))


def _stated_names(entry: PaidUpstream) -> list[str]:
    return [entry.spending.listed_as] if entry.spending.listed_as else entry.listed_as


def find_prices(entry: PaidUpstream, vendor: str, path: Path = (), *, is_limited: bool = False) -> PriceList:
    """Return the prices that *entry* types, completed by the listed ones. Raises FilterConfigError."""
    spending, stated = entry.spending, _stated_names(entry)
    typed, names = spending.typed_prices, stated or entry.sent_as or [entry.model]
    if not spending.needs_listing:
        has_listing = (vendor or stated) and (spending.input_price or spending.output_price)
        return PriceList(typed, find_listing(vendor, names) if has_listing else None)
    if vendor == "azure" and is_limited and not stated:
        why = (
            "a limit needs the price of this Azure deployment, and its name may be another model's: add "
            f"`listed_as: {names[0]}` to its spending, with the deployed model's name if that is another"
        )
        raise FilterConfigError(why, *path)
    listing = None if entry.billing == "unknown" else find_listing(vendor, names)
    if listing is None and entry.billing != "unknown" and entry.url is None:
        listing = find_listing("", names)  # the cluster's vendor may know the model under another name
    if listing is None and "input" not in typed and (entry.billing == "priced" or typed):
        why = (
            f"genai-prices has no price for {names[0]!r}{vendor and f' at {vendor}'}: set input_price and "
            "output_price in spending, in USD per million tokens, or 0 if it is free"
        )
        raise FilterConfigError(why, *path)
    return PriceList(typed, listing)


def _declared_tariffs(options: Options, configured: Tariffs, upstreams: Iterable[Upstream]) -> Tariffs:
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
            tariff = own or _declared(options, upstream.name, prices, upstream_name(name, prices.model))
            if tariff is None or tariff.account:  # a tariff has only one account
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


def _declared(options: Options, cluster: str, prices: Prices, billed_as: str) -> Tariff | None:
    """Return the tariff of a model in the topology, or None if its price is neither typed nor listed."""
    typed = structs.asdict(prices)
    model, vendor = typed.pop("model"), typed.pop("vendor")
    choices = [Spending()] if typed.pop("prefers_listing") else []
    for spending in (*choices, Spending.model_construct(**typed)):
        entry = PaidUpstream.model_construct(
            cluster=cluster, model=model, spending=spending, billed_as=billed_as, url=""
        )
        with suppress(FilterConfigError):
            return _tariff(options, entry, vendor, ())
    return None


def _capped(tariff: Tariff, stated: BackendSpending) -> Tariff:
    changes: dict[str, object] = {"account": stated.account}
    if tariff.spending.read_after_hang_up is None:
        changes["read_after_hang_up"] = stated.read_after_hang_up
    caps = Caps(usd_per_day=stated.usd_per_day, usd_per_month=stated.usd_per_month)
    return replace(tariff, spending=tariff.spending.model_copy(update=changes), account_caps=caps)
