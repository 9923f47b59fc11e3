"""Keep a network's spend ledger, and decide which tenants have used up their budgets.

    gateway reports ─► this site's slot ─► gossip ─► every site's slots ─► lower bound ─► overlay

A gateway process reports growing totals under a random source ID. The ledger holds the last report of each
source beside the totals that include it, and only the difference is added. Both are stored in one status
write, so a new leader that starts from any stored ledger, however old, counts nothing twice.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Collection, Container, Iterator, Mapping
from dataclasses import dataclass, field
from decimal import Decimal
from typing import Any, Final

from grid.contract.overlay import is_identifier
from grid.contract.status import MAX_MICRO_USD, SpendReport
from grid.crd.network import GridNetwork, SiteSpend, SpendLedger, SpendSource
from grid.crdt.gcounter import GCounter
from grid.crdt.snapshot import MAX_TENANTS
from grid.reconcile.observed_state import ObservedState

MICRO_PER_USD: Final = 1_000_000
MICRO_PER_CENT: Final = 10_000
# These keep a status well within the API server's object size limit.
MAX_SOURCES: Final = 256
MAX_ENTRIES: Final = 8_192
_MAX_EXHAUSTED_BYTES: Final = 64_000


@dataclass(frozen=True, slots=True)
class NetworkSpend:
    """One network's spend after a reconcile.

    ledger: None if spend was never tracked.
    micro_usd: the lower bound by tenant, over all sites.
    own_cents: this site's slots, to gossip.
    exhausted: the tenants that gateways must refuse.
    """

    ledger: SpendLedger | None = None
    micro_usd: Mapping[str, int] = field(default_factory=dict)
    own_cents: Mapping[str, int] = field(default_factory=dict)
    exhausted: frozenset[str] = frozenset()


def network_spend(
    network: GridNetwork, observed: ObservedState, previous: SpendLedger | None
) -> NetworkSpend:
    """Update the ledger. Without *previous*, as in a new leader, continue from the network's status."""
    policy = network.spec.budget_policy
    ledger = previous or (network.status.spend_ledger if network.status else None)
    if policy is None or not policy.tracks_spend:
        return NetworkSpend(ledger)
    ledger = ledger or SpendLedger()
    tenants = set(sorted({t.tenant_id for t in policy.tenants if is_identifier(t.tenant_id)})[:MAX_TENANTS])
    slots = {each.site: dict(each.micro_usd) for each in ledger.sites}
    own = slots.setdefault(observed.site, {})
    # A tenant that leaves the policy keeps its baselines, in case it comes back.
    reports = list(_reports(network, observed))
    added, sources, forgotten_before = _collect(ledger, reports, tenants | own.keys())
    for tenant, amount in added.items():
        own[tenant] = min(MAX_MICRO_USD, own.get(tenant, 0) + amount)
    for site, tenant, cents in _gossiped(network, observed, tenants):
        theirs = slots.setdefault(site, {})
        theirs[tenant] = max(theirs.get(tenant, 0), min(MAX_MICRO_USD, cents * MICRO_PER_CENT))

    totals = {
        t: GCounter({site: slot[t] for site, slot in slots.items() if t in slot}).value for t in tenants
    }
    over = {
        each.tenant_id for each in policy.tenants if totals.get(each.tenant_id, -1) >= _micro(each.cap_usd)
    }
    return NetworkSpend(
        SpendLedger(sites=_stored(slots, observed.site), sources=sources, forgotten_before=forgotten_before),
        totals,
        {
            t: amount // MICRO_PER_CENT
            for t, amount in own.items()
            if t in tenants and amount >= MICRO_PER_CENT
        },
        frozenset(_fitting(over)) if policy.mode == "enforce" else frozenset(),
    )


def budget_statuses(network: GridNetwork, spend: NetworkSpend) -> Iterator[dict[str, Any]]:
    """Yield the entries of `budgetStatus`. A tracked cap of zero is used up from the start."""
    policy = network.spec.budget_policy
    for tenant in sorted(policy.tenants if policy else (), key=lambda tenant: tenant.tenant_id):
        usd = spend.micro_usd.get(tenant.tenant_id, 0) / MICRO_PER_USD
        is_tracked = tenant.tenant_id in spend.micro_usd
        ratio = round(usd / tenant.cap_usd, 6) if tenant.cap_usd >= 1 / MICRO_PER_USD else float(is_tracked)
        yield {"tenantId": tenant.tenant_id, "capUsd": tenant.cap_usd, "spendUsd": usd, "spendRatio": ratio}


def _micro(usd: float) -> Decimal:
    return Decimal(str(usd)) * MICRO_PER_USD


def _reports(network: GridNetwork, observed: ObservedState) -> Iterator[SpendReport]:
    for ref in network.spec.gateway_refs:
        status = observed.gateways.get((ref.namespace, ref.name))
        yield from (status.spend or ()) if status else ()


def _gossiped(
    network: GridNetwork, observed: ObservedState, tenants: Container[str]
) -> Iterator[tuple[str, str, int]]:
    """Yield (site, tenant, cents). Spend cannot be taken back, so only the network's GridSites count."""
    name = network.metadata.name
    for site in (each.metadata.name for each in observed.sites_of(name)):
        slot = observed.spend.get((name, site), {}) if site != observed.site else {}
        yield from ((site, tenant, cents) for tenant, cents in slot.items() if cents and tenant in tenants)


def _collect(
    ledger: SpendLedger, reports: list[SpendReport], tenants: Container[str]
) -> tuple[Counter[str], tuple[SpendSource, ...], int]:
    """Return what the reports add, the sources with the longest idle first, and `forgotten_before`."""
    sources, added = {each.source: each for each in ledger.sources}, Counter[str]()
    live = {report.source for report in reports}
    for report in reports:
        known = sources.get(report.source)
        seen = known.micro_usd if known else {}
        grown = {
            t: amount for t, amount in report.micro_usd.items() if t in tenants and amount > seen.get(t, 0)
        }
        others = (
            [each for name, each in sources.items() if name in live and each is not known] if grown else []
        )
        if not grown or not _fits(others, len({**seen, **grown})):
            continue
        # An unknown source this old may have been counted and forgotten, so its report is only a baseline.
        if known is not None or report.started_at >= ledger.forgotten_before:
            added.update({tenant: amount - seen.get(tenant, 0) for tenant, amount in grown.items()})
        sources.pop(report.source, None)
        sources[report.source] = SpendSource(
            source=report.source, started_at=report.started_at, micro_usd={**seen, **grown}
        )
    forgotten_before = ledger.forgotten_before
    while not _fits(sources.values()):
        idle = sources.pop(min(sources, key=live.__contains__))
        forgotten_before = max(forgotten_before, idle.started_at + 1)
    return added, tuple(sources.values()), forgotten_before


def _fits(sources: Collection[SpendSource], more: int = 0) -> bool:
    """Check the ledger's size limits, with one further source of *more* totals if that is not 0."""
    entries = sum(len(each.micro_usd) for each in sources) + more
    return len(sources) + bool(more) <= MAX_SOURCES and entries <= MAX_ENTRIES


def _stored(slots: Mapping[str, Mapping[str, int]], own: str) -> tuple[SiteSpend, ...]:
    """Keep this site's slots, and as many others as fit; the rest still count while gossip has them."""
    kept, room = [], MAX_ENTRIES
    for site in sorted(slots, key=lambda site: (site != own, site)):
        room -= len(slots[site])
        if slots[site] and (site == own or room >= 0):
            kept.append(SiteSpend(site=site, micro_usd=slots[site]))
    return tuple(kept)


def _fitting(tenants: set[str]) -> Iterator[str]:
    """Yield the names that fit beside the largest overlay in a ConfigMap."""
    size = 0
    for tenant in sorted(tenants):
        size += len(f'"{tenant}", '.encode())
        if size <= _MAX_EXHAUSTED_BYTES:
            yield tenant
