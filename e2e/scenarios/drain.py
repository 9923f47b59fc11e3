"""Drain a site in two stages: new sessions first, then existing ones."""

from e2e.bounds import Bound
from e2e.lab.grid_lab import EAST, WEST
from e2e.runner.scenario import Action, Scenario, ScenarioContext, Step
from e2e.steps import actions, checks, routing, steady_state, timing
from grid.contract.overlay import Admission, Overlay

PROVIDERS = ((EAST, "sim-a"), (EAST, "sim-b"))


def _drain(how: str) -> Action:
    def action(run: ScenarioContext) -> None:
        run.mark("fault", f"drain {EAST}: {how}")
        actions.set_drain(how, *PROVIDERS)(run)

    return action


def _all_are(state: Admission) -> checks.OverlayCondition:
    def mismatch(found: Overlay) -> str | None:
        others = [c for c in found.candidates if c.site == EAST and c.admission is not state]
        return f"{others[0].cluster} is {others[0].admission}" if others else None

    return mismatch


SCENARIO = Scenario(
    "drain",
    "A drained provider keeps its sessions under `existingOnly` and gives them up under `all`.",
    (
        steady_state.STEP,
        Step("A session starts in provider-east.", (routing.served_by(EAST, session="existing"),)),
        Step(
            "Drain with existingOnly: that session stays, and a new one goes to provider-west.",
            action=_drain("existingOnly"),
            checks=(
                timing.time_delivery(
                    Bound.DRAIN, "provider-east takes no new sessions", _all_are(Admission.EXISTING_ONLY)
                ),
                routing.served_by(EAST, session="existing"),
                routing.served_by(WEST, session="new"),
            ),
        ),
        Step(
            "Drain with all: the existing session moves too.",
            action=_drain("all"),
            checks=(
                timing.time_delivery(
                    Bound.DRAIN, "provider-east takes no requests", checks.closed_to_all(EAST)
                ),
                routing.served_by(WEST, session="existing"),
            ),
        ),
    ),
    cleanup=actions.in_order(actions.set_drain(None, *PROVIDERS), steady_state.restore),
)
