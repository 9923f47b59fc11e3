"""Inputs that no other run of a test has written."""

from __future__ import annotations

import itertools
import secrets
from collections.abc import Iterator

from forge.api.history import UNIQUE_VALUE


def unique_values() -> Iterator[str]:
    """Return endless text values that no other call returns. Several traffics may share them.

    What an earlier run left in a lab cannot stand in for one of them, so `assert_no_lost_writes` ignores it.
    """
    run = secrets.token_hex(6)
    return map(UNIQUE_VALUE.format, itertools.repeat(run), itertools.count(1))
