"""Keep a network's spend ledger, and decide which tenants have used up their budgets.

    gateway reports ─► this site's slot ─► gossip ─► every site's slots ─► lower bound ─► overlay

A *source* is one gateway process, which reports a growing total. Its last report is its *baseline*, and only
what it adds to that is new spend. A *slot* is what one site has spent for one tenant in one period.

A site whose ledger is lost or old takes its spend back from its peers; see `budgets.recovery`.
"""

import math
from collections.abc import Iterator, Mapping
from dataclasses import field
from decimal import Decimal
from typing import Any, Final

from grid.contract.instants import write_instant
from grid.contract.overlay import is_identifier
from grid.contract.status import SpendReport
from grid.crd.network import GridNetwork
from grid.crd.network_policies import BudgetPeriod, BudgetPolicy
from grid.crd.spend import SpendLedger, SpendRecovery
from grid.crdt.gcounter import LIMIT, GCounter
from grid.crdt.snapshot import MAX_TENANTS
from grid.mesh.model import Membership
from grid.mesh.spend_codec import ALL_TIME, NO_SPEND, Amounts, SpendGossip, SpendKey, Stamp
from grid.reconcile.decide.budgets.history import SpendHistory
from grid.reconcile.decide.budgets.periods import LAG_S, Period, period_at
from grid.reconcile.decide.budgets.receipts import ReceiptTable
from grid.reconcile.decide.budgets.recovery import take_back, usable_answers
from grid.reconcile.decide.budgets.slots import MICRO_PER_CENT, SlotTable
from grid.reconcile.decide.budgets.sources import SourceTable
from grid.reconcile.observed_state import ObservedState
from praxis_frozen import Frozen

MICRO_PER_USD: Final = 1_000_000
_MAX_EXHAUSTED_BYTES: Final = 64_000


class NetworkSpend(Frozen):
    """One network's tenant spend after a reconcile.

    Attributes:
        ledger: The record to store in the GridNetwork's status, or None if spend was never tracked.
        micro_usd: A lower bound of each tenant's spend over all sites, in millionths of a dollar. It covers
            the tenant's current period in `periods`, or all time if it has none.
        exhausted: The tenants that gateways must refuse, as far as their names fit in an overlay.
        recovering_until: The monotonic time until which a site with a new ledger asks its peers what it had
            spent. It is infinite until a peer is heard, and None if the site is not recovering.
        recovered_micro_usd: The part of this site's own spend that peers sent back in this reconcile.
    """

    ledger: SpendLedger | None = None
    micro_usd: Mapping[str, int] = field(default_factory=dict)
    gossip: SpendGossip = NO_SPEND
    exhausted: frozenset[str] = frozenset()
    periods: Mapping[str, Period] = field(default_factory=dict)
    recovering_until: float | None = None
    recovered_micro_usd: int = 0

    def resets(self) -> dict[str, int]:
        """Return when each exhausted tenant's budget period ends, for as many as fit in an overlay."""
        size = sum(len(f'"{tenant}", '.encode()) for tenant in self.exhausted)
        resets = {}
        for tenant in sorted(self.exhausted.intersection(self.periods)):
            end = self.periods[tenant].end
            size += len(f'"{tenant}": {end}, '.encode())
            if size <= _MAX_EXHAUSTED_BYTES:
                resets[tenant] = end
        return resets


class _Budgets(Frozen):
    """The tenants whose spend is tracked, and the current period of those that have one."""

    tenants: set[str]
    period_kinds: Mapping[str, BudgetPeriod]
    periods: Mapping[str, Period]

    def capped_counter(self, tenant: str) -> SpendKey:
        """Return the (period, tenant) key of the spend total that the tenant's cap applies to."""
        period = self.periods.get(tenant)
        return (period.name if period else ALL_TIME, tenant)

    def counters(self) -> set[SpendKey]:
        """Return the (period, tenant) keys of the tracked spend totals.

        Each tenant has an all-time total, and one for its current budget period if it has periods.
        """
        all_time = {(ALL_TIME, tenant) for tenant in self.tenants}
        return all_time | {self.capped_counter(tenant) for tenant in self.tenants}


class _OpenLedger(Frozen):
    """The mutable form of a network's spend ledger, which one reconcile updates and then stores."""

    table: SlotTable
    sources: SourceTable
    history: SpendHistory
    receipts: ReceiptTable


def network_spend(
    network: GridNetwork, observed: ObservedState, previous: NetworkSpend | None, now: float
) -> NetworkSpend:
    """Update a network's spend ledger, and work out which tenants have used up their budgets.

    The new spend of this site's gateways and the totals that peers gossip are added. Nothing is counted
    unless the network's budget policy tracks spend. *now* is monotonic time.

    Without *previous*, as in a new leader, the ledger comes from the GridNetwork's status. If that is lost
    too, the site asks its peers what it had spent. It asks until one answers, or for 15 seconds after it
    first hears one.
    """
    previous = previous or NetworkSpend()
    stored = previous.ledger
    if stored is None and network.status is not None:
        stored = network.status.spend_ledger
    policy = network.spec.budget_policy
    if policy is None or not policy.tracks_spend:
        return NetworkSpend(stored)
    recovering_until = previous.recovering_until
    if stored is None:
        stored = SpendLedger(recovery=SpendRecovery(asks=True))
    is_new_leader = previous.gossip.stamp is None
    if is_new_leader and stored.recovery is not None and stored.recovery.asks:
        recovering_until = math.inf

    unix_now = now + observed.clock_offset_s
    budgets = _tracked_budgets(policy, unix_now)
    ledger = _open(stored, budgets, observed, previous.gossip.stamp, unix_now)
    table = ledger.table
    leader_since = ledger.history.leader_since
    reports = list(_reports(network, observed))
    _count_local_spend(ledger, reports, unix_now)
    peers = _merge_peers(network, observed, ledger)

    was_recovering = recovering_until is not None
    answers = usable_answers(
        observed.site, peers.values(), leader_since, unix_now, is_recovering=was_recovering
    )
    recovered = take_back(table, ledger.sources, ledger.history, answers, is_recovering=was_recovering)
    if ledger.sources.forgotten_before > stored.forgotten_before:
        # From now on, the first report of a gateway that the ledger does not list only sets its baseline.
        # Idle gateways are not listed, so read them again while they still report zero.
        _count_local_spend(ledger, reports, unix_now)
    if recovering_until is not None and peers:
        recovering_until = _next_recovering_until(recovering_until, now, is_answered=bool(answers.echoes))
    table.drop_old_periods()

    is_recovering = recovering_until is not None
    # While it asks, a site gossips no spend, so whatever its peers hold is from earlier leaders.
    cents = {} if is_recovering else _whole_cents(table.slots[table.site], budgets.tenants)
    gossip = SpendGossip(
        cents=cents,
        held=table.held(_live(peers, network, observed), turn=int(now // LAG_S)),
        is_recovering=is_recovering,
        extended=True,
        stamp=_stamp(previous.gossip, cents, ledger.history, unix_now),
        receipts=ledger.receipts.offered(peers),
        taken=frozenset(receipt.stamp for receipt in answers.receipts),
    )
    totals = {tenant: _total(table, budgets.capped_counter(tenant)) for tenant in budgets.tenants}
    return NetworkSpend(
        ledger=_close(ledger, reports, is_recovering=is_recovering),
        micro_usd=totals,
        gossip=gossip,
        exhausted=_exhausted_tenants(policy, totals),
        periods=budgets.periods,
        recovering_until=recovering_until,
        recovered_micro_usd=recovered,
    )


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


def _open(
    stored: SpendLedger, budgets: _Budgets, observed: ObservedState, stamp: Stamp | None, unix_now: float
) -> _OpenLedger:
    """Convert a stored spend ledger to its mutable form.

    *stamp* is the version that this leader last gossiped, or None in its first reconcile.
    """
    table = SlotTable(observed.site, budgets.counters())
    table.load(stored.sites)
    sources = _load_sources(stored, budgets, table, unix_now)
    recovery = stored.recovery or SpendRecovery()
    if stamp is None:
        leader_since = int(observed.started_at + observed.clock_offset_s)
        history = SpendHistory.load(recovery, leader_since, budgets.tenants)
        history.drop_future()
    else:
        # Peers know a leader by its start, so that must not move when the clock is set.
        history = SpendHistory.load(recovery, stamp.leader_since, budgets.tenants)
    return _OpenLedger(table, sources, history, ReceiptTable(recovery.receipts, table.keys))


def _load_sources(ledger: SpendLedger, budgets: _Budgets, table: SlotTable, unix_now: float) -> SourceTable:
    by_id = {each.source: each for each in ledger.sources}
    # A tenant that leaves the policy keeps its baselines, in case it comes back.
    with_spend = {tenant for _, tenant in table.slots[table.site]}
    counted = budgets.tenants | with_spend
    return SourceTable(by_id, ledger.forgotten_before, counted, budgets.period_kinds, unix_now)


def _count_local_spend(ledger: _OpenLedger, reports: list[SpendReport], unix_now: float) -> None:
    """Add what the gateways have spent since their last reports to this site's ledger totals."""
    table = ledger.table
    own_slots = table.slots[table.site]
    by_source = {report.source: report for report in reports}
    for source, added in ledger.sources.collect(reports).items():
        ledger.history.record(by_source[source], added, unix_now)
        for counter, amount in added.items():
            table.raise_to(table.site, counter, own_slots.get(counter, 0) + amount)


def _merge_peers(
    network: GridNetwork, observed: ObservedState, ledger: _OpenLedger
) -> dict[str, SpendGossip]:
    """Merge the spend that other sites gossip into the ledger, and return that gossip by site."""
    peers = {}
    for site, gossip in _gossiped(network, observed):
        ledger.table.merge(site, gossip)
        ledger.receipts.merge(site, gossip)
        peers[site] = gossip
    return peers


def _live(
    peers: Mapping[str, SpendGossip], network: GridNetwork, observed: ObservedState
) -> dict[str, SpendGossip]:
    """Return *peers* without the sites that are dead or have left.

    The last gossip of such a site may not have reached every peer, so the live sites must relay its totals.
    """
    live = {}
    for site, gossip in peers.items():
        member = observed.members.get((network.metadata.name, site))
        if member is None or member.state not in (Membership.DEAD, Membership.LEFT):
            live[site] = gossip
    return live


def _next_recovering_until(recovering_until: float, now: float, *, is_answered: bool) -> float | None:
    """Return the time until which this site keeps asking peers for its lost spend, or None to stop asking.

    Call this once a peer has been heard. Asking stops when a peer answers, or LAG_S after the first call.
    """
    if is_answered or now >= recovering_until:
        return None
    return min(recovering_until, now + LAG_S)


def _stamp(previous: SpendGossip, cents: Amounts, history: SpendHistory, unix_now: float) -> Stamp:
    """Return the version stamp to gossip with this site's spend totals, *cents*.

    The stamp holds the leader's start time and the time of counting. Under one leader, it changes only when
    the totals do, so an idle site has nothing new to gossip.
    """
    if previous.stamp is not None and cents == previous.cents:
        return previous.stamp
    # A successor adds the spend of leaders and gateways that started after the stamp. So the stamp must not
    # precede the start of any whose spend is in *cents*, even if their clocks were ahead of this machine's.
    counted_at_ms = int(1000 * max(unix_now, history.latest_start))
    if previous.stamp is not None:
        counted_at_ms = max(counted_at_ms, previous.stamp.counted_at_ms + 1)
    return Stamp(history.leader_since, min(counted_at_ms, LIMIT))


def _close(ledger: _OpenLedger, reports: list[SpendReport], *, is_recovering: bool) -> SpendLedger:
    """Convert the mutable spend ledger back to the form that the GridNetwork's status stores."""
    running = {report.source for report in reports}
    return SpendLedger(
        sites=ledger.table.stored(),
        sources=tuple(ledger.sources.sources.values()),
        forgotten_before=ledger.sources.forgotten_before,
        recovery=SpendRecovery(
            recent=ledger.history.stored_spend(ledger.table.keys),
            read_since=ledger.history.stored_reads(running),
            tenants_hash=ledger.history.tenants_hash,
            receipts=ledger.receipts.stored(),
            asks=is_recovering,
        ),
    )


def _total(table: SlotTable, counter: SpendKey) -> int:
    """Return one (period, tenant)'s spend summed over all sites, in millionths of a dollar."""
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
    """Yield each tenant's cap and spend, as entries of `budgetStatus`.

    A tracked cap of zero is used up from the start.
    """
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


def _gossiped(network: GridNetwork, observed: ObservedState) -> Iterator[tuple[str, SpendGossip]]:
    """Yield (site, gossiped spend) for the network's other GridSites.

    Any other site is ignored, because spend is never undone and a false report would stay for good.
    """
    name = network.metadata.name
    for site in (each.metadata.name for each in observed.sites_of(name)):
        if site != observed.site and (heard := observed.spend.get((name, site))):
            yield site, heard


def _fitting(tenants: set[str]) -> Iterator[str]:
    """Yield the names of *tenants* in sorted order, until they fill the overlay's 64,000-byte allowance.

    That much fits in a ConfigMap beside the largest overlay.
    """
    size = 0
    for tenant in sorted(tenants):
        size += len(f'"{tenant}", '.encode())
        if size <= _MAX_EXHAUSTED_BYTES:
            yield tenant
