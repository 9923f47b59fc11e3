"""Container restart decisions and container statuses. No I/O.

The kubelet decides restarts instead of the supervisor, because it knows the pod's policy, probes and
deletion. A container that died with the daemon is reported as killed, with exit code 137.
"""

from __future__ import annotations

from dataclasses import dataclass, field
from datetime import UTC, datetime

from forge.embedded.api.machinery.values import Json
from forge.embedded.process import restart
from forge.embedded.process.spec import Backoff, Phase, Status

BACKOFF = Backoff(first_s=0.5, cap_s=60.0, stable_s=10.0)
"""Shorter than the kubelet's back-off (10 s doubling to 5 min), to keep labs fast."""

RETRY_S = 3.0
"""The retry interval for an unmapped image or a program that failed to start."""

KILLED = 137
_ENDED = (Phase.COMPLETED, Phase.FAILED, Phase.STOPPED, Phase.BROKEN)


@dataclass(slots=True)
class Memory:
    """The kubelet's state for a container, beyond its process status.

    ready, started: probe results.
    last: the previous run's terminated state.
    seen: the last run whose exit was processed.
    image: the current run's image.
    quick: consecutive short runs.
    due_at: the earliest restart, in Unix seconds.
    waiting: the reason and message while it cannot start.
    reason: why the kubelet stopped this run.
    last_warnings: the last event message per reason.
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


@dataclass(frozen=True, slots=True)
class Next:
    """Start the container now, check again after `wait_s`, or wait for an event."""

    start: bool = False
    wait_s: float | None = None


def is_running(status: Status | None) -> bool:
    return status is not None and status.phase is Phase.RUNNING


def has_ended(status: Status | None) -> bool:
    """Return whether the container has run and exited."""
    return status is not None and status.phase in _ENDED and status.run > 0


def has_succeeded(status: Status | None) -> bool:
    return status is not None and has_ended(status) and exit_code(status) == 0


def exit_code(status: Status) -> int:
    if status.phase is Phase.BROKEN or status.exit_code is None:
        return KILLED
    return status.exit_code


def is_over(status: Status | None, policy: str) -> bool:
    """Return whether the container has exited and the restart policy will not restart it."""
    if status is None or not has_ended(status):
        return False
    return policy == "Never" or (policy == "OnFailure" and exit_code(status) == 0)


def take_end(memory: Memory, status: Status, now: float) -> bool:
    """Process an exit and schedule the restart. Returns False if there is no new exit.

    A container that died with the daemon restarts without back-off.
    """
    if not has_ended(status) or memory.seen == status.run:
        return False
    memory.seen = status.run
    memory.ready = memory.started = False
    ran_s = (status.ended_at or now) - (status.started_at or now)
    if status.phase is Phase.BROKEN or not memory.image:
        memory.quick, memory.due_at = 0, 0.0
    else:
        memory.quick = restart.in_a_row(memory.quick, ran_s, BACKOFF)
        memory.due_at = now + restart.delay_s(memory.quick, BACKOFF)
    return True


def step(status: Status | None, policy: str, memory: Memory, now: float) -> Next:
    """Decide the next action for a container whose init containers are done."""
    if is_running(status) or is_over(status, policy):
        return Next()
    if memory.due_at > now:
        return Next(wait_s=memory.due_at - now)
    return Next(start=True)


def describe(container: Json, status: Status | None, policy: str, memory: Memory, now: float) -> Json:
    """Build a containerStatuses entry."""
    state, last = _state(container, status, policy, memory, now), memory.last
    if status is not None and has_ended(status) and "waiting" in state:
        last = terminated(status, memory.reason)
    described: Json = {
        "name": container["name"],
        "image": container["image"],
        "imageID": "" if status is None or not status.run else f"process://{container['image']}",
        "ready": memory.ready,
        "started": memory.started,
        "restartCount": max(0, status.run - 1) if status is not None else 0,
        "state": state,
        "lastState": {"terminated": last} if last else {},
    }
    if status is not None and status.run:
        described["containerID"] = container_id(status)
    return described


def container_id(status: Status) -> str:
    """Return the container ID of the current run."""
    return f"process://{status.id}-{status.run}"


def _state(container: Json, status: Status | None, policy: str, memory: Memory, now: float) -> Json:
    if status is not None and is_running(status):
        return {"running": {"startedAt": instant(status.started_at or now)}}
    if status is None or not has_ended(status):
        return {"waiting": _waiting(*memory.waiting)}
    if is_over(status, policy) or memory.seen != status.run:
        return {"terminated": terminated(status, memory.reason)}
    if memory.waiting[0] not in ("ContainerCreating", "PodInitializing"):
        return {"waiting": _waiting(*memory.waiting)}
    if not memory.quick:  # an immediate restart is not a crash loop
        return {"terminated": terminated(status, memory.reason)}
    wait_s = restart.delay_s(memory.quick, BACKOFF) if memory.quick else 0.0
    said = f"back-off {wait_s:g}s restarting failed container={container['name']}"
    return {"waiting": _waiting("CrashLoopBackOff", said)}


def _waiting(reason: str, message: str) -> Json:
    return {"reason": reason, "message": message} if message else {"reason": reason}


def terminated(status: Status, why: str = "") -> Json:
    """Build the last run's terminated state. *why* is the kubelet's reason for stopping it."""
    code = exit_code(status)
    state: Json = {
        "exitCode": code,
        "reason": "Completed" if code == 0 else "Error",
        "startedAt": instant(status.started_at or 0.0),
        "finishedAt": instant(status.ended_at or status.started_at or 0.0),
        "containerID": container_id(status),
    }
    message = "the node's daemon ended, and the container with it" if status.phase is Phase.BROKEN else why
    if message:
        state["message"] = message
    return state


def instant(at: float) -> str:
    """Format Unix seconds as a Kubernetes timestamp."""
    return datetime.fromtimestamp(at, UTC).strftime("%Y-%m-%dT%H:%M:%SZ")
