"""Faults on a worker of a lab's KIND cluster, whose Deployment has a replica on each worker."""

import json

import pytest
import yaml

from tests.forge.kit.compose import HEAD
from tests.forge.kit.forked_forge import ForkedForge
from tests.kind import fixtures
from tests.kit.docker_engine import new_name
from tests.kit.eventually import eventually
from tests.real import node_loss
from tests.real.node_loss import NAMESPACE, Spread

pytestmark = [pytest.mark.kind, pytest.mark.long]

FAULTS = ["stop", "kill", "pause", "partition"]


@pytest.fixture(scope="module")
def spread(kind, tmp_path_factory):
    fixtures.require_built_node("its toolbox image")
    home = tmp_path_factory.mktemp("node-faults")
    forge = ForkedForge(home / new_name(), {**kind.env, "XDG_STATE_HOME": str(home / "xdg")}, timeout_s=600)
    forge.folder.mkdir()
    objects = [{"apiVersion": "v1", "kind": "Namespace", "metadata": {"name": NAMESPACE}}]
    for one in node_loss.spread_objects():
        objects.append({**one, "metadata": {**one["metadata"], "namespace": NAMESPACE}})
    (forge.folder / "web.yaml").write_text("---\n".join(map(yaml.safe_dump, objects)))
    cluster = {"name": "dev", "nodeImage": kind.node_image, "nodes": {"workers": 2}, "stacks": ["web"]}
    spec = {
        "runtime": {"clusterPrefix": forge.folder.name},
        "clusters": [cluster],
        "stacks": {"web": {"steps": [{"type": "manifest", "path": "web.yaml"}]}},
    }
    (forge.folder / "forge.yaml").write_text(HEAD % forge.folder.name + json.dumps({"spec": spec})[1:-1])
    try:
        forge("up", "--runtime=docker", "--wait")
        yield Spread(forge, "dev")
        forge("fault", "pause", Spread(forge, "dev").target)  # `down` must cope with a paused node
    finally:
        forge("down")


@pytest.mark.parametrize("fault", FAULTS)
def test_requests_fail_until_kubernetes_notices_the_lost_node(spread, fault):
    address = spread.address_of(spread.node)
    assert "warning" not in node_loss.check_fault(spread, fault)
    assert spread.address_of(spread.node) == address
    spread.forge("status")


@pytest.mark.parametrize("fault", FAULTS)
def test_a_killed_forge_leaves_a_fault_that_can_be_restored(spread, fault):
    node_loss.check_interruptions(spread, fault)


def test_up_restores_a_node_before_its_pods(spread):
    node_loss.check_order_of_restores(spread, "up")
    assert spread.faults() == []


def test_a_fault_outlasts_a_suspension_and_the_restore_of_another_node(spread):
    forge = spread.forge
    other = f"dev/node/{spread.workers[0]}"
    forge("fault", "pause", spread.target)
    forge("fault", "kill", other)
    forge("suspend")
    forge("resume")
    forge("fault", "restore", other)
    assert spread.faults() == [spread.target]
    assert spread.inspect("{{.State.Status}}") == "paused"
    forge("fault", "restore", "--all")
    spread.assert_whole()


def test_a_fault_with_a_duration_ends_by_itself(spread):
    spread.forge("fault", "partition", spread.target, "--for=3s")
    eventually(lambda: not spread.faults(), within_s=120)
    spread.assert_whole()
