"""Keep a network's spend ledger, and decide which tenants have used up their budgets.

    gateway reports ─► this site's slot ─► gossip ─► every site's slots ─► lower bound ─► overlay

A *source* is one gateway process, which reports a growing total. Its last report is its *baseline*, and only
what it adds to that is new spend. A *slot* is what one site has spent for one tenant in one period.

Peers echo a site's slots to it, so a site whose ledger is lost or old can take them back.
"""

from __future__ import annotations

import math
from collections import Counter
from collections.abc import Iterator, Mapping
from dataclasses import dataclass, field
from decimal import Decimal
from typing import Any, Final

from grid.contract.instants import write_instant
from grid.contract.overlay import is_identifier
from grid.contract.status import SpendReport
from grid.crd.network import BudgetPeriod, BudgetPolicy, GridNetwork, SpendLedger
from grid.crdt.gcounter import GCounter
from grid.crdt.snapshot import MAX_TENANTS
from grid.mesh.spend_codec import ALL_TIME, NO_SPEND, Amounts, SpendGossip, SpendKey
from grid.reconcile.decide.budgets.periods import LAG_S, Period, period_at
from grid.reconcile.decide.budgets.slots import MICRO_PER_CENT, SlotTable
from grid.reconcile.decide.budgets.sources import SourceTable
from grid.reconcile.observed_state import ObservedState

MICRO_PER_USD: Final = 1_000_000
_MAX_EXHAUSTED_BYTES: Final = 64_000


@dataclass(frozen=True, slots=True)
class NetworkSpend:
    """One network's spend after a reconcile.

    ledger: None if spend was never tracked.
    micro_usd: the lower bound by tenant, over all sites, in its current period if it has `periods`.
    exhausted: the tenants that gateways must refuse, as far as their names fit in an overlay.
    witnessed: the part of this site's slots that was spent under this leader.
    read: the sources that this leader has read.
    asks_until: how long a site with a new ledger asks its peers what it had spent. None: it is not asking.
        Infinite: it is asking, and has heard no peer yet. Otherwise the monotonic time at which it gives up.
    """

    ledger: SpendLedger | None = None
    micro_usd: Mapping[str, int] = field(default_factory=dict)
    gossip: SpendGossip = NO_SPEND
    exhausted: frozenset[str] = frozenset()
    periods: Mapping[str, Period] = field(default_factory=dict)
    witnessed: Amounts = field(default_factory=dict)
    read: frozenset[str] = frozenset()
    asks_until: float | None = None


@dataclass(frozen=True, slots=True)
class _Budgets:
    """The tenants whose spend is tracked, and the current period of those that have one."""

    tenants: set[str]
    period_kinds: Mapping[str, BudgetPeriod]
    periods: Mapping[str, Period]

    def capped_counter(self, tenant: str) -> SpendKey:
        """Return the counter that the tenant's cap applies to."""
        period = self.periods.get(tenant)
        return (period.name if period else ALL_TIME, tenant)

    def counters(self) -> set[SpendKey]:
        """Return the counters in use: each tenant's all-time total, and that of its current period."""
        all_time = {(ALL_TIME, tenant) for tenant in self.tenants}
        return all_time | {self.capped_counter(tenant) for tenant in self.tenants}


@dataclass(frozen=True, slots=True)
class _LocalSpend:
    """The result of reading this site's gateways. `witnessed` and `read` are as in NetworkSpend."""

    sources: SourceTable
    witnessed: Amounts
    read: frozenset[str]


def network_spend(
    network: GridNetwork, observed: ObservedState, previous: NetworkSpend | None, now: float
) -> NetworkSpend:
    """Add this site's new spend and its peers' gossip to the ledger, at monotonic *now*.

    Without *previous*, as in a new leader, the ledger comes from the status. If that is lost too, the site
    asks its peers what it had spent. It asks until one answers, or for a while after it first hears one.
    """
    previous = previous or NetworkSpend()
    ledger = previous.ledger
    if ledger is None and network.status is not None:
        ledger = network.status.spend_ledger
    policy = network.spec.budget_policy
    if policy is None or not policy.tracks_spend:
        return NetworkSpend(ledger)
    asks_until = previous.asks_until
    if ledger is None:
        ledger = SpendLedger()
        asks_until = math.inf

    unix_now = now + observed.clock_offset_s
    budgets = _tracked_budgets(policy, unix_now)
    table = SlotTable(observed.site, budgets.periods, budgets.counters())
    table.load(ledger.sites)
    sources = _load_sources(ledger, budgets, table, unix_now)

    local = _count_local_spend(network, observed, previous, budgets, table, sources)
    peers = _merge_peers(network, observed, table)
    answers = [gossip.held[observed.site] for gossip in peers.values() if observed.site in gossip.held]
    has_recovered_spend = _take_back(table, answers, local.witnessed, asks=asks_until is not None)
    if has_recovered_spend:
        _forget_unread_sources(local, _leader_since(observed))
    if asks_until is not None and peers:
        asks_until = _next_asks_until(asks_until, now, is_answered=bool(answers))
    table.drop_old_periods()
    return _result(policy, budgets, table, local, peers, asks_until)


def _tracked_budgets(policy: BudgetPolicy, unix_now: float) -> _Budgets:
    names = {budget.tenant_id for budget in policy.tenants if is_identifier(budget.tenant_id)}
    tenants = set(sorted(names)[:MAX_TENANTS])
    kinds = {}
    periods = {}
    for budget in policy.tenants:
        if budget.period and budget.tenant_id in tenants:
            kinds[budget.tenant_id] = budget.period
            periods[budget.tenant_id] = period_at(budget.period, unix_now)
    return _Budgets(tenants, kinds, periods)


def _load_sources(ledger: SpendLedger, budgets: _Budgets, table: SlotTable, unix_now: float) -> SourceTable:
    by_id = {each.source: each for each in ledger.sources}
    # A tenant that leaves the policy keeps its baselines, in case it comes back.
    with_spend = {tenant for _, tenant in table.slots[table.site]}
    counted = budgets.tenants | with_spend
    return SourceTable(by_id, ledger.forgotten_before, counted, budgets.period_kinds, unix_now)


def _leader_since(observed: ObservedState) -> int:
    """Return when this leader started, in Unix seconds."""
    return int(observed.started_at + observed.clock_offset_s)


def _count_local_spend(
    network: GridNetwork,
    observed: ObservedState,
    previous: NetworkSpend,
    budgets: _Budgets,
    table: SlotTable,
    sources: SourceTable,
) -> _LocalSpend:
    """Add what the gateways have spent since their last reports to this site's slots."""
    reports = list(_reports(network, observed))
    # Witnessed spend certainly happened under this leader, so it may be added to an earlier leader's total.
    # That is true of a gateway that started under this leader, and of growth since this leader last read one.
    # If the tenants have changed, earlier reads do not count: a report may include a new tenant's old spend.
    previous_tenants = previous.micro_usd.keys()
    has_same_tenants = previous_tenants == budgets.tenants
    read_before = previous.read if has_same_tenants else frozenset()
    leader_since = _leader_since(observed)
    started_under_leader = {report.source for report in reports if report.started_at >= leader_since}

    own_slots = table.slots[table.site]
    witnessed = Counter(previous.witnessed)
    added = sources.collect(reports)
    for source, amounts in added.items():
        is_spent_under_leader = source in read_before or source in started_under_leader
        for counter, amount in amounts.items():
            table.raise_to(table.site, counter, own_slots.get(counter, 0) + amount)
            witnessed[counter] += amount if is_spent_under_leader else 0
    still_known = read_before & sources.sources.keys()
    return _LocalSpend(sources, witnessed, frozenset(added) | still_known)


def _merge_peers(network: GridNetwork, observed: ObservedState, table: SlotTable) -> dict[str, SpendGossip]:
    """Raise other sites' slots to what they gossip, and return that gossip by site."""
    peers = {}
    for site, gossip, published_at in _gossiped(network, observed):
        table.merge(site, gossip, published_at + observed.clock_offset_s)
        peers[site] = gossip
    return peers


def _take_back(table: SlotTable, answers: list[Amounts], witnessed: Amounts, *, asks: bool) -> bool:
    """Recover what earlier leaders of this site spent from the peers' echoes. Return whether a slot rose.

    An echo is certainly from an earlier leader if we have gossiped nothing yet (*asks*), or if it exceeds our
    own slot. It then cannot include what we *witnessed* being spent, so the slot becomes the sum of the two.
    Any other echo may be our own gossip and is ignored, which keeps the slot a lower bound.
    """
    before = dict(table.slots[table.site])
    for answer in answers:
        for key, echo in table.in_use(answer):
            is_from_earlier_leader = asks or echo > before.get(key, 0)
            if is_from_earlier_leader:
                table.raise_to(table.site, key, echo + witnessed.get(key, 0))
    return table.slots[table.site] != before


def _forget_unread_sources(local: _LocalSpend, leader_since: int) -> None:
    """Forget the baselines of the gateways that this leader has not read yet.

    Spend that was recovered from peers may already include what those gateways spent. Without a baseline,
    their next report only sets a new one, so nothing counts twice.
    """
    sources = local.sources
    for source in sources.sources.keys() - local.read:
        sources.forget(source)
    sources.forgotten_before = max(sources.forgotten_before, leader_since)


def _next_asks_until(asks_until: float, now: float, *, is_answered: bool) -> float | None:
    """Return how long a new ledger goes on asking now that it hears a peer, or None if it stops."""
    if is_answered or now >= asks_until:
        return None
    return min(asks_until, now + LAG_S)


def _result(
    policy: BudgetPolicy,
    budgets: _Budgets,
    table: SlotTable,
    local: _LocalSpend,
    peers: Mapping[str, SpendGossip],
    asks_until: float | None,
) -> NetworkSpend:
    totals = {tenant: _total(table, budgets.capped_counter(tenant)) for tenant in budgets.tenants}
    own_slots = table.slots[table.site]
    is_asking = asks_until is not None
    # While it asks, a site gossips no spend, so whatever its peers hold is from earlier leaders.
    cents = {} if is_asking else _whole_cents(own_slots, budgets.tenants)
    return NetworkSpend(
        ledger=SpendLedger(
            sites=table.stored(),
            sources=tuple(local.sources.sources.values()),
            forgotten_before=local.sources.forgotten_before,
        ),
        micro_usd=totals,
        gossip=SpendGossip(cents, table.held(peers), is_asking, extended=True),
        exhausted=_exhausted_tenants(policy, totals),
        periods=budgets.periods,
        witnessed={counter: amount for counter, amount in local.witnessed.items() if counter in own_slots},
        read=local.read,
        asks_until=asks_until,
    )


def _total(table: SlotTable, counter: SpendKey) -> int:
    """Return a counter's sum over all sites."""
    by_site = {site: slots[counter] for site, slots in table.slots.items() if counter in slots}
    return GCounter(by_site).value


def _whole_cents(slots: Amounts, tenants: set[str]) -> Amounts:
    cents = {}
    for (period, tenant), micro_usd in slots.items():
        if tenant in tenants and micro_usd >= MICRO_PER_CENT:
            cents[period, tenant] = micro_usd // MICRO_PER_CENT
    return cents


def _exhausted_tenants(policy: BudgetPolicy, totals: Mapping[str, int]) -> frozenset[str]:
    if policy.mode != "enforce":
        return frozenset()
    at_cap = set()
    for budget in policy.tenants:
        is_tracked = budget.tenant_id in totals
        if is_tracked and totals[budget.tenant_id] >= _micro(budget.cap_usd):
            at_cap.add(budget.tenant_id)
    return frozenset(_fitting(at_cap))


def budget_statuses(network: GridNetwork, spend: NetworkSpend) -> Iterator[dict[str, Any]]:
    """Yield the entries of `budgetStatus`. A tracked cap of zero is used up from the start."""
    policy = network.spec.budget_policy
    for tenant in sorted(policy.tenants if policy else (), key=lambda tenant: tenant.tenant_id):
        usd = spend.micro_usd.get(tenant.tenant_id, 0) / MICRO_PER_USD
        is_tracked = tenant.tenant_id in spend.micro_usd
        ratio = round(usd / tenant.cap_usd, 6) if tenant.cap_usd >= 1 / MICRO_PER_USD else float(is_tracked)
        entry = {"tenantId": tenant.tenant_id, "capUsd": tenant.cap_usd, "spendUsd": usd, "spendRatio": ratio}
        period = spend.periods.get(tenant.tenant_id)
        yield {**entry, "resetsAt": write_instant(period.end)} if period else entry


def _micro(usd: float) -> Decimal:
    return Decimal(str(usd)) * MICRO_PER_USD


def _reports(network: GridNetwork, observed: ObservedState) -> Iterator[SpendReport]:
    for ref in network.spec.gateway_refs:
        status = observed.gateways.get((ref.namespace, ref.name))
        yield from (status.spend or ()) if status else ()


def _gossiped(network: GridNetwork, observed: ObservedState) -> Iterator[tuple[str, SpendGossip, float]]:
    """Yield (site, gossip, when published) for the network's GridSites.

    Any other site is ignored, because spend is never undone and a false report would stay for good.
    """
    name = network.metadata.name
    for site in (each.metadata.name for each in observed.sites_of(name)):
        if site != observed.site and (heard := observed.spend.get((name, site))):
            yield site, *heard


def _fitting(tenants: set[str]) -> Iterator[str]:
    """Yield the names that fit beside the largest overlay in a ConfigMap."""
    size = 0
    for tenant in sorted(tenants):
        size += len(f'"{tenant}", '.encode())
        if size <= _MAX_EXHAUSTED_BYTES:
            yield tenant
