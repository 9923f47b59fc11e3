"""Without a status page, `grid-admin status` judges a cluster's gateway by its ready pods."""

from datetime import UTC, datetime

import pytest

from grid.admin.status import cluster
from grid.admin.status.diagnosis import diagnose
from grid.contract.names import OPERATOR_LEASE, OVERLAY_KEY
from grid.contract.write import write
from grid.kube.api import CONFIG_MAP, DEPLOYMENT, GRID_NETWORK, LEASE, STATEFUL_SET
from tests.grid.kit.fake_kube import FakeKube
from tests.grid.kit.observed_states import lab, settle

NOW = datetime(2027, 1, 1, tzinfo=UTC)
NAMESPACE = "grid-system"
EDGE = "edge-us-east"


class ConnectedKube(FakeKube):
    async def connect(self, _context, _kubeconfig):
        return self

    async def close(self):
        self.down = True


def named(name, **fields):
    return {"metadata": {"name": name, "namespace": NAMESPACE}, **fields}


@pytest.mark.parametrize(
    ("ready", "blamed"),
    [
        ({DEPLOYMENT: 0}, ["Deployment"]),
        ({STATEFUL_SET: 0}, ["StatefulSet"]),
        ({DEPLOYMENT: 1}, []),
        ({STATEFUL_SET: 1}, []),
        ({DEPLOYMENT: 0, STATEFUL_SET: 2}, []),
        ({DEPLOYMENT: 2, STATEFUL_SET: 0}, []),
        ({}, []),
    ],
)
async def test_a_gateway_is_down_only_if_none_of_its_pods_is_ready(monkeypatch, ready, blamed):
    world, decision = settle(lab())
    world, _ = settle(world, decision.memory)
    kube = ConnectedKube()
    await kube.create(
        LEASE, named(OPERATOR_LEASE, spec={"holderIdentity": "a", "renewTime": NOW.isoformat()})
    )
    await kube.create(
        GRID_NETWORK, world.networks[0].model_dump(mode="json", by_alias=True, exclude_unset=True)
    )
    for stored in world.stored:
        await kube.create(CONFIG_MAP, named(stored.name, data={OVERLAY_KEY: write(stored.overlay).decode()}))
    for kind, count in ready.items():
        await kube.create(kind, named(EDGE, status={"readyReplicas": count} if count else {}))
    monkeypatch.setattr(cluster, "connect", kube.connect)
    snapshot = await cluster.read_cluster("east", "unused", NAMESPACE, NOW)
    assert EDGE in [gateway.name for gateway in snapshot.gateways], snapshot.problems
    assert [problem for problem in diagnose(snapshot).problems if "not running" in problem] == [
        f"the {EDGE} gateway is not running: the {kind} {NAMESPACE}/{EDGE} has no ready pod"
        for kind in blamed
    ]
