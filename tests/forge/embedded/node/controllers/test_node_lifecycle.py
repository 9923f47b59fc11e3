"""A node with an expired Lease stops being Ready; one without a Lease is left alone."""

from collections.abc import Iterator
from pathlib import Path
from typing import Any

import pytest

from forge.embedded.node.controllers.node_lifecycle import NOT_READY, UNREACHABLE, NodeLifecycleController
from tests.forge.embedded.in_process_api import InProcessApi

NODES = "/api/v1/nodes"
LEASES = "/apis/coordination.k8s.io/v1/namespaces/kube-node-lease/leases"
TAINT = {"key": "lab.test/kept", "effect": "NoSchedule"}


class Nodes:
    """One worker node with a ten-second Lease, and the controller, on a fake clock."""

    def __init__(self, machine: InProcessApi) -> None:
        self.machine = machine
        self.now = 0.0
        self.controller = NodeLifecycleController(machine.cluster, monotonic=lambda: self.now)
        machine.made(NODES, {"metadata": {"name": "worker"}, "spec": {"taints": [TAINT]}})
        self.say("True")

    def say(self, ready: str) -> None:
        conditions = [{"type": kind, "status": ready} for kind in ("DiskPressure", "Ready")]
        self.machine.call("PATCH", f"{NODES}/worker/status", {"status": {"conditions": conditions}})

    def renew(self, mark: int) -> None:
        spec = {"holderIdentity": "worker", "leaseDurationSeconds": 10}
        spec["renewTime"] = f"2030-01-01T00:00:{mark:02}.000000Z"
        if self.machine.there(f"{LEASES}/worker"):
            self.machine.call("PATCH", f"{LEASES}/worker", {"spec": spec})
        else:
            self.machine.made(LEASES, {"metadata": {"name": "worker"}, "spec": spec})

    def step(self, now: float) -> float | None:
        self.now = now
        return self.controller.step()

    def seen(self) -> tuple[list[str], list[str]]:
        """Return the node's condition statuses and taint keys."""
        node: dict[str, Any] = self.machine.call("GET", f"{NODES}/worker")[1]
        taints = [str(taint["key"]) for taint in node["spec"]["taints"]]
        return [str(c["status"]) for c in node["status"]["conditions"]], taints


@pytest.fixture
def nodes(tmp_path: Path) -> Iterator[Nodes]:
    machine = InProcessApi(tmp_path / "store")
    yield Nodes(machine)
    machine.journal.close()


def test_a_node_without_a_lease_keeps_its_status(nodes: Nodes) -> None:
    assert nodes.step(1000) is None
    assert nodes.seen() == (["True", "True"], ["lab.test/kept"])
    nodes.say("False")
    nodes.step(1001)
    assert nodes.seen() == (["False", "False"], ["lab.test/kept", NOT_READY])


def test_the_lease_duration_is_respected(nodes: Nodes) -> None:
    nodes.renew(1)
    assert nodes.step(5) == 10
    assert nodes.step(9) == 6
    nodes.renew(2)
    assert nodes.step(14) == 10
    assert nodes.seen() == (["True", "True"], ["lab.test/kept"])


def test_a_node_that_stopped_is_unknown_and_tainted_once(nodes: Nodes) -> None:
    nodes.renew(1)
    nodes.step(0)
    assert nodes.step(10) is None
    assert nodes.seen() == (["Unknown", "Unknown"], ["lab.test/kept", UNREACHABLE])
    version = nodes.machine.cluster.store.version
    nodes.step(11)
    assert nodes.machine.cluster.store.version == version


def test_a_recovered_node_reports_ready_and_loses_the_taint(nodes: Nodes) -> None:
    nodes.renew(1)
    nodes.step(0)
    nodes.step(10)
    nodes.renew(2)
    nodes.step(11)
    assert nodes.seen() == (["Unknown", "Unknown"], ["lab.test/kept", UNREACHABLE])
    nodes.say("True")
    nodes.step(12)
    assert nodes.seen() == (["True", "True"], ["lab.test/kept"])


def test_a_lease_without_a_node_is_ignored(nodes: Nodes) -> None:
    nodes.renew(1)
    nodes.machine.call("DELETE", f"{NODES}/worker")
    assert nodes.step(100) is None
