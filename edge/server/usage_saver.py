"""Keep the usage files in step with the `usage` filters' journals."""

from __future__ import annotations

import asyncio
import calendar
import logging
import time
from collections.abc import Callable, Iterator
from contextlib import suppress
from pathlib import Path

from edge.filters.usage.filter import Usage
from edge.filters.usage.journal import Journal, first_of_month
from edge.server.runtime_config import RuntimeConfig
from edge.telemetry.usage_file import UsageFileError, add_usage, read_spent, read_totals
from edge.telemetry.usage_ledger import UsageLedger

log = logging.getLogger("edge.usage")

_SAVE_INTERVAL_S = 1.0


class UsageSaver:
    """Saves every journal that a configuration has used, since requests outlive a reload."""

    def __init__(self, wall: Callable[[], float]) -> None:
        self._wall = wall
        self._has_prices: dict[Journal, bool] = {}
        self._failing: set[Path] = set()
        self._is_stopped = False
        self._is_due = asyncio.Event()

    def follow(self, config: RuntimeConfig) -> None:
        for usage in _usage_filters(config):
            usage.journal.save_soon = self._is_due.set
            had_prices = self._has_prices.get(usage.journal, False)
            self._has_prices[usage.journal] = had_prices or bool(usage.options.paid)

    async def run(self) -> None:
        """Save regularly, at once when a paid request waits for it, and a last time after `stop`."""
        while True:
            is_last = self._is_stopped
            self._is_due.clear()
            for journal in tuple(self._has_prices):
                if journal.file is not None:
                    await self._save(journal, journal.file)
            if is_last:
                return
            with suppress(TimeoutError):
                async with asyncio.timeout(_SAVE_INTERVAL_S):
                    await self._is_due.wait()

    def stop(self) -> None:
        self._is_stopped = True
        self._is_due.set()

    async def _save(self, journal: Journal, file: Path) -> None:
        rows = journal.take_unsaved()
        waiting = journal.take_waiting()
        try:
            if rows:
                await asyncio.to_thread(add_usage, file, rows)
                rows = {}
                self._failing.discard(file)
            if self._has_prices[journal]:
                journal.take_spent(await asyncio.to_thread(read_spent, file, first_of_month(self._wall())))
        except UsageFileError as error:
            journal.put_back(rows)
            if file not in self._failing:
                self._failing.add(file)
                log.warning("usage is not being saved", extra={"file": str(file), "reason": str(error)})
        is_saved = not rows
        for go_on in waiting:
            go_on(is_saved)


def restore_usage(config: RuntimeConfig, ledger: UsageLedger) -> None:
    """Start `/usage` from the totals in the usage files. Blocks."""
    files = {usage.journal.file for usage in _usage_filters(config) if usage.journal.file is not None}
    for file in files:
        try:
            totals = read_totals(file)
        except UsageFileError as error:
            log.warning("earlier usage cannot be read", extra={"file": str(file), "reason": str(error)})
            continue
        for account, amounts in totals.items():
            ledger.restore(account, amounts, calendar.timegm(time.strptime(account.day, "%Y-%m-%d")))


def _usage_filters(config: RuntimeConfig) -> Iterator[Usage]:
    for chain in config.chains.values():
        for step in chain.steps:
            if isinstance(step.filter, Usage):
                yield step.filter
