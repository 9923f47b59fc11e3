"""The Deployment and ReplicaSet controllers, stepped against the in-process API."""

from __future__ import annotations

from collections.abc import Iterator
from pathlib import Path
from typing import Any

import pytest

from forge.embedded.node.controllers.replicasets import ReplicaSetController
from tests.forge.embedded.in_process_api import InProcessApi

CORE = "/api/v1/namespaces/default"
PODS = f"{CORE}/pods"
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
