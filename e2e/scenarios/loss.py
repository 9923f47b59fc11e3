"""Kill and restore a region. Short, so that it can be repeated to measure failover times."""

from e2e.bounds import Bound
from e2e.lab.grid_lab import EAST, EAST_CLUSTERS, SIM_A, SIM_B
from e2e.runner.scenario import Scenario, Step
from e2e.steps import actions, checks, steady_state, timing

SCENARIO = Scenario(
    "loss",
    "Traffic leaves a region that crashes and returns when it recovers, both in bounded time.",
    (
        steady_state.STEP,
        Step(
            "Kill both model servers in provider-east: the edge routes around them.",
            action=actions.fault("kill", SIM_A, SIM_B),
            checks=(
                timing.time_delivery(
                    Bound.CONVERGENCE, "the edge avoids provider-east", checks.closed_to_new(EAST)
                ),
            ),
        ),
        Step(
            "Restore them: provider-east takes requests again.",
            action=actions.restore(SIM_A, SIM_B),
            checks=(
                timing.time_delivery(
                    Bound.RECOVERY, "provider-east is open", checks.open_to_new(EAST, names=EAST_CLUSTERS)
                ),
            ),
        ),
    ),
    cleanup=steady_state.restore,
)
