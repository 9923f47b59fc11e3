"""Add delay and packet loss between the regions, and check that every provider stays open."""

import time
from contextlib import closing

from prometheus_client.parser import text_string_to_metric_families

from e2e.lab.grid_lab import CANDIDATES, CLUSTERS, CONTROL, EAST, EU, US, WEST, GridLab, LabUnavailable
from e2e.lab.http_client import Endpoint, send
from e2e.lab.kube import CORE
from e2e.runner.scenario import (
    CheckFailed,
    CheckPending,
    Evidence,
    Scenario,
    ScenarioContext,
    Step,
    eventually,
)
from e2e.steps import actions, steady_state
from grid.contract.overlay import Admission

_ROUND_TRIP_S, _LOSS_PERCENT = 0.08, 2
_HOLD_S, _WAIT_S = 60.0, 120.0
_LEADER = "app.kubernetes.io/name=grid-operator,grid.praxis-proxy.io/mesh=leader"
_METRICS_PORT = 9090
_EDGES = (f"grid-edge-{US}", f"grid-edge-{EU}")
_PEERS = {EAST: (WEST, CONTROL, *_EDGES), WEST: (CONTROL, *_EDGES)}
"""The links to slow down: every pair of sites once, and each edge with each provider site.

So all requests cross a slow link.
"""


def _mesh(lab: GridLab, cluster: str) -> dict[str, float]:
    """Return the `grid_mesh_*` gossip metrics of a cluster's leading operator. Raises LabUnavailable.

    Each value's key is its `outcome` or `event` label, or else the metric's name.
    """
    pods = lab.kube(cluster).pods(_LEADER)
    if len(pods) != 1:
        raise LabUnavailable(f"{len(pods)} operators of {cluster} gossip")
    if lab.is_embedded:
        address = pods[0]["status"]["podIP"]
        page = send(Endpoint(address, _METRICS_PORT, address, None), "GET", "/metrics", "", 10.0).body
    else:
        page = lab.kube(cluster).read(
            f"{CORE}/pods/{pods[0]['metadata']['name']}:{_METRICS_PORT}/proxy/metrics"
        )
    samples = (s for family in text_string_to_metric_families(page.decode()) for s in family.samples)
    found = {
        s.labels.get("outcome") or s.labels.get("event") or s.name: s.value
        for s in samples
        if s.name.startswith("grid_mesh_")
    }
    if "sent" not in found:
        raise LabUnavailable(f"the operator of {cluster} reports no gossip")
    return found


def _totals(lab: GridLab) -> dict[str, float]:
    sites = [_mesh(lab, cluster) for cluster in CLUSTERS]
    return {name: sum(site[name] for site in sites) for name in ("sent", "received", "suspicions")}


def _fastest_request(lab: GridLab) -> float:
    client = lab.client()
    with closing(client.connection):
        responses = [client.chat() for _ in range(20)]
    if failed := [response for response in responses if response.status != 200]:
        raise CheckFailed(f"a request got {failed[0].status} {failed[0].error or failed[0].code}")
    return min(response.took_s for response in responses)


def _impair(run: ScenarioContext) -> None:
    run.memory |= {"fastest": _fastest_request(run.lab), "since": time.time()}
    run.memory.setdefault("faulty", set())
    run.mark("fault", f"{_ROUND_TRIP_S * 1000:g} ms and {_LOSS_PERCENT} % loss")
    for site, peers in _PEERS.items():
        run.lab.api.fault.delay(site, by=_ROUND_TRIP_S / 2, peers=peers)
        run.memory["faulty"].add(site)
        run.lab.api.fault.loss(site, percent=_LOSS_PERCENT, peers=peers)
    run.memory |= {"totals": _totals(run.lab), "impaired at": time.time()}


def _is_slow(run: ScenarioContext) -> Evidence:
    times = {site: _mesh(run.lab, site).get("grid_mesh_rtt_seconds", 0.0) for site in CLUSTERS}
    times["a request"] = fastest = _fastest_request(run.lab)
    seen = ", ".join(f"{name} {seconds * 1000:.0f} ms" for name, seconds in times.items())
    if min(times.values()) < _ROUND_TRIP_S or fastest < run.recall("fastest") + _ROUND_TRIP_S / 2:
        raise CheckPending(f"the links are not slow: {seen}")
    return Evidence("gossip and requests take the round trip", seen, times)


def _is_lossy(run: ScenarioContext) -> Evidence:
    run.cancel.wait(max(2.0, run.recall("impaired at") + _HOLD_S - time.time()))
    counts = {name: total - run.recall("totals")[name] for name, total in _totals(run.lab).items()}
    lost = counts["sent"] - counts["received"]
    seen = f"{lost:g} of {counts['sent']:g} datagrams lost, {counts['suspicions']:g} suspicions"
    # The operators are read one after another, so a few datagrams always seem to be missing.
    if lost <= counts["sent"] * _LOSS_PERCENT / 200:
        raise CheckPending(f"the links are not lossy: {seen}")
    return Evidence("gossip loses datagrams", seen, counts)


def _nothing_flapped(run: ScenarioContext) -> Evidence:
    overlays = [e.overlay for e in run.revisions if e.overlay is not None and e.at >= run.recall("since")]
    for overlay in overlays:
        usable = [
            c.cluster for c in overlay.candidates if c.fresh and c.admission is Admission.NEW_AND_EXISTING
        ]
        if len(usable) != CANDIDATES:
            raise CheckFailed(
                f"a site flapped: revision {overlay.revision} has only {', '.join(usable) or 'none'} open"
            )
    steady_state.all_open(run)
    return Evidence("every provider stayed open", f"{len(overlays)} new revisions")


SCENARIO = Scenario(
    "slow_links",
    "With 80 ms between regions and 2 % loss, no site flaps and no request fails.",
    (
        steady_state.STEP,
        Step("Slow the links down: gossip and requests take 80 ms.", (eventually(_is_slow, 30),), _impair),
        Step("Keep that up for a minute: gossip loses datagrams.", (eventually(_is_lossy, _WAIT_S),)),
        Step("No site has flapped.", (_nothing_flapped,)),
        Step("Restore the links.", (steady_state.all_open,), actions.restore_all),
    ),
    cleanup=steady_state.restore,
    skip_reason=lambda lab: lab.api.fault.why_no_netem(),
)
