"""Where the owners of responses are kept for 30 days: in the store, or in a file beside the usage file.

The file is its own SQLite database, so that a record never holds up a paid request's transaction.
"""

from __future__ import annotations

import asyncio
import os
import threading
from collections.abc import Callable, Sequence
from contextlib import suppress
from pathlib import Path
from typing import TYPE_CHECKING, Final, Protocol

from edge.filters.grid_route.response_owners import Record
from edge.store.client import Store
from edge.store.settings import Arguments, StorePlan

if TYPE_CHECKING:
    import sqlite3

_KEEP_S: Final = 30 * 86_400
_SET_UP: Final = """
    PRAGMA journal_mode = WAL;
    PRAGMA synchronous = NORMAL;
    CREATE TABLE IF NOT EXISTS owners (
        response BLOB, tenant BLOB, at INTEGER, PRIMARY KEY (response, tenant)
    ) WITHOUT ROWID;
    CREATE INDEX IF NOT EXISTS owners_by_age ON owners (at);
"""


class RecordsUnusable(Exception):
    """The records cannot be written or read now, for the reason in the message."""


class OwnerRecords(Protocol):
    async def exchange(self, new: Sequence[Record], responses: Sequence[bytes]) -> list[list[bytes]]:
        """Add the *new* records, and return the tenants of each of *responses*. Raises RecordsUnusable."""

    async def close(self) -> None: ...


class RecordsInStore:
    """Keeps each response's tenants as the fields of the hash `PREFIX:response:HASH`."""

    def __init__(self, store: Store, plan: StorePlan) -> None:
        from edge.store.connection import StoreConnection  # imports redis-py, which is slow

        self._store = store
        self._plan = plan
        self._connection = StoreConnection(plan.settings)

    async def exchange(self, new: Sequence[Record], responses: Sequence[bytes]) -> list[list[bytes]]:
        from edge.store.connection import StoreFailure

        if not self._store.is_usable:
            raise RecordsUnusable("the store is down")
        commands: list[Arguments] = []
        for record in new:
            key = self._key(record.response)
            commands += ("HSET", key, record.tenant, 1), ("EXPIRE", key, _KEEP_S)
        commands += [("HKEYS", self._key(response)) for response in responses]
        try:
            replies = await self._connection.execute(commands)
        except StoreFailure as failure:
            raise RecordsUnusable(failure.describe()) from None
        if None in replies:
            raise RecordsUnusable(self._connection.refusal or "the store refuses a command")
        return replies[2 * len(new) :]

    async def close(self) -> None:
        await self._connection.close()

    def _key(self, response: bytes) -> bytes:
        return self._plan.key(f"response:{response.hex()}")


class RecordsInFile:
    """Keeps the records in `USAGE_FILE.responses`, which is created with the first of them."""

    def __init__(self, usage_file: Path, wall: Callable[[], float]) -> None:
        self._file = Path(f"{usage_file}.responses")
        self._wall = wall
        self._database: sqlite3.Connection | None = None
        self._in_use = threading.Lock()  # a cancelled task closes it while its thread may still write

    async def exchange(self, new: Sequence[Record], responses: Sequence[bytes]) -> list[list[bytes]]:
        return await asyncio.to_thread(self._exchange, new, responses)

    async def close(self) -> None:
        with self._in_use:
            self._close()

    def _exchange(self, new: Sequence[Record], responses: Sequence[bytes]) -> list[list[bytes]]:
        import sqlite3

        if not new and not os.path.lexists(self._file):
            return [[] for _ in responses]
        now = int(self._wall())
        with self._in_use:
            try:
                if self._database is None:
                    with suppress(FileExistsError):
                        self._file.touch(0o600, exist_ok=False)
                    self._database = sqlite3.connect(self._file, check_same_thread=False)
                    self._database.executescript(_SET_UP)
                database = self._database
                if new:
                    with database:
                        rows = [(*record, now) for record in new]
                        database.executemany("INSERT OR REPLACE INTO owners VALUES (?, ?, ?)", rows)
                        database.execute("DELETE FROM owners WHERE at < ?", (now - _KEEP_S,))
                query = "SELECT tenant FROM owners WHERE response = ? AND at >= ?"
                return [
                    [row[0] for row in database.execute(query, (each, now - _KEEP_S))] for each in responses
                ]
            except (sqlite3.Error, OSError) as error:
                self._close()
                raise RecordsUnusable(f"{self._file}: {error}") from None

    def _close(self) -> None:
        database, self._database = self._database, None
        if database is not None:
            database.close()
