"""Observe who calls whom in a running lab. This does not take the lab's lock."""

from __future__ import annotations

from collections.abc import Iterator
from contextlib import contextmanager

from forge.app.lab import LocatedLab, require_running
from forge.app.run_options import DEFAULTS, RunOptions
from forge.plan.interfaces.calls import CallWatch
from forge.plan.links import topology


@contextmanager
def watch_calls(lab: LocatedLab, request: RunOptions = DEFAULTS) -> Iterator[CallWatch]:
    """Watch the TCP connections to a lab's services until the block ends. Raises ForgeError."""
    state = lab.state()
    require_running(state)
    adapters = request.factories(lab, state.owner).adapters(state.runtime)
    with adapters.links.watch_calls(topology(state.resources, state.faults)) as watch:
        yield watch
