"""The replicated state of a grid: one independent Share per (network, origin).

A Share has providers (LWW registers), capabilities (an OR-Set) and spend per tenant (G-Counters), so merge
order and repetition do not matter. A removed provider leaves a tombstone that outranks older copies. Entries
over a size limit are dropped in name order, identically at every site.
"""

from collections.abc import Iterable, Mapping
from dataclasses import field

from grid.crdt.gcounter import GCounter
from grid.crdt.lww import Lww
from grid.crdt.orset import OrSet
from praxis_frozen import Frozen

"""The provider record type: any comparable, immutable value."""

MAX_SHARES = 1024
"""The most site states in a snapshot, one for each (network, site). It equals the membership limit."""
MAX_PROVIDERS = 4096
"""The most providers in one site's replicated state, including the tombstones of removed ones."""
MAX_TENANTS = 1024
"""The most tenants' spend counters in one site's replicated state, as in praxis-proxy's Grid."""

type ShareKey = tuple[str, str]
"""The key of one site's replicated state: (network, origin site)."""


class Capability(Frozen):
    """A model, tool or agent that a site offers, with the name that requests use for it."""

    kind: str
    name: str


class Share[P](Frozen):
    """The providers, capabilities and tenant spend that one site replicates to the other sites.

    A provider's value is None once it is removed. Spend is in cents.
    """

    providers: Mapping[str, Lww[P | None]] = field(default_factory=dict)
    capabilities: OrSet[Capability] = field(default_factory=OrSet)
    spend: Mapping[str, GCounter] = field(default_factory=dict)

    @property
    def live(self) -> Mapping[str, P]:
        """The providers that have not been removed, by name."""
        return {name: r.value for name, r in self.providers.items() if r.value is not None}

    def put(self, name: str, record: P | None, revision: int, writer: str) -> Share[P]:
        """Return a copy with the provider *name* set to *record*, or removed if *record* is None.

        The write has no effect unless its (revision, writer) is higher than that of the stored entry.
        """
        written: Lww[P | None] = Lww(record, revision, writer)
        return self.merge(Share({name: written}))

    def merge(self, other: Share[P]) -> Share[P]:
        providers = _merged(self.providers, other.providers)
        spend = {
            tenant: self.spend.get(tenant, GCounter()).merge(other.spend.get(tenant, GCounter()))
            for tenant in _first({*self.spend, *other.spend}, MAX_TENANTS)
        }
        return Share(providers, self.capabilities.merge(other.capabilities), spend)


class Snapshot[P](Frozen):
    """The replicated state of all known sites: one `Share` for each (network, origin site)."""

    shares: Mapping[ShareKey, Share[P]] = field(default_factory=dict)

    def share(self, network: str, origin: str) -> Share[P]:
        return self.shares.get((network, origin), Share())

    def with_instead(self, network: str, origin: str, share: Share[P]) -> Snapshot[P]:
        """Return a copy in which the replicated state of the site *origin* is replaced by *share*.

        Nothing is merged, so *share* must be that site's complete, newer state.
        """
        shares = {**self.shares, (network, origin): share}
        if len(shares) > MAX_SHARES:
            shares = {key: shares[key] for key in sorted(shares)[:MAX_SHARES]}
        return Snapshot(shares)

    def merge(self, other: Snapshot[P]) -> Snapshot[P]:
        kept = sorted({*self.shares, *other.shares})[:MAX_SHARES]
        return Snapshot({key: self._one(other, key) for key in kept})

    def _one(self, other: Snapshot[P], key: ShareKey) -> Share[P]:
        mine, theirs = self.shares.get(key), other.shares.get(key)
        if mine is None or theirs is None or mine is theirs:
            return mine or theirs or Share()
        return mine.merge(theirs)

    def delta(self, known: Snapshot[P]) -> Snapshot[P]:
        """Return the sites' states that differ from the snapshot *known*, without the unchanged providers.

        Merging the result brings a replica that has *known* up to date.
        """
        news = {}
        for key, share in self.shares.items():
            theirs = known.shares.get(key, Share())
            if share == theirs:
                continue
            providers = {n: r for n, r in share.providers.items() if theirs.providers.get(n) != r}
            news[key] = Share(providers, share.capabilities, share.spend)
        return Snapshot(news)

    def without(self, origins: Iterable[str]) -> Snapshot[P]:
        """Return a copy without the replicated state of the sites *origins*, which have permanently left."""
        gone = set(origins)
        return Snapshot({key: share for key, share in self.shares.items() if key[1] not in gone})


def _merged[P](
    mine: Mapping[str, Lww[P | None]], theirs: Mapping[str, Lww[P | None]]
) -> Mapping[str, Lww[P | None]]:
    merged = dict(mine)
    for name, register in theirs.items():
        held = merged.get(name)
        merged[name] = register if held is None else held.merge(register)
    if len(merged) <= MAX_PROVIDERS:
        return merged
    return {name: merged[name] for name in sorted(merged)[:MAX_PROVIDERS]}


def _first(names: Iterable[str], count: int) -> list[str]:
    return sorted(names)[:count]
