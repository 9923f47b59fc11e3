"""A session stays on its provider, moves only if that provider fails, and does not move back."""

from e2e.bounds import Bound
from e2e.lab.grid_lab import EAST, EAST_A, EAST_B, EAST_CLUSTERS, SIM_B
from e2e.runner.scenario import Check, CheckPending, Evidence, Scenario, ScenarioContext, Step
from e2e.steps import actions, checks, routing, steady_state, timing

SESSIONS = tuple(f"affinity-{n:03d}" for n in range(48))


def _bad_session(value: str) -> Check:
    def check(run: ScenarioContext) -> Evidence:
        client = run.lab.client()
        response = client.chat(session=value)
        client.connection.close()
        if response.status != 400:
            raise CheckPending(f"status {response.status}, expected 400")
        return Evidence("the session ID is rejected", f"400 for {len(value)} characters")

    return check


SCENARIO = Scenario(
    "affinity",
    "A session stays on its provider, moves only if that provider fails, and does not move back.",
    (
        steady_state.STEP,
        Step(
            "Sessions spread over both east providers.",
            (routing.send_sessions("first", SESSIONS), routing.spread_over_east("first")),
        ),
        Step(
            "Each session returns to its provider.",
            (routing.send_sessions("second", SESSIONS), routing.only_moved("first", "second", {})),
        ),
        Step(
            "Kill one provider: only its sessions move.",
            action=actions.fault("kill", SIM_B),
            checks=(
                routing.send_sessions("after kill", SESSIONS),
                routing.only_moved("first", "after kill", {EAST_B: EAST_A}),
                timing.time_delivery(
                    Bound.CONVERGENCE, "the edge avoids sim-b", checks.closed_to_new(EAST, names=(EAST_B,))
                ),
            ),
        ),
        Step(
            "Restore the provider: no session moves back.",
            action=actions.restore(SIM_B),
            checks=(
                timing.time_delivery(
                    Bound.RECOVERY, "sim-b is open", checks.open_to_new(EAST, names=EAST_CLUSTERS)
                ),
                routing.send_sessions("restored", SESSIONS),
                routing.only_moved("after kill", "restored", {}),
            ),
        ),
        Step("An oversized session ID is rejected.", (_bad_session("x" * 129),)),
    ),
    cleanup=steady_state.restore,
)
