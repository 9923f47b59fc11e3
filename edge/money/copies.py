"""Remove spend that the store counts twice because a usage file of 0.6.0 or earlier was copied.

Those releases record nothing that tells a copy, or a restored backup, from a second gateway with the same
totals. So both files count, as shares of two *unnamed* writers (see `edge.money.runs`), and the gateway warns
that one may be a copy. Once the operator declares a copy with `mark-copy`, its shares get a new version with
the amount 0, which reaches the other gateways like any other change. A share is withdrawn only if another
file's share covers it, so running `mark-copy` at the original too loses nothing.

The file's own usage records stay as they are. Every function blocks, and runs within the caller's
transaction.
"""

from typing import TYPE_CHECKING, Final, NamedTuple

from edge.money.shares import NO_STORE, Item, Share
from edge.money.storage.schema import UNNAMED
from edge.money.storage.usage_file import ROUNDING_USD

if TYPE_CHECKING:
    import sqlite3

_UNNAMED_SHARES: Final = """
    SELECT kind, name, detail, day, writer, version, amount FROM shares
    WHERE prefix = ? AND month = ? AND writer LIKE ?
"""
_SET: Final = """
    UPDATE shares SET version = version + 1, amount = ?
    WHERE prefix = ? AND month = ? AND kind = ? AND name = ? AND detail = ? AND day = ? AND writer = ?
"""


class EarlierSpend(NamedTuple):
    """One month's shares of spend from usage files of 0.6.0 or earlier.

    Attributes:
        brought: This file's daily spend totals (shares), as it first sent them to the store.
        own: The same shares as they count now, with an amount of 0 if `mark-copy` withdrew them.
        others: The shares of other files.
    """

    brought: dict[Item, Share]
    own: list[Share]
    others: dict[Item, list[Share]]

    def declared(self) -> list[Share]:
        """Return this file's shares that `mark-copy` has changed since they were first sent."""
        return [share for share in self.own if share != self.brought[share.item]]

    def has_equal(self, share: Share) -> bool:
        return any(
            abs(each.amount - share.amount) <= ROUNDING_USD for each in self.others.get(share.item, ())
        )

    def is_covered(self, share: Share) -> bool:
        """Return whether another usage file's daily total for the same item is at least as large as *share*.

        *share* is this file's total, and the result is False if it is already 0. If `mark-copy` has withdrawn
        another file's total, only an equal amount counts, since that file may rely on this one.
        """
        amounts = [each.amount for each in self.others.get(share.item, ())]
        if not share.amount or not amounts:
            return False
        return self.has_equal(share) or (all(amounts) and share.amount < max(amounts))

    def may_be_copy(self) -> bool:
        """Return whether this usage file's spend suggests that it is an undeclared copy of another.

        A copy has the original's amounts on every day before it was made, and at most those on that day.
        """
        if self.declared():
            return False
        paid = [share for share in self.own if _is_tenants_usd(share.item)]
        days = {share.item.day for share in paid}
        return any(map(self.has_equal, paid)) or (len(days) == 1 and all(map(self.is_covered, paid)))


def check_earlier_spend(database: sqlite3.Connection, prefix: str, month: str) -> EarlierSpend:
    """Return a month's shared spend from usage files of 0.6.0 or earlier, and restore any that nobody counts.

    That happens if `mark-copy` has withdrawn the same daily total as a duplicate at every copy of a file. If
    this file's writer name sorts first among them, its amount is set back in the database.
    """
    earlier = _read(database, prefix, month)
    for at, share in enumerate(earlier.own):
        others = earlier.others.get(share.item, ())
        if not share.amount and all(not each.amount and share.writer < each.writer for each in others):
            amount = earlier.brought[share.item].amount
            database.execute(_SET, (amount, prefix, month, *share.item, share.writer))
            earlier.own[at] = share._replace(version=share.version + 1, amount=amount)
    return earlier


def withdraw_copy(database: sqlite3.Connection, last_day: str) -> float:
    """Declare this usage file a copy: zero its shared spend that another file also includes.

    This covers the month of *last_day*, up to and including that day. Returns the USD that was withdrawn.
    """
    month = last_day[:7]
    withdrawn: dict[Item, float] = {}
    for (prefix,) in database.execute("SELECT DISTINCT prefix FROM shares").fetchall():
        earlier = _read(database, prefix, month)
        for share in earlier.own:
            if share.item.day <= last_day and earlier.is_covered(share):
                database.execute(_SET, (0.0, prefix, month, *share.item, share.writer))
                withdrawn[share.item] = share.amount
    return sum(usd for item, usd in withdrawn.items() if _is_tenants_usd(item))


def _read(database: sqlite3.Connection, prefix: str, month: str) -> EarlierSpend:
    brought = {share.item: share for share in _unnamed_shares(database, NO_STORE, month)}
    found = EarlierSpend(brought, [], {})
    if not brought:
        return found
    for share in _unnamed_shares(database, prefix, month):
        if share.item in brought and share.writer == brought[share.item].writer:
            found.own.append(share)
        else:
            found.others.setdefault(share.item, []).append(share)
    return found


def _unnamed_shares(database: sqlite3.Connection, prefix: str, month: str) -> list[Share]:
    rows = database.execute(_UNNAMED_SHARES, (prefix, month, f"{UNNAMED}%"))
    return [Share(Item(*row[:4]), *row[4:]) for row in rows]


def _is_tenants_usd(item: Item) -> bool:
    return item.kind == "tenant" and not item.detail
