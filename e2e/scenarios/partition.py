"""Cut a provider site off from the grid, and heal the partition."""

from e2e.bounds import Bound
from e2e.lab.fleet import EDGES, edge_service
from e2e.lab.grid_lab import EAST, EAST_CLUSTERS, WEST
from e2e.lab.kube import GRID
from e2e.runner.scenario import CheckFailed, Evidence, ScenarioContext, Step, eventually
from e2e.steps import actions, checks, fleet, routing


def _healthy_inside(run: ScenarioContext) -> Evidence:
    """Check that the cut-off site still reports its own providers as available.

    This shows that only gossip can have told the edges to avoid it.
    """
    providers = run.lab.kube(EAST).items(f"{GRID}/inferenceproviders")
    phases = [provider["status"]["phase"] for provider in providers]
    if phases != ["Available"] * len(EAST_CLUSTERS):
        raise CheckFailed(f"the providers in {EAST} are {', '.join(phases)}")
    return Evidence(f"{EAST} still finds its providers healthy", ", ".join(phases))


SCENARIO = fleet.scenario(
    "partition",
    "The edges leave a site that is cut off, and return to it after the partition heals.",
    Step(
        "Cut provider-east off: both edges avoid it and stay in rotation.",
        action=actions.in_order(actions.remember_processes, fleet.fault("partition", EAST)),
        checks=(
            fleet.edges_avoid(EAST, Bound.ISOLATION),
            _healthy_inside,
            fleet.rotation_is(EDGES),
            routing.served_by(WEST),
        ),
    ),
    Step(
        "Heal the partition: provider-east serves again, and no edge has restarted.",
        action=fleet.restore,
        checks=(
            fleet.RECOVERS,
            eventually(routing.answered_by_site(EAST), Bound.RECOVERY),
            checks.nothing_restarted([edge_service(edge) for edge in EDGES]),
        ),
    ),
)
