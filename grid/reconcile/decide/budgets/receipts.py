"""Keep copies of other sites' spend totals, so that a site that loses its ledger can get them back.

A site's running total, its slot, keeps only the highest value. When a site loses its ledger and counts up
again, its slot therefore hides the smaller of its old and new spend. A *receipt* keeps the old total apart:
it is the last total that one leader of that site's operator gossiped, with its time. It is kept until a later
leader says that it has included the receipt.
"""

from collections import defaultdict
from collections.abc import Container, Iterable, Mapping
from typing import Final

from grid.crd.spend import SpendReceipt
from grid.mesh.spend_codec import Amounts, Receipt, SpendGossip, SpendKey, Stamp, by_key, by_period

# A site has more than two only if it restarts while it cannot hear us.
MAX_PER_SITE: Final = 4
# The totals in all receipts, which bounds both the status and one gossiped state.
MAX_AMOUNTS: Final = 4_096


class ReceiptTable:
    """The spend totals last gossiped by each leader of another site, as a reconcile updates them.

    These receipts are kept by site and by the leader's start time.
    """

    def __init__(self, stored: Iterable[SpendReceipt], counters: Container[SpendKey]) -> None:
        self._counters = counters
        self._receipts: defaultdict[str, dict[int, Receipt]] = defaultdict(dict)
        for each in stored:
            self._keep(each.site, Stamp(each.leader_since, each.counted_at_ms), by_key(each.cents))

    def merge(self, site: str, gossip: SpendGossip) -> None:
        """Store the spend totals that *site* gossips, as the last known totals of its current leader.

        Such a record is a receipt. Earlier receipts that the site says it has included in its totals are
        dropped. Gossip is ignored if it has no version stamp, or if the site is still recovering a lost
        ledger.
        """
        if gossip.stamp is None or gossip.is_recovering:
            return
        receipts = self._receipts[site]
        for leader_since, receipt in list(receipts.items()):
            if receipt.stamp in gossip.taken:
                del receipts[leader_since]
        if gossip.stamp.leader_since not in receipts and len(receipts) >= MAX_PER_SITE:
            # The new leader is most likely to have inherited the totals of the one just before it.
            del receipts[max(receipts)]
        self._keep(site, gossip.stamp, gossip.cents)

    def _keep(self, site: str, stamp: Stamp, cents: Amounts) -> None:
        in_use = {key: amount for key, amount in cents.items() if key in self._counters}
        known = self._receipts[site].get(stamp.leader_since)
        is_latest = known is None or stamp.counted_at_ms >= known.stamp.counted_at_ms
        if in_use and is_latest:
            self._receipts[site][stamp.leader_since] = Receipt(stamp, in_use)

    def offered(self, peers: Mapping[str, SpendGossip]) -> dict[str, tuple[Receipt, ...]]:
        """Return, by peer, the spend totals that its earlier leaders gossiped, to send back to it."""
        offered = {}
        for site, gossip in peers.items():
            if gossip.stamp is None:
                continue
            earlier = dict(sorted(self._receipts[site].items()))
            earlier.pop(gossip.stamp.leader_since, None)
            if earlier:
                offered[site] = tuple(earlier.values())
        return offered

    def stored(self) -> tuple[SpendReceipt, ...]:
        """Return the spend totals received from other sites' leaders, to store in the GridNetwork's status.

        They are sorted by site and then oldest first. Those that exceed the size limit are left out.
        """
        kept = []
        room = MAX_AMOUNTS
        for site, receipts in sorted(self._receipts.items()):
            for _, receipt in sorted(receipts.items()):
                if len(receipt.cents) <= room:
                    room -= len(receipt.cents)
                    kept.append(_as_stored(site, receipt))
        return tuple(kept)


def _as_stored(site: str, receipt: Receipt) -> SpendReceipt:
    return SpendReceipt(
        site=site,
        leader_since=receipt.stamp.leader_since,
        counted_at_ms=receipt.stamp.counted_at_ms,
        cents=by_period(receipt.cents),
    )
