"""The Deployment and ReplicaSet controllers, stepped against the in-process API."""

from collections.abc import Iterator
from pathlib import Path
from typing import Any

import pytest

from forge.embedded.node.controllers.deployments import DeploymentController
from forge.embedded.node.controllers.replicasets import ReplicaSetController
from tests.forge.embedded.in_process_api import InProcessApi

CORE = "/api/v1/namespaces/default"
PODS = f"{CORE}/pods"
DEPLOYMENTS = "/apis/apps/v1/namespaces/default/deployments"
SETS = "/apis/apps/v1/namespaces/default/replicasets"


@pytest.fixture
def machine(tmp_path: Path) -> Iterator[InProcessApi]:
    made = InProcessApi(tmp_path / "store")
    made.settle()
    yield made
    made.journal.close()


def web(**pod_spec: Any) -> dict[str, Any]:
    """Build a Deployment or ReplicaSet with one replica."""
    spec = {"containers": [{"name": "web", "image": "web"}], **pod_spec}
    template = {"metadata": {"labels": {"app": "web"}}, "spec": spec}
    return {
        "metadata": {"name": "web"},
        "spec": {"selector": {"matchLabels": {"app": "web"}}, "template": template},
    }


def items(machine: InProcessApi, path: str) -> list[dict[str, Any]]:
    return list(machine.call("GET", path)[1]["items"])


def test_a_failed_pod_creation_is_retried_until_it_succeeds(machine: InProcessApi) -> None:
    controller = ReplicaSetController(machine.cluster)
    machine.made(SETS, web(serviceAccountName="late"))
    assert controller.step() is not None
    assert items(machine, PODS) == []
    machine.made(f"{CORE}/serviceaccounts", {"metadata": {"name": "late"}})
    assert controller.step() is None
    assert len(items(machine, PODS)) == 1


def test_repeated_failures_to_create_a_pod_are_one_event(machine: InProcessApi) -> None:
    controller = ReplicaSetController(machine.cluster)
    machine.made(SETS, web(serviceAccountName="late"))
    controller.step()
    controller.step()
    (event,) = items(machine, f"{CORE}/events")
    assert (event["reason"], event["count"]) == ("FailedCreate", 2)
    assert event["message"].startswith('Error creating: pods "web-" is forbidden: error looking up')


def test_a_terminating_replica_set_does_not_retry(machine: InProcessApi) -> None:
    machine.made(SETS, web(serviceAccountName="late"))
    machine.call("DELETE", f"{SETS}/web", {"propagationPolicy": "Foreground"})
    assert ReplicaSetController(machine.cluster).step() is None


def relabel_the_pod(machine: InProcessApi, labels: dict[str, str]) -> str:
    """Patch the labels of the only pod, and return its path."""
    (pod,) = items(machine, PODS)
    path = f"{PODS}/{pod['metadata']['name']}"
    assert machine.call("PATCH", path, {"metadata": {"labels": labels}})[0] == 200
    return path


def owners(machine: InProcessApi, path: str) -> list[str]:
    return [r["kind"] for r in machine.call("GET", path)[1]["metadata"].get("ownerReferences", [])]


@pytest.mark.parametrize(
    ("labels", "expected_owners", "expected_pods"),
    [
        pytest.param({"app": "debug"}, [], 2, id="a pod that stops matching is released and replaced"),
        pytest.param({"tier": "debug"}, ["ReplicaSet"], 1, id="a pod that still matches is kept"),
    ],
)
def test_a_replica_set_owns_only_matching_pods(
    machine: InProcessApi, labels: dict[str, str], expected_owners: list[str], expected_pods: int
) -> None:
    controller = ReplicaSetController(machine.cluster)
    machine.made(SETS, web())
    controller.step()
    pod = relabel_the_pod(machine, labels)
    controller.step()
    assert owners(machine, pod) == expected_owners
    assert len(items(machine, PODS)) == expected_pods
    assert items(machine, SETS)[0]["status"]["replicas"] == 1


def test_a_released_pod_keeps_its_other_owners(machine: InProcessApi) -> None:
    controller = ReplicaSetController(machine.cluster)
    machine.made(SETS, web())
    controller.step()
    pod = relabel_the_pod(machine, {"app": "debug"})
    references = items(machine, PODS)[0]["metadata"]["ownerReferences"]
    references.append({"apiVersion": "v1", "kind": "ConfigMap", "name": "other", "uid": "other"})
    machine.call("PATCH", pod, {"metadata": {"ownerReferences": references}})
    controller.step()
    assert owners(machine, pod) == ["ConfigMap"]


def test_a_terminating_replica_set_releases_no_pod(machine: InProcessApi) -> None:
    controller = ReplicaSetController(machine.cluster)
    machine.made(SETS, web())
    controller.step()
    machine.call("DELETE", f"{SETS}/web", {"propagationPolicy": "Foreground"})
    pod = relabel_the_pod(machine, {"app": "debug"})
    controller.step()
    assert owners(machine, pod) == ["ReplicaSet"]


@pytest.mark.parametrize("paused", [False, True], ids=["a running Deployment", "a paused Deployment"])
def test_min_ready_seconds_reaches_the_replica_set_without_a_rollout(
    machine: InProcessApi, paused: bool
) -> None:
    controller = DeploymentController(machine.cluster)
    machine.made(DEPLOYMENTS, web())
    controller.step()
    for seconds in (30, 5, 0):
        machine.call("PATCH", f"{DEPLOYMENTS}/web", {"spec": {"minReadySeconds": seconds, "paused": paused}})
        controller.step()
        (replica_set,) = items(machine, SETS)
        assert replica_set["spec"].get("minReadySeconds", 0) == seconds
        assert replica_set["metadata"]["annotations"]["deployment.kubernetes.io/revision"] == "1"
        version = machine.cluster.store.version
        controller.step()
        assert machine.cluster.store.version == version
