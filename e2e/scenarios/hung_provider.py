"""The `hung_provider` scenario: pause a model server, which then accepts connections but is silent."""

import time

from e2e.bounds import Bound
from e2e.lab.grid_lab import EAST, EAST_A, EAST_B, SIM_B
from e2e.runner.scenario import ScenarioContext, Step, eventually
from e2e.steps import actions, fleet, routing

_SESSIONS = tuple(f"hung-{n:02d}" for n in range(24))
_MARGIN_S = 3.0
"""The extra seconds that the provider stays paused, so that a background request can reach it."""


def _outlast_hang_bound(run: ScenarioContext) -> None:
    """Keep the provider paused until the bound for hung requests has passed.

    An earlier resume would end the hung requests within their bound, even at an edge without timeouts.
    """
    run.cancel.wait(run.outages[-1].injected_by + run.bound(Bound.HANG) + _MARGIN_S - time.time())


SCENARIO = fleet.scenario(
    "hung_provider",
    "Requests at a hung provider end in bounded time, and its sessions move to a working one.",
    Step(
        "Sessions spread over both east providers.",
        (routing.send_sessions("before", _SESSIONS), routing.spread_over_east("before")),
    ),
    Step(
        "Pause one provider: both edges avoid it, and only its sessions move.",
        action=fleet.fault("pause", SIM_B),
        checks=(
            fleet.edges_avoid(SIM_B, Bound.CONVERGENCE),
            routing.send_sessions("paused", _SESSIONS),
            routing.only_moved("before", "paused", {EAST_B: EAST_A}),
        ),
    ),
    Step(
        "Resume the provider: it serves again.",
        action=actions.in_order(_outlast_hang_bound, fleet.restore),
        checks=(fleet.RECOVERS, eventually(routing.answered_by_site(EAST, EAST_B), Bound.RECOVERY)),
    ),
)
