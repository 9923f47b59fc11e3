"""A Job's failed pods count as the crashes of any container."""

import pytest

from forge.plan.readiness import Cause, judge
from forge.stack.jobs import job_program
from tests.forge.kit.operands import job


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
