"""What `start` does to the nodes of a cluster that booted long ago, and whose API has missed a read."""

import threading

import pytest

from forge.host.clusters import readiness
from forge.host.clusters.kind import driver
from forge.host.clusters.kind.boot import NodeBoot
from forge.host.clusters.kind.nodes import Node
from forge.host.clusters.state_files import ClusterDirectory
from forge.host.clusters.targets import ClusterTarget
from forge.plan.resources import ClusterResource, Driver
from forge.plan.values import Key


class BusyApi:
    def __init__(self, _):
        self.has_missed = False

    def get(self, *_):
        if not self.has_missed:
            self.has_missed = True
            raise driver.ApiUnreachable("timed out")
        return 200, None


@pytest.mark.parametrize(
    ("state", "silence_s", "actions"),
    [
        pytest.param("exited", readiness.SILENCE_S, ["start"], id="stopped"),
        pytest.param("running", readiness.SILENCE_S, [], id="answers again"),
        pytest.param("running", 0, ["restart"], id="silent for too long"),
    ],
)
def test_a_cluster(tmp_path, monkeypatch, state, silence_s, actions):
    done = []
    node = Node("id", "node", "lab-dev", "control-plane", state)
    monkeypatch.setattr(driver.nodes, "find", lambda *_: {"lab-dev": (node,)})
    monkeypatch.setattr(driver.nodes, "restart", lambda *_: done.append("restart"))
    monkeypatch.setattr(driver.power, "start", lambda *_: done.append("start"))
    monkeypatch.setattr(NodeBoot, "inspect", lambda *_: NodeBoot({"node": 1.0}))
    monkeypatch.setattr(readiness, "SILENCE_S", silence_s)
    monkeypatch.setattr(readiness, "wait", lambda *_: None)
    monkeypatch.setattr(driver, "ClusterApi", BusyApi)
    monkeypatch.setattr(driver.KindClusters, "_refresh_kubeconfig", lambda *_: None)
    target = ClusterTarget(
        Key("cluster", "dev"),
        "lab-dev",
        Driver.KIND,
        ClusterDirectory(tmp_path, "dev"),
        None,
        is_recorded=True,
    )

    wanted = ClusterResource("dev", "lab-dev", Driver.KIND)
    driver.KindClusters(tmp_path, None).start(target, wanted, print, threading.Event())

    assert done == actions
