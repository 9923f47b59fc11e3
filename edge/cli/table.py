"""Lay out the tables of the `praxis-edge` commands, which may have a million rows."""

from collections.abc import Iterator, Mapping, Sequence
from typing import Any

BATCH_ROWS = 2000
_DOLLARS = "%.4f"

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
            cells, width = _cells(values, types)
            self._widths[at] = max(self._widths[at], width)
            self._has_number[at] |= not types.isdisjoint((int, float))
            batch.append(cells)
        self._batches.append(batch)

    def text(self, column_count: int) -> Iterator[str]:
        """Yield the table's text in pieces, with only its first *column_count* columns."""
        signs = ("" if has_number else "-" for has_number in self._has_number[:column_count])
        line = "  ".join(f"%{sign}{width}s" for sign, width in zip(signs, self._widths, strict=False))
        for batch in self._batches:
            rows = zip(*(cells.split("\t") for cells in batch[:column_count]), strict=True)
            yield "\n".join([(line % row).rstrip() for row in rows]) + "\n"


def _cells(values: list[Any], types: set[type]) -> tuple[str, int]:
    """Return the cells of a column whose values have these *types*, joined by tabs, and the column's width.

    Most columns need no decision for each cell.
    """
    if types in ({int}, {float}):
        form = "%d" if types == {int} else _DOLLARS
        width = max(len(form % min(values)), len(form % max(values)))
        return "\t".join([form] * len(values)) % tuple(values), width
    is_plain = types == {str} and "".join(values).isprintable()
    cells = values if is_plain else list(map(_cell, values))
    return "\t".join(cells), max(map(len, cells))


def _cell(value: object) -> str:
    if value is None:
        return "-"
    if isinstance(value, float):
        return _DOLLARS % value
    text = str(value)
    # A tenant name can come from a client's token, and must not send control characters to the terminal.
    return text if text.isprintable() else ascii(text)
