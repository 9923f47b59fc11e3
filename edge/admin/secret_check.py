"""Whether the secrets in use are still where they were read: clients' keys, credentials for backends.

They are in memory, and go on serving. But a gateway that has lost them hears of no key that is revoked, and
would not start again, so a traffic manager should prefer another one. Secrets that are there and make no
sense are no such reason: what is written wrongly is so for every gateway at once, and must not withdraw them
all.
"""

from __future__ import annotations

from collections.abc import Iterable
from pathlib import Path


def lost(secrets: Iterable[Path]) -> tuple[Path, ...]:
    """Those that cannot be read, or are empty, in order. Blocks."""
    return tuple(path for path in sorted(secrets) if not _is_there(path))


def _is_there(path: Path) -> bool:
    try:
        with path.open("rb") as opened:
            return bool(opened.read(1))
    except OSError:
        return False
