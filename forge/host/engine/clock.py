"""Convert a container engine's timestamps to this machine's clock.

The clock of Docker Desktop's virtual machine may lag after a sleep. A container that has just started would
then seem to have stayed up for long, and each of its mounted files to have been edited since.
"""

import math
import threading
import time
from collections.abc import Callable
from dataclasses import replace
from datetime import datetime

from forge.plan.values import Observed

_VALID_S = 60.0
_TOLERANCE_S = 0.5
_lock = threading.Lock()
_measured: dict[str, tuple[float, float]] = {}
"""For each engine endpoint, when its clock was last measured and how many seconds it was ahead."""


def lead_s(endpoint: str, ask_time: Callable[[], str]) -> float:
    """Return how many seconds a container engine's clock is ahead of this machine's.

    *ask_time* returns the engine's time in ISO format, and is called about once a minute. The result starts
    at 0, and changes only when a measurement contradicts it by over half a second, so that the containers'
    converted start times stay the same.
    """
    with _lock:
        measured_at, lead = _measured.get(endpoint, (-math.inf, 0.0))
        asked_at = time.time()
        if asked_at - measured_at < _VALID_S:
            return lead
        try:
            its_time = datetime.fromisoformat(ask_time()).timestamp()
        except ValueError:
            return lead
        answered_at = time.time()
        if not asked_at - _TOLERANCE_S <= its_time - lead <= answered_at + _TOLERANCE_S:
            lead = its_time - answered_at
        _measured[endpoint] = (answered_at, lead)
        return lead


def on_our_clock(observed: Observed, lead: float) -> Observed:
    if not lead or observed.started_at is None:
        return observed
    runs = tuple(replace(run, started_at=run.started_at - lead) for run in observed.ended_runs)
    ended_at = None if observed.ended_at is None else observed.ended_at - lead
    started_at = observed.started_at - lead
    return replace(observed, started_at=started_at, ended_at=ended_at, ended_runs=runs, clock_lead_s=lead)
