"""Which pods Forge deletes so that a StatefulSet's rollout can go on."""

from datetime import UTC, datetime

import pytest

from forge.stack.readiness.old_pods import StatefulRollout

STARTED, NOW = 1000, 5000
ORDERED, PARALLEL = {}, {"podManagementPolicy": "Parallel"}
PROBE = {"tcpSocket": {"port": 6379}}
TEMPLATE = {"spec": {"containers": [{"name": "db", "readinessProbe": PROBE | {"failureThreshold": 30}}]}}


def at(seconds):
    return datetime.fromtimestamp(seconds, UTC).strftime("%Y-%m-%dT%H:%M:%SZ")


def state(ready, changed, *, up_s=None, restarts=0, waiting="CrashLoopBackOff", probe=PROBE):
    """Return the spec and status of a pod as a kubelet reports them. Without *up_s*, its container is down."""
    current = {"waiting": {"reason": waiting}} if up_s is None else {"running": {"startedAt": at(NOW - up_s)}}
    container = {"name": "db", "ready": ready, "restartCount": restarts, "state": current}
    if restarts:
        run = {"exitCode": 1, "startedAt": at(NOW - 62), "finishedAt": at(NOW - 60)}
        container["lastState"] = {"terminated": run}
    condition = {"type": "Ready", "status": str(ready), "lastTransitionTime": at(changed)}
    return {
        "spec": {"containers": [{"name": "db", "readinessProbe": probe}]},
        "status": {"startTime": at(STARTED), "conditions": [condition], "containerStatuses": [container]},
    }


def beside(pod, field, other):
    """Add the container of the pod *other* to *pod*, with its status in *field*."""
    extra = other["status"]["containerStatuses"][0] | {"name": "other"}
    return pod | {"status": pod["status"] | {field: [*pod["status"].get(field, ()), extra]}}


STATES = {
    "ready": state(True, STARTED + 1, up_s=3000),
    "unready": state(False, NOW - 30, up_s=3000),
    "exiting": state(False, NOW - 30, restarts=4),
    "exiting-since-its-first-second": state(False, STARTED + 1, restarts=4),
    "exited-once": state(False, NOW - 1),
    "between-crashes": state(True, NOW - 2, up_s=2, restarts=4, probe=None),
    "just-started-without-probe": state(True, NOW - 2, up_s=2, probe=None),
    "never-crashing": state(False, STARTED, restarts=4),
    "never-restarting": state(False, STARTED, up_s=9, restarts=1),
    "never-pulled": state(False, STARTED, waiting="ImagePullBackOff"),
    "never-running": state(False, STARTED, up_s=3000),
    "never-probed-right": state(False, STARTED, up_s=3000, probe={"tcpSocket": {"port": 1}}),
    "never-initialized": state(False, STARTED, waiting="PodInitializing", probe={"tcpSocket": {"port": 1}}),
    "never-starting": state(False, STARTED, up_s=5),
    "never-scheduled": {"spec": {}, "status": {"phase": "Pending"}},
}
COMPLETED = {"status": {"containerStatuses": [{"state": {"terminated": {"exitCode": 0}}}]}}
STATES |= {
    "restored": beside(STATES["never-initialized"], "initContainerStatuses", COMPLETED),
    "restored-never-pulled": beside(STATES["never-pulled"], "initContainerStatuses", COMPLETED),
    "restoring": beside(STATES["never-initialized"], "initContainerStatuses", STATES["never-running"]),
    "failing-to-restore": beside(
        STATES["never-initialized"], "initContainerStatuses", STATES["never-crashing"]
    ),
    "never-whole": beside(STATES["never-crashing"], "containerStatuses", STATES["ready"]),
    "never-pulled-whole": beside(STATES["never-pulled"], "containerStatuses", STATES["never-running"]),
    "one-of-two-exiting": beside(STATES["exiting"], "containerStatuses", STATES["ready"]),
    "both-exiting": beside(STATES["exiting"], "containerStatuses", STATES["exiting"]),
}


def rollout(members, spec=ORDERED, revision="new"):
    """Build a StatefulSet of three from words such as `old:ready`. `-` is a missing pod."""
    pods = []
    for ordinal, member in enumerate(members.split()):
        if member == "-":
            continue
        own_revision, name, *marks = member.split(":")
        metadata = {
            "name": f"db-{ordinal}",
            "uid": f"{ordinal}-{own_revision}",
            "labels": {"controller-revision-hash": own_revision},
            "ownerReferences": [{"uid": "other" if "foreign" in marks else "db"}],
            "deletionTimestamp": at(NOW) if "terminating" in marks else None,
        }
        pods.append({"metadata": metadata, **STATES[name]})
    live = {
        "metadata": {"uid": "db"},
        "spec": {"replicas": 3, "template": TEMPLATE, **spec},
        "status": {"updateRevision": revision},
    }
    return StatefulRollout(live, pods, NOW)


def deleted(members, spec=ORDERED, before=None):
    """Return the ordinals to delete. By default, the pods were in the same state before the edit."""
    before = before or rollout(members, spec, revision="old")
    return [int(pod["metadata"]["name"][-1]) for pod in rollout(members, spec).to_delete(before.crashing())]


@pytest.mark.parametrize(
    ("members", "ordered", "parallel"),
    [
        ("old:never-crashing old:never-pulled old:never-scheduled", [0, 1, 2], [0, 1, 2]),
        ("old:never-probed-right - -", [], []),
        ("old:restored-never-pulled - -", [0], [0]),
        # The container that fails may be the sidecar of one that works.
        ("old:failing-to-restore old:never-whole new:ready", [0], [0]),
        ("old:never-pulled-whole new:ready new:ready", [], []),
        ("old:one-of-two-exiting new:ready new:ready", [], []),
        ("old:both-exiting new:ready new:ready", [0], [0]),
        # A member that runs may be seeding or restoring its data.
        ("old:never-running - -", [], []),
        ("old:never-running old:never-restarting new:ready", [], []),
        ("old:restoring old:restored new:ready", [], []),
        ("old:unready old:unready old:never-crashing", [2], [2]),
        ("new:unready new:unready old:never-crashing", [2], [2]),
        ("old:exiting old:exiting old:never-crashing", [2], [2]),
        ("old:never-crashing:foreign new:never-crashing -", [], []),
        # Members with a wrong probe may work, so they stay.
        ("old:never-probed-right old:never-probed-right old:ready:terminating", [], []),
        ("old:never-probed-right old:never-probed-right new:never-crashing", [], []),
        ("old:never-probed-right old:never-probed-right new:never-starting", [], []),
        ("old:never-probed-right old:never-probed-right new:never-running", [], []),
        # Members that have been ready go one at a time, in the order in which the controller needs them.
        ("old:exiting old:exiting old:exiting", [0], [2]),
        ("old:exiting-since-its-first-second old:exiting-since-its-first-second -", [0], []),
        ("new:ready old:exiting new:ready", [1], [1]),
        ("old:exiting old:exiting old:exiting:terminating", [], []),
        ("- old:exiting old:exiting", [], []),
        ("new:never-starting old:exiting old:exiting", [], []),
        ("new:just-started-without-probe old:exiting old:exiting", [], []),
        ("old:exiting old:exiting new:between-crashes", [], []),
        ("old:unready old:exiting old:unready", [], []),
        ("old:exited-once old:ready old:exited-once", [], []),
        ("old:between-crashes old:ready old:between-crashes", [], []),
        ("old:unready old:unready new:never-crashing", [], []),
        ("old:unready old:unready new:ready", [], []),
        ("old:ready old:ready old:ready", [], []),
    ],
)
def test_which_old_pods_are_deleted(members, ordered, parallel):
    assert (deleted(members, ORDERED), deleted(members, PARALLEL)) == (ordered, parallel)


@pytest.mark.parametrize(
    ("before", "revision", "now", "expected"),
    [
        pytest.param("old:ready old:ready old:ready", "old", "new:ready", [], id="this edit crashed it"),
        pytest.param("old:unready old:unready old:ready", "old", "new:ready", [], id="it was only unready"),
        pytest.param(
            "old:between-crashes old:ready old:ready", "old", "new:ready", [0], id="it looked ready"
        ),
        pytest.param(
            "old:exiting old:exiting bad:never-crashing", "bad", "-", [], id="the last edit's victim"
        ),
        pytest.param("old:exiting old:exiting -", "new", "-", [], id="that victim, one run later"),
        pytest.param(
            "old:exiting old:exiting bad:never-crashing", "bad", "new:ready", [0], id="a proven fix"
        ),
    ],
)
def test_the_state_before_the_run_decides_about_a_pod_that_keeps_exiting(before, revision, now, expected):
    assert deleted(f"old:exiting old:exiting {now}", before=rollout(before, revision=revision)) == expected


@pytest.mark.parametrize(
    ("strategy", "members", "expected"),
    [
        ({"type": "OnDelete"}, "old:never-crashing - -", []),
        ({"rollingUpdate": {"partition": 1}}, "old:never-crashing - -", []),
        ({"type": "RollingUpdate"}, "old:exiting old:exiting old:exiting", []),
        ({"type": "RollingUpdate"}, "new:ready new:ready old:exiting", [2]),
        ({"type": "RollingUpdate", "rollingUpdate": {}}, "old:exiting old:exiting old:exiting", [0]),
    ],
)
def test_no_pod_is_deleted_that_would_return_with_the_old_template(strategy, members, expected):
    assert deleted(members, {"updateStrategy": strategy}) == expected


@pytest.mark.parametrize(
    ("new_pod", "is_broken"),
    [("never-crashing", True), ("never-restarting", True), ("never-pulled", True), ("never-starting", False)],
)
def test_old_pods_are_not_blamed_while_a_new_one_is_broken(new_pod, is_broken):
    assert rollout(f"old:unready old:unready new:{new_pod}").has_broken_new_pod() == is_broken


@pytest.mark.parametrize(
    ("old_pod", "is_awaited"),
    [("never-crashing", True), ("both-exiting", True), ("never-whole", False), ("one-of-two-exiting", False)],
)
def test_no_repair_is_awaited_for_a_pod_that_stays(old_pod, is_awaited):
    members = f"old:{old_pod} - -"
    assert rollout(members).awaits_repair(rollout(members, revision="old").crashing()) == is_awaited


@pytest.mark.parametrize("spec", [ORDERED, PARALLEL])
@pytest.mark.parametrize("name", STATES)
def test_a_pod_in_which_a_container_runs_is_kept_and_named(name, spec):
    status = STATES[name]["status"]
    containers = [*status.get("initContainerStatuses", ()), *status.get("containerStatuses", ())]
    if any("running" in one["state"] for one in containers):
        members = f"old:{name} new:ready new:ready"
        assert deleted(members, spec) == []
        assert rollout(members, spec).kept_old_pods() == rollout(members, spec).unready_old_pods()
    elif name != "restored":
        assert rollout(f"old:{name} new:ready new:ready", spec).kept_old_pods() == []
