"""Read and write breakdowns: one process's tokens and cost for one API key and day, by model.

Shares have only totals, which is all that caps need. Breakdowns travel through the store in the same way, so
that any gateway can correct a model's day for all. They also show what two copies of a file have in common.

A file keeps those of its own books under NO_STORE, and received ones under the store's prefix. Releases up to
0.7.0 write none, and ignore them. Functions that take a database block.
"""

from collections import defaultdict
from collections.abc import Iterable
from operator import attrgetter
from typing import TYPE_CHECKING, Final

import msgspec

from edge.money.shares import NO_STORE, Breakdown, Item, Share
from edge.money.storage.charges import Basis, Charge, ChargeKey, Entries
from edge.money.storage.usage_file import Amounts, UsageKey

if TYPE_CHECKING:
    import sqlite3

_KIND: Final = "breakdown"
_ONE: Final = "prefix = ? AND tenant = ? AND key = ? AND day = ? AND writer = ?"
_READ_ONE: Final = f"SELECT version, entries FROM breakdowns WHERE {_ONE}"  # noqa: S608
_READ: Final = """
    SELECT tenant, key, day, writer, version, entries FROM breakdowns WHERE prefix = ? AND day BETWEEN ? AND ?
"""
_UPSERT: Final = """
    INSERT INTO breakdowns VALUES (?, ?, ?, ?, ?, ?, ?)
    ON CONFLICT (prefix, day, tenant, key, writer) DO UPDATE SET
        version = excluded.version, entries = excluded.entries
    WHERE excluded.version > version
"""

_counts: Final = attrgetter(
    "requests", "input_tokens", "output_tokens", "cache_read_tokens", "cache_write_tokens", "estimated_tokens"
)
_Row = tuple[str, bool, tuple[int, int, int, int, int, int, float]]
_Charge = tuple[str, bool, str, str, Basis, tuple[int, int, int, int, int, float, int]]
_DECODE: Final = msgspec.json.Decoder(tuple[list[_Row], list[_Charge]]).decode


def record(
    database: sqlite3.Connection, writer: str, *booked: Entries, version_step: int = 1
) -> list[Breakdown]:
    """Add newly *booked* usage to the breakdowns of the process *writer* in the usage file.

    A breakdown is one process's usage for one API key and day. Each updated one's version rises by
    *version_step*. Returns the breakdowns whose charges changed.
    """
    whole = Entries()
    for each in booked:
        whole.add(each)
    changed = []
    for item, entries in by_key(whole).items():
        has_charges = bool(entries.charges)
        key = (NO_STORE, *item[1:], writer)
        version, text = database.execute(_READ_ONE, key).fetchone() or (0, "")
        if text:
            entries.add(_decode(item, text))
        breakdown = Breakdown(item, writer, version + version_step, encode(entries))
        database.execute(_UPSERT, (*key, breakdown.version, breakdown.text))
        if has_charges:
            changed.append(breakdown)
    return changed


def merge(database: sqlite3.Connection, prefix: str, received: Iterable[Share | Breakdown]) -> None:
    """Save the usage breakdowns *received* from the store, if they are newer than the usage file's.

    The Share records in *received* are ignored.
    """
    for each in received:
        if isinstance(each, Breakdown):
            key = (*each.item[1:], each.writer)
            own = database.execute(_READ_ONE, (NO_STORE, *key)).fetchone()
            if own is None or own[0] < each.version:
                database.execute(_UPSERT, (prefix, *key, each.version, each.text))


def read(database: sqlite3.Connection, prefix: str, since: str, until: str) -> list[Breakdown]:
    rows = database.execute(_READ, (prefix, since, until))
    return [Breakdown(Item(_KIND, *row[:3]), *row[3:]) for row in rows]


def read_all(database: sqlite3.Connection, prefix: str, since: str, until: str) -> list[Breakdown]:
    """Return the newest usage breakdowns for a range of days: the file's own, and other gateways'.

    *prefix* is the key prefix of the store through which the others were received.
    """
    return newest(read(database, NO_STORE, since, until) + read(database, prefix, since, until))


def newest(breakdowns: Iterable[Breakdown]) -> list[Breakdown]:
    """Return only the highest version of the breakdown for each item and writer."""
    in_order = sorted(breakdowns, key=attrgetter("version"))
    return list({(each.item, each.writer): each for each in in_order}.values())


def total(breakdowns: Iterable[Breakdown]) -> Entries:
    entries = Entries()
    for each in breakdowns:
        entries.add(_decode(each.item, each.text))
    return entries


def by_key(entries: Entries) -> dict[Item, Entries]:
    """Group *entries* by tenant, key and day, which identify a breakdown."""
    divided: dict[Item, Entries] = defaultdict(Entries)
    for row, amounts in entries.rows.items():
        divided[Item(_KIND, row.tenant, row.key, row.day)].rows[row] = amounts
    for key, charge in entries.charges.items():
        divided[Item(_KIND, key.usage.tenant, key.usage.key, key.usage.day)].charges[key] = charge
    return divided


def encode(entries: Entries) -> str:
    """Encode one API key's usage entries for the store, as JSON with semicolons in place of commas.

    The store's script finds a record's version by its last commas, so the text must have none.
    """
    rows = [(row.model, row.is_paid, (*_counts(each), each.usd)) for row, each in entries.rows.items()]
    charges = []
    for (row, *names), charge in entries.charges.items():
        if not charge.is_empty:
            amounts = (*charge.token_counts, charge.usd, charge.unpriced_requests)
            charges.append((row.model, row.is_paid, *names, amounts))
    return msgspec.json.encode((rows, charges)).decode().replace(";", r"\u003b").replace(",", ";")


def _decode(item: Item, text: str) -> Entries:
    """Decode a breakdown's text into entries. A damaged breakdown gives no entries."""
    entries = Entries()
    try:
        rows, charges = _DECODE(text.replace(";", ","))
    except ValueError, msgspec.DecodeError:
        return entries
    for model, is_paid, counts in rows:
        entries.rows[UsageKey(item.day, item.name, item.detail, model, is_paid)] = Amounts(*counts)
    for model, is_paid, billed_as, account, basis, amounts in charges:
        row = UsageKey(item.day, item.name, item.detail, model, is_paid)
        entries.charges[ChargeKey(row, billed_as, account, basis)] = Charge(*amounts)
    return entries
