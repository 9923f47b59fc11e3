"""Wait for the lab's steady state: both edges are ready, and every provider admits new sessions.

Every scenario starts from that state and returns the lab to it.
"""

import time

from e2e.lab.grid_lab import CANDIDATES, EU, US, LabUnavailable
from e2e.lab.timings import read_timings
from e2e.runner.scenario import CheckPending, Evidence, ScenarioContext, Step, eventually
from e2e.steps import actions
from grid.contract.overlay import Admission
from grid.contract.reasons import OverlayRejected

_WAIT_S = 120.0


def _open_revision(run: ScenarioContext, edge: str) -> tuple[int | None, float]:
    """Return the overlay revision that *edge* serves, and the Unix time at which it accepted it.

    Raises CheckPending unless that is the operator's latest revision, all three providers in it are fresh and
    admit new sessions, and the edge is ready.
    """
    try:
        overlay = run.lab.read_overlay(edge)
    except (LabUnavailable, OverlayRejected) as error:
        raise CheckPending(str(error)) from error
    count = sum(
        candidate.admission is Admission.NEW_AND_EXISTING and candidate.fresh
        for candidate in overlay.candidates
    )
    if count != CANDIDATES:
        raise CheckPending(f"revision {overlay.revision}: {count} of {CANDIDATES} providers are open")
    status = run.lab.edge_status(edge)
    if status.serving is None or status.serving.revision != overlay.revision:
        raise CheckPending(f"edge-{edge} does not serve revision {overlay.revision}")
    if not status.ready:
        raise CheckPending(f"edge-{edge} is not ready: {', '.join(status.not_ready)}")
    return overlay.revision, status.serving.accepted_at


def all_open(run: ScenarioContext) -> Evidence:
    revisions = [f"edge-{edge} revision {_open_revision(run, edge)[0]}" for edge in (US, EU)]
    return Evidence("both edges are ready and every provider is open", ", ".join(revisions))


def _stable(run: ScenarioContext) -> Evidence:
    revision, accepted_at = _open_revision(run, US)
    run.timings = run.timings or read_timings(run.lab)
    # A renewal moves accepted_at without changing the revision.
    since = run.memory.setdefault(f"revision {revision} since", accepted_at)
    if time.time() - since < run.timings.hold_down_s:
        raise CheckPending(f"revision {revision} is younger than the recovery hold-down")
    return all_open(run)


def restore(run: ScenarioContext) -> None:
    """End the scenario's faults, and wait until both edges are ready and every provider takes new sessions.

    The wait is skipped if the scenario failed before it first saw the lab in that state.
    """
    actions.restore_all(run)
    if run.timings is not None:  # otherwise the lab was not steady to begin with
        eventually(all_open, _WAIT_S)(run)


wait_until_stable = eventually(_stable, _WAIT_S)
STEP = Step("Wait until every provider is open and the overlay is stable.", (wait_until_stable,))
