"""`praxis-edge usage`, which changes no file and needs no running gateway."""

import argparse
import os
import sys
import time
from collections.abc import Iterable, Iterator
from contextlib import ExitStack
from pathlib import Path
from typing import TYPE_CHECKING

from edge.cli.output import print_pieces
from edge.cli.reports import Page, configured_usage_file, sum_totals, usage_report
from edge.cli.spend_store import StoreUnusable, configured_store, exchange, store_setting
from edge.money.bill import is_shared, known_months, last_prefix, read_bill
from edge.money.file_totals import daily_totals
from edge.money.periods import day_of, month_before
from edge.money.storage.connection import is_missing, reading, scratch_copy
from edge.money.storage.schema import has_table
from edge.money.storage.usage_file import LAST_DAY, UsageFileError, months_in, totals_in
from edge.money.transaction import receive
from grid.contract.names import limited_name

if TYPE_CHECKING:
    import sqlite3


def show_usage(args: argparse.Namespace, config: Path) -> int:
    """Print the usage report. For a single gateway with a store, add the bill of all gateways."""
    since = args.since
    until = args.until or LAST_DAY
    if until < since:
        raise UsageFileError(f"--until {until} is before --since {since}")
    if args.usage_file:
        files = _distinct(args.usage_file)
    else:
        files = [configured_usage_file(config, os.environ)]
        if is_missing(files[0]) and not args.json:
            sys.stderr.write(f"No usage has been saved in {files[0]} yet.\n")
    has_store = _has_had_store(files[0]) if args.usage_file else store_setting(config) is not None
    if len(files) == 1 and not has_store:
        with reading(files[0]) as database:
            pages: Iterable[Page] = (
                () if database is None else _pages(database, since, until, daily=args.daily)
            )
            return print_pieces(usage_report(pages, as_json=args.json, daily=args.daily))
    with ExitStack() as stack:
        # The report merges in the store's spend. That happens in scratch copies, because this command must
        # not change a usage file.
        copies = [stack.enter_context(scratch_copy(file)) for file in files]
        first = copies[0]
        prefixes = {each: last_prefix(each) for each in copies}
        is_current = False
        try:
            if not args.usage_file:
                prefixes[first] = _read_store(first, config, since, until)
                is_current = True
        except StoreUnusable as error:
            sys.stderr.write(f"praxis-edge: warning: other gateways' latest spend may be missing: {error}\n")
        months = (daily_totals(prefixes, *days) for days in months_in(copies, since, until))
        groups = ([month] for month in months) if args.daily else [months]
        pages = (sum_totals(group, daily=args.daily) for group in groups)
        prefix = prefixes[first]
        bill = None
        if prefix is not None and len(copies) == 1:
            bill = read_bill(first, prefix, since, until, daily=args.daily)
            bill.is_current = is_current
        return print_pieces(usage_report(pages, as_json=args.json, daily=args.daily, bill=bill))


def _pages(database: sqlite3.Connection, since: str, until: str, *, daily: bool) -> Iterator[Page]:
    """Yield the report's pages, outside any transaction.

    While one is open, a gateway cannot empty its log, and a pager may hold up the output for hours.
    """
    for days in months_in([database], since, until) if daily else [(since, until)]:
        database.execute("BEGIN")  # so that a page's queries see the same requests
        page = totals_in(database, *days, daily=daily)
        database.execute("COMMIT")
        has_other_spellings = any(name != limited_name(name) for name in {row.tenant for row in page})
        yield sum_totals([page], daily=daily) if has_other_spellings else page


def _has_had_store(file: Path) -> bool:
    with reading(file) as database:
        return database is not None and has_table(database, "shares") and last_prefix(database) is not None


def _read_store(scratch: sqlite3.Connection, config: Path, since: str, until: str) -> str | None:
    """Copy the shared store's spend into the *scratch* usage database, and return the store's key prefix.

    Between *since* and *until*, this fetches the last three months, and any other month that the usage file
    has shared. Returns None if *config* has no store.
    """
    store = configured_store(config)
    if store is None:
        return None
    this_month = day_of(time.time())[:7]
    months = {this_month, month_before(this_month), month_before(month_before(this_month))}
    months.update(
        each for each in known_months(scratch, since, until) if is_shared(scratch, store.key_prefix, each)
    )
    for month in months:
        if since[:7] <= month <= until:
            receive(scratch, exchange(store, month), month)
    return store.key_prefix


def _distinct(files: list[Path]) -> list[Path]:
    """Remove paths that refer to the same file, so that no file is counted twice.

    Raises UsageFileError if a file is missing.
    """
    distinct: list[Path] = []
    for file in files:
        if is_missing(file):
            raise UsageFileError(f"{file} does not exist")
        if not any(map(file.samefile, distinct)):
            distinct.append(file)
    return distinct
