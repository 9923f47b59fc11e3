"""The names under which each upstream's model was sent, by day, so that `reprice` knows when `model` changed.

Every function blocks.
"""

from collections import defaultdict
from collections.abc import Iterable
from pathlib import Path
from typing import TYPE_CHECKING

from edge.money.prices.tariffs import Payee
from edge.money.storage.connection import reading
from edge.money.storage.schema import has_table

if TYPE_CHECKING:
    import sqlite3


def save_sent_names(database: sqlite3.Connection, day: str, names: Iterable[tuple[Payee, str]]) -> None:
    """Add the names of *day*, within the caller's transaction."""
    for payee, name in names:
        database.execute("INSERT OR IGNORE INTO sent_names VALUES (?, ?, ?, ?)", (day, *payee, name))


def read_sent_names(file: Path, day: str, model: str) -> dict[Payee, set[str]]:
    """Return the names of *model* from *day* on, at each upstream that it had then. Raises UsageFileError."""
    names: dict[Payee, set[str]] = defaultdict(set)
    with reading(file) as database:
        if database is None or not has_table(database, "sent_names"):
            return {}
        query = "SELECT day, billed_as, name FROM sent_names WHERE day >= ? AND model = ? ORDER BY day"
        for used_on, billed_as, name in database.execute(query, (day, model)):
            if used_on == day or Payee(model, billed_as) in names:
                names[Payee(model, billed_as)].add(name)
    return dict(names)


def read_charged_names(database: sqlite3.Connection, since: str, until: str) -> list[tuple[str, Payee, str]]:
    """Return the day, upstream and name of each row in that period whose upstream charged on that day."""
    query = """
        SELECT day, model, billed_as, name FROM sent_names NATURAL JOIN
            (SELECT DISTINCT day, model, billed_as FROM charges WHERE day BETWEEN ? AND ? AND usd > 0)
    """
    rows = database.execute(query, (since, until))
    return [(day, Payee(model, billed_as), name) for day, model, billed_as, name in rows]
