"""The scenarios of each lab, in the order in which they run."""

from e2e.runner.scenario import Scenario
from e2e.scenarios import (
    affinity,
    api_fallback,
    boundary,
    control_plane_outage,
    drain,
    edge_loss,
    hung_provider,
    last_good,
    location,
    loss,
    one_service,
    operator_restart,
    partition,
    residency,
    rolling_restart,
    shared_state,
    site_join,
    slow_links,
    store_outage,
    trust,
    workload_ingress,
)
from e2e.scenarios import failover as failover_scenario

DEFAULT_SCENARIOS: tuple[Scenario, ...] = (
    failover_scenario.SCENARIO,
    boundary.SCENARIO,
    last_good.SCENARIO,
    affinity.SCENARIO,
    location.SCENARIO,
    drain.SCENARIO,
    site_join.SCENARIO,
    workload_ingress.SCENARIO,
    api_fallback.SCENARIO,
    operator_restart.SCENARIO,
    control_plane_outage.SCENARIO,
)

SCENARIOS = (*DEFAULT_SCENARIOS, loss.SCENARIO, residency.SCENARIO, slow_links.SCENARIO, trust.SCENARIO)

FLEET_SCENARIOS: tuple[Scenario, ...] = (
    edge_loss.SCENARIO,
    rolling_restart.SCENARIO,
    shared_state.SCENARIO,
    store_outage.SCENARIO,
    one_service.SCENARIO,
    partition.SCENARIO,
    hung_provider.SCENARIO,
)
