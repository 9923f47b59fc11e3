"""Readiness check that the API key and credential files still exist.

A gateway that loses them keeps serving from memory, but it would miss revocations and fail to restart.
Invalid content does not fail readiness, because one bad Secret would take out every gateway at once.
"""

from collections.abc import Iterable
from pathlib import Path


def find_missing_secrets(secrets: Iterable[Path]) -> tuple[Path, ...]:
    """Return those of the secret files that are missing, unreadable or empty, sorted. This call blocks."""
    return tuple(path for path in sorted(secrets) if not _is_readable(path))


def _is_readable(path: Path) -> bool:
    try:
        with path.open("rb") as opened:
            return bool(opened.read(1))
    except OSError:
        return False
