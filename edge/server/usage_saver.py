"""Save the `usage` filters' in-memory journals to their usage files, and sync those with the store."""

import asyncio
import calendar
import logging
import os
import random
import socket
import time
from collections import defaultdict
from collections.abc import Callable
from contextlib import suppress
from hashlib import sha256
from pathlib import Path
from typing import TYPE_CHECKING

from edge.config.short_expansion import ExpandedDocument
from edge.filters.usage.filter import Usage
from edge.filters.usage.journal import Journal
from edge.money.caps import TRY_AGAIN
from edge.money.liveness_lock import LivenessLock
from edge.money.periods import month_before
from edge.money.storage.connection import UsageConnection
from edge.money.storage.usage_file import Amounts, UsageFileError, is_writable, read_totals
from edge.money.transaction import CommitResult, commit
from edge.money.usage_ledger import UsageLedger
from edge.server.budget_gauges import BudgetGauges
from edge.server.first_sync import FirstSync
from edge.server.runtime_config import RuntimeConfig
from edge.server.spend_report import SpendReporter
from edge.store.client import Store
from edge.store.settings import StorePlan
from edge.telemetry.metrics import EdgeMetrics

if TYPE_CHECKING:
    from edge.server.spend_sync import SpendSync

log = logging.getLogger("edge.usage")

_SAVE_INTERVAL_S = 1.0
# A request may wait for money that another process has reserved. Nothing signals the end of that process's
# request, so the saver polls at this interval.
_WAITING_INTERVAL_S = 0.1


class UsageLost(Exception):
    """The last save, at the stop, has failed. The totals have been logged."""


class UsageSaver:
    """The background task that writes recorded usage and spend to the usage files and the store.

    Each `usage` filter records into an in-memory journal. The journals of replaced configurations are still
    saved, since requests outlive a reload.
    """

    def __init__(self, wall: Callable[[], float], metrics: EdgeMetrics) -> None:
        self._wall = wall
        self._metrics = metrics
        self._journals: list[Journal] = []
        self._reporter = SpendReporter(self._journals, metrics)
        self._budget_gauges = BudgetGauges(wall, metrics)
        self._presences: dict[Journal, LivenessLock] = {}
        self._connections: dict[Journal, UsageConnection] = {}
        self._group = asyncio.TaskGroup()
        self._last_months: dict[Journal, asyncio.Task[None]] = {}
        self._store: tuple[Store, StorePlan] | None = None
        self._syncs: dict[Journal, SpendSync] = {}
        self._needing_store: set[Journal] = set()
        self._started: set[Journal] = set()
        self._first_syncs: dict[Journal, FirstSync] = {}
        self._failing: set[Path] = set()
        self._logged: set[str] = set()
        self._is_stopped = False
        self.has_lost_usage = False
        self._is_due = asyncio.Event()

    def follow(self, config: RuntimeConfig) -> None:
        """Start saving the journals of *config*'s `usage` filters, and adopt its prices and store."""
        for journal in self._journals:
            journal.tariffs = []
        self._log_news(config)
        self._budget_gauges.follow(config)
        self._store = config.store
        self._needing_store = set()
        for usage in config.filters(Usage):
            if usage.options.on_store_failure == "reject":
                self._needing_store.add(usage.journal)
            self._metrics.account.admit(
                [
                    *usage.options.accounts,
                    *(each.account for each in usage.book.declared.values() if each.account),
                ]
            )
            usage.journal.save_soon = self._is_due.set
            usage.journal.tariffs += usage.book.all_tariffs()
            if usage.journal not in self._journals:
                self._journals.append(usage.journal)

    def await_shared_spend(self) -> None:
        """At start-up, mark each new usage file that has a spending cap as awaiting the store's spend.

        The gateway is not ready until those files have been synced. This does nothing without a store, and
        does not itself wait.
        """
        for journal in self._journals:
            if self._store and journal.file is not None and any(each.has_cap for each in journal.tariffs):
                self._first_syncs[journal] = FirstSync(journal.file)

    @property
    def lacks_shared_spend(self) -> bool:
        awaited = [journal for journal, first in self._first_syncs.items() if first.is_awaited]
        return self._store is not None and any(journal.tariffs for journal in awaited)

    @property
    def has_never_served(self) -> bool:
        """Whether the gateway keeps usage files, and none exists yet."""
        files = [journal.file for journal in self._journals if journal.file is not None]
        return bool(files) and not any(map(os.path.lexists, files))

    def _log_news(self, config: RuntimeConfig) -> None:
        """Log the configuration's warnings, and the model prices that it takes from `genai-prices`.

        Lines that were already logged for the previous configuration are skipped.
        """
        warnings = [str(warning) for warning in config.loaded.warnings]
        prices = published_prices(config, self._wall())
        for warning in warnings:
            if warning not in self._logged:
                log.warning("doubtful setting", extra={"reason": warning})
        for line in prices:
            if line not in self._logged:
                log.info("using published prices", extra={"note": line})
        self._logged = {*warnings, *prices}

    async def run(self) -> None:
        """Save usage every second, and a last time after `stop`.

        A paid request that waits for money to be reserved under a spending cap triggers a save at once.
        """
        try:
            async with self._group:
                gauges = self._group.create_task(self._budget_gauges.run())
                await self._save_until_stopped()
                for task in (gauges, *self._last_months.values()):
                    task.cancel()
        finally:
            for connection in self._connections.values():
                connection.close()
            for liveness_lock in self._presences.values():
                liveness_lock.close()
            for sync in self._syncs.values():
                await sync.close()

    async def _save_until_stopped(self) -> None:
        while True:
            is_last = self._is_stopped
            self._is_due.clear()
            for journal in tuple(self._journals):
                is_behind = journal in self._syncs and self._syncs[journal].is_behind
                if journal.file is not None and (journal.needs_file or is_behind):
                    await self._save(journal, journal.file)
            if is_last:
                self._report_unsaved()
                return
            has_waiting = any(journal.has_waiting for journal in self._journals)
            with suppress(TimeoutError):
                async with asyncio.timeout(_WAITING_INTERVAL_S if has_waiting else _SAVE_INTERVAL_S):
                    await self._is_due.wait()

    def _report_unsaved(self) -> None:
        """Log the totals that the last save has failed to write, so that they can be booked by hand."""
        for journal in self._journals:
            if journal.file not in self._failing:
                continue
            totals: dict[tuple[str, str], Amounts] = defaultdict(Amounts)
            for row, amounts in journal.unsaved.items():
                totals[row.day, row.model].add(amounts)
            for (day, model), lost in totals.items():
                self.has_lost_usage = True
                fields = {
                    "file": str(journal.file),
                    "model": model,
                    "count": lost.requests,
                    "tokens_in": lost.input_tokens,
                    "tokens_out": lost.output_tokens,
                    "note": f"{day} lacks {lost.usd:.6f} USD: add them to that day's total with "
                    f"`praxis-edge reprice {day} {model} --usd TOTAL`",
                }
                log.error("usage was lost", extra=fields)

    def stop(self) -> None:
        self._is_stopped = True
        self._is_due.set()

    async def _save(self, journal: Journal, file: Path) -> None:
        if journal not in self._presences:
            self._presences[journal] = LivenessLock(file)
            self._connections[journal] = UsageConnection(file)
        batch = journal.take_batch(self._wall())
        sync = await self._sync_for(journal, file, batch.today[:7])
        sharing = None
        if sync is not None:
            sharing = await sync.before(batch, needs_store=journal in self._needing_store)
        statement = None
        try:
            statement = await asyncio.to_thread(
                commit,
                file,
                self._presences[journal],
                batch,
                sharing,
                is_first=journal not in self._started,
                connection=self._connections[journal],
            )
        except UsageFileError as error:
            journal.on_unsaved(batch)
            if file not in self._failing:
                self._failing.add(file)
                log.warning("usage is not being saved", extra={"file": str(file), "reason": str(error)})
        else:
            self._started.add(journal)
            if file in self._failing:
                self._failing.remove(file)
                log.info("usage is being saved again", extra={"file": str(file)})
            self._reporter.warn_of_lost_spend(journal, statement, has_store=sync is not None)
            journal.on_saved(statement)
            if journal in self._first_syncs and sync is not None and sync.is_up:
                self._first_syncs[journal].end()
        if sync is not None:
            sync.after(batch, statement)
            await self._publish(journal, sync, statement)

    async def _publish(self, journal: Journal, sync: SpendSync, statement: CommitResult | None) -> None:
        """Send the result of a usage file transaction to the store.

        If new requests wait for a reservation and this transaction told none to keep waiting, the next save
        is started instead, and sends both results together. That shortcut is not taken at shutdown.
        """
        must_retry = statement is not None and not TRY_AGAIN.isdisjoint(statement.verdicts.values())
        if journal.has_waiting and not must_retry and not self._is_stopped:
            self._is_due.set()
            return
        await sync.publish()
        if must_retry and sync.has_rival:
            # Processes that retry in step would keep seeing each other's claims.
            await asyncio.sleep(random.SystemRandom().uniform(0, _WAITING_INTERVAL_S))

    async def _sync_for(self, journal: Journal, file: Path, month: str) -> SpendSync | None:
        """Return the SpendSync that syncs the journal's *month* with the store; None without a store.

        If the month or the store's settings have changed, the old one is closed. Creating one also starts a
        task that syncs the previous month.
        """
        sync = self._syncs.get(journal)
        if sync is not None:
            if self._store and sync.plan.settings == self._store[1].settings and sync.month == month:
                return sync
            self._last_months.pop(journal).cancel()
            await self._syncs.pop(journal).close()
        if self._store is None:
            return None
        from edge.server.last_month_sync import share_past_month
        from edge.server.spend_sync import SpendSync  # imports redis-py, which is slow

        self._started.discard(journal)
        self._syncs[journal] = SpendSync(*self._store, month, self._presences[journal].id, _identity(file))
        last_month = share_past_month(file, self._store[1], month_before(month))
        self._last_months[journal] = self._group.create_task(last_month)
        return self._syncs[journal]


def _identity(file: Path) -> str:
    """Return the name under which the store counts a usage file: the same in all its processes on a machine.

    It is not kept in the file, because a copy is another file.
    """
    place: list[object] = [socket.gethostname(), os.path.realpath(file)]
    with suppress(OSError):  # containers may have one host name and path, and cloned machines one disk
        folder = file.parent.stat()
        place += folder.st_dev, folder.st_ino
        place.append(Path("/proc/sys/kernel/random/boot_id").read_text())
    return sha256(ascii(place).encode()).hexdigest()[:16]


def require_books(config: RuntimeConfig) -> None:
    """Raise UsageFileError if a gateway with prices cannot write its usage file. Blocks.

    This is only for the start. `-t` may run on another machine, and a reload may have to revoke a key.
    """
    is_short = isinstance(config.loaded.document, ExpandedDocument)
    option = "usage_file" if is_short else "file"
    where = "" if is_short else " in the usage filter (usage_file in the short form)"
    for usage in config.filters(Usage):
        file = usage.journal.file
        if file is not None and usage.needs_books() and not is_writable(file):
            raise UsageFileError(
                f"{file} cannot be written, so what is spent would be lost: make it and its directory "
                f"writable, or name another{where}, as in `{option}: /var/lib/praxis/usage.db`"
            )


def restore_usage(config: RuntimeConfig, ledger: UsageLedger) -> None:
    """Load the totals in the usage files into *ledger*, which `/usage` serves. Blocks."""
    files = {usage.journal.file for usage in config.filters(Usage) if usage.journal.file is not None}
    for file in files:
        try:
            totals = read_totals(file)
        except UsageFileError as error:
            log.warning("earlier usage cannot be read", extra={"file": str(file), "reason": str(error)})
            continue
        for account, amounts in totals.items():
            ledger.restore(account, amounts, calendar.timegm(time.strptime(account.day, "%Y-%m-%d")))


def published_prices(config: RuntimeConfig, wall: float) -> list[str]:
    """Return a line of text for each model and upstream that is priced by the `genai-prices` package.

    Each line gives the prices per million tokens at the Unix time *wall*.
    """
    lines = []
    for usage in config.filters(Usage):
        for tariff in usage.book.all_tariffs():
            listing = tariff.prices.listing
            if listing is not None:
                upstream = f"{tariff.payee.model} at {tariff.cluster or 'its external candidates'}"
                source = f"genai-prices for {listing.vendor}'s {listing.model}"
                lines.append(
                    f"{upstream}, from {source}, in USD per million tokens: {tariff.prices.describe(wall)}"
                )
    return list(dict.fromkeys(lines))
