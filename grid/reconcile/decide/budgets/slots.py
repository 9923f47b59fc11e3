"""Each site's spend totals (slots), and how they are exchanged with peers. A slot only grows."""

from collections import defaultdict, deque
from collections.abc import Collection, Iterable, Iterator, Mapping
from dataclasses import dataclass, field
from typing import Final

from grid.contract.status import MAX_MICRO_USD
from grid.crd.spend import SiteSpend
from grid.mesh.spend_codec import ALL_TIME, Amounts, SpendGossip, SpendKey, by_key, by_period
from grid.reconcile.decide.budgets.sources import MAX_ENTRIES

MICRO_PER_CENT: Final = 10_000
# The totals of other sites in one gossiped state. The rest follow once these have arrived.
MAX_HELD: Final = 4_096


@dataclass(slots=True)
class SlotTable:
    """Every site's spend totals in millionths of a dollar, as one reconcile updates them.

    Attributes:
        site: The local site's name.
        keys: The (period, tenant) of each spend total that the budget policy tracks.
        slots: The totals, by site and then by (period, tenant).
    """

    site: str
    keys: Collection[SpendKey]
    slots: defaultdict[str, dict[SpendKey, int]] = field(default_factory=lambda: defaultdict(dict))

    def load(self, stored: Iterable[SiteSpend]) -> None:
        for each in stored:
            self.slots[each.site] = by_key({**(each.periods or {}), ALL_TIME: each.micro_usd})

    def raise_to(self, site: str, key: SpendKey, micro_usd: int) -> None:
        micro_usd = min(MAX_MICRO_USD, micro_usd)
        if self.slots[site].get(key, 0) < micro_usd:
            self.slots[site][key] = micro_usd

    def merge(self, site: str, gossip: SpendGossip) -> None:
        """Merge the spend that a peer gossips, both its own and its copies of third sites' spend."""
        for origin, cents in (*gossip.held.items(), (site, gossip.cents)):
            if origin != self.site:
                for key, micro_usd in self.in_use(cents):
                    self.raise_to(origin, key, micro_usd)

    def in_use(self, cents: Amounts) -> Iterator[tuple[SpendKey, int]]:
        """Yield gossiped spend in millionths of a dollar, for the tracked tenants and periods only."""
        return ((key, amount * MICRO_PER_CENT) for key, amount in cents.items() if key in self.keys)

    def held(self, peers: Mapping[str, SpendGossip], turn: int) -> dict[str, Amounts]:
        """Return the spend totals of other sites, in cents by site, that this site relays in its gossip.

        They are the totals that the live *peers* may be missing: a site's own totals if it gossips lower
        ones, and the totals of sites that are gone.
        If not all fit, each *turn* begins with a different one of the sites that are gone.
        """
        held: dict[str, Amounts] = {site: {} for site, gossip in peers.items() if gossip.is_recovering}
        is_asked, room = bool(held), MAX_HELD
        live = sorted(self.slots.keys() & peers.keys(), key=lambda site: (site not in held, site))
        gone = deque(sorted(self.slots.keys() - peers.keys() - {self.site}))
        gone.rotate(turn)
        for site in (*live, *gone):
            gossip = peers.get(site)
            lacking = {
                key: micro_usd // MICRO_PER_CENT
                for key, micro_usd in self.slots[site].items()
                if key in self.keys
                and micro_usd // MICRO_PER_CENT > (gossip.cents.get(key, 0) if gossip else 0)
                and (gossip is None or gossip.extended or is_asked or key[0] != ALL_TIME)
            }
            if 0 < len(lacking) <= room:
                held[site], room = lacking, room - len(lacking)
        return held

    def drop_old_periods(self) -> None:
        """Delete the totals of budget periods that are no longer in use.

        This site keeps each tenant's latest unused period, for peers whose clocks differ.
        """
        own = self.slots[self.site]
        latest = {key[1]: key for key in sorted(own) if key not in self.keys}
        for site, slot in self.slots.items():
            for key in [key for key in slot if key[0] != ALL_TIME and key not in self.keys]:
                if site != self.site or latest[key[1]] != key:
                    del slot[key]

    def stored(self) -> tuple[SiteSpend, ...]:
        """Return the spend totals for the GridNetwork's status: this site's, and as many other sites' as fit.

        The omitted totals still count towards budgets for as long as gossip carries them.
        """
        kept, room = [], MAX_ENTRIES
        for site in sorted(self.slots, key=lambda site: (site != self.site, site)):
            room -= len(self.slots[site])
            if self.slots[site] and (site == self.site or room >= 0):
                periods = by_period(self.slots[site])
                all_time = periods.pop(ALL_TIME, {})
                kept.append(SiteSpend(site=site, micro_usd=all_time, periods=periods or None))
        return tuple(kept)
