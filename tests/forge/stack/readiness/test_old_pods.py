"""Which pods Forge deletes so that a StatefulSet's rollout can go on."""

import pytest

from forge.stack.readiness.old_pods import blocking_pods


def pod(revision="old", owner="db", restarts=0, *, ready=False):
    metadata = {"labels": {"controller-revision-hash": revision}, "ownerReferences": [{"uid": owner}]}
    return {
        "metadata": metadata,
        "status": {"containerStatuses": [{"ready": ready, "restartCount": restarts}]},
    }


@pytest.mark.parametrize(
    ("candidate", "strategy", "has_failed", "blocks"),
    [
        pytest.param(pod(), {}, False, True, id="old and unready"),
        pytest.param(pod(restarts=2, ready=True), {}, True, True, id="between two crashes"),
        pytest.param(pod(restarts=2, ready=True), {}, False, False, id="recovered long ago"),
        pytest.param(pod(ready=True), {}, True, False, id="serving"),
        pytest.param(pod("new"), {}, True, False, id="starting with the fix"),
        pytest.param(pod(owner="other"), {}, True, False, id="another workload's"),
        pytest.param(pod(), {"type": "OnDelete"}, True, False, id="left to the user"),
        pytest.param(pod(), {"rollingUpdate": {"partition": 1}}, True, False, id="partitioned"),
    ],
)
def test_only_a_broken_pod_that_was_to_be_replaced_blocks(candidate, strategy, has_failed, blocks):
    stateful_set = {
        "kind": "StatefulSet",
        "metadata": {"uid": "db"},
        "spec": {"updateStrategy": strategy},
        "status": {"updateRevision": "new"},
    }
    assert bool(blocking_pods(stateful_set, [candidate], has_failed=has_failed)) == blocks
