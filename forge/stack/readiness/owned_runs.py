"""Decide whether a Job or run-once pod that an operator created counts for the lab's readiness.

Such a run may be part of bringing its owner up, as a migration is. It may also be the owner's daily work, as
a queue's worker or a backup is, or an attempt that was retried. Only the owner can tell which, so a run
counts unless an owner is ready or has a schedule, or a later run has succeeded.
"""

from collections.abc import Sequence
from dataclasses import replace

from forge.plan.objects import Object
from forge.plan.readiness.states import Cause, Verdict, not_judged
from forge.stack.readiness.custom_resources import judge_resource, run_phase, says_ready
from forge.stack.readiness.status_conditions import is_true, status_of


def is_run(workload: Object) -> bool:
    if workload["kind"] == "Pod":
        return bool(workload["spec"].get("restartPolicy", "Always") != "Always")
    return bool(workload["kind"] == "Job")


def has_succeeded(run: Object) -> bool:
    return is_true(run, "complete") or status_of(run).get("phase") == "Succeeded"


def created_at(run: Object) -> str:
    """Return when a Job or pod was created, as a UTC timestamp that sorts as text."""
    return str(run["metadata"].get("creationTimestamp", ""))


def judge_run(run: Object, verdict: Verdict, owners: Sequence[Object], last_success: str = "") -> Verdict:
    """Return the verdict on an operator's Job or run-once pod, softened if it should not fail the lab.

    A failure does not count if an owner is ready or has a schedule. Nor does it if a later run has succeeded,
    unless the topmost owner reports a problem. A failed pod also does not count if its workflow has
    succeeded, and counts as still starting while the workflow runs.

    Args:
        owners: The custom resources that own the Job or pod, starting with its direct owner.
        last_success: The creation timestamp of the newest successful run of the topmost owner.
    """
    if verdict.cause is Cause.NONE or not owners:
        return verdict
    is_failed_pod = run["kind"] == "Pod" and verdict.cause is Cause.ENDED
    # A workflow retries a failed pod, as a Job does. If the workflow has succeeded, this pod was only one
    # attempt.
    if is_failed_pod and run_phase(owners[0]) == "Succeeded":
        return Verdict()
    for owner in owners:
        if says_ready(owner) and judge_resource(owner).cause is Cause.NONE:
            return _in_background(verdict, f"its {owner['kind']} is ready")
        if _has_schedule(owner):
            return _in_background(verdict, f"its {owner['kind']} runs on a schedule")
    if is_failed_pod and run_phase(owners[0]) == "Running":
        reason = f"{verdict.reason}; its {owners[0]['kind']} is still running, and may retry"
        return replace(verdict, cause=Cause.STARTING, reason=reason)
    is_owner_unwell = judge_resource(owners[-1]).reason or run_phase(owners[-1]) in ("Failed", "Error")
    if verdict.cause is Cause.ENDED and not is_owner_unwell and "" < _ended_at(run) <= last_success:
        return not_judged(f"{verdict.reason}; this fails nothing, as a later run has succeeded")
    return verdict


def _in_background(verdict: Verdict, excuse: str) -> Verdict:
    if verdict.cause >= Cause.BLOCKED:
        return not_judged(f"{verdict.reason}; this fails nothing, as {excuse}")
    return Verdict(is_judged=False, is_at_work=True)


def _has_schedule(owner: Object) -> bool:
    spec = owner.get("spec")
    return isinstance(spec, dict) and bool(spec.get("schedule") or spec.get("schedules"))


def _ended_at(run: Object) -> str:
    changes = [one.get("lastTransitionTime") or "" for one in status_of(run).get("conditions") or ()]
    return max([created_at(run), *changes])
