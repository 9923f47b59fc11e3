"""Describe a Job's state for `readiness.judge`.

A Job is ready once it has completed. Until then, its failures count as those of any container. With
`restartPolicy: OnFailure` the kubelet counts them. With `Never`, each attempt is a new pod, so we count the
pods that have failed since the last one that succeeded.
"""

from collections.abc import Iterable, Sequence
from dataclasses import replace
from datetime import datetime

from forge.plan.objects import Object
from forge.plan.readiness.states import Cause, ContainerState, Program, Verdict
from forge.plan.values import Phase
from forge.stack.pods.pod_states import pod_states
from forge.stack.readiness.conditions import WaitResult, WaitState, evaluate_condition, parse_condition


def outcome(job: Object) -> WaitResult:
    return evaluate_condition(parse_condition("complete"), [job])


def has_finished(job: Object) -> bool:
    return outcome(job).state is not WaitState.WAITING


def job_program(job: Object, pods: Iterable[Object]) -> Program:
    """Convert a Job and its pods into input for `readiness.judge`. Only a completed Job is ready."""
    result = outcome(job)
    if result.state is WaitState.MET:
        return Program()
    if result.state is WaitState.FAILED:
        return Program(controller=Verdict(Cause.ENDED, result.short_reason))

    failures: list[ContainerState] = []
    active: list[ContainerState] = []
    retried_at = 0.0
    for pod in sorted(pods, key=_created_at):
        phase = pod.get("status", {}).get("phase")
        states = pod_states(pod)
        failed = [one for one in states if one.phase in (Phase.FAILED, Phase.BROKEN)]
        if pod["metadata"].get("deletionTimestamp"):
            continue
        if phase == "Succeeded":
            failures.clear()
        elif phase == "Failed" or any(one.phase is Phase.FAILED for one in failed):
            failures += [one for one in failed if one.exit_code][:1]  # an evicted pod has not crashed
        else:
            active += states
            if failures:
                retried_at = _created_at(pod)
    if failures and not active:
        return Program(controller=_between_attempts(job, failures))

    # The wait for a Job that has failed before begins anew with each attempt.
    retried_at = max([retried_at, *(one.started_at for one in active if one.restarts)])
    not_running = []
    for container in active:
        if container.phase is not Phase.RUNNING:
            not_running.append(replace(container, started_at=container.started_at or retried_at))
    return Program(not_running, Verdict(Cause.STARTING, "it has not completed", started_at=retried_at))


def _between_attempts(job: Object, failures: Sequence[ContainerState]) -> Verdict:
    last = failures[-1]
    if last.phase is Phase.BROKEN:
        return Verdict(Cause.CANNOT_START, f"pod {last.pod}: {last.detail}", last.pod, last.started_at)
    spec = job.get("spec") or {}
    parallelism = spec.get("parallelism") or 1
    attempts = len(failures) // min(parallelism, spec.get("completions") or parallelism)
    if attempts > last.max_restarts:
        reason = f"{len(failures)} of its pods have failed; pod {last.pod} exited with {last.exit_code}"
        return Verdict(Cause.KEEPS_EXITING, reason, last.pod, last.started_at)
    reason = f"pod {last.pod}: exited with {last.exit_code}, and is to be replaced"
    return Verdict(Cause.CRASHED, reason, last.pod, last.started_at)


def _created_at(pod: Object) -> float:
    timestamp = pod["metadata"].get("creationTimestamp")
    return datetime.fromisoformat(timestamp).timestamp() if timestamp else 0.0
