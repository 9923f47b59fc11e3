"""Lay out the tables of the `praxis-edge` commands, which may have a million rows."""

from collections.abc import Iterable, Iterator, Mapping
from itertools import batched

BATCH_ROWS = 2000


class Table:
    """Rows under the titles of *columns*, with numbers aligned to the right.

    No line can be written before the widest cell is known. Until then, a batch of rows is kept as one string.
    """

    def __init__(self, columns: Mapping[str, str]) -> None:
        self._names = list(columns)
        self._widths = [len(title) for title in columns.values()]
        self._has_number = [False] * len(columns)
        self._batches = ["\t".join(columns.values())]

    def add(self, rows: Iterable[Mapping[str, object]]) -> None:
        for batch in batched(rows, BATCH_ROWS, strict=False):
            columns = []
            for at, name in enumerate(self._names):
                values = [row.get(name) for row in batch]
                columns.append(list(map(_cell, values)))
                self._widths[at] = max(self._widths[at], *map(len, columns[at]))
                self._has_number[at] |= any(isinstance(value, int | float) for value in values)
            self._batches.append("\n".join(map("\t".join, zip(*columns, strict=True))))

    def text(self, column_count: int) -> Iterator[str]:
        """Yield the table's text in pieces, with only its first *column_count* columns."""
        formats = zip(self._has_number, self._widths[:column_count], strict=False)
        layout = "  ".join(f"{{:{'>' if is_number else '<'}{width}}}" for is_number, width in formats)
        for batch in self._batches:
            yield "".join(layout.format(*row.split("\t")).rstrip() + "\n" for row in batch.split("\n"))


def _cell(value: object) -> str:
    if value is None:
        return "-"
    if isinstance(value, float):
        return f"{value:.4f}"
    text = str(value)
    # A tenant name can come from a client's token, and must not send control characters to the terminal.
    return text if text.isprintable() else ascii(text)
