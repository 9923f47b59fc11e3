"""The transaction that adds a process's usage to the file, and checks and reserves for its paid requests.

A gateway's processes share caps through the usage file. So booking, reading the spend and reserving happen
under one write lock, and two processes can never be granted the same money. With a store, the other
gateways' spend and reservations count too: see `edge.money.shares`.
"""

from __future__ import annotations

import os
from collections import Counter
from dataclasses import dataclass, field, replace
from pathlib import Path
from typing import TYPE_CHECKING, Final

from edge.money import reservations
from edge.money.caps import (
    Admission,
    Claim,
    Costs,
    Reservation,
    Spend,
    decide,
    paying_accounts,
    settled,
    spend_by_scope,
)
from edge.money.charges import Entries, book, create_tables
from edge.money.copies import EarlierSpend, check_earlier_spend
from edge.money.liveness_lock import LivenessLock
from edge.money.runs import start_run
from edge.money.shares import (
    ESTIMATED,
    UNPRICED_REQUESTS,
    Item,
    Share,
    ShareTable,
    Sharing,
    gains_from,
    item_of,
)
from edge.money.tariffs import ANY_EXTERNAL, Payee, Payer, Scope
from edge.money.usage_file import ESTIMATED_BASES, ROUNDING_USD, UsageFileError, spent_by_model, writing

if TYPE_CHECKING:
    import sqlite3

_SPENT: Final = "SELECT day, model, billed_as, usd FROM spending WHERE day >= ? AND usd > 0"
_ESTIMATED: Final = f"""
    SELECT day, model, billed_as, sum(usd) FROM charges WHERE day >= ? AND basis IN {ESTIMATED_BASES}
    GROUP BY day, model, billed_as
"""  # noqa: S608 - only a constant is inserted
_COST_REPORTERS: Final = """
    SELECT DISTINCT model, billed_as FROM charges WHERE day >= ? AND basis = 'cost' AND usd > 0
"""
_TENANTS: Final = "SELECT DISTINCT tenant FROM usage WHERE day >= ?"
_ACCOUNTS: Final = "SELECT DISTINCT model, billed_as, account FROM charges WHERE day >= ? AND account != ''"
# Naming each day lets SQLite find a tenant's rows by the primary key.
_TENANTS_MONTH: Final = f"WHERE day IN ({', '.join('?' * 31)}) AND tenant = ?"
_TENANT_SPENT: Final = f"SELECT day, sum(usd) FROM usage {_TENANTS_MONTH} GROUP BY day"  # noqa: S608
_TENANT_UNPRICED: Final = f"SELECT day, sum(requests) FROM unpriced {_TENANTS_MONTH} GROUP BY day"  # noqa: S608
_TENANT_ESTIMATED: Final = f"""
    SELECT day, sum(usd) FROM charges {_TENANTS_MONTH} AND basis IN {ESTIMATED_BASES} GROUP BY day
"""  # noqa: S608 - only a constant is inserted


@dataclass(frozen=True, slots=True)
class Batch:
    """The input of one transaction: all that a process has to write and to ask.

    Attributes:
        today: The date in UTC.
        entries: The usage since its last transaction.
        running: The reservations of its running requests.
        claims: Its requests that wait to leave, oldest first.
        payees: The configured upstreams, with the name of each one's account.
        tenants: Those who have asked what they have spent.
    """

    today: str
    entries: Entries
    running: list[Reservation]
    claims: list[Claim]
    payees: dict[Payee, str]
    tenants: frozenset[str] = frozenset()

    @property
    def tenants_to_read(self) -> frozenset[str]:
        """Those who have asked for their spend, or have a claim."""
        return self.tenants.union(claim.usage_key.tenant for claim in self.claims)


@dataclass(frozen=True, slots=True)
class CommitResult:
    """The state of the books after a transaction, for all processes together.

    Attributes:
        today: The date of the batch.
        month: What this month's ended requests cost, by day and upstream.
        spend: The spend of each upstream and account, and of the batch's tenants.
        estimated: The part of `spend` that no API reported.
        verdicts: The decision on each claim.
        is_new_file: The transaction had to create the usage file.
        unpriced: This month's unpriced requests by tenant and day, for the tenants who asked.
        cost_reporters: The upstreams that have reported a cost above 0 this month.
        running: The reservations of this process's running requests, including those just admitted.
        shares: What the store has to be told.
        earlier: The shares from files of earlier releases; None unless the whole books were checked.
    """

    today: str = ""
    month: dict[tuple[str, Payee], float] = field(default_factory=dict)
    spend: dict[Scope, Spend] = field(default_factory=dict)
    estimated: dict[Scope, Spend] = field(default_factory=dict)
    verdicts: dict[Claim, Admission] = field(default_factory=dict)
    is_new_file: bool = False
    unpriced: dict[str, dict[str, int]] = field(default_factory=dict)
    cost_reporters: set[Payee] = field(default_factory=set)
    running: list[Reservation] = field(default_factory=list)
    shares: list[Share] = field(default_factory=list)
    earlier: EarlierSpend | None = None


def commit(
    file: Path,
    liveness_lock: LivenessLock,
    batch: Batch,
    sharing: Sharing | None = None,
    *,
    is_first: bool = False,
) -> CommitResult:
    """Write all of *batch* or none. Blocks; raises UsageFileError.

    *is_first* marks a process's first transaction, and its first with each store.
    """
    is_new_file = not os.path.lexists(file)
    try:
        with writing(file) as database:
            create_tables(database)
            if is_first or is_new_file:
                month = batch.today[:7]
                start_run(database, month, _read_books(database, batch))
                if sharing is not None:
                    ShareTable(database, sharing, month).adopt_runs()
            book(database, batch.entries)
            statement = _check_and_reserve(database, liveness_lock, batch, sharing)
            if sharing is not None and sharing.checks_all:
                earlier = check_earlier_spend(database, sharing.prefix, batch.today[:7])
                statement = replace(statement, earlier=earlier)
    except OSError as error:
        raise UsageFileError(f"a lock file beside {file} cannot be used: {error.strerror}") from None
    return replace(statement, is_new_file=is_new_file)


def _check_and_reserve(
    database: sqlite3.Connection, liveness_lock: LivenessLock, batch: Batch, sharing: Sharing | None
) -> CommitResult:
    """Decide on the batch's claims, and store this process's reservations."""
    today = batch.today
    by_process = reservations.read_live(database, liveness_lock)
    own_before = by_process.pop(liveness_lock.id, [])
    live = list(batch.running)
    for theirs in by_process.values():
        live += theirs

    accounts = _read_accounts(database, f"{today[:7]}-01") if any(batch.payees.values()) else {}
    statement = _read_statement(database, batch, live, accounts)
    table: ShareTable | None = None
    if sharing is not None:
        table = ShareTable(database, sharing, today[:7])
        table.merge()
        remote: list[Reservation] = []
        for process, theirs in sharing.reservations.items():
            if process not in by_process:
                remote += theirs
        _add_other_gateways(statement, batch, table.spent_elsewhere(batch.tenants_to_read), remote)
        live += remote
    verdicts, added = decide(batch.claims, statement.spend, live, batch.payees, today)
    if sharing is not None and sharing.refuses:
        verdicts = dict.fromkeys(batch.claims, Admission.UNSAVED)
        added = []

    ahead = Entries()
    for claim, verdict in verdicts.items():
        if verdict is Admission.ADMITTED:
            claim.charge_ahead(ahead, today, claim.first_charge)
    book(database, ahead)
    own = batch.running + added
    if own:
        liveness_lock.announce()
    if Counter(own) != Counter(own_before):  # so that waiting writes nothing to the disk
        reservations.store(database, liveness_lock.id, own)
    shares: list[Share] = []
    if sharing is not None and table is not None:
        if sharing.checks_all:
            gains = table.uncredited(_read_books(database, batch))
        else:
            gains = gains_from(today[:7], batch.entries, ahead)
            if _has_changed_account(batch.payees, accounts):
                gains |= table.uncredited_accounts(_read_upstream_books(database, batch))
        shares = table.credit(gains)
    running = [each for each in own if not each.since]
    return replace(statement, verdicts=verdicts, running=running, shares=shares)


def _has_changed_account(configured: dict[Payee, str], past_accounts: dict[Payee, set[str]]) -> bool:
    """Return whether an upstream was paid through another account than its present one.

    Each of its accounts then counts all of its spend, so a charge does not tell what they have gained.
    """
    return any(past_accounts.get(payee, {account}) != {account} for payee, account in configured.items())


def _add_other_gateways(
    statement: CommitResult, batch: Batch, elsewhere: dict[Item, float], running: list[Reservation]
) -> None:
    """Add to *statement* what the ended requests of other gateways have cost."""
    booked: Costs = {}
    estimated: Costs = {}
    for item, amount in elsewhere.items():
        if item.kind == "upstream" or (item.kind in ("tenant", "account") and not item.detail):
            booked[item.day, item.scope] = amount
        elif item.detail == ESTIMATED:
            estimated[item.day, item.scope] = amount
        elif item.detail == UNPRICED_REQUESTS and item.name in statement.unpriced:
            by_day = statement.unpriced[item.name]
            by_day[item.day] = by_day.get(item.day, 0) + round(amount)
    payees = dict.fromkeys(batch.payees, "")  # accounts have items of their own
    for totals, costs in ((statement.spend, booked), (statement.estimated, estimated)):
        for scope, theirs in spend_by_scope(settled(costs, running), payees, {}, batch.today).items():
            ours = totals.get(scope, Spend())
            totals[scope] = Spend(ours.day + theirs.day, ours.month + theirs.month)


def _read_upstream_books(database: sqlite3.Connection, batch: Batch) -> dict[Item, float]:
    """Read this month's items of all upstreams and their accounts."""
    days = _days_of(batch.today[:7])
    accounts = _read_accounts(database, days[0])
    books: dict[Item, float] = {}
    for (day, payee), usd in _read_costs(database, days[0]).items():
        if day in days and isinstance(payee, Payee):
            books[item_of(payee, day)] = usd
            for account in paying_accounts(payee, batch.payees, accounts):
                item = item_of(account, day)
                books[item] = books.get(item, 0.0) + usd
    return books


def _read_books(database: sqlite3.Connection, batch: Batch) -> dict[Item, float]:
    """Read this month's items of all upstreams, accounts and tenants."""
    days = _days_of(batch.today[:7])
    books = _read_upstream_books(database, batch)
    queries = {"": _TENANT_SPENT, ESTIMATED: _TENANT_ESTIMATED, UNPRICED_REQUESTS: _TENANT_UNPRICED}
    for (tenant,) in database.execute(_TENANTS, (days[0],)):
        for detail, query in queries.items():
            for day, amount in database.execute(query, (*days, tenant)):
                books[Item("tenant", tenant, detail, day)] = amount
    return books


def _days_of(month: str) -> list[str]:
    return [f"{month}-{day:02}" for day in range(1, 32)]


def _read_accounts(database: sqlite3.Connection, since: str) -> dict[Payee, set[str]]:
    """Return the accounts through which each payee was paid."""
    accounts: dict[Payee, set[str]] = {}
    for model, billed_as, account in database.execute(_ACCOUNTS, (since,)):
        accounts.setdefault(Payee(model, billed_as), set()).add(account)
    return accounts


def _read_statement(
    database: sqlite3.Connection, batch: Batch, live: list[Reservation], accounts: dict[Payee, set[str]]
) -> CommitResult:
    """Read this month's spend, without the estimates for the *live* reservations' requests."""
    month = batch.today[:7]
    booked: Costs = {}
    estimated: Costs = {}
    cost_reporters: set[Payee] = set()
    if batch.payees:
        since = f"{month}-01"
        booked = _read_costs(database, since)
        for day, model, billed_as, usd in database.execute(_ESTIMATED, (since,)):
            estimated[day, Payee(model, billed_as)] = max(0.0, usd)
        cost_reporters = {Payee(*row) for row in database.execute(_COST_REPORTERS, (since,))}
    days = _days_of(month)
    for tenant in batch.tenants_to_read:
        for query, costs in ((_TENANT_SPENT, booked), (_TENANT_ESTIMATED, estimated)):
            for day, usd in database.execute(query, (*days, tenant)):
                costs[day, Payer("tenant", tenant)] = max(0.0, usd)
    unpriced = {tenant: dict(database.execute(_TENANT_UNPRICED, (*days, tenant))) for tenant in batch.tenants}
    ended = settled(booked, live)
    return CommitResult(
        batch.today,
        {(day, scope): usd for (day, scope), usd in ended.items() if isinstance(scope, Payee)},
        spend_by_scope(ended, batch.payees, accounts, batch.today),
        spend_by_scope(settled(estimated, live), batch.payees, accounts, batch.today),
        unpriced=unpriced,
        cost_reporters=cost_reporters,
    )


def _read_costs(database: sqlite3.Connection, since: str) -> Costs:
    """Return what each payee got. A release before 0.5.0 recorded only the model."""
    costs: Costs = {}
    without_payee = spent_by_model(database, since)
    for day, model, billed_as, usd in database.execute(_SPENT, (since,)):
        costs[day, Payee(model, billed_as)] = usd
        without_payee[day, model] = without_payee.get((day, model), 0.0) - usd
    for (day, model), usd in without_payee.items():
        if usd > ROUNDING_USD:
            key = (day, Payee(model, ANY_EXTERNAL))
            costs[key] = costs.get(key, 0.0) + usd
    return costs
