"""`praxis-edge reprice` and `mark-copy`, which correct the books and need no running gateway."""

from __future__ import annotations

import argparse
import os
from pathlib import Path

from pydantic import ValidationError

from edge.cli.output import print_text
from edge.cli.reports import configured_usage_file
from edge.config.load import load
from edge.filters.context import FilterConfigError
from edge.filters.usage.options import Options, read_tariffs
from edge.money.copies import withdraw_copy
from edge.money.correction import reprice, set_total
from edge.money.price_list import PriceList
from edge.money.tariffs import Payee
from edge.money.usage_file import ROUNDING_USD, UsageFileError, writing


def reprice_day(args: argparse.Namespace, config: Path) -> int:
    """Raises ConfigRejected or UsageFileError."""
    file = _usage_file(args, config)
    if args.usd is None:
        change = reprice(file, args.day, args.model, _configured_prices(config))
    else:
        change = set_total(file, args.day, args.model, args.usd)
    text = f"{args.model} on {args.day}: {change.before_usd:.4f} USD are now {change.after_usd:.4f}\n"
    if change.kept_usd > ROUNDING_USD:
        text += f"{change.kept_usd:.4f} USD were kept, since tokens alone do not price them: use --usd\n"
    if change.unpriced_requests:
        text += f"Requests that remain unpriced: {change.unpriced_requests}\n"
    return print_text(text)


def mark_copy(args: argparse.Namespace, config: Path) -> int:
    """Withdraw what another usage file has brought to the store too. Raises UsageFileError."""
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


def _configured_prices(config: Path) -> dict[Payee, PriceList]:
    loaded = load(config, os.environ)
    prices: dict[Payee, PriceList] = {}
    for chain in loaded.gateway.filter_chains:
        for entry in chain.filters:
            if entry.filter != "usage":
                continue
            try:
                options = Options.model_validate(entry.options, context=loaded.load_context)
                tariffs = read_tariffs(options)
            except (ValidationError, FilterConfigError):
                raise UsageFileError(f"{config} has invalid prices: check it with -t") from None
            prices |= {tariff.payee: tariff.prices for tariff in tariffs.values()}
    return prices
