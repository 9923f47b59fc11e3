"""Where the owners of responses are kept for 30 days: in a file beside the usage file, and in any store.

The file is its own SQLite database, so that a record never holds up a paid request's transaction. It refills
a store that has lost its data.
"""

from __future__ import annotations

import asyncio
import os
import socket
import threading
from collections.abc import Callable, Iterator, Sequence
from contextlib import contextmanager, suppress
from hashlib import blake2b
from pathlib import Path
from typing import TYPE_CHECKING, Any, Final, NamedTuple, Protocol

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
_PAGE: Final = 500
_SETTLED_S: Final = 2
"""The age from which no process still writes rows with an earlier time."""
_NEXT_PAGE: Final = """
    SELECT at, response, tenant FROM owners WHERE (at, response, tenant) > (?, ?, ?) AND at <= ?
    ORDER BY at, response, tenant LIMIT ?
"""
# KEYS: the mark, and the responses. ARGV: the mark as read, the new one, its lifetime, and then each
# response's tenant and lifetime. The mark stays if it has changed, since the store may have been emptied.
_SEND_PAGE: Final = """
    for i = 2, #KEYS do
        redis.call('HSET', KEYS[i], ARGV[2 * i], 1)
        redis.call('EXPIRE', KEYS[i], ARGV[2 * i + 1])
    end
    if (redis.call('GET', KEYS[1]) or '') == ARGV[1] then
        redis.call('SET', KEYS[1], ARGV[2], 'EX', ARGV[3])
    end
    return 1
"""


class RecordsUnusable(Exception):
    """The records cannot be written or read now, for the reason in the message."""


class Row(NamedTuple):
    """A record in the file, with the Unix time at which it was written."""

    at: int
    response: bytes
    tenant: bytes

    def as_mark(self) -> bytes:
        return f"{self.at} {self.response.hex()} {self.tenant.hex()}".encode()

    @staticmethod
    def of_mark(mark: bytes) -> Row:
        """Return the row that *mark* names, or one before all rows if the mark is empty or damaged."""
        try:
            at, response, tenant = mark.decode().split(" ")
            return Row(int(at[:18]), bytes.fromhex(response), bytes.fromhex(tenant))
        except ValueError:
            return Row(0, b"", b"")


class OwnerRecords(Protocol):
    async def exchange(self, new: Sequence[Record], responses: Sequence[bytes]) -> list[list[bytes]]:
        """Add the *new* records, and return the tenants of each of *responses*. Raises RecordsUnusable."""

    async def close(self) -> None: ...


class RecordsInStore:
    """Keeps each response's tenants as the fields of the hash `PREFIX:response:HASH`, and in any *file*.

    The key `PREFIX:responses-sent:FILE` marks the last row that the store has received from a file. A store
    that is emptied, or restored from a snapshot, loses the mark along with the rows, so they are sent again.
    """

    def __init__(self, store: Store, plan: StorePlan, file: RecordsInFile | None) -> None:
        from edge.store.connection import StoreConnection  # imports redis-py, which is slow

        self._store = store
        self._plan = plan
        self._file = file
        self._connection = StoreConnection(plan.settings)

    async def exchange(self, new: Sequence[Record], responses: Sequence[bytes]) -> list[list[bytes]]:
        in_file: list[list[bytes]] = [[] for _ in responses]
        if self._file is not None:
            with suppress(RecordsUnusable):  # the store works without the file, and `refill` reports it
                in_file = await self._file.exchange(new, responses)
        commands: list[Arguments] = []
        for record in new:
            key = self._key(record.response)
            commands += ("HSET", key, record.tenant, 1), ("EXPIRE", key, _KEEP_S)
        commands += [("HKEYS", self._key(response)) for response in responses]
        in_store = (await self._execute(commands))[2 * len(new) :]
        return [own + shared for own, shared in zip(in_file, in_store, strict=True)]

    async def refill(self, now: int) -> bool:
        """Send a page of the file's rows that the store may lack, and return whether more may follow.

        Raises RecordsUnusable.
        """
        name = None if self._file is None else self._file.identity()
        if self._file is None or name is None or not self._store.is_usable:
            return False
        key = self._plan.key(f"responses-sent:{name}")
        ((found,),) = await self._execute([("MGET", key)])
        mark = found or b""
        rows = await self._file.rows_after(Row.of_mark(mark), until=now - _SETTLED_S)
        if not rows:
            return False
        keys = [key, *[self._key(row.response) for row in rows]]
        values: list[bytes | int] = [mark, rows[-1].as_mark(), _KEEP_S]
        for row in rows:
            values += row.tenant, max(1, row.at + _KEEP_S - now)
        await self._execute([("EVAL", _SEND_PAGE, len(keys), *keys, *values)])
        return len(rows) == _PAGE

    async def close(self) -> None:
        await self._connection.close()
        if self._file is not None:
            await self._file.close()

    async def _execute(self, commands: Sequence[Arguments]) -> list[Any]:
        from edge.store.connection import StoreFailure

        if not self._store.is_usable:
            raise RecordsUnusable("the store is down")
        try:
            try:
                replies = await self._connection.execute(commands)
            except StoreFailure as failure:
                if str(failure) != "connection":
                    raise
                replies = await self._connection.execute(commands)  # the store may have restarted meanwhile
        except StoreFailure as failure:
            raise RecordsUnusable(failure.describe()) from None
        if None in replies:
            raise RecordsUnusable(self._connection.refusal or "the store refuses a command")
        return replies

    def _key(self, response: bytes) -> bytes:
        return self._plan.key(f"response:{response.hex()}")


class RecordsInFile:
    """Keeps the records in `USAGE_FILE.responses`, which is created with the first of them."""

    def __init__(self, usage_file: Path, wall: Callable[[], float]) -> None:
        self._file = Path(f"{usage_file}.responses")
        self._wall = wall
        self._database: sqlite3.Connection | None = None
        self._in_use = threading.Lock()  # a cancelled task closes it while its thread may still write

    def identity(self) -> str | None:
        """Return a name that differs for each copy of the file, or None if there is no file."""
        try:
            place = (socket.gethostname(), str(self._file.absolute()), self._file.stat().st_ino)
        except OSError:
            return None
        return blake2b(ascii(place).encode(), digest_size=16).hexdigest()

    async def exchange(self, new: Sequence[Record], responses: Sequence[bytes]) -> list[list[bytes]]:
        return await asyncio.to_thread(self._exchange, new, responses)

    async def rows_after(self, last: Row, until: int) -> list[Row]:
        """Return a page of the rows that follow *last*, up to the time *until*. Raises RecordsUnusable."""
        return await asyncio.to_thread(self._rows_after, last, until)

    async def close(self) -> None:
        with self._in_use:
            self._close()

    def _exchange(self, new: Sequence[Record], responses: Sequence[bytes]) -> list[list[bytes]]:
        if not new and not os.path.lexists(self._file):
            return [[] for _ in responses]
        now = int(self._wall())
        with self._opened() as database:
            if new:
                with database:
                    rows = [(*record, now) for record in new]
                    database.executemany("INSERT OR REPLACE INTO owners VALUES (?, ?, ?)", rows)
                    database.execute("DELETE FROM owners WHERE at < ?", (now - _KEEP_S,))
            query = "SELECT tenant FROM owners WHERE response = ? AND at >= ?"
            return [[row[0] for row in database.execute(query, (each, now - _KEEP_S))] for each in responses]

    def _rows_after(self, last: Row, until: int) -> list[Row]:
        start = max(last, Row(until - _KEEP_S, b"", b""))
        with self._opened() as database:
            return [Row(*row) for row in database.execute(_NEXT_PAGE, (*start, until, _PAGE))]

    @contextmanager
    def _opened(self) -> Iterator[sqlite3.Connection]:
        import sqlite3

        with self._in_use:
            try:
                if self._database is None:
                    with suppress(FileExistsError):
                        self._file.touch(0o600, exist_ok=False)
                    self._database = sqlite3.connect(self._file, check_same_thread=False)
                    self._database.executescript(_SET_UP)
                yield self._database
            except (sqlite3.Error, OSError) as error:
                self._close()
                raise RecordsUnusable(f"{self._file}: {error}") from None

    def _close(self) -> None:
        database, self._database = self._database, None
        if database is not None:
            database.close()
