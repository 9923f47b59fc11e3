"""The `edge_loss` scenario: kill one edge of a grid-fleet lab, and check that the other takes over."""

from e2e.lab.fleet import EDGES, edge_service
from e2e.lab.grid_lab import EU, US
from e2e.runner.scenario import Step
from e2e.steps import fleet

SCENARIO = fleet.scenario(
    "edge_loss",
    "When an edge crashes, only its open connections fail, and the other edge takes all new ones.",
    Step(
        "Kill the us-east edge: the traffic manager stops using it.",
        action=fleet.fault("kill", edge_service(US)),
        checks=(fleet.leaves_rotation(US), fleet.new_connections_reach((EU,))),
    ),
    Step("Prometheus notices.", (fleet.alert_raised("PraxisEdgeDown"),)),
    Step(
        "Restore the edge: it gets connections again.",
        action=fleet.restore,
        checks=(fleet.RECOVERS, fleet.new_connections_reach(EDGES)),
    ),
)
