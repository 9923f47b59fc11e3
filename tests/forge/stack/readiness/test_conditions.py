"""Parsing and evaluation of wait conditions."""

from typing import Any

import pytest

from forge.stack.readiness.conditions import (
    InvalidCondition,
    WaitResult,
    WaitState,
    current_pods,
    evaluate_condition,
    parse_condition,
)
from forge.stack.readiness.status_conditions import is_status_stale

WAITING, HOLDS, LOST = WaitState.WAITING, WaitState.MET, WaitState.FAILED


def deployment(*conditions: tuple[str, str, str], generation: int = 1, observed: int = 1) -> dict[str, Any]:
    listed = [{"type": t, "status": s, "reason": r, "message": f"about {t}"} for t, s, r in conditions]
    return {
        "kind": "Deployment",
        "metadata": {
            "name": "web",
            "namespace": "shop",
            "uid": "u1",
            "generation": generation,
            "annotations": {REVISION: "2"},
        },
        "status": {
            "observedGeneration": observed,
            "conditions": listed,
            "updatedReplicas": 1,
            "availableReplicas": 1,
        },
    }


def counted(kind: str, **status: int) -> dict[str, Any]:
    return {
        "kind": kind,
        "metadata": {"name": "db"},
        "spec": {"replicas": 2},
        "status": {"observedGeneration": 1, **status},
    }


def pod(
    reason: str = "", restarts: int = 0, phase: str = "Pending", code: int | None = None, **meta: Any
) -> dict[str, Any]:
    state = {"waiting": {"reason": reason, "message": "said so"}} if reason else {"running": {}}
    last = {"terminated": {"exitCode": code}} if code is not None else {}
    container = {"name": "c", "state": state, "restartCount": restarts, "lastState": last}
    return {
        "kind": "Pod",
        "metadata": {"name": "web-1", **meta},
        "status": {"phase": phase, "containerStatuses": [container]},
    }


REVISION = "deployment.kubernetes.io/revision"
UP = deployment(("Available", "True", "MinimumReplicasAvailable"))
DOWN = deployment(
    ("Available", "False", "MinimumReplicasUnavailable"), ("Progressing", "True", "NewReplicaSet")
)
STUCK = deployment(("Available", "False", "No"), ("Progressing", "False", "ProgressDeadlineExceeded"))
JOB_FAILED = {
    "kind": "Job",
    "metadata": {"name": "j"},
    "status": {
        "conditions": [
            {"type": "Failed", "status": "True", "reason": "BackoffLimitExceeded", "message": "no more"}
        ]
    },
}
GATEWAY = {"kind": "Gateway", "metadata": {"name": "g"}, "status": {"phase": "Running", "n": 3, "ok": True}}

ROWS = [
    pytest.param("available", [UP], [], HOLDS, "", id="available"),
    pytest.param("Available", [UP], [], HOLDS, "", id="another spelling"),
    pytest.param("condition=Available", [UP], [], HOLDS, "", id="as kubectl says it"),
    pytest.param("available=false", [DOWN], [], HOLDS, "", id="another value"),
    pytest.param("available", [], [], WAITING, "it does not exist yet", id="not there"),
    pytest.param(
        "available",
        [DOWN],
        [],
        WAITING,
        "Deployment shop/web: Available is False (MinimumReplicasUnavailable: about Available)",
        id="not yet",
    ),
    pytest.param(
        "available",
        [{**UP, "metadata": {**UP["metadata"], "generation": 2}}],
        [],
        WAITING,
        "Deployment shop/web: the controller has not observed its latest generation",
        id="of an older generation",
    ),
    pytest.param(
        "synced",
        [UP],
        [],
        WAITING,
        "Deployment shop/web: it has no condition synced yet",
        id="no such condition",
    ),
    pytest.param(
        "available",
        [UP, DOWN],
        [],
        WAITING,
        "Deployment shop/web: Available is False (MinimumReplicasUnavailable: about Available)",
        id="the worst decides",
    ),
    pytest.param(
        "available",
        [STUCK],
        [],
        LOST,
        "Deployment shop/web: ProgressDeadlineExceeded: about Progressing",
        id="deadline exceeded",
    ),
    pytest.param(
        "available",
        [DOWN],
        [pod("ImagePullBackOff")],
        LOST,
        "pod web-1: ImagePullBackOff: said so",
        id="no image",
    ),
    pytest.param(
        "available", [DOWN], [pod("ErrImagePull")], LOST, "pod web-1: ErrImagePull: said so", id="image error"
    ),
    pytest.param(
        "available",
        [DOWN],
        [pod("CreateContainerConfigError")],
        LOST,
        "pod web-1: CreateContainerConfigError: said so",
        id="no secret",
    ),
    pytest.param(
        "available",
        [DOWN],
        [pod("CrashLoopBackOff", 3, code=1)],
        LOST,
        "pod web-1: keeps exiting (last with 1), restarted 3 times (CrashLoopBackOff)",
        id="crashes",
    ),
    pytest.param(
        "available",
        [DOWN],
        [pod("CrashLoopBackOff", 1, code=2)],
        WAITING,
        "Deployment shop/web: Available is False (MinimumReplicasUnavailable: about Available); pod web-1: exited with 2, and is to be restarted",
        id="crashed once",
    ),
    pytest.param(
        "available",
        [DOWN],
        [pod("ContainerCreating")],
        WAITING,
        "Deployment shop/web: Available is False (MinimumReplicasUnavailable: about Available); pod web-1: ContainerCreating",
        id="still creating",
    ),
    pytest.param(
        "available",
        [DOWN],
        [pod("ImagePullBackOff", deletionTimestamp="t")],
        WAITING,
        "Deployment shop/web: Available is False (MinimumReplicasUnavailable: about Available)",
        id="a pod that goes counts no more",
    ),
    pytest.param("available", [UP], [pod("CrashLoopBackOff", 9)], HOLDS, "", id="available all the same"),
    pytest.param(
        "available", [counted("StatefulSet", readyReplicas=2)], [], HOLDS, "", id="set with all replicas"
    ),
    pytest.param(
        "ready",
        [counted("StatefulSet", readyReplicas=1)],
        [],
        WAITING,
        "StatefulSet db: 1 of 2 are ready",
        id="set with one replica",
    ),
    pytest.param(
        "ready",
        [counted("DaemonSet", desiredNumberScheduled=1, numberAvailable=1, updatedNumberScheduled=1)],
        [],
        HOLDS,
        "",
        id="daemons",
    ),
    pytest.param(
        "complete", [JOB_FAILED], [], LOST, "Job j has failed: BackoffLimitExceeded no more", id="failed job"
    ),
    pytest.param("failed", [JOB_FAILED], [], HOLDS, "", id="a failure that is wanted"),
    pytest.param(
        "ready",
        [pod("ImagePullBackOff")],
        [],
        LOST,
        "pod web-1: ImagePullBackOff: said so",
        id="a pod itself",
    ),
    pytest.param("ready", [pod(phase="Failed")], [], LOST, "pod web-1: it has failed", id="failed pod"),
    pytest.param("exists", [UP], [], HOLDS, "", id="exists"),
    pytest.param("exists", [], [], WAITING, "it does not exist yet", id="does not exist"),
    pytest.param("deleted", [], [], HOLDS, "", id="deleted"),
    pytest.param("delete", [UP], [], WAITING, "Deployment shop/web still exists", id="not deleted"),
    pytest.param("jsonpath={.status.phase}=Running", [GATEWAY], [], HOLDS, "", id="value"),
    pytest.param("jsonpath='{.status.phase}'='Running'", [GATEWAY], [], HOLDS, "", id="value in quotes"),
    pytest.param("jsonpath={.status.phase}", [GATEWAY], [], HOLDS, "", id="any value"),
    pytest.param('jsonpath={.a}={"x":1}', [{"kind": "X", "a": '{"x":1}'}], [], HOLDS, "", id="JSON value"),
    pytest.param(
        "jsonpath=.a=b[0]=c", [{"kind": "X", "a": "b[0]=c"}], [], HOLDS, "", id="brackets in a value"
    ),
    pytest.param("jsonpath={.status.n}=3", [GATEWAY], [], HOLDS, "", id="number"),
    pytest.param("jsonpath=.status.ok=true", [GATEWAY], [], HOLDS, "", id="without braces"),
    pytest.param(
        'jsonpath={.x[?(@.a=="b")].c}=d',
        [{"kind": "X", "x": [{"a": "b", "c": "d"}]}],
        [],
        HOLDS,
        "",
        id="= inside the path",
    ),
    pytest.param(
        "jsonpath={.status.phase}=Done",
        [GATEWAY],
        [],
        WAITING,
        "Gateway g: it is 'Running', not 'Done'",
        id="another value",
    ),
    pytest.param(
        "jsonpath={.status.none}",
        [GATEWAY],
        [],
        WAITING,
        "Gateway g: it has no such value yet",
        id="no value",
    ),
    pytest.param(
        "ready",
        [{"kind": "X", "metadata": 3, "status": []}],
        [],
        WAITING,
        "X : it has no condition ready yet",
        id="an odd object",
    ),
]


@pytest.mark.parametrize(("text", "objects", "pods", "state", "reason"), ROWS)
def test_wait_condition_evaluation(
    text: str, objects: list[Any], pods: list[Any], state: WaitState, reason: str
) -> None:
    verdict = evaluate_condition(parse_condition(text), objects, pods)
    assert (verdict.state, verdict.reason) == (state, reason)


def test_a_failing_pod_is_named() -> None:
    verdict = evaluate_condition(parse_condition("available"), [DOWN], [pod("ErrImagePull")])
    assert verdict == WaitResult(LOST, "pod web-1: ErrImagePull: said so", "web-1")


def test_a_pod_waits_for_a_node() -> None:
    status = {"conditions": [{"type": "PodScheduled", "status": "False", "message": "0/1 nodes fit"}]}
    waiting = {"kind": "Pod", "metadata": {"name": "web-1"}, "status": status}
    assert (
        "pod web-1: it is not scheduled: 0/1 nodes fit"
        in evaluate_condition(parse_condition("available"), [DOWN], [waiting]).reason
    )


@pytest.mark.parametrize("text", ["", "a b", "jsonpath={.a", "=x", "a==b", "jsonpath={.a[}=1"])
def test_an_invalid_condition_is_rejected(text: str) -> None:
    with pytest.raises(InvalidCondition):
        parse_condition(text)


def test_only_pods_of_the_current_template_are_checked() -> None:
    sets = [
        {
            "metadata": {
                "labels": {"pod-template-hash": h},
                "annotations": {REVISION: r},
                "ownerReferences": [{"uid": o}],
            }
        }
        for h, r, o in (("old", "1", "u1"), ("new", "2", "u1"), ("other", "2", "u2"))
    ]
    pods = [pod(labels={"pod-template-hash": h}) for h in ("old", "new", "other")]
    assert current_pods(DOWN, sets, pods) == (pods[1],)
    assert current_pods(DOWN, [], pods) == ()
    assert current_pods({"kind": "DaemonSet"}, [], pods) == tuple(pods)
    stateful = {"kind": "StatefulSet", "status": {"updateRevision": "r2"}}
    revised = [pod(labels={"controller-revision-hash": r}) for r in ("r1", "r2")]
    assert current_pods(stateful, [], revised) == (revised[1],)


@pytest.mark.parametrize(
    ("reason", "message", "fails"),
    [
        (
            "CreateContainerConfigError",
            "failed to sync secret cache: timed out waiting for the condition",
            False,
        ),
        (
            "CreateContainerConfigError",
            "failed to sync configmap cache: timed out waiting for the condition",
            False,
        ),
        ("CreateContainerError", "context deadline exceeded", False),
        (
            "CreateContainerError",
            'failed to reserve container name "a": name "a" is reserved for "9f"',
            False,
        ),
        ("ErrImagePull", "pull QPS exceeded", False),
        ("CreateContainerConfigError", 'secret "db" not found', True),
    ],
)
def test_a_busy_node_does_not_end_the_wait(reason, message, fails) -> None:
    status = {
        "containerStatuses": [{"name": "c", "state": {"waiting": {"reason": reason, "message": message}}}]
    }
    result = evaluate_condition(parse_condition("available"), [deployment()], [pod() | {"status": status}])
    assert result.state is (WaitState.FAILED if fails else WaitState.WAITING)


@pytest.mark.parametrize(("seen", "is_stale"), [(1, True), (2, False), (3, False)])
def test_only_a_status_of_an_older_generation_is_stale(seen, is_stale):
    assert (
        is_status_stale({"metadata": {"generation": 2}, "status": {"observedGeneration": seen}}) == is_stale
    )
