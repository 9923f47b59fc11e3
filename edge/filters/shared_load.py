"""Count the requests in flight and the queued prompt tokens at each backend across worker processes."""

from edge.filters.context import FilterContext
from edge.routing.balancing.load import MAX_BACKENDS, Backend, Load
from edge.shared_memory import SharedTable


class SharedLoad(Load):
    """A tracker of each backend's load that sums all worker processes' counts in shared memory.

    When a worker dies, its counts are cleared.
    """

    def __init__(self, table: SharedTable, tokens: SharedTable) -> None:
        super().__init__()
        self._table = table
        self._tokens = tokens

    def in_flight(self, backend: Backend) -> int:
        row = self._table.row(backend.key, 0.0)
        return backend.in_flight if row < 0 else int(self._table.total(row))

    def count(self, backend: Backend, change: int) -> None:
        backend.in_flight += change
        row = self._table.row(backend.key, 0.0)
        if row >= 0:
            self._table.set(row, backend.in_flight)

    def queued_tokens(self, backend: Backend) -> float:
        row = self._tokens.row(backend.key, 0.0)
        return backend.prefill.tokens if row < 0 else self._tokens.total(row)

    def publish_tokens(self, backend: Backend) -> None:
        row = self._tokens.row(backend.key, 0.0)
        if row >= 0:
            self._tokens.set(row, backend.prefill.tokens)


def load_of(context: FilterContext) -> Load:
    """Return the filter's Load tracker, which survives reloads because requests in flight do."""
    shared = context.state.shared
    if shared is None:
        return context.state.get_or_create(context.filter_id, Load, Load)
    table = shared.table(f"{context.filter_id}/load", MAX_BACKENDS, held=True)
    tokens = shared.table(f"{context.filter_id}/prefill", MAX_BACKENDS, held=True)
    return context.state.get_or_create(context.filter_id, SharedLoad, lambda: SharedLoad(table, tokens))
