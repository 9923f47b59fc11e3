"""A deleted Job has only its own outcome, and never that of an earlier Job of its name."""

import pytest

from forge.host.clusters.job_history import StoredJobHistory
from forge.plan.objects import ObjectRef
from forge.stack.readiness.deleted_jobs import finished_job
from tests.forge.kit.fake_kube_api import FakeCluster, FakeKube
from tests.forge.kit.operands import job


@pytest.mark.parametrize("witness", ["history", "event"])
@pytest.mark.parametrize(
    ("name", "uid", "is_known"),
    [("seed", "first", True), ("seed", "", True), ("seed", "second", False), ("other", "", False)],
)
def test_whose_outcome_counts(tmp_path, witness, name, uid, is_known):
    cluster, history = FakeCluster(), StoredJobHistory(tmp_path, "dev")
    metadata = {"name": "seed", "namespace": "default", "uid": "first", "creationTimestamp": "2026"}
    if witness == "history":
        status = {"conditions": [{"type": "Complete", "status": "True"}]}
        history.note(
            job("seed", "true", ttlSecondsAfterFinished=0) | {"metadata": metadata, "status": status}
        )
    else:
        event = {"apiVersion": "v1", "kind": "Event", "metadata": metadata, "reason": "Completed"}
        cluster.put(event | {"involvedObject": metadata | {"kind": "Job"}})
    found = finished_job(FakeKube(cluster), history, ObjectRef("batch/v1", "Job", "default", name, uid))
    assert (found and found["status"]["conditions"][0]["type"]) == ("Complete" if is_known else None)
