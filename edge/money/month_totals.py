"""Read the spend totals that a paid request's caps are checked against, for all gateways together.

Caps need only today and the whole month, so the month's other days are added up under the day key EARLIER.
The totals of upstreams come from the table `sums`, and a tenant's from its own rows.
"""

import json
from collections import defaultdict
from collections.abc import Iterable, Mapping
from contextlib import suppress
from typing import TYPE_CHECKING, Final

from edge.money.books import TENANT_AMOUNTS, upstream_costs
from edge.money.caps import (
    Costs,
    Reservation,
    Spend,
    matching_payees,
    present_accounts,
    settled,
    spend_by_scope,
)
from edge.money.prices.tariffs import UNPRICED, Payee, Payer, Scope
from edge.money.shares import PAID_THROUGH, for_all_gateways
from edge.money.storage.schema import CORRECTION, WHOLE_MONTH
from edge.money.storage.usage_file import ESTIMATED_BASES, ROUNDING_USD
from grid.contract.names import limited_name

if TYPE_CHECKING:
    import sqlite3

EARLIER: Final = ""

# Free models, whose names a client may invent, have only rows of `usage` with the amount 0.
_SUMS: Final = """
    SELECT source, name, detail, kind, owner, amount, (
        SELECT total(amount) FROM sums WHERE period = :today
        AND (source, name, detail, kind, owner) = (m.source, m.name, m.detail, m.kind, m.owner)
    )
    FROM sums AS m WHERE period = :month AND (amount != 0 OR source != 'usage')
"""
_LINK: Final = "INSERT OR IGNORE INTO sums VALUES (?, 'charges', ?, ?, 'tokens', ?, 0)"
_MEMBER: Final = "INSERT OR IGNORE INTO sums VALUES (?, 'members', ?, ?, '', ?, 0)"
_RENAME: Final = "INSERT OR IGNORE INTO sums VALUES (?, 'renames', ?, ?, '', '', 0)"
_DAYS: Final = tuple(f"-{day:02}" for day in range(1, 32))
# Naming each day lets SQLite find a tenant's rows by the primary key.
_TENANTS_DAYS: Final = f"day IN ({', '.join('?' * len(_DAYS))}) AND tenant = ? GROUP BY day"
_SPELLINGS: Final = """
    SELECT ?1 UNION SELECT tenant FROM usage WHERE lower(tenant) = ?1 AND tenant != lower(tenant)
    UNION SELECT name FROM shares WHERE lower(name) = ?1 AND name != lower(name)
"""
_TENANTS_SHARES: Final = f"""
    SELECT day = ?, writer GLOB '{CORRECTION}*', total(amount) FROM shares
    WHERE prefix = ? AND month = ? AND kind = 'tenant' AND name = ? AND detail = ? GROUP BY 1, 2
"""  # noqa: S608 - only a constant is inserted


class MonthTotals:
    """This month's spend totals, read within the caller's transaction. The constructor and `of_tenant` block.

    Attributes:
        own: The USD that this usage file has booked for each upstream, with estimates for running requests.
        estimated: The part of `own` that is estimated, because no API reported it.
        cost_reporters: The upstreams that have reported a cost above 0.
        own_accounts: The accounts through which this file has paid each upstream.
        shared_accounts: The accounts through which any gateway of the store has paid each upstream.
        unnamed_changes: A counter that rises when shared spend from a file of 0.6.0 or earlier arrives or
            changes.
    """

    def __init__(self, database: sqlite3.Connection, today: str, prefix: str | None) -> None:
        self._database = database
        self._today = today
        self._prefix = prefix
        self.estimated: Costs = defaultdict(float)
        self.cost_reporters: set[Payee] = set()
        self.own_accounts: dict[Payee, set[str]] = defaultdict(set)
        self.shared_accounts: dict[Payee, set[str]] = defaultdict(set)
        self.unnamed_changes = 0.0
        self._members: dict[Payee, set[str]] = defaultdict(set)
        self._new_names: dict[str, set[str]] = defaultdict(set)
        self._elsewhere: Costs = defaultdict(float)
        self._corrections: Costs = defaultdict(float)
        by_model: dict[tuple[str, str], float] = {}
        by_payee: Costs = {}
        rows = database.execute(_SUMS, {"today": today, "month": today[:7] + WHOLE_MONTH})
        for source, name, detail, kind, owner, month_amount, day_amount in rows:
            amounts = {today: day_amount}
            if month_amount != day_amount:
                amounts[EARLIER] = month_amount - day_amount
            for day, amount in amounts.items():
                if source == "usage":
                    by_model[day, name] = amount
                elif source == "spending":
                    by_payee[day, Payee(name, detail)] = amount
                elif source == "charges":
                    self._add_charges(day, Payee(name, detail), kind, owner, amount)
                elif source == "members":
                    self._members[Payee(name, detail)].add(owner)
                elif source == "renames":
                    self._new_names[name].add(detail)
                elif owner == prefix:
                    self._add_shares(day, source, kind, name, detail, amount)
        self.own = upstream_costs(by_payee, by_model)

    def remember_accounts(self, payees: Mapping[Payee, str]) -> None:
        """Record the upstreams' accounts, so that an account keeps its spend through renames and removals."""
        month = self._today[:7] + WHOLE_MONTH
        self._find_renames(payees, month)
        for payee, account in payees.items():
            if account and account not in self._members[payee]:
                self._members[payee].add(account)
                self._database.execute(_MEMBER, (month, *payee, account))
        for payee, past in self.own_accounts.items():
            for account in (present_accounts(payee, payees) | self._with_new_names(past)) - past:
                past.add(account)
                self._database.execute(_LINK, (month, *payee, account))

    def _find_renames(self, payees: Mapping[Payee, str], month: str) -> None:
        """Record each new account that has taken over an upstream from an account that now has none."""
        in_use = set(payees.values())
        new = in_use - {""}
        for names in self._members.values():
            new -= names
        if not new:
            return
        for known in (self._members, self.own_accounts, self.shared_accounts):
            for payee, past in known.items():
                for account in present_accounts(payee, payees) & new:
                    for old in past - in_use:
                        self._new_names[old].add(account)
                        self._database.execute(_RENAME, (month, old, account))

    def _with_new_names(self, accounts: set[str]) -> set[str]:
        """Return *accounts* and every name that they have since been given this month."""
        names = set(accounts)
        unvisited = list(accounts)
        while unvisited:
            later = self._new_names.get(unvisited.pop(), set()) - names
            names |= later
            unvisited.extend(later)
        return names

    def of_tenant(
        self, tenant: str, detail: str, local: list[Reservation], remote: list[Reservation]
    ) -> Costs:
        """Return a tenant's amounts at all gateways, for today and for the month's earlier days.

        *detail* selects USD, estimated USD or unpriced requests, as in `Item`. The estimates for running
        requests are left out: *local* has the reservations in this file, and *remote* those at other
        gateways.
        """
        month = self._today[:7]
        today = (self._today, Payer("tenant", tenant))
        earlier = (EARLIER, Payer("tenant", tenant))
        query = f"SELECT day, {TENANT_AMOUNTS[detail]} AND {_TENANTS_DAYS}"
        own: Costs = {today: 0.0, earlier: 0.0}
        elsewhere: Costs = defaultdict(float)
        corrections: Costs = defaultdict(float)
        execute = self._database.execute
        spellings = execute(_SPELLINGS, (limited_name(tenant),)) if "@" in tenant else [(tenant,)]
        for (name,) in spellings:
            for day, amount in execute(query, [*[month + day for day in _DAYS], name]):
                own[today if day == self._today else earlier] += amount
            rows = execute(_TENANTS_SHARES, (self._today, self._prefix, month, name, detail))
            for is_today, is_correction, amount in rows:
                amounts = corrections if is_correction else elsewhere
                amounts[today if is_today else earlier] += amount
        return for_all_gateways(self.ended(own, local), self.ended(elsewhere, remote), corrections)

    def ended(self, booked: Costs, running: Iterable[Reservation]) -> Costs:
        """Return the *booked* costs without the provisional charges of requests that are still *running*."""
        this_month = []
        for each in running:
            if each.day == self._today:
                this_month.append(each)
            elif each.day.startswith(self._today[:7]):
                this_month.append(each._replace(day=EARLIER))
        return settled(booked, this_month)

    def spend(
        self, payees: Mapping[Payee, str], local: list[Reservation], remote: list[Reservation]
    ) -> dict[Scope, Spend]:
        """Return today's and this month's cost of ended requests at all gateways, by upstream and account.

        *payees* maps each configured upstream to its account. *local* and *remote* are the reservations of
        running requests in this file and at other gateways. An account's spend is computed from that of its
        upstreams, so a newly configured account counts their earlier spend once, whichever usage files
        recorded it.
        """
        own = self.ended(self.own, local)
        if self._prefix is None:
            return spend_by_scope(own, payees, self.own_accounts, self._today)
        whole = for_all_gateways(own, self.ended(self._elsewhere, remote), self._corrections)
        accounts = {payee: self._with_new_names(names) for payee, names in self.shared_accounts.items()}
        for payee, names in self.own_accounts.items():
            accounts[payee] = names | accounts.get(payee, set())
        upstreams: Costs = {}
        strangers: Costs = {}
        for (day, scope), usd in whole.items():
            if isinstance(scope, Payee):
                upstreams[day, scope] = usd
                if not (scope in accounts or scope.billed_as == UNPRICED or matching_payees(scope, payees)):
                    strangers[day, scope] = usd
        spend = spend_by_scope(upstreams, payees, accounts, self._today)
        if strangers:
            stated = own | {key: usd for key, usd in whole.items() if isinstance(key[1], Payer)}
            self._add_strangers(spend, spend_by_scope(stated, payees, accounts, self._today), strangers)
        return spend

    def _add_strangers(self, spend: dict[Scope, Spend], stated: dict[Scope, Spend], strangers: Costs) -> None:
        """Add other gateways' spend at upstreams that are not configured here to each account's spend.

        A gateway of 0.7.0 shares an account's total, but does not say which upstreams it has. So the spend at
        unknown upstreams, *strangers*, is added to an account only up to the total *stated* for it.
        """
        day_usd = sum(usd for (day, _), usd in strangers.items() if day == self._today)
        month_usd = sum(strangers.values())
        for scope, theirs in stated.items():
            if isinstance(scope, Payer):
                ours = spend.get(scope, Spend())
                spend[scope] = Spend(
                    max(ours.day, min(theirs.day, ours.day + day_usd)),
                    max(ours.month, min(theirs.month, ours.month + month_usd)),
                )

    def _add_charges(self, day: str, payee: Payee, basis: str, account: str, usd: float) -> None:
        if account:
            self.own_accounts[payee].add(account)
        if usd <= ROUNDING_USD:
            return
        if basis in ESTIMATED_BASES:
            self.estimated[day, payee] += usd
        elif basis == "cost":
            self.cost_reporters.add(payee)

    def _add_shares(self, day: str, source: str, kind: str, name: str, detail: str, amount: float) -> None:
        costs = self._corrections if source == "corrections" else self._elsewhere
        if source == "unnamed":
            self.unnamed_changes += amount
        elif kind == "upstream":
            costs[day, Payee(name, detail)] += amount
        elif kind == "account":
            costs[day, Payer("account", name)] += amount
        elif kind == PAID_THROUGH and day == self._today:
            with suppress(ValueError, TypeError):  # a damaged share
                self.shared_accounts[Payee(*json.loads(detail))].add(name)
