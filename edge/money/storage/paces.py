"""The pace of each upstream's latest answers, kept in the usage file so that a restart still knows it.

Hidden reasoning in a stopped stream is booked at that pace. Every function blocks.
"""

from collections.abc import Mapping, Sequence
from pathlib import Path
from typing import TYPE_CHECKING, Annotated, Final

import msgspec

from edge.money.storage.connection import reading
from edge.money.storage.schema import has_table

if TYPE_CHECKING:
    import sqlite3

type Paces = Mapping[tuple[str, str], Sequence[float]]
"""By cluster and model, the tokens a second of the latest whole answers, oldest first."""

_DECODE: Final = msgspec.json.Decoder(list[Annotated[float, msgspec.Meta(gt=0, le=1e9)]]).decode


def save_paces(database: sqlite3.Connection, paces: Paces) -> None:
    """Replace the stored paces of these upstreams, within the caller's transaction."""
    for (cluster, model), latest in paces.items():
        text = msgspec.json.encode(latest).decode()
        database.execute("INSERT OR REPLACE INTO paces VALUES (?, ?, ?)", (cluster, model, text))


def read_paces(file: Path) -> Paces:
    """Return the stored paces, without any that are damaged. Raises UsageFileError."""
    paces = {}
    with reading(file) as database:
        if database is None or not has_table(database, "paces"):
            return {}
        for cluster, model, text in database.execute("SELECT cluster, model, tokens_per_s FROM paces"):
            try:
                paces[cluster, model] = _DECODE(text)
            except msgspec.DecodeError, TypeError:
                continue
    return paces
