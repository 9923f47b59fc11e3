"""Steps on a grid-fleet lab: faults that are recorded as outages, and the fleet's reaction to them."""

import time
from collections.abc import Collection
from contextlib import closing, suppress
from dataclasses import replace

from e2e.bounds import Bound
from e2e.lab import fleet
from e2e.lab.fleet import EDGES, STORE, edge_service
from e2e.lab.grid_lab import CLUSTERS_BEHIND, GridLab, LabUnavailable
from e2e.runner.observations import Outage, ProviderKill
from e2e.runner.scenario import (
    Action,
    Check,
    CheckFailed,
    CheckPending,
    Evidence,
    Scenario,
    ScenarioContext,
    Step,
    eventually,
)
from e2e.steps import actions, steady_state, timing
from e2e.steps.routing import LOG_DELAY_S
from grid.contract.overlay import Admission

_WAIT_S = 120.0
_ALERT_S = 60.0
_GRACE_S = 130
"""The grace period in seconds of a `stop` fault, longer than the edges' `shutdown_timeout_secs`."""


def fault(how: str, target: str) -> Action:
    """Return an action that injects a fault into a grid-fleet lab, and records it as an outage.

    *how* is `stop`, `kill`, `pause` or `partition`. *target* is an edge, the store, a simulator or a
    provider's cluster.
    """

    def action(run: ScenarioContext) -> None:
        grace = {"grace": _GRACE_S} if how == "stop" else {}
        (injected,) = getattr(run.lab.api.fault, how)(target, **grace).faults
        run.memory.setdefault("faulty", set()).add(target)
        edge = next((edge for edge in EDGES if edge_service(edge) == target), "")
        at, clusters = injected.at, CLUSTERS_BEHIND.get(target, ())
        run.outages.append(Outage(how, target, at, time.time(), edge, clusters))
        if how == "kill":
            run.kills.extend(ProviderKill(cluster, at, time.time()) for cluster in clusters)
        run.mark("fault", f"{how} {target}", at)

    return action


def restore(run: ScenarioContext) -> None:
    """End the fault that was last injected into the grid-fleet lab, and record when it ended."""
    actions.restore(run.outages[-1].target)(run)
    run.outages[-1] = replace(run.outages[-1], restored_by=time.time())


def drain(edge: str, *, draining: bool = True) -> Action:
    def action(run: ScenarioContext) -> None:
        run.memory.setdefault("drained", set()).add(edge)
        run.mark("fault", f"{'drain' if draining else 'undrain'} edge {edge}")
        fleet.set_draining(run.lab, edge, draining=draining)

    return action


def rotation_is(edges: Collection[str]) -> Check:
    def check(run: ScenarioContext) -> Evidence:
        found = fleet.in_rotation(run.lab)
        names = ", ".join(sorted(found)) or "no edge"
        if found != set(edges):
            raise CheckPending(f"{names} in rotation, expected {', '.join(sorted(edges))}")
        return Evidence("the traffic manager uses the ready edges", names)

    return check


def leaves_rotation(edge: str) -> Check:
    """Return a check that waits until the traffic manager stops using *edge*, and records the time.

    The time runs from the latest fault or drain.
    """
    gone = eventually(rotation_is(set(EDGES) - {edge}), Bound.ROTATION)

    def check(run: ScenarioContext) -> Evidence:
        evidence = gone(run)
        since = run.marks[-1].at
        if run.outages and run.outages[-1].at == since:
            run.outages[-1] = replace(run.outages[-1], noticed_at=time.time())
            # Nothing polled the traffic manager while Forge injected the fault, so that time is not held
            # against it.
            since = run.outages[-1].injected_by
        run.measure(Bound.ROTATION, time.time() - since)
        return evidence

    return check


def edges_avoid(target: str, bound: Bound) -> Check:
    """Return a check that waits until neither edge may route to *target*, and records how long that took.

    *target* is a simulator or a provider site. Each edge must serve an overlay in which its candidates are
    absent, stale or closed to all requests. The time runs from the latest fault, and is compared with
    *bound*.
    """

    def check(run: ScenarioContext) -> Evidence:
        at = max(_avoiding_since(run.lab, edge, CLUSTERS_BEHIND[target]) for edge in EDGES)
        outage = run.outages[-1] = replace(run.outages[-1], noticed_at=at)
        run.measure(bound, at - outage.at)
        return Evidence(f"both edges avoid {target}", f"after {at - outage.at:.3f} s")

    return eventually(check, bound)


def _avoiding_since(lab: GridLab, edge: str, clusters: Collection[str]) -> float:
    overlay = lab.read_overlay(edge)
    usable = [c.cluster for c in overlay.candidates if c.fresh and c.admission is not Admission.NONE]
    if still := [cluster for cluster in usable if cluster in clusters]:
        raise CheckPending(f"edge-{edge} may still use {', '.join(still)}")
    serving = lab.edge_status(edge).serving
    if serving is None or serving.revision != overlay.revision:
        raise CheckPending(f"edge-{edge} does not serve revision {overlay.revision}")
    return serving.accepted_at


def store_is(*, up: bool) -> Check:
    def check(run: ScenarioContext) -> Evidence:
        for edge in EDGES:
            if bool(fleet.edge_metric(run.lab, edge, "praxis_store_up")) is not up:
                raise CheckPending(f"edge-{edge} reports the store as {'down' if up else 'up'}")
        return Evidence(f"both edges report {STORE} as {'up' if up else 'down'}", "praxis_store_up")

    return check


def alert_raised(name: str) -> Check:
    """Return a check that waits up to a minute until the Prometheus alert *name* is pending or firing."""

    def check(run: ScenarioContext) -> Evidence:
        found = fleet.query(run.lab, f'ALERTS{{alertname="{name}"}}')
        if not found:
            raise CheckPending(f"Prometheus has no alert {name}")
        return Evidence(f"Prometheus raises {name}", found[0]["metric"]["alertstate"])

    return eventually(check, _ALERT_S)


def new_connections_reach(edges: Collection[str]) -> Check:
    """Return a check that new connections through the traffic manager reach exactly these *edges*.

    It sends twelve requests, which must all succeed and appear in those edges' logs.
    """

    def check(run: ScenarioContext) -> Evidence:
        ids = set()
        for _ in range(12):
            client = fleet.client(run.lab)
            with closing(client.connection):
                response = client.chat()
            if response.status != 200:
                raise CheckFailed(f"a new connection got {response.status} {response.error or response.code}")
            ids.add(response.request_id)
        return eventually(lambda run: _logged_by(run.lab, edges, ids), LOG_DELAY_S)(run)

    return check


def _logged_by(lab: GridLab, edges: Collection[str], ids: set[str]) -> Evidence:
    logs = fleet.edge_logs(lab)
    counts = {edge: sum(line.get("request_id") in ids for line in logs[edge]) for edge in edges}
    seen = ", ".join(f"{count} at {edge}" for edge, count in counts.items())
    if sum(counts.values()) != len(ids) or not all(counts.values()):
        raise CheckPending(f"of {len(ids)} requests, {seen}")
    return Evidence(f"new connections reach {' and '.join(edges)}", seen)


def is_whole(run: ScenarioContext) -> Evidence:
    """Check that both edges are in rotation, reach the store and may use every provider."""
    rotation_is(EDGES)(run)
    store_is(up=True)(run)
    seen = steady_state.all_open(run).seen
    return Evidence("both edges are in rotation, reach the store and may use every provider", seen)


def _cleanup(run: ScenarioContext) -> None:
    actions.restore_all(run)
    for edge in run.memory.get("drained", ()):
        with suppress(LabUnavailable):  # the wait below reports it
            fleet.set_draining(run.lab, edge, draining=False)
    if run.timings is not None:  # otherwise the lab was not steady to begin with
        eventually(is_whole, _WAIT_S)(run)


RECOVERS = timing.time_until(Bound.RECOVERY, is_whole)
STEADY = Step(
    "Wait until both edges are in rotation and every provider is open.",
    (steady_state.wait_until_stable, eventually(is_whole, _WAIT_S)),
)


def scenario(name: str, intent: str, *steps: Step, cleanup: Action | None = None) -> Scenario:
    """Define a fleet scenario that first waits for a healthy fleet, and restores it afterwards."""
    return Scenario(
        name,
        intent,
        (STEADY, *steps),
        cleanup=_cleanup if cleanup is None else actions.in_order(cleanup, _cleanup),
        on_fleet=True,
    )
