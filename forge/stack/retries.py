"""Decide whether the failure of an operator's pod or Job still counts.

Neither can run again, so an operator retries under a new name and often keeps the failed one for its log.
Only the owner's status tells whether the work succeeded in the end. Without that, the failure counts.
"""

from __future__ import annotations

from collections.abc import Iterable
from dataclasses import replace

from forge.plan.objects import Object
from forge.plan.readiness import Cause, Verdict
from forge.stack.conditions import WaitState
from forge.stack.custom_resources import judge_resource, run_phase, says_ready
from forge.stack.jobs import outcome


def judge_failed_pod(failure: Verdict, owner: Object) -> Verdict:
    """A workflow's pod is one attempt, as a Job's pod is."""
    match run_phase(owner):
        case "Succeeded":
            return Verdict()
        case "Running":
            reason = f"{failure.reason}; its {owner['kind']} is still running, and may retry"
            return replace(failure, cause=Cause.STARTING, reason=reason)
        case _:
            return failure


def is_job_replaced(failed: Object, owner: Object, jobs: Iterable[Object]) -> bool:
    """Whether the owner is ready, and a Job that it made after the failure has completed.

    The two names may differ only after the last dash, where a hash or a counter stands.
    """
    if not says_ready(owner) or judge_resource(owner).reason:
        return False
    times = [one.get("lastTransitionTime", "") for one in failed["status"]["conditions"]]
    failed_at = max([failed["metadata"].get("creationTimestamp", ""), *times])  # UTC times sort as text
    for job in jobs:
        metadata = job["metadata"]
        is_sibling = any(
            one["uid"] == owner["metadata"]["uid"] for one in metadata.get("ownerReferences", ())
        )
        is_retry = _stem(job) == _stem(failed) and metadata.get("creationTimestamp", "") >= failed_at
        if is_sibling and is_retry and outcome(job).state is WaitState.MET:
            return True
    return False


def _stem(job: Object) -> str:
    return str(job["metadata"]["name"]).rsplit("-", 1)[0]
