"""The routes of the operator's admin port."""

import json
from collections.abc import Iterator

from grid.folder.follower import FolderFollower
from grid.kube.leader_election import LeaderElector
from grid.mesh.manager import MeshManager
from grid.reconcile.loop import ReconcileLoop
from grid.telemetry import admin


def admin_routes(
    loop: ReconcileLoop, elector: LeaderElector, follower: FolderFollower | None
) -> list[admin.AdminRoute]:
    def not_ready() -> Iterator[str]:
        yield from loop.not_ready()
        if follower is not None:
            yield from follower.not_ready()

    return [
        admin.livez(),
        admin.readyz(not_ready),
        admin.scrape(loop.metrics.metrics),
        admin.status(loop.status),
        admin.AdminRoute("/explain", lambda body: _handle_explain(loop, elector, body), "POST"),
    ]


def partition_route(mesh: MeshManager) -> admin.AdminRoute:
    """Build the test-only route `POST /mesh/sever`, which simulates a network partition.

    The request body is a JSON list of the advertised addresses of the peers whose gossip is to be blocked.
    """

    def sever(body: bytes) -> admin.AdminResponse:
        try:
            mesh.sever(frozenset(str(address) for address in json.loads(body)))
        except ValueError, TypeError:
            return admin.text("expected a JSON list of addresses", 400)
        return admin.text("severed")

    return admin.AdminRoute("/mesh/sever", sever, "POST")


def _handle_explain(loop: ReconcileLoop, elector: LeaderElector, body: bytes) -> admin.AdminResponse:
    if not elector.is_leader:
        return admin.text(f"this replica is not the leader; current leader: {elector.holder or 'none'}", 409)
    try:
        query = json.loads(body)
        lines = list(loop.explain(str(query["network"]), str(query["gateway"]), str(query.get("model", ""))))
    except ValueError, KeyError, TypeError, AttributeError, RecursionError:
        return admin.text("expected a JSON object with network, gateway and optionally model", 400)
    known = ", ".join(loop.gateways()) or "none yet"
    return admin.text(
        "\n".join(lines) if lines else f"no such gateway; known gateways: {known}", 200 if lines else 404
    )
