"""Judge whether a service or workload is ready, from what was observed of its containers.

This is the only place that decides it. A program is ready only once it has been seen to work. If no amount
of waiting could show that, the program is "not judged", which does not fail the run.
"""

import math
from collections.abc import Collection, Sequence
from dataclasses import field, replace
from enum import Enum, IntEnum, StrEnum, auto

from forge.plan.readiness.crash_loops import SLOW_START_S, crash_period_s, survival_s
from forge.plan.values import EndedRun, Observed, Phase
from praxis_frozen import Frozen

MIN_UPTIME_S = 4.0
"""How long a program without a probe must stay up to count as ready.

It is enough for an interpreter to import an application, and for a kubelet to report an exit.
"""
SETTLE_S = 0.4
"""The seconds that a program must stay up before its dependents may start, if no probe shows its health.

A program that cannot start exits much sooner.
"""
_MAX_LOST_UPTIMES = 7
"""A cap on the time spent waiting for a CPU that is subtracted from a container's uptime.

The cap is this multiple of the minimum uptime, so that a busy machine cannot delay readiness forever.
"""
MAX_RESTARTS = 3
"""The number of restarts after which a service that is down again counts as being in a crash loop."""
_RECENT_S = 600.0
"""Seconds of uptime during which a program's earlier restarts are still reported as a warning.

A kubelet resets a container's restart back-off after the same time.
"""


class State(StrEnum):
    """The readiness of a program, in the words that users see."""

    READY = "ready"
    NOT_JUDGED = "not judged"
    NOT_READY = "not ready"
    FAILED = "failed"


class Cause(IntEnum):
    """What keeps a program from being ready. A later cause is worse, and hides the earlier ones."""

    NONE = auto()
    TOO_NEW = auto()  # it runs, but has not stayed up yet
    STARTING = auto()  # it has not passed its probe, or its controller is not done
    CREATING = auto()  # a container has yet to start, as while its image is pulled
    HELD = auto()  # a setting of the workload keeps its old pods
    BLOCKED = auto()  # it lacks something that somebody must supply, such as a Secret
    CRASHED = auto()
    KEEPS_EXITING = auto()
    CANNOT_START = auto()
    ENDED = auto()  # nothing will try again


class Probe(Enum):
    """The state of a container's readiness probe or health check."""

    NONE = auto()
    PENDING = auto()
    PASSED = auto()
    EXHAUSTED = auto()


class ContainerState(Frozen):
    """The observed state of a service, or of one container of a pod, as input for judging readiness.

    Attributes:
        phase: The container's lifecycle phase, which is PRESENT until it first starts.
        detail: Why the container does not run, or why its probe fails.
        started_at: The start of its current or last run, in Unix seconds.
        restarts: The number of restarts after it exited by itself.
        builds: The image ids that count as current, if the lab builds the container's image.
        cpu_wait_s: How long it has waited for a free CPU. That time does not count as uptime.
        ended_runs: The last runs before its restarts, oldest first, as far as its runtime remembers them.
        id: For a pod's container, its id in the node's runtime.
    """

    phase: Phase
    pod: str = ""
    detail: str = ""
    is_blocked: bool = False
    started_at: float = 0.0
    restarts: int = 0
    max_restarts: int = MAX_RESTARTS
    exit_code: int | None = None
    probe: Probe = Probe.NONE
    image_id: str = ""
    builds: Collection[str] = ()
    cpu_wait_s: float = 0.0
    ended_runs: Sequence[EndedRun] = ()
    id: str = field(default="", compare=False)

    def may_be_too_new(self, now: float) -> bool:
        """Whether `cpu_wait_s` can still decide if this container has stayed up for `MIN_UPTIME_S`."""
        needs_uptime = self.phase is Phase.RUNNING and (self.probe is Probe.NONE or self.restarts > 0)
        return needs_uptime and now < self.started_at + (1 + _MAX_LOST_UPTIMES) * MIN_UPTIME_S


class Verdict(Frozen):
    """Whether a program is ready, and if not, why.

    Attributes:
        pod, started_at: The pod and the start time of the container that the reason describes.
        remark: A warning for the user, which does not fail the run.
        is_judged: False if nothing shows whether the program works. `cause` is then NONE.
        is_at_work: True if the program is running and its outcome is still open: it was restarted after a
            crash, or it is a Job that `up` does not wait for.
        is_slow_crash: True if the program is down after a run that was long enough to count as ready.
        is_not_listening: True if the reason is that a service does not listen on a published port.
        unnamed: The reason without the name of `pod`, if that is set.
    """

    cause: Cause = Cause.NONE
    reason: str = ""
    pod: str = ""
    started_at: float = 0.0
    remark: str = ""
    is_judged: bool = True
    is_at_work: bool = False
    is_slow_crash: bool = False
    is_not_listening: bool = False
    unnamed: str = field(default="", compare=False)

    @property
    def state(self) -> State:
        if self.cause is Cause.NONE:
            return State.READY if self.is_judged else State.NOT_JUDGED
        return State.FAILED if self.cause >= Cause.KEEPS_EXITING else State.NOT_READY

    @property
    def is_down(self) -> bool:
        return self.cause >= Cause.CRASHED


class Program(Frozen):
    """The observed state of a service or workload, as input for `judge`.

    Attributes:
        containers: The containers of its current revision.
        controller: The verdict on the workload as a whole, for example that replicas are missing.
        reloaded_at: When its containers last got new files, in Unix seconds.
    """

    containers: Sequence[ContainerState] = ()
    controller: Verdict = Verdict()
    reloaded_at: float = 0.0


def not_judged(remark: str = "") -> Verdict:
    return Verdict(remark=remark, is_judged=False)


def are_judged(verdicts: Collection[Verdict]) -> bool:
    """Return True if the verdicts on a resource's parts, such as its workloads, show whether it is ready.

    At least one verdict must have `is_judged` set, and none of the others may carry a warning. Otherwise the
    resource is reported as "not judged".
    """
    has_doubt = any(verdict.remark and not verdict.is_judged for verdict in verdicts)
    return not has_doubt and any(verdict.is_judged for verdict in verdicts)


def judge(
    program: Program, now: float = 0.0, min_uptime_s: float = 0.0, crashes_since: float = math.inf
) -> Verdict:
    """Decide whether a program is ready. The result is the worst verdict on it or any of its containers.

    Args:
        crashes_since: Only crashes of runs that began after this Unix time count as a crash loop.
    """
    verdicts = []
    for container in program.containers:
        # On a busy machine, a program may spend its first seconds waiting for a CPU, and so has not yet
        # reached the code that would crash. That time does not count as uptime, up to a limit.
        lost_s = min(container.cpu_wait_s, _MAX_LOST_UPTIMES * min_uptime_s)
        uptime_s = now - max(container.started_at + lost_s, program.reloaded_at)
        cause, reason = _judge_container(container, uptime_s, min_uptime_s)
        verdict = Verdict(cause, reason, started_at=container.started_at)
        if container.phase is Phase.RUNNING and not verdict.is_down:
            since = max(crashes_since, program.reloaded_at)
            by_history = _judge_restarts(container, uptime_s, min_uptime_s, since)
            verdict = max(verdict, by_history, key=_severity)
        if verdict.is_down and container.ended_runs:
            verdict = replace(verdict, is_slow_crash=container.ended_runs[-1].seconds >= MIN_UPTIME_S)
        verdicts.append(_of_pod(verdict, container.pod))
    return max((*verdicts, program.controller), key=_severity)


def _severity(verdict: Verdict) -> tuple[Cause, bool, bool]:
    return verdict.cause, not verdict.is_judged, bool(verdict.remark)


def _of_pod(verdict: Verdict, pod: str) -> Verdict:
    if not pod:
        return verdict
    reason = verdict.reason and f"pod {pod}: {verdict.reason}"
    remark = verdict.remark and f"pod {pod}: {verdict.remark}"
    return replace(verdict, pod=pod, reason=reason, remark=remark, unnamed=verdict.reason)


def _judge_restarts(container: ContainerState, uptime_s: float, min_uptime_s: float, since: float) -> Verdict:
    """Decide from a running container's earlier crashes whether it is still in a crash loop.

    After two or more restarts, it must outlast its earlier runs to count as ready. A last exit with 0 is no
    crash, since many workers end after some time to be started afresh.
    """
    if container.restarts < 2 or container.exit_code == 0 or container.started_at < since:
        return Verdict()
    restarted = f"restarted {container.restarts} times"
    runs = [run for run in container.ended_runs if run.started_at >= since]
    period_s = crash_period_s(runs, is_only_last_known=bool(container.pod))
    needed_s = survival_s(period_s, min_uptime_s)
    if needed_s > min_uptime_s and uptime_s < needed_s:
        reason = (
            f"keeps exiting after about {period_s:.0f} s, {restarted}; it must stay up for {needed_s:.0f} s"
        )
        cause = Cause.KEEPS_EXITING if container.restarts > container.max_restarts else Cause.CRASHED
        # With such long runs, `up` would wait too long for the next exit to confirm the crash loop. So the
        # program counts as still starting, and not as down.
        if period_s > SLOW_START_S:
            cause = Cause.STARTING
        return Verdict(cause, reason, started_at=runs[-1].started_at, is_at_work=True)
    if runs and uptime_s < runs[-1].seconds:
        return not_judged(
            f"not judged: it was {restarted}, and has yet to outlast its last run of {runs[-1].seconds:.0f} s"
        )
    if uptime_s < _RECENT_S:
        return Verdict(remark=f"it has exited and was {restarted}")
    return Verdict()


def _judge_container(container: ContainerState, uptime_s: float, min_uptime_s: float) -> tuple[Cause, str]:
    """Return what keeps one container from being ready, as a cause and a reason for the user."""
    code = container.exit_code
    match container.phase:
        case Phase.RUNNING:
            return _judge_running(container, uptime_s, min_uptime_s)
        case Phase.COMPLETED:
            return Cause.NONE, ""
        case Phase.PRESENT:
            return Cause.BLOCKED if container.is_blocked else Cause.CREATING, container.detail
        case Phase.STARTING if container.restarts < container.max_restarts:
            return Cause.CRASHED, f"exited with {code}, and is to be restarted"
        case Phase.STARTING:
            last = "" if code is None else f" (last with {code})"
            kubelet_says = f" ({container.detail})" if container.pod and container.detail else ""
            return (
                Cause.KEEPS_EXITING,
                f"keeps exiting{last}, restarted {container.restarts} times{kubelet_says}",
            )
        case Phase.BROKEN:
            return Cause.CANNOT_START, container.detail or "it never started"
        case Phase.STOPPED:
            return Cause.ENDED, "it was stopped"
        case Phase.FAILED:
            return (
                Cause.ENDED,
                container.detail if code is None and container.detail else f"exited with {code}",
            )


def _judge_running(container: ContainerState, uptime_s: float, min_uptime_s: float) -> tuple[Cause, str]:
    if container.builds and container.image_id not in container.builds:
        return Cause.ENDED, f"it runs image {container.image_id}, which is not the lab's current build"
    if container.probe is Probe.EXHAUSTED:
        return Cause.ENDED, container.detail
    if container.probe is Probe.PENDING:
        return Cause.STARTING, container.detail or "starting"
    is_new = min_uptime_s > 0 and uptime_s < min_uptime_s
    if is_new and container.restarts:
        return Cause.TOO_NEW, f"it was restarted after an exit, so it must stay up for {min_uptime_s:g} s"
    if is_new and container.probe is Probe.NONE:
        return Cause.TOO_NEW, f"it has no probe, so it must stay up for {min_uptime_s:g} s"
    return Cause.NONE, ""


def service_state(live: Observed, detail: str = "") -> ContainerState:
    """Convert an observed service into input for `judge`. Call `with_exit_judged` on it first.

    *detail* is the text of `live.detail`. Only the wording of the verdict depends on it.
    """
    return ContainerState(
        live.phase,
        detail=detail,
        started_at=live.started_at or 0.0,
        restarts=live.restarts,
        exit_code=live.exit_code,
        image_id=live.image_id,
        ended_runs=live.ended_runs,
    )
