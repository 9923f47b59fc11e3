"""Readiness of applied objects, by kind."""

from typing import Any

import pytest

from forge.plan.objects import Object
from forge.stack.readiness.objects import Readiness, readiness


def thing(
    kind: str, status: dict[str, Any] | None = None, spec: dict[str, Any] | None = None, **meta: Any
) -> Object:
    return {
        "apiVersion": "apps/v1",
        "kind": kind,
        "metadata": {"name": "x", "generation": 2, **meta},
        "spec": spec or {},
        "status": status or {},
    }


RUNNING = {"name": "c", "ready": True, "state": {"running": {}}}


def condition(type_: str, status: str = "True", **rest: Any) -> dict[str, Any]:
    return {"conditions": [{"type": type_, "status": status, **rest}]}


@pytest.mark.parametrize(
    ("found", "expected", "reason"),
    [
        pytest.param(None, "gone", "no longer exists", id="gone"),
        pytest.param(
            thing("ConfigMap", deletionTimestamp="2026-01-01"), "waiting", "being deleted", id="going"
        ),
        pytest.param(thing("ConfigMap"), "there", "", id="a ConfigMap"),
        pytest.param(thing("Widget"), "there", "", id="a kind nobody knows"),
        pytest.param(
            thing("Deployment", condition("Available")), "waiting", "0 of 1 are updated", id="old pods only"
        ),
        pytest.param(
            thing("Deployment", condition("Available") | {"updatedReplicas": 1, "availableReplicas": 1}),
            "ready",
            "",
            id="an available Deployment",
        ),
        pytest.param(
            thing("Deployment", {**condition("Available"), "observedGeneration": 1}),
            "waiting",
            "not observed",
            id="an old status",
        ),
        pytest.param(
            thing("Deployment", condition("Available", "False")),
            "waiting",
            "Available is False",
            id="unavailable",
        ),
        pytest.param(
            thing("Deployment", condition("Progressing", "False", reason="ProgressDeadlineExceeded")),
            "failed",
            "ProgressDeadlineExceeded",
            id="a Deployment that gave up",
        ),
        pytest.param(thing("Job", condition("Complete")), "ready", "", id="a Job that is done"),
        pytest.param(
            thing("Job", condition("Failed", reason="BackoffLimitExceeded")),
            "failed",
            "BackoffLimit",
            id="a failed Job",
        ),
        pytest.param(thing("Pod", {"containerStatuses": [RUNNING]}), "ready", "", id="a ready Pod"),
        pytest.param(thing("CustomResourceDefinition", condition("Established")), "ready", "", id="a CRD"),
        pytest.param(thing("Service"), "there", "", id="a Service inside the cluster"),
        pytest.param(
            thing("Service", spec={"type": "LoadBalancer"}),
            "waiting",
            "no load-balancer address",
            id="no address yet",
        ),
        pytest.param(
            thing("Service", {"loadBalancer": {"ingress": [{"ip": "10.0.0.1"}]}}, {"type": "LoadBalancer"}),
            "ready",
            "",
            id="an address",
        ),
        pytest.param(thing("PersistentVolumeClaim", {"phase": "Bound"}), "ready", "", id="bound"),
        pytest.param(
            thing("PersistentVolumeClaim", {"phase": "Pending"}), "waiting", "Pending", id="unbound"
        ),
        pytest.param(thing("Namespace", {"phase": "Active"}), "ready", "", id="a Namespace"),
        pytest.param(
            thing("Namespace", {"phase": "Terminating"}), "waiting", "Terminating", id="a Namespace that goes"
        ),
        pytest.param({"kind": "Service", "metadata": None, "spec": "x"}, "there", "", id="rubbish"),
    ],
)
def test_object_readiness(found: Object | None, expected: str, reason: str) -> None:
    state, why = readiness(found)
    assert state.value == expected
    assert reason in why
    assert state.is_ok is (why == "")


def test_a_pod_that_cannot_start_is_reported_as_the_cause() -> None:
    pod = thing(
        "Pod",
        {
            "containerStatuses": [
                {"name": "c", "state": {"waiting": {"reason": "ImagePullBackOff", "message": "no"}}}
            ]
        },
    )
    state, why = readiness(thing("Deployment", condition("Available", "False")), [pod])
    assert state is Readiness.FAILED
    assert "ImagePullBackOff" in why


@pytest.mark.parametrize("kind", ["Deployment", "StatefulSet", "DaemonSet", "Job", "APIService", "Pod"])
def test_a_reason_for_a_line_that_has_the_objects_name_does_not_repeat_it(kind: str) -> None:
    found = thing(kind, condition("Available", "False"), {"containers": []}, name="walnut", namespace="shop")
    state, reason = readiness(found, with_name=False)
    assert (state, bool(reason), "walnut" in reason) == (Readiness.WAITING, True, False)
