"""The `shared_state` scenario: both edges of a fleet share session bindings and a tenant's quota."""

from e2e.lab.grid_lab import EU, US
from e2e.runner.scenario import Step
from e2e.steps import fleet, shared_state

SCENARIO = fleet.scenario(
    "shared_state",
    "A session keeps its provider, and a tenant has one quota, whichever edge a request reaches.",
    Step("A session from us-east stays in provider-east.", (shared_state.session_follows("east", US),)),
    Step("A session from eu-west stays in provider-west.", (shared_state.session_follows("west", EU),)),
    Step("The edges share one request quota.", (shared_state.quota_holds(shared=True),)),
)
