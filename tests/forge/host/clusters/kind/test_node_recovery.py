"""When a node and its pods count as back after a fault."""

import pytest

from forge.host.clusters.kind.node_recovery import pending_node, pending_pods

FAULT_AT, RESTARTED_AT = 60.5, 120.5
BEFORE, DURING, AFTER = "1970-01-01T00:00:30Z", "1970-01-01T00:01:30Z", "1970-01-01T00:02:30Z"
STATEFUL_SETS = [{"metadata": {"uid": created, "creationTimestamp": created}} for created in (BEFORE, DURING)]
MEMBER = {"ownerReferences": [{"uid": BEFORE}]}
NEW_MEMBER = {"ownerReferences": [{"uid": DURING}]}
UNREADY = "pod shop/web to become ready"


def pod(*, ready=True, changed=AFTER, started=AFTER, phase="Running", node="lost", **metadata):
    return {
        "metadata": {"namespace": "shop", "name": "web", "creationTimestamp": BEFORE, **metadata},
        "spec": {"nodeName": node},
        "status": {
            "phase": phase,
            "conditions": [{"type": "Ready", "status": str(ready), "lastTransitionTime": changed}],
            "containerStatuses": [{"ready": True, "state": {"running": {"startedAt": started}}}],
        },
    }


@pytest.mark.parametrize(
    ("found", "expected"),
    [
        pytest.param(pod(), "", id="back"),
        pytest.param(
            pod(started=BEFORE, changed=BEFORE), UNREADY, id="the status is from before the restart"
        ),
        pytest.param(pod(ready=False, changed=DURING), UNREADY, id="marked unready with its node"),
        pytest.param(pod(ready=False, phase="Pending"), UNREADY, id="runs its init containers again"),
        pytest.param(pod(ready=False, changed=BEFORE), "", id="was broken before the fault"),
        pytest.param(pod(ready=False, phase="Succeeded"), "", id="has finished"),
        pytest.param(pod(ready=False, node="other"), "", id="is on another node"),
        pytest.param(pod(ready=False, deletionTimestamp=DURING), "", id="was evicted and replaced"),
        pytest.param(
            pod(deletionTimestamp=DURING, **MEMBER), "pod shop/web to terminate", id="an evicted member"
        ),
        pytest.param(
            pod(ready=False, node="other", creationTimestamp=AFTER, **MEMBER), UNREADY, id="its replacement"
        ),
        pytest.param(
            pod(ready=False, node="other", creationTimestamp=AFTER, **NEW_MEMBER), "", id="a new workload"
        ),
    ],
)
def test_which_pods_a_restore_waits_for(found, expected):
    assert pending_pods("lost", RESTARTED_AT, FAULT_AT, [found], [], STATEFUL_SETS) == expected


@pytest.mark.parametrize(
    ("status", "heartbeat", "taint", "expected"),
    [
        ("True", AFTER, "dedicated", ""),
        ("True", BEFORE, "dedicated", "node lost to become ready"),
        ("Unknown", AFTER, "dedicated", "node lost to become ready"),
        ("True", AFTER, "node.kubernetes.io/unreachable", "node lost to accept pods again"),
    ],
)
def test_a_node_is_back_once_it_has_reported_and_takes_pods(status, heartbeat, taint, expected):
    node = {
        "metadata": {"name": "lost"},
        "spec": {"taints": [{"key": taint}]},
        "status": {"conditions": [{"type": "Ready", "status": status, "lastHeartbeatTime": heartbeat}]},
    }
    assert pending_node(node, RESTARTED_AT) == expected
