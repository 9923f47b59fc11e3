"""Read which upstreams each account has had, from the usage file."""

from pathlib import Path
from typing import Final

from edge.money.prices.tariffs import Payee
from edge.money.storage.connection import reading
from edge.money.storage.schema import has_table

_MEMBERS: Final = (
    "SELECT DISTINCT name, detail FROM sums WHERE source IN ('members', 'charges') AND owner = ?"
)


def past_upstreams(file: Path, account: str) -> set[Payee]:
    """Return the upstreams that *account* has had in any month. Blocks, and raises UsageFileError."""
    with reading(file) as database:
        if database is None or not has_table(database, "sums"):
            return set()
        return {Payee(*row) for row in database.execute(_MEMBERS, (account,))}
