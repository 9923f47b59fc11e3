"""Lay out the tables of the `praxis-edge` commands, which may have a million rows."""

from collections.abc import Iterator, Mapping, Sequence
from itertools import repeat

BATCH_ROWS = 2000
_DOLLARS = "{:.4f}"

type Columns = dict[str, list[object]]
"""Some rows of a table, as a list of values for each column. Whole columns are faster to format than rows."""


def as_columns(rows: Sequence[Mapping[str, object]]) -> Columns:
    """Convert a list of rows into a list of values for each column. All rows must have the same keys."""
    return {name: [row[name] for row in rows] for name in rows[0]} if rows else {}


def as_rows(columns: Columns) -> list[dict[str, object]]:
    return [dict(zip(columns, row, strict=True)) for row in zip(*columns.values(), strict=True)]


class Table:
    """Rows under the titles of *columns*, with numbers aligned to the right.

    No line can be written before the widest cell is known. Until then, each column of a batch of rows is kept
    as one string.
    """

    def __init__(self, columns: Mapping[str, str]) -> None:
        self._names = list(columns)
        self._widths = [len(title) for title in columns.values()]
        self._has_number = [False] * len(columns)
        self._batches = [list(columns.values())]

    def add(self, rows: Columns) -> None:
        """Add a batch of rows. A column that is missing from the batch is shown as `-`."""
        if not rows:
            return
        empty: list[object] = [None] * len(next(iter(rows.values())))
        batch = []
        for at, name in enumerate(self._names):
            values = rows.get(name, empty)
            types = set(map(type, values))
            cells = _cells(values, types)
            self._widths[at] = max(self._widths[at], *map(len, cells))
            self._has_number[at] |= not types.isdisjoint((int, float))
            batch.append("\t".join(cells))
        self._batches.append(batch)

    def text(self, column_count: int) -> Iterator[str]:
        """Yield the table's text in pieces, with only its first *column_count* columns."""
        for batch in self._batches:
            columns = []
            for at, cells in enumerate(batch[:column_count]):
                align = str.rjust if self._has_number[at] else str.ljust
                columns.append(map(align, cells.split("\t"), repeat(self._widths[at])))
            lines = map("  ".join, zip(*columns, strict=True))
            yield "\n".join(map(str.rstrip, lines)) + "\n"


def _cells(values: list[object], types: set[type]) -> list[str]:
    """Format a column whose values have these *types*. Most columns need no decision for each cell."""
    if types == {float}:
        return list(map(_DOLLARS.format, values))
    if types <= {int, str}:
        cells = list(map(str, values))
        if "".join(cells).isprintable():
            return cells
    return list(map(_cell, values))


def _cell(value: object) -> str:
    if value is None:
        return "-"
    if isinstance(value, float):
        return _DOLLARS.format(value)
    text = str(value)
    # A tenant name can come from a client's token, and must not send control characters to the terminal.
    return text if text.isprintable() else ascii(text)
