"""Record which run of a gateway spent what, so that copies of a usage file can later join one store.

Every start ends the file's *run* and begins one with a new random name. What the books gained during a run
becomes a share under that name, as in `edge.money.shares`. Its version is the month's number of requests, so
a copy from the middle of a run gives way to the original. A file brings these shares to its first store,
where the past that two copies have in common therefore counts once. Requests do no work for this.

Releases up to 0.6.0 name no runs. `edge.money.copies` deals with copies of their files.
"""

from __future__ import annotations

import secrets
from collections.abc import Mapping
from typing import TYPE_CHECKING, Final

from edge.money.shares import NO_STORE, Item, ShareTable, Sharing

if TYPE_CHECKING:
    import sqlite3

UNNAMED: Final = "unnamed-"
"""The start of the writer's name for spend from before the file's first run."""


def start_run(database: sqlite3.Connection, month: str, books: Mapping[Item, float]) -> None:
    """Credit the last run with what *books* have gained, within the caller's transaction. Blocks."""
    database.execute("CREATE TABLE IF NOT EXISTS run (name TEXT)")
    last = database.execute("SELECT name FROM run").fetchone()
    writer = last[0] if last else UNNAMED + secrets.token_hex(8)
    (requests,) = database.execute("SELECT total(requests) FROM usage WHERE day >= ?", (month,)).fetchone()
    version = max(0, int(requests))
    alone = Sharing(NO_STORE, writer, version, [], {}, checks_all=True, sends_all=False, refuses=False)
    table = ShareTable(database, alone, month)
    table.prune()
    table.credit(table.uncredited(books))
    database.execute("DELETE FROM run")
    database.execute("INSERT INTO run VALUES (?)", (secrets.token_hex(8),))
