"""Observe who calls whom in an open `Lab`. This serves `fault drill`, and is not part of the public API."""

from collections.abc import Iterator
from contextlib import contextmanager

from forge.api.lab import Lab
from forge.app.faults import calls
from forge.plan.interfaces.calls import CallWatch


@contextmanager
def watch_calls(lab: Lab) -> Iterator[CallWatch]:
    """Watch the lab's TCP connections until the block ends. Raises ForgeError."""
    runner = lab._runner
    with runner.reading() as options, calls.watch_calls(runner.lab, options) as watch:
        yield watch
