"""The `store_outage` scenario: pause and then kill the store in which a fleet's edges share state.

The edges must keep serving, and share sessions and quotas again once it is back.
"""

from e2e.bounds import Bound
from e2e.lab.fleet import EDGES, STORE
from e2e.lab.grid_lab import EAST, US
from e2e.runner.scenario import Step, eventually
from e2e.steps import fleet, routing, shared_state

_NOTICED = eventually(fleet.store_is(up=False), Bound.CONVERGENCE)

SCENARIO = fleet.scenario(
    "store_outage",
    "Without the store, the edges keep serving and each enforces the quota alone; sharing then resumes.",
    Step(
        "Pause the store: the edges notice, stay in rotation and serve new sessions.",
        action=fleet.fault("pause", STORE),
        checks=(_NOTICED, fleet.rotation_is(EDGES), routing.served_by(EAST, session="while paused")),
    ),
    Step("Prometheus notices.", (fleet.alert_raised("PraxisStoreDown"),)),
    Step("Resume the store: the edges use it again.", (fleet.RECOVERS,), fleet.restore),
    Step(
        "Kill the store: each edge enforces the quota on its own.",
        action=fleet.fault("kill", STORE),
        checks=(_NOTICED, shared_state.quota_holds(shared=False)),
    ),
    Step(
        "Start an empty store: sessions and the quota are shared again.",
        action=fleet.restore,
        checks=(
            fleet.RECOVERS,
            shared_state.session_follows("afterwards", US),
            shared_state.quota_holds(shared=True),
        ),
    ),
)
