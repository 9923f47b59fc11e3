"""A Job's failed pods count as the crashes of any container."""

import pytest

from forge.plan.readiness.states import Cause, Verdict, judge
from forge.stack.readiness.jobs import job_program
from forge.stack.readiness.owned_runs import has_succeeded, is_run, judge_run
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


@pytest.mark.parametrize(
    ("status", "cause"),
    [
        ({"phase": "Succeeded"}, Cause.NONE),
        ({"phase": "Running"}, Cause.STARTING),
        ({"phase": "Failed", "conditions": [{"type": "Completed", "status": "True"}]}, Cause.ENDED),
        ({"conditions": [{"type": "Succeeded", "status": "True"}]}, Cause.NONE),
        ({"conditions": [{"type": "Succeeded", "status": "Unknown"}]}, Cause.STARTING),
        ({"conditions": [{"type": "Succeeded", "status": "False"}]}, Cause.ENDED),
        ({"conditions": [{"type": "Ready", "status": "True"}]}, Cause.NONE),
        (None, Cause.ENDED),
    ],
    ids=str,
)
def test_a_failed_pod_of_a_workflow(status, cause):
    owner = {"kind": "Workflow", "metadata": {}, "status": status}
    assert judge_run({"kind": "Pod", "metadata": {}}, Verdict(Cause.ENDED), [owner]).cause is cause


def saying(ready, generation=2):
    return {"status": {"conditions": [{"type": "Ready", "status": ready, "observedGeneration": generation}]}}


@pytest.mark.parametrize(
    ("cause", "owner", "success", "state", "is_named"),
    [
        pytest.param(Cause.STARTING, saying("True"), "", "not judged", False, id="an idle worker"),
        pytest.param(Cause.ENDED, saying("True"), "", "not judged", True, id="a failed worker"),
        pytest.param(Cause.ENDED, saying("True", 1), "", "failed", False, id="Ready from before the edit"),
        pytest.param(Cause.NONE, saying("True"), "", "ready", False, id="a finished worker"),
        pytest.param(Cause.BLOCKED, saying("True"), "", "not judged", True, id="a worker without its Secret"),
        pytest.param(Cause.ENDED, {"status": {"phase": "Succeeded"}}, "", "failed", False, id="a Job is no mere attempt"),
        pytest.param(Cause.ENDED, {}, "00:03", "not judged", True, id="a retry in the same second"),
        pytest.param(Cause.STARTING, {}, "00:04", "not ready", False, id="it runs beside a success"),
        pytest.param(Cause.STARTING, {}, "", "not ready", False, id="a migration that runs"),
        pytest.param(Cause.ENDED, {}, "", "failed", False, id="a failed migration"),
        pytest.param(Cause.ENDED, {}, "00:02", "failed", False, id="another succeeded beside it"),
        pytest.param(Cause.ENDED, {}, "00:04", "not judged", True, id="a later run succeeded"),
        pytest.param(Cause.ENDED, saying("False"), "00:04", "failed", False, id="but its owner is not ready"),
        pytest.param(Cause.ENDED, {"status": {"phase": "Failed"}}, "00:04", "failed", False, id="only a clean-up did"),
        pytest.param(Cause.ENDED, {"spec": {"schedule": "@daily"}}, "", "not judged", True, id="a scheduled run"),
    ],
)  # fmt: skip
def test_a_job_of_an_operator(cause, owner, success, state, is_named):
    run = {
        "kind": "Job",
        "metadata": {"creationTimestamp": "00:01"},
        "status": {"conditions": [{"lastTransitionTime": "00:03"}]},
    }
    verdict = judge_run(
        run, Verdict(cause), [{"kind": "Database", "metadata": {"generation": 2}, **owner}], success
    )
    assert (verdict.state, bool(verdict.remark)) == (state, is_named)


@pytest.mark.parametrize(
    ("workload", "runs", "succeeded"),
    [
        ({"kind": "Pod", **SUCCEEDED}, True, True),
        ({"kind": "Pod", **FAILED}, True, False),
        ({"kind": "Pod", "spec": {}, "status": {"phase": "Unknown"}}, False, False),
        ({"kind": "Job", "status": {"conditions": [{"type": "Complete", "status": "True"}]}}, True, True),
        ({"kind": "Deployment"}, False, False),
        ({"kind": "StatefulSet"}, False, False),
    ],
)
def test_what_runs_to_completion(workload, runs, succeeded):
    assert (is_run(workload), has_succeeded(workload)) == (runs, succeeded)
    assert judge_run(workload, Verdict(Cause.ENDED), []).state == "failed"
