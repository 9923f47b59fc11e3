"""Each edge prefers providers in its own region and ignores location headers from clients."""

from e2e.lab.grid_lab import EAST, EU, US, WEST
from e2e.runner.scenario import Check, CheckPending, Evidence, Scenario, ScenarioContext, Step
from e2e.steps import checks, routing, steady_state

SPOOFED = {
    "X-Region": "eu-west",
    "X-Country": "DE",
    "X-Tenant-ID": "somebody-else",
    "X-Model": "another-model",
    "x-ai-routing-candidate": "sha256:" + "1" * 64,
    "x-ai-routing-request-id": "forged",
    "x-ai-routing-revision": "999999",
}


def _same_candidates(run: ScenarioContext) -> Evidence:
    """Check that both edges' overlays list the same providers."""
    us, eu = run.lab.read_overlay(US), run.lab.read_overlay(EU)
    if {c.stable_id for c in us.candidates} != {c.stable_id for c in eu.candidates}:
        raise CheckPending("the two overlays list different candidates")
    return Evidence("both edges know the same candidates", f"{len(us.candidates)} candidates")


def _order(edge: str, site: str) -> Check:
    return checks.overlay(f"edge-{edge} puts {site} first", checks.ranks_first(site), edge)


SCENARIO = Scenario(
    "location",
    "Each edge prefers its own region, whatever headers a client sends.",
    (
        steady_state.STEP,
        Step(
            "Both edges have the same candidates, each with its own region first.",
            (_same_candidates, _order(US, EAST), _order(EU, WEST)),
        ),
        Step("The us-east edge routes to provider-east.", (routing.served_by(EAST, edge=US),)),
        Step("The eu-west edge routes to provider-west.", (routing.served_by(WEST, edge=EU),)),
        Step(
            "Forged location, tenant, model and routing headers change nothing.",
            (routing.served_by(EAST, headers=SPOOFED),),
        ),
    ),
)
