"""A Job's failed pods count as the crashes of any container."""

import pytest

from forge.plan.readiness import Cause, Verdict, judge
from forge.stack.jobs import job_program
from forge.stack.retries import is_job_replaced, judge_failed_pod
from tests.forge.kit.operands import job, owned


def pod(phase, state, policy="Never", restarts=0):
    container = {"name": "main", "state": state, "restartCount": restarts}
    return {
        "metadata": {"name": "p", "creationTimestamp": "2026-01-01T00:00:00Z"},
        "spec": {"restartPolicy": policy},
        "status": {"phase": phase, "containerStatuses": [container] if state else []},
    }


EXITED = {"terminated": {"exitCode": 1}}
FAILED = pod("Failed", EXITED)
RUNNING = pod("Running", {"running": {}})
SUCCEEDED = pod("Succeeded", {"terminated": {"exitCode": 0}})
ROWS = {
    "it runs": ([RUNNING], 1, Cause.STARTING),
    "two failures may pass": ([FAILED] * 2, 1, Cause.CRASHED),
    "the third does not": ([FAILED] * 3, 1, Cause.KEEPS_EXITING),
    "a pod's phase lags behind its container": ([pod("Running", EXITED)], 1, Cause.CRASHED),
    "a fourth attempt runs": ([*[FAILED] * 3, RUNNING], 1, Cause.STARTING),
    "a success ends the series": ([FAILED, FAILED, SUCCEEDED, FAILED], 1, Cause.CRASHED),
    "parallel pods are one attempt": ([FAILED] * 3, 3, Cause.CRASHED),
    "evictions are no crashes": ([pod("Failed", None)] * 3, 1, Cause.STARTING),
    "the kubelet restarts it": ([pod("Running", EXITED, "OnFailure", 2)], 1, Cause.KEEPS_EXITING),
}


@pytest.mark.parametrize(("pods", "parallelism", "cause"), ROWS.values(), ids=ROWS)
def test_an_unfinished_job(pods, parallelism, cause):
    assert judge(job_program(job("j", "", parallelism=parallelism), pods)).cause is cause


def test_a_job_that_completes_is_forgiven_its_failures():
    complete = job("j", "") | {"status": {"conditions": [{"type": "Complete", "status": "True"}]}}
    assert judge(job_program(complete, [FAILED] * 3)).cause is Cause.NONE


@pytest.mark.parametrize(
    ("status", "cause"),
    [
        ({"phase": "Succeeded"}, Cause.NONE),
        ({"phase": "Running"}, Cause.STARTING),
        ({"phase": "Failed", "conditions": [{"type": "Completed", "status": "True"}]}, Cause.ENDED),
        ({"conditions": [{"type": "Succeeded", "status": "True"}]}, Cause.NONE),
        ({"conditions": [{"type": "Succeeded", "status": "Unknown"}]}, Cause.STARTING),
        ({"conditions": [{"type": "Succeeded", "status": "False"}]}, Cause.ENDED),
        ({"conditions": [{"type": "Ready", "status": "True"}]}, Cause.ENDED),
        (None, Cause.ENDED),
    ],
    ids=str,
)
def test_a_failed_pod_of_a_workflow(status, cause):
    assert judge_failed_pod(Verdict(Cause.ENDED), {"kind": "Workflow", "status": status}).cause is cause


def ended(name="migrate-2", how="Complete", minute=3, owner="db"):
    made = owned(job(name, ""), owner, owner)
    made["metadata"]["creationTimestamp"] = f"2026-01-01T00:0{minute}:00Z"
    condition = {"type": how, "status": "True", "lastTransitionTime": f"2026-01-01T00:0{minute}:30Z"}
    return made | {"status": {"conditions": [condition]}}


@pytest.mark.parametrize(
    ("other", "ready", "is_replaced"),
    [
        (ended(), "True", True),
        (ended(), "False", False),
        (ended(how="Failed"), "True", False),
        (ended(name="seed-1"), "True", False),
        (ended(minute=1), "True", False),
        (ended(owner="cache"), "True", False),
    ],
)
def test_only_a_completed_retry_replaces_the_failed_job_of_an_operator(other, ready, is_replaced):
    owner = {"metadata": {"uid": "db"}, "status": {"conditions": [{"type": "Ready", "status": ready}]}}
    assert is_job_replaced(ended("migrate-1", "Failed", minute=1), owner, [other]) is is_replaced
