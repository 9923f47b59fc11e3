"""Share quota counts between one gateway's worker processes in memory, when there is no Redis store."""

from edge.filters.quota.state import MAX_TENANTS, Usage
from edge.shared_memory import SharedMemory


class WorkerCounts:
    """The quota counts of all worker processes, by window and tenant, in shared memory.

    When a worker dies, its replacement inherits the requests and tokens that it had counted. Token
    reservations are in a separate table, so that a dead worker's reservations can be cleared.
    """

    def __init__(self, memory: SharedMemory, name: str) -> None:
        self._memory = memory
        self._used = memory.table(name, 2 * MAX_TENANTS)
        self._held = memory.table(f"{name}/held", MAX_TENANTS, held=True)
        self._window: int | None = None

    def read(self, usage: Usage) -> bool:
        """Read the other workers' quota counts from shared memory into *usage*.

        Returns False if the shared table has no room for the tenant.
        """
        requests, tokens, held = self._rows(usage)
        if min(requests, tokens, held) < 0:
            return False
        # Another worker may move tokens from reserved to used between the two reads. Reading the reservations
        # first can count those tokens twice, but never misses them.
        all_held = int(self._held.total(held))
        usage.other_requests = max(0, int(self._used.total(requests)) - usage.requests)
        usage.other_tokens = max(0, int(self._used.total(tokens)) + all_held - usage.tokens)
        usage.other_tokens += usage.earlier_tokens
        usage.other_held = max(0, all_held - usage.held)
        return True

    def add(self, usage: Usage, requests: int, tokens: int, held: int) -> None:
        """Add requests, tokens and reserved tokens to this worker's shared counts, like `Usage.add`."""
        tables, amounts = (self._used, self._used, self._held), (requests, tokens - held, held)
        for table, row, amount in zip(tables, self._rows(usage), amounts, strict=True):
            if row >= 0:
                table.add(row, amount)

    def _rows(self, usage: Usage) -> tuple[int, int, int]:
        if self._window not in (None, usage.window):  # free the rows of past windows
            self._used.clear(self._memory.worker)
            self._held.clear(self._memory.worker)
        self._window = usage.window
        key = f"{usage.window}/{usage.tenant}"
        return self._used.row(f"r{key}", 0.0), self._used.row(f"t{key}", 0.0), self._held.row(key, 0.0)
