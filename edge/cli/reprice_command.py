"""`praxis-edge reprice` and `mark-copy`, which correct recorded spend without a running gateway."""

import argparse
import os
import time
from collections.abc import Iterable
from pathlib import Path

from pydantic import ValidationError

from edge.cli.output import print_text
from edge.cli.reports import configured_usage_file
from edge.cli.spend_store import StoreUnusable, configured_store, exchange
from edge.clusters.build import build_clusters
from edge.clusters.topology import read_topologies
from edge.config.load import load, load_partial
from edge.config.problems import ConfigRejected
from edge.config.store import StoreOptions
from edge.filters.secret_reader import FilterConfigError
from edge.filters.upstream_rewrite.renames import read_renames
from edge.filters.usage.options import Options
from edge.filters.usage.tariffs import read_price_book
from edge.money.bill import involves_other_gateways, is_shared, last_prefix
from edge.money.caps import matching_payees
from edge.money.copies import withdraw_copy
from edge.money.corrections.correction import Correction, Rule, at_prices, correct, is_running, to_total
from edge.money.corrections.shared_correction import SharedDay
from edge.money.prices.tariffs import Payee, Tariff, upstream_name
from edge.money.shares import Breakdown, Share, Sharing, names_sent
from edge.money.storage.sent_names import read_sent_names
from edge.money.storage.usage_file import ROUNDING_USD, UsageFileError, writing
from edge.money.transaction import receive


def reprice_day(args: argparse.Namespace, config: Path) -> int:
    """Run `reprice`: correct a model's cost on one day, and print what changed.

    Raises ConfigRejected or UsageFileError.
    """
    file = _usage_file(args, config)
    if args.upstream is not None and args.usd is None:
        raise UsageFileError("nothing was changed, because --upstream needs that upstream's total in --usd")
    tariffs = _configured_tariffs(config) if args.usd is None else {}
    store = _store_of(file, args, config)
    sharing = None if store is None else _exchange(store, args.day[:7])
    replaced: set[Payee] = set()
    if args.usd is None:
        replaced = _with_another_model(_sent_names(file, sharing, args), tariffs)
        renamed = {payee for payee, tariff in tariffs.items() if tariff.may_be_renamed}
        rule = at_prices({payee: tariff.prices for payee, tariff in tariffs.items()}, renamed, replaced)
    else:
        rule = to_total(args.usd, *args.upstream or ())
    change = None
    if store is not None and sharing is not None:
        change = _correct_for_all(file, store, sharing, args, rule)
    where = "" if change is None else ", at all gateways together"
    if change is None:
        change = correct(file, args.day, args.model, rule)
    text = (
        f"{args.model} on {args.day}: {change.before_usd:z.4f} USD are now {change.after_usd:z.4f}{where}\n"
    )
    if change.kept_usd > ROUNDING_USD and args.usd is not None:
        text += f"{change.kept_usd:.4f} USD of these were kept, since other upstreams charged them\n"
    elif change.kept_usd > ROUNDING_USD:
        why = "the upstream's `model` has changed" if replaced else "tokens alone do not price them"
        text += f"{change.kept_usd:.4f} USD were kept, since {why}: use --usd\n"
    if change.unpriced_requests:
        text += f"Requests that remain unpriced: {change.unpriced_requests}\n"
    if change.elsewhere_usd:
        text += f"Another {change.elsewhere_usd:.4f} USD were kept, since 0.7.0 or earlier booked them "
        text += "at other gateways: repeat this there, or use --usd\n"
    return print_text(text + _grid_budget_note(change, config))


def _grid_budget_note(change: Correction, config: Path) -> str:
    """Return a line of output that warns that Grid's `budgetPolicy` still counts the old cost.

    Grid's own spend counters only grow, so a correction never reaches them. The result is empty if the total
    did not change, or if *config* shows that the gateway is not in a grid.
    """
    excess_usd = change.before_usd - change.after_usd
    if abs(excess_usd) <= ROUNDING_USD or not _may_be_in_grid(config):
        return ""
    error, remedy = ("much", "raise") if excess_usd > 0 else ("little", "lower")
    return (
        f"Not corrected: a grid's budgetPolicy, if you have one. It counts {abs(excess_usd):.4f} USD too "
        f"{error}, so {remedy} each tenant's capUsd by their part until the period ends\n"
    )


def _may_be_in_grid(config: Path) -> bool:
    try:
        chains = load_partial(config, os.environ).gateway.filter_chains
    except ConfigRejected:  # a usage file was named without its configuration
        return True
    return any(entry.options.get("overlay_file") for chain in chains for entry in chain.filters)


def _store_of(file: Path, args: argparse.Namespace, config: Path) -> StoreOptions | None:
    """Return the settings of the store that shares the usage file's spend, or None if there is none.

    A file given with `--usage-file` may belong to another service, so the configured store is used only if
    its key prefix matches the file's. Raises UsageFileError if no store matches although other gateways have
    spend for the model on that day.
    """
    if args.usage_file is None:
        return configured_store(config)
    with writing(file) as database:
        prefix = last_prefix(database)
        needs_store = involves_other_gateways(database, args.day, args.model)
    store = configured_store(config) if prefix is not None and config.exists() else None
    if store is not None and store.key_prefix == prefix:
        return store
    if needs_store:
        raise UsageFileError(
            f"nothing was changed, because {file} shares that day with other gateways: "
            "name a configuration with their store, with -c FILE"
        )
    return None


def _correct_for_all(
    file: Path, store: StoreOptions, sharing: Sharing, args: argparse.Namespace, rule: Rule
) -> Correction | None:
    """Reprice a model's day for all gateways that share *store*, and return the cost before and after.

    Return None if the spend of that month is not shared through the store. Raises UsageFileError if the store
    cannot be used.
    """
    month = args.day[:7]
    with writing(file) as database:
        receive(database, sharing, month)
        if not is_shared(database, sharing.prefix, month):
            return None
        day = SharedDay(database, sharing.prefix, args.day)
    if day.news:
        _exchange(store, month, day.news)
    has_running = is_running(sharing.reservations, args.day, args.model)
    change, shares = day.correct(
        args.model, rule, time.time(), is_total=args.usd is not None, is_running=has_running
    )
    _exchange(store, month, shares)
    with writing(file) as database:
        receive(database, Sharing(sharing.prefix, received=shares), month)
    return change


def _exchange(store: StoreOptions, month: str, news: Iterable[Share | Breakdown] = ()) -> Sharing:
    try:
        return exchange(store, month, news)
    except StoreUnusable as error:
        raise UsageFileError(
            f"{error}, and a correction is for all its gateways: repeat this once it works"
        ) from None


def mark_copy(args: argparse.Namespace, config: Path) -> int:
    """Run `mark-copy`: withdraw the spend that both a copied usage file and its original sent to the store.

    Only the usage file is changed here, and its running gateway then corrects the store. Raises
    UsageFileError if no spend counts twice.
    """
    file = _usage_file(args, config)
    with writing(file) as database:
        usd = withdraw_copy(database, args.day)
        if not usd:
            raise UsageFileError(
                f"nothing was changed, since {file} knows of no spend through {args.day} that counts twice: "
                "run this once, at the copy, after both gateways have reached the store"
            )
    return print_text(
        f"{usd:.4f} USD counted twice. This file's gateway corrects the store within 15 s of running.\n"
    )


def _usage_file(args: argparse.Namespace, config: Path) -> Path:
    file: Path = args.usage_file or configured_usage_file(config, os.environ)
    if not file.exists():
        raise UsageFileError(f"{file} does not exist")
    return file


def _sent_names(file: Path, sharing: Sharing | None, args: argparse.Namespace) -> dict[Payee, set[str]]:
    """Return the model's names at each upstream since that day, here and at the store's other gateways."""
    names = read_sent_names(file, args.day, args.model)
    for payee, elsewhere in names_sent(sharing.received if sharing else (), args.day).items():
        if payee.model == args.model:
            names.setdefault(payee, set()).update(elsewhere)
    return names


def _with_another_model(sent_names: dict[Payee, set[str]], tariffs: dict[Payee, Tariff]) -> set[Payee]:
    """Return the upstreams that have been sent another name than the one which is configured now."""
    replaced = set()
    for payee, names in sent_names.items():
        present = {tariffs[each].usual_name for each in matching_payees(payee, tariffs)} - {""}
        if len(names) > 1 or (present and names.isdisjoint(present)):
            replaced.add(payee)
    return replaced


def _configured_tariffs(config: Path) -> dict[Payee, Tariff]:
    loaded = load(config, os.environ)
    tariffs: dict[Payee, Tariff] = {}
    generated = read_topologies(loaded, {}).upstreams().values()
    clusters = {name: live.cluster for name, live in build_clusters(loaded, {}, 0, generated).live.items()}
    for chain in loaded.gateway.filter_chains:
        for entry in chain.filters:
            if entry.filter != "usage":
                continue
            try:
                options = Options.model_validate(entry.options, context=loaded.load_context)
                book = read_price_book(options, clusters, generated, read_renames(loaded, chain.name))
            except ValidationError, FilterConfigError:
                raise UsageFileError(f"{config} has invalid prices: check it with -t") from None
            tariffs |= {tariff.payee: tariff for tariff in (book.configured | book.declared).values()}
            for (cluster, model), tariff in book.at_vendors.items():
                tariffs[Payee(model, upstream_name(cluster, model))] = tariff
    return tariffs
