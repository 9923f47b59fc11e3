"""The `failover` scenario: losing a region moves new requests to another, with no edge restart.

It has seventeen steps. Step 5 stops both east simulators gracefully. Step 17 kills one, so its sessions move
to the other.
"""

from e2e.bounds import Bound
from e2e.lab.grid_lab import (
    CONTROL,
    EAST,
    EAST_A,
    EAST_B,
    EAST_CLUSTERS,
    EDGE,
    SIM_A,
    SIM_B,
    SYNC,
    WEST,
    GridLab,
)
from e2e.runner.scenario import CheckPending, Evidence, Scenario, ScenarioContext, Step, eventually
from e2e.steps import actions, checks, routing, steady_state, timing
from grid.contract.reasons import RejectReason

WORKLOADS = ((EAST, "provider-gateway"), (WEST, "provider-gateway"), (CONTROL, "grid-operator"))
CORPUS = tuple(f"corpus-{n:03d}" for n in range(64))


def lab_is_up(run: ScenarioContext) -> Evidence:
    """Check that Forge reports every resource as healthy and up to date."""
    status = run.lab.api.status()
    wrong = [str(row.key) for row in status.rows if not row.ok]
    if wrong or not status.is_up:
        raise CheckPending(f"resources differ from forge.yaml: {', '.join(wrong[:5]) or 'nothing is up'}")
    return Evidence("the environment is up", f"{len(status.rows)} resources on {status.runtime}")


def _one_provider(run: ScenarioContext) -> Evidence:
    used = set(run.recall("repeated"))
    if len(used) != 1:
        raise CheckPending(f"one session went to {', '.join(sorted(used))}")
    return Evidence("the session stays on one provider", used.pop())


def _corrupt(run: ScenarioContext) -> None:
    actions.replace_overlay_file(actions.overlay_with_wrong_digest(run.lab))(run)


def _skip_reason(lab: GridLab) -> str | None:
    return None if lab.api.is_up else "the lab is not up"


SCENARIO = Scenario(
    "failover",
    "The loss of a region moves new requests to another one, without a restart of the edge.",
    (
        Step("1. The lab is up and stable.", (eventually(lab_is_up, 60), steady_state.wait_until_stable)),
        Step(
            "2. Take a baseline of the running processes.",
            action=actions.in_order(
                actions.remember_processes, actions.remember_overlay, actions.remember_workloads(WORKLOADS)
            ),
            checks=(checks.baseline_exists((EDGE, SYNC)),),
        ),
        Step(
            "3. A request to the public endpoint succeeds.",
            action=actions.send_request("first"),
            checks=(checks.has_status("first"),),
        ),
        Step(
            "4. The logs trace it to the nearest region, provider-east.",
            (eventually(checks.handled_by("first", EAST), routing.LOG_DELAY_S),),
        ),
        Step(
            "5. Shut down both model servers in provider-east.",
            action=actions.fault("stop", SIM_A, SIM_B),
            checks=(eventually(checks.no_ready_pods(SIM_A, SIM_B), 30),),
        ),
        Step(
            "6. The operator publishes an overlay that avoids provider-east.",
            (
                eventually(
                    checks.overlay("provider-east is closed", checks.closed_to_new(EAST)), Bound.CONVERGENCE
                ),
                checks.revision_changed(),
            ),
        ),
        Step(
            "7. The new overlay reaches the edge.",
            (
                eventually(checks.sync_has_revision(), Bound.PROPAGATION),
                timing.time_delivery(
                    Bound.CONVERGENCE, "the edge avoids provider-east", checks.closed_to_new(EAST)
                ),
            ),
        ),
        Step(
            "8. The next request succeeds.",
            action=actions.send_request("second"),
            checks=(checks.has_status("second"),),
        ),
        Step(
            "9. The logs trace it to provider-west.",
            (eventually(checks.handled_by("second", WEST), routing.LOG_DELAY_S),),
        ),
        Step(
            "10. The edge and overlay-sync are still the same processes.",
            (checks.nothing_restarted((EDGE, SYNC)),),
        ),
        Step(
            "11. The provider gateways and the operator were not redeployed.",
            tuple(checks.no_rollout(cluster, "deployment", name) for cluster, name in WORKLOADS),
        ),
        Step(
            "12. The edge rejects a corrupted overlay file.",
            action=actions.in_order(actions.remember_overlay, _corrupt),
            checks=(
                eventually(checks.edge_rejected(reason=RejectReason.DIGEST_MISMATCH, repeat=_corrupt), 20),
            ),
        ),
        Step(
            "13. The previous overlay still routes requests to provider-west.",
            (eventually(checks.serves_last_good, 1), routing.served_by(WEST)),
        ),
        Step(
            "14. Traffic returns to provider-east once it is back.",
            action=actions.restore(SIM_A, SIM_B),
            checks=(
                timing.time_delivery(
                    Bound.RECOVERY, "provider-east is open", checks.open_to_new(EAST, names=EAST_CLUSTERS)
                ),
                checks.overlay("provider-east ranks first", checks.ranks_first(EAST)),
                routing.served_by(EAST),
            ),
        ),
        Step(
            "15. One session sticks to one provider.",
            (routing.send_sessions("repeated", ("sticky",) * 24), _one_provider),
        ),
        Step(
            "16. Many sessions spread over both east providers and stay in the region.",
            (routing.send_sessions("corpus", CORPUS, per_client=16), routing.spread_over_east("corpus")),
        ),
        Step(
            "17. Kill one provider: the running edge moves its sessions to the other.",
            action=actions.fault("kill", SIM_A),
            checks=(
                routing.send_sessions("after kill", CORPUS, per_client=16),
                routing.only_moved("corpus", "after kill", {EAST_A: EAST_B}),
                timing.time_delivery(
                    Bound.CONVERGENCE, "the edge avoids sim-a", checks.closed_to_new(EAST, names=(EAST_A,))
                ),
                checks.nothing_restarted((EDGE, SYNC)),
            ),
        ),
    ),
    cleanup=steady_state.restore,
    skip_reason=_skip_reason,
)
