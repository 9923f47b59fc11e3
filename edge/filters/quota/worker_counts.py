"""Hold a quota across one gateway's workers through shared memory, when there is no store."""

from __future__ import annotations

from edge.filters.quota.state import MAX_TENANTS, Usage
from edge.shared_memory import SharedMemory


class WorkerCounts:
    """Every worker's counts by window and tenant. A dead worker's successor adds to its counts."""

    def __init__(self, memory: SharedMemory, name: str) -> None:
        self._memory = memory
        self._table = memory.table(name, 2 * MAX_TENANTS)
        self._window: int | None = None

    def read(self, usage: Usage) -> bool:
        """Update the other workers' share of *usage*. Return False if the table is full."""
        requests, tokens = self._rows(usage)
        if requests < 0 or tokens < 0:
            return False
        usage.other_requests = max(0, int(self._table.total(requests)) - usage.requests)
        usage.other_tokens = max(0, int(self._table.total(tokens)) - usage.tokens)
        return True

    def add(self, usage: Usage, requests: int, tokens: int) -> None:
        for row, amount in zip(self._rows(usage), (requests, tokens), strict=True):
            if row >= 0:
                self._table.add(row, amount)

    def _rows(self, usage: Usage) -> tuple[int, int]:
        if self._window not in (None, usage.window):
            self._table.clear(self._memory.worker)  # frees the rows of past windows
        self._window = usage.window
        key = f"{usage.window}/{usage.tenant}"
        return self._table.row(f"r{key}", 0.0), self._table.row(f"t{key}", 0.0)
