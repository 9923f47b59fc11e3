"""The transaction that adds a process's usage to the file, and checks and reserves for its paid requests.

A gateway's processes share caps through the usage file. So booking, reading the spend and reserving happen
under one write lock, and two processes can never be granted the same money. With a store, the other
gateways' spend and reservations count too: see `edge.money.shares`.
"""

import os
import secrets
from collections import Counter
from dataclasses import field, replace
from pathlib import Path
from typing import TYPE_CHECKING

from edge.money import breakdowns, reservations
from edge.money.books import read_books, read_upstream_books
from edge.money.caps import Admission, Claim, Costs, Outage, Reservation, Spend, decide, spend_by_scope
from edge.money.copies import EarlierSpend, check_earlier_spend
from edge.money.corrections.earlier_charges import break_down_month
from edge.money.liveness_lock import LivenessLock
from edge.money.month_totals import MonthTotals
from edge.money.outage import OutageTable
from edge.money.prices.tariffs import Payee, Scope
from edge.money.runs import start_run
from edge.money.shares import (
    ESTIMATED,
    NO_STORE,
    UNPRICED_REQUESTS,
    Breakdown,
    Item,
    Share,
    ShareTable,
    Sharing,
    gains_from,
    paid_through,
    sent_as,
)
from edge.money.storage.charges import Entries, book
from edge.money.storage.connection import UsageConnection
from edge.money.storage.paces import Paces, save_paces
from edge.money.storage.sent_names import read_charged_names, save_sent_names
from edge.money.storage.usage_file import DRIFT_USD, UsageFileError, writing
from praxis_frozen import Frozen

if TYPE_CHECKING:
    import sqlite3


class Batch(Frozen):
    """The input of one transaction: a process's new usage, reservations and spend queries.

    Attributes:
        today: The date in UTC.
        entries: The process's usage since its last transaction.
        running: The reservations of the process's running paid requests.
        claims: The process's paid requests that wait for a reservation, oldest first.
        payees: The configured upstreams, with the name of each one's account.
        tenants: The tenants who have asked what they have spent.
        paces: The paces of the upstreams that have shown a new one.
        sent_names: The upstreams' names for their models that have not been saved today.
    """

    today: str
    entries: Entries
    running: list[Reservation]
    claims: list[Claim]
    payees: dict[Payee, str]
    tenants: frozenset[str] = frozenset()
    paces: Paces = field(default_factory=dict)
    sent_names: frozenset[tuple[Payee, str]] = frozenset()

    @property
    def tenants_to_read(self) -> frozenset[str]:
        """The tenants who have asked for their spend, or have a paid request waiting for a reservation."""
        return self.tenants.union(claim.usage_key.tenant for claim in self.claims)


class CommitResult(Frozen):
    """The result of a usage file transaction: the spend of all processes, and the decisions on claims.

    Attributes:
        today: The date of the batch.
        month: What this month's ended requests cost in this file, by upstream, today and earlier.
        spend: The spend of each upstream and account, and of the batch's tenants.
        estimated: The part of `spend` that no API reported.
        verdicts: The decision on each claim.
        is_new_file: True if the transaction found no usage file, or one without tables.
        unpriced: This month's unpriced requests today and earlier, for the tenants who asked.
        cost_reporters: The upstreams that have reported a cost above 0 this month.
        held: This process's reservations, for running requests and for places in a queue.
        shares: The daily spend totals (shares) and per-key details (breakdowns) to send to the store.
        earlier: The shared spend from usage files of 0.6.0 or earlier; None unless it has changed.
        unnamed_changes: A counter that rises when such spend arrives or changes.
    """

    today: str = ""
    month: dict[tuple[str, Payee], float] = field(default_factory=dict)
    spend: dict[Scope, Spend] = field(default_factory=dict)
    estimated: dict[Scope, Spend] = field(default_factory=dict)
    verdicts: dict[Claim, Admission] = field(default_factory=dict)
    is_new_file: bool = False
    unpriced: dict[str, dict[str, int]] = field(default_factory=dict)
    cost_reporters: set[Payee] = field(default_factory=set)
    held: list[Reservation] = field(default_factory=list)
    shares: list[Share | Breakdown] = field(default_factory=list)
    earlier: EarlierSpend | None = None
    unnamed_changes: float = 0.0


def commit(
    file: Path,
    liveness_lock: LivenessLock,
    batch: Batch,
    sharing: Sharing | None = None,
    *,
    is_first: bool = False,
    connection: UsageConnection | None = None,
) -> CommitResult:
    """Write a process's new usage to the usage file, and decide which waiting paid requests may be sent.

    Both happen in one transaction. *is_first* marks a process's first transaction, and its first with each
    store. Blocks, and raises UsageFileError.
    """
    is_new_file = not os.path.lexists(file)
    month = batch.today[:7]
    try:
        with writing(file) if connection is None else connection.transaction() as database:
            is_new_file |= connection is not None and connection.found_no_books
            outage = None if sharing is None else OutageTable(database, sharing, batch.today)
            if is_first or is_new_file:
                start_run(database, month, read_books(database, month, batch.payees))
                if sharing is not None:
                    ShareTable(database, sharing, month).adopt_runs()
                    break_down_month(database, month)
            book(database, batch.entries)
            save_paces(database, batch.paces)
            save_sent_names(database, batch.today, batch.sent_names)
            if sharing is not None:
                receive(database, sharing, month)
            totals = MonthTotals(database, batch.today, None if sharing is None else sharing.prefix)
            totals.remember_accounts(batch.payees)
            statement, ahead = _check_and_reserve(database, liveness_lock, batch, totals, sharing, outage)
            writer = secrets.token_hex(8) if connection is None else connection.name
            recorded = breakdowns.record(database, writer, batch.entries, ahead)
            if sharing is not None:
                statement.shares.extend(each for each in recorded if each.item.day.startswith(month))
                statement.shares.extend(_credit(database, sharing, batch, ahead, totals))
                if totals.unnamed_changes != sharing.unnamed_changes:
                    earlier = check_earlier_spend(database, sharing.prefix, month)
                    statement = replace(statement, earlier=earlier)
    except OSError as error:
        raise UsageFileError(f"a lock file beside {file} cannot be used: {error.strerror}") from None
    return replace(statement, is_new_file=True) if is_new_file else statement


def commit_past_month(connection: UsageConnection, month: str, sharing: Sharing) -> list[Share | Breakdown]:
    """Sync an ended month in the usage file, and return the spend records to send to the store.

    In one transaction, this saves the records received from the store, and turns the file's unshared spend
    into new shares. A month can change after its end, as when a request runs across midnight. A file that had
    not joined the store in that month adds nothing, since its copies would add the same spend.
    """
    news: list[Share | Breakdown] = []
    with connection.transaction() as database:
        receive(database, sharing, month)
        table = ShareTable(database, sharing, month)
        if _has_uncredited_upstreams(database, table, month, {}) and table.has_own_books():
            gains = table.uncredited(read_books(database, month, {}))
            news.extend(table.credit({item: gains[item] for item in gains if item.kind != "account"}))
            for day in {each.item.day for each in news}:
                news.extend(breakdowns.read(database, NO_STORE, day, day))
        if sharing.sends_all:
            read = breakdowns.read_all if table.has_own_books() else breakdowns.read
            news.extend([*table.read(), *read(database, sharing.prefix, month, f"{month}-31")])
    return news


def receive(database: sqlite3.Connection, sharing: Sharing, month: str) -> None:
    """Save other gateways' spend records, which have arrived from the store, in the usage file."""
    ShareTable(database, sharing, month).merge(sharing.received)
    breakdowns.merge(database, sharing.prefix, sharing.received)


def _check_and_reserve(
    database: sqlite3.Connection,
    liveness_lock: LivenessLock,
    batch: Batch,
    totals: MonthTotals,
    sharing: Sharing | None,
    outage: OutageTable | None,
) -> tuple[CommitResult, Entries]:
    """Decide which of the batch's paid requests may be sent, and save this process's reservations.

    An estimated cost is booked for each admitted request. Returns the result and those estimates.
    """
    by_process = reservations.read_live(database, liveness_lock)
    own_before = by_process.pop(liveness_lock.id, [])
    local = list(batch.running)
    for theirs in by_process.values():
        local += theirs
    remote: list[Reservation] = []
    cut_off: list[Reservation] = []
    if sharing is not None:
        remote = _at_other_gateways(sharing.reservations, by_process)
        cut_off = _at_other_gateways(sharing.cut_off, by_process)

    statement = _read_statement(totals, batch, local, remote)
    if outage is not None:
        outage.set_aside(cut_off)
        outage.add(batch.entries)
    share = outage.read(local) if outage is not None and batch.claims else None
    if sharing is not None and sharing.refuses:
        share = Outage(0, {}, {})
    verdicts, added = decide(batch.claims, statement.spend, local + remote, batch.payees, batch.today, share)

    ahead = Entries()
    for claim, verdict in verdicts.items():
        if verdict is Admission.ADMITTED:
            claim.charge_ahead(ahead, batch.today, claim.first_charge)
    book(database, ahead)
    if outage is not None:
        outage.add(ahead)
    own = batch.running + added
    if own:
        liveness_lock.announce()
    # A request that waits for a cap causes one transaction after another. Unchanged reservations are not
    # written again, so that waiting causes no disk writes.
    if Counter(own) != Counter(own_before):
        reservations.store(database, liveness_lock.id, own)
    statement.verdicts.update(verdicts)
    statement.held.extend(own)
    return statement, ahead


def _at_other_gateways(
    in_store: dict[int, list[Reservation]], in_file: dict[int, list[Reservation]]
) -> list[Reservation]:
    """Return the store's reservations, without those of the processes that use this usage file."""
    found: list[Reservation] = []
    for process, theirs in in_store.items():
        if process not in in_file:
            found += theirs
    return found


def _read_statement(
    totals: MonthTotals, batch: Batch, local: list[Reservation], remote: list[Reservation]
) -> CommitResult:
    """Read this month's spend, without the estimates for the requests that run here or at other gateways."""

    def of_tenants(tenants: frozenset[str], detail: str) -> dict[Scope, Spend]:
        costs: Costs = {}
        for tenant in tenants:
            costs |= totals.of_tenant(tenant, detail, local, remote)
        return spend_by_scope(costs, {}, {}, batch.today)

    unpriced = {}
    for tenant in batch.tenants:
        by_day = totals.of_tenant(tenant, UNPRICED_REQUESTS, [], [])
        unpriced[tenant] = {day: round(count) for (day, _), count in by_day.items()}
    ended = totals.ended(totals.own, local)
    estimated = spend_by_scope(totals.ended(totals.estimated, local), batch.payees, {}, batch.today)
    return CommitResult(
        batch.today,
        {(day, scope): usd for (day, scope), usd in ended.items() if isinstance(scope, Payee)},
        totals.spend(batch.payees, local, remote) | of_tenants(batch.tenants_to_read, ""),
        estimated | of_tenants(batch.tenants, ESTIMATED),
        unpriced=unpriced,
        cost_reporters=totals.cost_reporters,
        unnamed_changes=totals.unnamed_changes,
    )


def _credit(
    database: sqlite3.Connection, sharing: Sharing, batch: Batch, ahead: Entries, totals: MonthTotals
) -> list[Share | Breakdown]:
    """Add newly booked spend to this process's shares, and return the records to send to the store."""
    month = batch.today[:7]
    table = ShareTable(database, sharing, month)
    gains = gains_from(month, batch.entries, ahead)
    checks_all = sharing.checks_all
    if sharing.checks_upstreams and not checks_all:
        checks_all = _has_uncredited_upstreams(database, table, month, gains)
        # Stored shares that do not name their account's upstreams count up to the account's shared total. So
        # that total must follow when an upstream joins an account or changes it.
        gains |= table.uncredited_of_kind("account", read_upstream_books(database, month, batch.payees))
    if checks_all:
        gains = table.uncredited(read_books(database, month, batch.payees))
    changed = table.credit(gains)
    links = []
    for payee, accounts in totals.own_accounts.items():
        for account in accounts.difference(totals.shared_accounts.get(payee, ())):
            links.append(paid_through(account, payee, month))
    has_new_upstream = any(
        each.item.kind == "upstream" and each.item not in sharing.credited for each in changed
    )
    if has_new_upstream or batch.sent_names or sharing.sends_all:
        since = month if sharing.sends_all else batch.today
        links += [sent_as(*each) for each in read_charged_names(database, since, batch.today)]
    table.merge(links)
    if sharing.sends_all:
        return [*table.read(), *breakdowns.read_all(database, sharing.prefix, month, f"{month}-31")]
    if checks_all:  # another program has booked something
        return [*changed, *links, *breakdowns.read(database, NO_STORE, month, f"{month}-31")]
    return [*changed, *links]


def _has_uncredited_upstreams(
    database: sqlite3.Connection, table: ShareTable, month: str, gains: dict[Item, float]
) -> bool:
    """Return whether the file's upstream totals differ from its shared ones by other than *gains*.

    *gains* is the spend that the current transaction has booked, and has yet to record as shares.
    """
    found = table.uncredited_of_kind("upstream", read_upstream_books(database, month, {}))
    return any(abs(usd - gains.get(item, 0.0)) > DRIFT_USD for item, usd in found.items())
