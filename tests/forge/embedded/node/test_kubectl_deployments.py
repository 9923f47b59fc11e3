"""Deployment rollouts, history and scaling through the real kubectl."""

import json
import re

import pytest

from tests.forge.kit.embedded_node import EmbeddedNode, deployment, server, shell
from tests.kit.eventually import eventually

pytestmark = pytest.mark.slow


def _revisions(node: EmbeddedNode, name: str) -> list[str]:
    return re.findall(r"^\d+", node.kubectl(f"rollout history deploy/{name}"), re.MULTILINE)


def _pod_changes(node, name, command):
    """Run a rollout. Return, after each change of a pod, whether each pod that has not ended serves."""

    def serves(pod):
        conditions = {one["type"]: one["status"] for one in pod["status"].get("conditions", ())}
        return conditions.get("Ready") == "True" and "deletionTimestamp" not in pod["metadata"]

    path = f"/api/v1/namespaces/default/pods?labelSelector=app%3D{name}"
    before = json.loads(node.kubectl(f"get --raw {path}"))
    node.kubectl(command)
    node.kubectl(f"rollout status deploy/{name} --timeout=60s")
    since = before["metadata"]["resourceVersion"]
    events = node.kubectl(f"get --raw {path}&watch=1&timeoutSeconds=1&resourceVersion={since}")
    pods = {pod["metadata"]["name"]: serves(pod) for pod in before["items"]}
    changes = []
    for event in map(json.loads, events.splitlines()):
        pod = event["object"]
        pods[pod["metadata"]["name"]] = serves(pod)
        if event["type"] == "DELETED" or pod["status"]["phase"] in ("Succeeded", "Failed"):
            del pods[pod["metadata"]["name"]]
        changes.append(dict(pods))
    return changes


def test_two_replicas_become_available(node: EmbeddedNode) -> None:
    node.apply(deployment("web", 2, server()))
    node.kubectl("wait --for=condition=Available deploy/web --timeout=30s")
    assert re.search(r"web +2/2 +2 +2", node.kubectl("get deploy web"))
    assert "successfully rolled out" in node.kubectl("rollout status deploy/web --timeout=30s")


def test_a_rollout_replaces_every_pod_and_keeps_minimum_availability(node: EmbeddedNode) -> None:
    strategy = {"rollingUpdate": {"maxSurge": 1, "maxUnavailable": 0}}
    node.apply(deployment("rolls", 3, server(), strategy=strategy))
    node.kubectl("rollout status deploy/rolls --timeout=60s")
    before = set(node.kubectl("get pods -l app=rolls -o name").split())
    changes = _pod_changes(node, "rolls", "rollout restart deploy/rolls")
    assert min(sum(ready.values()) for ready in changes) == 3
    assert max(sum(ready.values()) for ready in changes) == 4
    after = eventually(
        lambda: set(node.kubectl("get pods -l app=rolls -o name").split()), lambda names: len(names) == 3
    )
    assert not before & after


@pytest.mark.long
def test_rollout_history_and_undo(node: EmbeddedNode) -> None:
    node.apply(deployment("past", 1, server()))
    node.kubectl("rollout status deploy/past --timeout=30s")
    node.kubectl("set image deploy/past main=server:2")
    node.kubectl("rollout status deploy/past --timeout=30s")
    assert _revisions(node, "past") == ["1", "2"]
    node.kubectl("rollout undo deploy/past")
    node.kubectl("rollout status deploy/past --timeout=30s")
    assert _revisions(node, "past") == ["2", "3"]
    assert node.kubectl("get deploy past -o jsonpath={.spec.template.spec.containers[0].image}") == "server:1"


@pytest.mark.long
def test_scaling_creates_and_deletes_pods(node: EmbeddedNode) -> None:
    node.apply(deployment("sized", 1, shell("exec sleep 600")))
    node.kubectl("scale deploy/sized --replicas=3")
    node.until("get deploy sized", r"3/3 +3 +3")
    node.kubectl("scale deploy/sized --replicas=0")
    node.until("get deploy sized", r"0/0 +0 +0")
    eventually(lambda: node.kubectl("get pods -l app=sized -o name"), "".__eq__)


def test_a_stuck_rollout_keeps_the_working_pods(node: EmbeddedNode) -> None:
    node.apply(deployment("stuck", 2, server()))
    node.kubectl("rollout status deploy/stuck --timeout=30s")
    node.apply(deployment("stuck", 2, server(image="registry.test/none:1"), progressDeadlineSeconds=1))
    said = node.kubectl("rollout status deploy/stuck --timeout=30s", fails=True)
    assert "exceeded its progress deadline" in said
    assert node.get("deploy", "stuck")["status"]["availableReplicas"] == 2
    node.kubectl("rollout undo deploy/stuck")
    node.kubectl("rollout status deploy/stuck --timeout=30s")


@pytest.mark.long
def test_recreate_stops_old_pods_before_starting_new_ones(node: EmbeddedNode) -> None:
    node.apply(deployment("again", 2, server(), strategy={"type": "Recreate"}))
    node.kubectl("rollout status deploy/again --timeout=30s")
    assert {} in _pod_changes(node, "again", "set env deploy/again COLOR=red")
    node.until("get deploy again", r"2/2 +2 +2")


@pytest.mark.long
def test_a_paused_deployment_waits(node: EmbeddedNode) -> None:
    node.apply(deployment("paused", 1, server()))
    node.kubectl("rollout status deploy/paused --timeout=30s")
    node.kubectl("rollout pause deploy/paused")
    node.kubectl("set image deploy/paused main=server:2")
    node.until("get deploy paused -o jsonpath={.status.conditions}", "DeploymentPaused")
    assert (
        node.kubectl("get pods -l app=paused -o jsonpath={.items[*].spec.containers[0].image}") == "server:1"
    )
    node.kubectl("rollout resume deploy/paused")
    node.kubectl("rollout status deploy/paused --timeout=30s")
    node.until("get pods -l app=paused -o jsonpath={.items[*].spec.containers[0].image}", "^server:2$")


def test_deleted_pods_are_replaced_and_owner_deletion_cascades(node: EmbeddedNode) -> None:
    node.apply(deployment("owns", 2, shell("exec sleep 600")))
    node.kubectl("rollout status deploy/owns --timeout=30s")
    first = node.kubectl("get pods -l app=owns -o name").split()[0]
    node.kubectl(f"delete {first}")
    node.until("get deploy owns", r"2/2 +2 +2")
    node.kubectl("delete deploy owns --cascade=foreground")
    assert node.kubectl("get rs,pods -l app=owns -o name") == ""


@pytest.mark.long
def test_orphaned_pods_are_adopted(node: EmbeddedNode) -> None:
    document = deployment("orphan", 1, shell("exec sleep 600"))
    node.apply(document)
    node.kubectl("rollout status deploy/orphan --timeout=30s")
    before = node.kubectl("get pods -l app=orphan -o name")
    node.kubectl("delete deploy orphan --cascade=orphan")
    eventually(
        lambda: node.kubectl("get rs -l app=orphan -o jsonpath={.items[*].metadata.ownerReferences}"),
        "".__eq__,
    )
    node.apply(document)
    node.kubectl("rollout status deploy/orphan --timeout=30s")
    assert node.kubectl("get pods -l app=orphan -o name") == before
