"""Which pods restart in place after a live update, and when such a restart is over."""

import json

import pytest

from forge.stack.pods import in_place
from forge.stack.readiness.conditions import WaitState, evaluate_condition, parse_condition

NEW = "sha256:" + "b" * 64
IDS = {"app:dev": NEW}


def workload(replicas=1, **template):
    containers = [{"name": "app", "image": "app:dev"}, {"name": "proxy", "image": "proxy:1"}]
    spec = {"template": {"spec": {"containers": containers, **template}}}
    return {"kind": "Deployment", "metadata": {"name": "web"}, "spec": spec, "status": {"replicas": replicas}}


def pod(name="web-1", before=None, status=None, **container):
    annotations = {} if before is None else {in_place.RESTARTS_BEFORE: before}
    containers = [{"name": "app", "image": "app:dev", **container}, {"name": "proxy", "image": "proxy:1"}]
    running = {"name": "app", "containerID": "containerd://1", "restartCount": 3, "ready": True}
    return {
        "metadata": {"name": name, "uid": f"uid-{name}", "annotations": annotations},
        "spec": {"containers": containers},
        "status": {"containerStatuses": [running | (status or {})]},
    }


@pytest.mark.parametrize("image", ["app:dev", "sha256:" + "a" * 64])
def test_only_the_containers_of_the_image_get_its_id(image):
    (patch,) = in_place.pod_patches(workload(), [pod(image=image, args=["-v"])], IDS).values()
    assert patch["spec"]["containers"] == [
        {"name": "app", "image": NEW, "args": ["-v"]},
        {"name": "proxy", "image": "proxy:1"},
    ]
    assert patch["metadata"] == {"uid": "uid-web-1", "annotations": {in_place.RESTARTS_BEFORE: '{"app": 3}'}}


def test_a_repeat_does_not_wait_for_a_second_restart():
    (patch,) = in_place.pod_patches(workload(), [pod(before='{"app": 2}', image=NEW)], IDS).values()
    assert json.loads(patch["metadata"]["annotations"][in_place.RESTARTS_BEFORE]) == {"app": 2}


def test_a_terminating_pod_is_left_alone():
    leaving = pod("web-0")
    leaving["metadata"]["deletionTimestamp"] = "2026-01-01T00:00:00Z"
    assert list(in_place.pod_patches(workload(), [leaving, pod()], IDS)) == ["web-1"]


def paused():
    found = workload()
    found["spec"]["paused"] = True
    return found


@pytest.mark.parametrize(
    ("found", "pods"),
    [
        pytest.param(paused(), [pod()], id="paused"),
        pytest.param(
            workload(initContainers=[{"name": "i", "image": "app:dev"}]), [pod()], id="init container"
        ),
        pytest.param(workload(replicas=2), [pod()], id="pods of another revision"),
        pytest.param(workload(), [], id="pods that may not be read"),
        pytest.param(workload(), [pod(imagePullPolicy="Always")], id="always pulled"),
        pytest.param(workload(), [pod(image="mirror.test/app:dev")], id="renamed by a webhook"),
        pytest.param(workload(2), [pod(), pod("web-2", status={"containerID": ""})], id="never started"),
    ],
)
def test_other_workloads_need_a_rollout(found, pods):
    assert in_place.pod_patches(found, pods, IDS) is None


@pytest.mark.parametrize(
    ("before", "status", "reason"),
    [
        (
            '{"app": 3}',
            {},
            "container app has not restarted yet (see terminationGracePeriodSeconds)",
        ),
        ('{"app": 2}', {"ready": False}, ""),
        ('{"app": 2}', {}, ""),
        (None, {}, ""),
        ("[damaged", {}, ""),
    ],
)
def test_a_restart_is_over_when_the_new_container_has_started(before, status, reason):
    assert in_place.pending(pod(before=before, status=status)) == reason


@pytest.mark.parametrize(
    ("before", "state"),
    [(3, WaitState.WAITING), (2, WaitState.WAITING), (1, WaitState.WAITING), (0, WaitState.FAILED)],
)
def test_only_the_new_images_crashes_fail_a_wait(before, state):
    crashing = {"ready": False, "state": {"waiting": {"reason": "CrashLoopBackOff"}}}
    pods = [pod(before=json.dumps({"app": before}), status=crashing)]
    assert evaluate_condition(parse_condition("available"), [workload()], pods).state is state
