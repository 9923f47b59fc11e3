"""A session stays on its provider, moves only if that provider fails, and does not move back."""

from __future__ import annotations

from e2e.bounds import Bound
from e2e.lab.grid_lab import EAST, EAST_A, EAST_B, EAST_CLUSTERS, SIM_B
from e2e.runner.scenario import Evidence, NotYet, Run, Scenario, Show, Step
from e2e.steps import actions, checks, routing, steady_state, timing

SESSIONS = tuple(f"affinity-{n:03d}" for n in range(48))


def _bad_session(value: str) -> Show:
    def show(run: Run) -> Evidence:
        client = run.lab.client()
        answer = client.chat(session=value)
        client.connection.close()
        if answer.status != 400:
            raise NotYet(f"status {answer.status}, wanted 400")
        return Evidence("the session ID is rejected", f"400 for {len(value)} characters")

    return show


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
            act=actions.fault("kill", SIM_B),
            shows=(
                routing.send_sessions("after kill", SESSIONS),
                routing.only_moved("first", "after kill", {EAST_B: EAST_A}),
                timing.delivered(
                    Bound.CONVERGENCE, "the edge avoids sim-b", checks.closed(EAST, names=(EAST_B,))
                ),
            ),
        ),
        Step(
            "Restore the provider: no session moves back.",
            act=actions.restore(SIM_B),
            shows=(
                timing.delivered(
                    Bound.RECOVERY, "sim-b is open", checks.open_to_new(EAST, names=EAST_CLUSTERS)
                ),
                routing.send_sessions("restored", SESSIONS),
                routing.only_moved("after kill", "restored", {}),
            ),
        ),
        Step("An oversized session ID is rejected.", (_bad_session("x" * 129),)),
    ),
    undo=steady_state.restore,
)
