"""Remove the leading operator and check that its successor keeps the routes."""

from e2e.bounds import Bound
from e2e.lab.grid_lab import CONTROL, EAST, US
from e2e.lab.kube import CORE, LEASE, Object
from e2e.runner.scenario import (
    CheckFailed,
    CheckPending,
    Evidence,
    Scenario,
    ScenarioContext,
    Step,
    eventually,
)
from e2e.steps import actions, checks, gossip, routing, steady_state
from grid.contract.instants import read_instant
from grid.contract.overlay import Overlay

LEADER = "app.kubernetes.io/name=grid-operator,grid.praxis-proxy.io/mesh=leader"


def _lease(run: ScenarioContext) -> Object:
    return dict((run.lab.kube(CONTROL).get(LEASE) or {}).get("spec", {}))


def _delete_leader(run: ScenarioContext) -> None:
    kube = run.lab.kube(CONTROL)
    leaders = kube.pods(LEADER)
    if len(leaders) != 1:
        raise CheckFailed(f"{len(leaders)} pods carry the leader label")
    run.memory["holder"] = _lease(run)["holderIdentity"]
    run.memory["overlay"] = run.lab.read_overlay()
    name = leaders[0]["metadata"]["name"]
    run.mark("fault", f"delete {name}")
    kube.delete(f"{CORE}/pods/{name}", grace_s=0)


def _another_leads(run: ScenarioContext) -> Evidence:
    lease = _lease(run)
    holder = lease.get("holderIdentity")
    if not holder or holder == run.recall("holder"):
        raise CheckPending("no other operator has taken the lease")
    leaders = run.lab.kube(CONTROL).pods(LEADER)
    if len(leaders) != 1:
        raise CheckPending(f"{len(leaders)} pods carry the leader label")
    acquired_at = run.memory["acquired at"] = read_instant(lease["acquireTime"])
    run.measure(Bound.TAKEOVER, acquired_at - run.marks[-1].at)
    return Evidence("another operator leads", holder)


def _overlay_is_renewed(run: ScenarioContext) -> Evidence:
    def mismatch(overlay: Overlay) -> str | None:
        return (
            None
            if (overlay.generated_at or 0) > run.recall("acquired at")
            else "the new leader has not written it"
        )

    renewed = checks.overlay("the new leader renewed the overlay", mismatch)
    return eventually(renewed, run.lab_timings().max_age_s + run.bound(Bound.REJOIN))(run)


def _same_routes(run: ScenarioContext) -> Evidence:
    """Check that every overlay since the operator's deletion has the same providers and admissions.

    The revision number must also not go back, and the next revision must differ in content from the one
    before the deletion. Ranks may differ, because they follow the providers' load.
    """
    before = run.recall("overlay")
    routes = {(c.cluster, c.admission) for c in before.candidates}
    current = run.lab.read_overlay()
    for overlay in (
        *(n.overlay for n in run.revisions if n.overlay and n.revision > before.revision),
        current,
    ):
        if changed := routes ^ {(c.cluster, c.admission) for c in overlay.candidates}:
            raise CheckPending(f"revision {overlay.revision} changed {', '.join(sorted(dict(changed)))}")
        if (overlay.revision or 0) < before.revision or (
            overlay.revision == before.revision + 1 and overlay.digest == before.digest
        ):
            raise CheckPending(f"revision {before.revision} was renumbered to {overlay.revision}")
    return Evidence(
        "no provider was dropped or closed", f"revision {before.revision}, now {current.revision}"
    )


SCENARIO = Scenario(
    "operator_restart",
    "When the leading operator is lost, another takes over and no route is dropped.",
    (
        steady_state.STEP,
        Step(
            "Force-delete the leading operator's pod: another takes the lease.",
            action=_delete_leader,
            checks=(eventually(_another_leads, Bound.TAKEOVER),),
        ),
        Step(
            "The new leader renews the overlay with the same providers.",
            (
                _overlay_is_renewed,
                _same_routes,
                eventually(checks.ready(US, wanted=True), Bound.PROPAGATION),
                routing.served_by(EAST),
            ),
        ),
        Step(
            "The new leader hears from both provider sites.",
            action=gossip.change_providers,
            checks=(gossip.change_received,),
        ),
    ),
    cleanup=actions.in_order(gossip.revert_providers, steady_state.restore),
)
