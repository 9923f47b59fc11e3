"""Generate unique values for a test to write, so that no earlier run's data can be mistaken for them."""

import itertools
import secrets
from collections.abc import Iterator

from forge.api.history import UNIQUE_VALUE


def unique_values() -> Iterator[str]:
    """Return an endless iterator of strings that differ from each other and from any other run's.

    Use it as a traffic's `inputs`; several traffics may share it. Data that an earlier run left in the lab
    cannot stand in for one of these values, so `assert_no_lost_writes` ignores that data.
    """
    run = secrets.token_hex(6)
    return map(UNIQUE_VALUE.format, itertools.repeat(run), itertools.count(1))
