"""Container restart decisions and container statuses. No I/O.

The kubelet decides restarts instead of the supervisor, because it knows the pod's policy, probes and
deletion. A container that died with the daemon is reported as killed, with exit code 137.
"""

from dataclasses import dataclass, field
from datetime import UTC, datetime

from forge.embedded.api.machinery.values import Json
from forge.embedded.process.lifecycle import restart
from forge.embedded.process.spec import Backoff, ProcessPhase, ProcessStatus
from praxis_frozen import Frozen

BACKOFF = Backoff(first_s=0.5, cap_s=60.0, stable_s=10.0)
"""The back-off between restarts of a container.

It is shorter than the kubelet's (10 s doubling to 5 min), to keep labs fast.
"""

RETRY_S = 3.0
"""The seconds between attempts to start a container whose image is unmapped or whose start failed."""

KILLED = 137
_ENDED = (ProcessPhase.COMPLETED, ProcessPhase.FAILED, ProcessPhase.STOPPED, ProcessPhase.BROKEN)


@dataclass(slots=True)
class ContainerState:
    """What the kubelet remembers about a container, beyond the supervisor's process status.

    Attributes:
        ready: True if the container passes its readiness probe, or has started and has none.
        started: True if the container has passed its startup probe, or runs and has none.
        last: The terminated state of the previous run, shown as `lastState`.
        seen: The number of the last run whose exit was processed.
        image: The image of the current run, or "" if this daemon has not started the container yet.
        quick: How many runs in a row exited soon after starting, which sets the restart back-off.
        due_at: The earliest time of the next start, in Unix seconds.
        waiting: The reason and message to show while the container cannot start.
        reason: Why the kubelet stopped the current run, such as a failed probe, or "".
        last_warnings: The message of the last Warning event for each reason, to avoid repeats.
    """

    ready: bool = False
    started: bool = False
    last: Json | None = None
    seen: int = 0
    image: str = ""
    quick: int = 0
    due_at: float = 0.0
    waiting: tuple[str, str] = ("ContainerCreating", "")
    reason: str = ""
    last_warnings: dict[str, str] = field(default_factory=dict)


class ContainerAction(Frozen):
    """The next action for a container: start it, check again after `wait_s`, or wait for an event."""

    start: bool = False
    wait_s: float | None = None


def is_running(status: ProcessStatus | None) -> bool:
    return status is not None and status.phase is ProcessPhase.RUNNING


def has_ended(status: ProcessStatus | None) -> bool:
    """Return whether the container has run and exited."""
    return status is not None and status.phase in _ENDED and status.run > 0


def has_succeeded(status: ProcessStatus | None) -> bool:
    return status is not None and has_ended(status) and exit_code(status) == 0


def exit_code(status: ProcessStatus) -> int:
    if status.phase is ProcessPhase.BROKEN or status.exit_code is None:
        return KILLED
    return status.exit_code


def is_finished(status: ProcessStatus | None, policy: str) -> bool:
    """Return whether the container has exited and the restart policy will not restart it."""
    if status is None or not has_ended(status):
        return False
    return policy == "Never" or (policy == "OnFailure" and exit_code(status) == 0)


def record_exit(tracked: ContainerState, status: ProcessStatus, now: float) -> bool:
    """Update *tracked* for a container run that has exited, and set the earliest time of its restart.

    Returns False if the container has not exited, or this exit was already recorded. A container that died
    with the cluster daemon restarts without back-off.
    """
    if not has_ended(status) or tracked.seen == status.run:
        return False
    tracked.seen = status.run
    tracked.ready = tracked.started = False
    ran_s = (status.ended_at or now) - (status.started_at or now)
    if status.phase is ProcessPhase.BROKEN or not tracked.image:
        tracked.quick, tracked.due_at = 0, 0.0
    else:
        tracked.quick = restart.count_quick_exits(tracked.quick, ran_s, BACKOFF)
        tracked.due_at = now + restart.delay_s(tracked.quick, BACKOFF)
    return True


def step(status: ProcessStatus | None, policy: str, tracked: ContainerState, now: float) -> ContainerAction:
    """Decide whether to start a container now, to wait for its back-off, or to leave it alone.

    *policy* is its restart policy. The caller ensures that the init containers before it are done.
    """
    if is_running(status) or is_finished(status, policy):
        return ContainerAction()
    if tracked.due_at > now:
        return ContainerAction(wait_s=tracked.due_at - now)
    return ContainerAction(start=True)


def describe(
    container: Json, status: ProcessStatus | None, policy: str, tracked: ContainerState, now: float
) -> Json:
    """Build a containerStatuses entry."""
    state, last = _state(container, status, policy, tracked, now), tracked.last
    if status is not None and has_ended(status) and "waiting" in state:
        last = terminated_state(status, tracked.reason)
    described: Json = {
        "name": container["name"],
        "image": container["image"],
        "imageID": "" if status is None or not status.run else f"process://{container['image']}",
        "ready": tracked.ready,
        "started": tracked.started,
        "restartCount": max(0, status.run - 1) if status is not None else 0,
        "state": state,
        "lastState": {"terminated": last} if last else {},
    }
    if status is not None and status.run:
        described["containerID"] = container_id(status)
    return described


def container_id(status: ProcessStatus) -> str:
    """Return the `containerID` for a pod's status, which changes with each restart of the container."""
    return f"process://{status.id}-{status.run}"


def _state(
    container: Json, status: ProcessStatus | None, policy: str, tracked: ContainerState, now: float
) -> Json:
    if status is not None and is_running(status):
        return {"running": {"startedAt": format_timestamp(status.started_at or now)}}
    if status is None or not has_ended(status):
        return {"waiting": _waiting(*tracked.waiting)}
    if is_finished(status, policy) or tracked.seen != status.run:
        return {"terminated": terminated_state(status, tracked.reason)}
    if tracked.waiting[0] not in ("ContainerCreating", "PodInitializing"):
        return {"waiting": _waiting(*tracked.waiting)}
    # A container that restarts without back-off, as after a long run, is not in a crash loop.
    if not tracked.quick:
        return {"terminated": terminated_state(status, tracked.reason)}
    wait_s = restart.delay_s(tracked.quick, BACKOFF) if tracked.quick else 0.0
    message = f"back-off {wait_s:g}s restarting failed container={container['name']}"
    return {"waiting": _waiting("CrashLoopBackOff", message)}


def _waiting(reason: str, message: str) -> Json:
    return {"reason": reason, "message": message} if message else {"reason": reason}


def terminated_state(status: ProcessStatus, why: str = "") -> Json:
    """Build the last run's terminated state. *why* is the kubelet's reason for stopping it."""
    code = exit_code(status)
    state: Json = {
        "exitCode": code,
        "reason": "Completed" if code == 0 else "Error",
        "startedAt": format_timestamp(status.started_at or 0.0),
        "finishedAt": format_timestamp(status.ended_at or status.started_at or 0.0),
        "containerID": container_id(status),
    }
    message = (
        "the container was killed when the cluster daemon exited"
        if status.phase is ProcessPhase.BROKEN
        else why
    )
    if message:
        state["message"] = message
    if status.phase is ProcessPhase.BROKEN:
        state["reason"] = "Unknown"  # as containerd reports after a restart of the node
    return state


def format_timestamp(at: float) -> str:
    """Format Unix seconds as a Kubernetes timestamp."""
    return datetime.fromtimestamp(at, UTC).strftime("%Y-%m-%dT%H:%M:%SZ")
