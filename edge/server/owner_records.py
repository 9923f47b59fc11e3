"""Store which tenant owns each stored response, for 30 days.

The records are in a SQLite file beside the usage file, and also in Redis if gateways share one. The file is
separate, so that a record never holds up a paid request's transaction. If Redis loses its data, the file's
records are sent to it again.
"""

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
"""How many seconds old a row must be before it is copied to Redis.

Rows are copied in order of time. Another worker may commit its row late, and it would be skipped if the copy
had already passed that time.
"""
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
    """One row of the SQLite file: a response, the tenant that owns it, and the Unix time of the write."""

    at: int
    response: bytes
    tenant: bytes

    def as_mark(self) -> bytes:
        """Encode the row as the cursor that Redis keeps, which says how far the file has been copied."""
        return f"{self.at} {self.response.hex()} {self.tenant.hex()}".encode()

    @staticmethod
    def of_mark(mark: bytes) -> Row:
        """Decode a cursor from `as_mark`. An empty or damaged one restarts the copy at the first row."""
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
    """Stores the owners of responses in Redis, and also in the gateway's SQLite *file* if it has one.

    The hash `PREFIX:response:HASH` has one field for each tenant that owns that response. The key
    `PREFIX:responses-sent:FILE` is a cursor: the last row that was copied from one gateway's file. If Redis
    is emptied or restored from a snapshot, the cursor goes back with the data, so the lost rows are resent.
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
        """Copy the next batch of rows from the SQLite file to Redis, and return whether the batch was full.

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
        """Return an ID for this file, from its host, path and inode, or None if it does not exist yet.

        A restored backup or another gateway's copy thus gets its own cursor in Redis.
        """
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
