"""Tables of numbers that all worker processes share, for limits that hold across workers.

A table has one column of key hashes and one column of values per worker. A worker writes only its own column,
so an update takes no lock, and a worker that stops or dies blocks nobody. Only adding a key takes a file
lock, which the kernel releases when its holder dies.

A check and the update after it are not atomic: workers that check one key at the same instant can each pass.
"""

import fcntl
import mmap
import os
import secrets
import tempfile
from hashlib import blake2b
from typing import Any, Final

_CELL: Final = 8  # bytes; an aligned cell is read and written whole
_PROBES: Final = 64  # rows in which a key may be; at half load, they are practically never all in use
_MAX_CACHED: Final = 16_384

Region = tuple[int, int, bool]
"""Where a table lies in shared memory: (byte offset, row count, whether to clear a dead worker's values)."""


class SharedMemory:
    """One sparse file in memory, created by the supervisor and inherited by its workers.

    worker: this worker's index, which is its column in each table; -1 in the supervisor, which alone adds
        tables.
    regions: where each table lies, by name. Workers receive new regions before they build a configuration.
    salt: the random key for hashing table keys, the same in every worker. `secret` is a second such key, for
        session affinity without a secret file.
    """

    def __init__(self, workers: int) -> None:
        self.workers = workers
        self.worker = -1
        self.regions: dict[str, Region] = {}
        self.salt = secrets.token_bytes(16)
        self.secret = secrets.token_bytes(32)
        self.fd = _anonymous_file()
        self._tables: dict[str, SharedTable] = {}
        self._size = 0

    def table(self, name: str, keys: int, *, held: bool = False) -> SharedTable:
        """Return the table *name*, with room for at least *keys* keys in use.

        held: True if the values count a worker's resources, such as open requests, and must be cleared when
            that worker dies.
        """
        name = f"{name}/{keys}"
        if name not in self._tables:
            if self.worker < 0:
                rows = 2 * keys + _PROBES
                self.regions[name] = (self._size, rows, held)
                pages = rows * _CELL * (self.workers + 1) // mmap.ALLOCATIONGRANULARITY + 1
                self._size += pages * mmap.ALLOCATIONGRANULARITY
                os.ftruncate(self.fd, self._size)
            offset, rows, _ = self.regions[name]
            self._tables[name] = SharedTable(self, offset, rows)
        return self._tables[name]

    def release(self, worker: int) -> None:
        """Clear a dead worker's values in the `held` tables, such as its counts of open requests."""
        for name, table in self._tables.items():
            if self.regions[name][2]:
                table.clear(worker)


class SharedTable:
    """A hash table in shared memory that holds one number per key and worker process, initially 0.

    `row` and `find` look up a key's row, and the other methods take that row.
    """

    def __init__(self, memory: SharedMemory, offset: int, rows: int) -> None:
        self._memory = memory
        self._rows = rows
        self._bytes = memoryview(mmap.mmap(memory.fd, rows * _CELL * (memory.workers + 1), offset=offset))
        self._hashes: Any = self._column(0).cast("q")
        self._values: list[Any] = [self._column(1 + n).cast("d") for n in range(memory.workers)]
        self._found: dict[str, tuple[int, int]] = {}

    def row(self, key: str, idle: float) -> int:
        """Return the index of *key*'s row in the shared table, adding the key if needed.

        A new key may take over another key's row if no worker's value in that row is above *idle*. Returns -1
        if there is no room for the key.
        """
        row = self.find(key)
        return row if row >= 0 else self._add(key, idle)

    def find(self, key: str) -> int:
        """Return the index of *key*'s row in the shared table, or -1 if the key is not in the table."""
        found = self._found.get(key)
        if found is not None and self._hashes[found[0]] == found[1]:
            return found[0]
        hashed = self._hash(key)
        first = hashed % (self._rows - _PROBES + 1)
        window: list[int] = self._hashes[first : first + _PROBES].tolist()
        if hashed not in window:
            return -1
        if len(self._found) >= _MAX_CACHED:
            self._found.clear()
        row = first + window.index(hashed)
        self._found[key] = (row, hashed)
        return row

    def total(self, row: int) -> float:
        total = 0.0
        for column in self._values:
            value: float = column[row]
            total += value
        return total

    def highest(self, row: int) -> float:
        highest = 0.0
        for column in self._values:
            value: float = column[row]
            if value > highest:  # noqa: PLR1730 - max() costs three times as much
                highest = value
        return highest

    def set(self, row: int, value: float) -> None:
        """Set this worker process's number in *row* of the shared table. Other workers' numbers stay."""
        self._values[self._memory.worker][row] = value

    def add(self, row: int, amount: float) -> None:
        """Add *amount* to this worker process's number in *row* of the shared table."""
        column = self._values[self._memory.worker]
        value: float = column[row]
        column[row] = value + amount

    def clear(self, worker: int) -> None:
        self._column(1 + worker)[:] = bytes(self._rows * _CELL)

    def _add(self, key: str, idle: float) -> int:
        hashed = self._hash(key)
        first = hashed % (self._rows - _PROBES + 1)
        fcntl.lockf(self._memory.fd, fcntl.LOCK_EX)
        try:
            row = self.find(key)  # another worker may have added it
            if row >= 0:
                return row
            # Prefer an unused row: a key that was just added has no value yet, and looks idle.
            window: list[int] = self._hashes[first : first + _PROBES].tolist()
            start = window.index(0) if 0 in window else hashed >> 32
            for step in range(_PROBES):
                row = first + (start + step) % _PROBES
                if self.highest(row) <= idle:
                    for column in self._values:
                        column[row] = 0.0
                    self._hashes[row] = hashed
                    return row
            return -1
        finally:
            fcntl.lockf(self._memory.fd, fcntl.LOCK_UN)

    def _hash(self, key: str) -> int:
        """Return a keyed, non-zero hash of *key*, so that clients cannot cause collisions on purpose."""
        digest = blake2b(key.encode(errors="surrogatepass"), digest_size=8, key=self._memory.salt).digest()
        return int.from_bytes(digest, "big") >> 3 or 1

    def _column(self, index: int) -> memoryview:
        size = self._rows * _CELL
        return self._bytes[index * size : (index + 1) * size]


def _anonymous_file() -> int:
    if hasattr(os, "memfd_create"):
        return os.memfd_create("praxis-edge")
    with tempfile.TemporaryFile() as file:
        return os.dup(file.fileno())
