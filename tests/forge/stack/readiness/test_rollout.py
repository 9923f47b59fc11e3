"""`available` needs a complete rollout, not only old pods that still serve."""

import pytest

from forge.stack.readiness.conditions import WaitState, current_pods, evaluate_condition, parse_condition

ON_DELETE = {"updateStrategy": {"type": "OnDelete"}}
DEPLOYED = {
    "conditions": [{"type": "Available", "status": "True"}],
    "replicas": 2,
    "updatedReplicas": 2,
    "availableReplicas": 2,
}
HALF_UPDATED = {"readyReplicas": 2, "updatedReplicas": 1, "currentRevision": "a", "updateRevision": "b"}
SCHEDULED = {"desiredNumberScheduled": 2, "numberAvailable": 2}


def workload(kind, spec, status, **metadata):
    return {
        "kind": kind,
        "metadata": {"name": "web", "generation": 2, **metadata},
        "spec": {"replicas": 2, **spec},
        "status": {"observedGeneration": 2, **status},
    }


def partition(index):
    return {"updateStrategy": {"rollingUpdate": {"partition": index}}}


@pytest.mark.parametrize(
    ("kind", "spec", "status", "reason"),
    [
        ("Deployment", {}, DEPLOYED, ""),
        ("Deployment", {"replicas": 0}, {"conditions": DEPLOYED["conditions"]}, ""),
        ("Deployment", {}, DEPLOYED | {"updatedReplicas": 1}, "1 of 2 are updated"),
        ("Deployment", {}, DEPLOYED | {"replicas": 3}, "1 of 3 still run the old template"),
        ("Deployment", {}, DEPLOYED | {"availableReplicas": 1}, "1 of 2 are available"),
        ("Deployment", {"paused": True}, DEPLOYED | {"updatedReplicas": 0}, "paused"),
        ("StatefulSet", {}, HALF_UPDATED, "revision b"),
        ("StatefulSet", {}, HALF_UPDATED | {"currentRevision": "b"}, ""),
        ("StatefulSet", partition(0), HALF_UPDATED, "1 of 2 are updated"),
        ("StatefulSet", partition(1), HALF_UPDATED, ""),
        ("StatefulSet", ON_DELETE, HALF_UPDATED, ""),
        ("DaemonSet", {}, SCHEDULED, "0 of 2 are updated"),
        ("DaemonSet", {}, SCHEDULED | {"updatedNumberScheduled": 2}, ""),
        ("DaemonSet", ON_DELETE, SCHEDULED, ""),
    ],
)
def test_available_follows_the_rollout(kind, spec, status, reason):
    verdict = evaluate_condition(parse_condition("available"), [workload(kind, spec, status)])
    assert verdict.state is (WaitState.WAITING if reason else WaitState.MET)
    assert reason in verdict.reason


def test_pods_of_the_previous_template_are_not_blamed():
    pods = [{"metadata": {"labels": {"pod-template-generation": number}}} for number in "12"]
    annotations = {"deprecated.daemonset.template.generation": "2"}
    assert current_pods(workload("DaemonSet", {}, {}, annotations=annotations), [], pods) == (pods[1],)
    assert current_pods(workload("StatefulSet", {}, {"observedGeneration": 1}), [], pods) == ()
