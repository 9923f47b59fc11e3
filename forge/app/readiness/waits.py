"""Wait for services, workloads and forwards. All actions of a run share this mechanism.

A crash does not always mean failure: an application may exit until its database is up. So each wait polls its
targets, and all waits of a run share one record of what is still starting. `readiness.judge` gives a
target's state, and `patience.decide` says whether to keep waiting.

Two things must stay true. A crash loop fails the run only once nothing else is starting that could end it.
And a wait succeeds only on a poll that found all of its targets ready together.
"""

import math
import os
import time
from collections.abc import Callable, Iterator, Sequence
from contextlib import contextmanager, suppress
from dataclasses import dataclass, field, replace
from typing import Protocol

from forge.durations import duration_in
from forge.errors import ForgeError, Interrupted, OperationFailed, UsageError
from forge.plan.interfaces.progress import Cancel
from forge.plan.readiness.patience import PATIENCE_S, Clock, Decision, Expectation, decide, may_still_start
from forge.plan.readiness.states import MIN_UPTIME_S, Cause, Probe, Program, Verdict, judge
from forge.plan.values import Key, Phase
from forge.retry import poll_until
from forge.threads import parallel_map

_WORKERS = 8
_VARIABLE = "FORGE_MIN_UPTIME"
_LOADING_UPTIMES = 2.5
"""The time that a program without a probe may need before it serves, in multiples of the minimum uptime."""
_CLOCK_TOLERANCE_S = 1.0
"""The seconds by which a container may seem to have started before the action that created it.

Kubernetes rounds its times down to whole seconds.
"""
_UNSEEN = Verdict(Cause.STARTING)
_WAITING = (Decision.WAIT, Decision.FAIL_UNLESS_OTHERS_START)


class Target(Protocol):
    """A readiness check for a service, workload or forward. `owner` is its resource in the plan."""

    @property
    def owner(self) -> Key: ...

    def observe(self) -> Program: ...

    def failure(self, verdict: Verdict) -> ForgeError:
        """Return the error that says why the target is not ready, with its last log lines if it has any."""
        ...


@dataclass(eq=False)
class Awaited:
    """One target of a readiness wait, with what is expected of it and its latest verdict.

    Attributes:
        is_only_observed: True if the wait does not depend on this target, and polls it only because a
            crashing target may need it.
        parts: The workloads that this target, a custom resource, owns.
        is_new: True if this run has created or started the target, so that none of its containers is older
            than that action.
        progressed_at: When the target appeared or became ready during the wait, in Unix seconds.
    """

    target: Target
    expected: Expectation
    is_changed: bool = True
    is_only_observed: bool = False
    verdict: Verdict = _UNSEEN
    decision: Decision = Decision.WAIT
    first_seen: dict[tuple[str, float], float] = field(default_factory=dict)
    parts: list[Awaited] = field(default_factory=list)
    progressed_at: float = 0.0
    is_new: bool = False


type Search = Callable[[bool], Sequence[Awaited] | None]
"""The type of a callback that finds further readiness targets during a wait.

It returns None if it cannot search at the moment. Its argument is True if the wait is about to end.
"""


class Waits:
    """Runs the readiness waits of one `up`, and tracks when any service or workload last came up.

    A crash soon after that time may be transient, because the program may only have lacked a dependency.

    Attributes:
        workload_ready_at: When a workload that the run has changed last became ready, in Unix seconds.
    """

    def __init__(self, cancel: Cancel) -> None:
        self.min_uptime_s = configured_uptime_s()
        self.cancel = cancel
        self._loading_s = _LOADING_UPTIMES * self.min_uptime_s
        self._quiet_at = time.time()
        self._installed_at = 0.0
        self.workload_ready_at = 0.0
        self._busy: set[object] = set()
        self._first_starts: dict[str, float] = {}
        self._action_began: dict[Key, float] = {}

    @contextmanager
    def acting(self, key: Key, *, runs_command: bool) -> Iterator[None]:
        """Mark an action as running for the duration of the block.

        Waits tolerate crashes meanwhile, because the action may provide what a crashing program lacks.
        """
        self._action_began[key] = time.time()
        self._busy.add(key)
        try:
            yield
        finally:
            self._note_progress(time.time())
            if runs_command:
                self._installed_at = time.time() + self._loading_s
                self._note_progress(self._installed_at)
            self._busy.discard(key)

    @contextmanager
    def not_acting(self, key: Key) -> Iterator[None]:
        """Interrupt `acting` while the action itself waits, or its wait would tolerate every crash."""
        self._busy.discard(key)
        try:
            yield
        finally:
            self._busy.add(key)

    def wait(
        self,
        awaited: list[Awaited],
        timeout_s: float,
        min_uptime_s: float,
        on_poll: Callable[[], None],
        search: Search = lambda _: (),
        crashes_since: float = math.inf,
    ) -> None:
        """Poll the readiness targets until all are ready or given up on, or until one has failed.

        A failure is not raised: each `Awaited` gets its verdict and decision in place. The targets that
        *search* finds are appended to *awaited*. Only container runs that began after the Unix time
        *crashes_since* count towards a crash loop. Raises Interrupted if the run is cancelled.
        """
        began = time.time()
        token = object()

        def poll(some: Sequence[Awaited]) -> None:
            # The time is taken before the request, so that waiting for a slow answer does not count as
            # uptime.
            asked_at = time.time()
            programs = parallel_map(_observe, some, _WORKERS)
            for one, observed in zip(some, programs, strict=True):
                program = _on_our_clock(one, observed, self._action_began.get(one.target.owner, 0.0))
                self._record(one, program, judge(program, asked_at, min_uptime_s, crashes_since))
                if one.verdict.cause is Cause.NONE and one.verdict.is_at_work:
                    # A Job that is not awaited may never end, but may also be what a crashing program lacks.
                    one.progressed_at = 0.0
                    self._note_progress(min(asked_at, began + PATIENCE_S))
            clock = Clock(time.time(), began, began + timeout_s, self._quiet_at, self._installed_at)
            for one in awaited:
                one.decision = decide(one.verdict, one.expected, self._clock_for(one, clock))

        def pending() -> str:
            unready = [one for one in awaited if one.decision is not Decision.DONE or one.verdict.is_at_work]
            poll(unready)
            may_be_stale = len(unready) < len(awaited) or any(one.parts for one in awaited)
            # Before the wait ends, all targets are polled again. One that was ready earlier may have crashed
            # meanwhile.
            if may_be_stale and not _is_open(awaited):
                poll(awaited)
            appeared = search(not _is_open(awaited))
            if appeared:
                awaited.extend(appeared)
                poll(appeared)
            is_starting = any(map(_may_still_supply_others, awaited))
            (self._busy.add if is_starting else self._busy.discard)(token)
            for one in awaited:
                if one.decision is Decision.FAIL_UNLESS_OTHERS_START and not self._busy:
                    one.decision = Decision.FAIL
            on_poll()
            is_incomplete = appeared is None or any(one.progressed_at for one in appeared)
            must_search_again = is_incomplete and time.time() < began + timeout_s
            return "waiting" if _is_open(awaited) or must_search_again else ""

        # Until the first poll, the targets must be assumed to be starting, so that other waits tolerate
        # crashes.
        self._busy.add(token)
        try:
            if poll_until(pending, self.cancel, slowest_s=0.25):
                raise Interrupted("FG0406", "the wait was stopped", signal_number=2)
        finally:
            self._busy.discard(token)
        for one in awaited:
            is_late = time.time() >= began + timeout_s and not one.verdict.is_down
            if one.decision is Decision.FAIL and is_late:
                one.verdict = replace(
                    one.verdict, reason=f"not ready within {timeout_s:g} s (--timeout): {one.verdict.reason}"
                )

    def _clock_for(self, one: Awaited, clock: Clock) -> Clock:
        if not one.verdict.is_down:
            return clock
        others = self._first_starts.copy()  # other waits add to it
        others.pop(str(one.target), None)
        return replace(clock, other_started_at=max(others.values(), default=-math.inf))

    def _record(self, one: Awaited, program: Program, verdict: Verdict) -> None:
        """Store a target's new verdict, and record the time if it shows that something has come up."""
        now = time.time()
        was_waiting = one.verdict is not _UNSEEN and one.verdict.cause is not Cause.NONE
        was_at_work = was_waiting and one.verdict.cause > Cause.TOO_NEW and one.target.owner.kind == "step"
        containers = program.containers
        one.verdict = verdict
        if one.verdict.cause is not Cause.NONE:
            return
        if was_waiting:
            one.progressed_at = now
        if was_waiting and containers and one.is_changed and one.target.owner.kind == "step":
            self.workload_ready_at = now
        if was_at_work or (was_waiting and containers):  # a Job or a custom resource has no containers
            self._note_progress(now)
        for container in containers:
            if container.phase is not Phase.RUNNING or container.restarts:
                continue
            name = str(one.target)
            self._first_starts[name] = max(container.started_at, self._first_starts.get(name, 0.0))
            if container.probe is Probe.NONE:
                self._note_progress(container.started_at + self._loading_s)

    def _note_progress(self, at: float) -> None:
        self._quiet_at = max(self._quiet_at, at)


def configured_uptime_s() -> float:
    """Return the seconds for which a program without a probe must stay up to count as ready.

    FORGE_MIN_UPTIME overrides the default. Raises UsageError FG0408 if its value is invalid.
    """
    text = os.environ.get(_VARIABLE)
    if not text:
        return MIN_UPTIME_S
    with suppress(ValueError):
        uptime_s = duration_in("s", text)
        if 0 < uptime_s < math.inf:
            return uptime_s
    what = f"{_VARIABLE}={text} is not a positive number of seconds"
    raise UsageError("FG0408", what, hint=f"unset it, or write for example {MIN_UPTIME_S:g}", changed=False)


def is_uptime_configured() -> bool:
    return bool(os.environ.get(_VARIABLE))


def _observe(one: Awaited) -> Program:
    try:
        return one.target.observe()
    except OperationFailed as error:
        if not error.is_transient:
            raise
        return Program(controller=Verdict(Cause.STARTING, error.why or error.what))


def _on_our_clock(one: Awaited, program: Program, action_began: float) -> Program:
    """Return the observation with impossible container start times replaced by when they were first seen.

    The clock of an engine or a node may differ from ours, as that of a virtual machine does after a sleep. A
    container then seems to start in the future, or before the action that created it. In the second case it
    would count as having stayed up already.
    """
    earliest = action_began - _CLOCK_TOLERANCE_S if one.is_new else 0.0
    containers = []
    for container in program.containers:
        first = one.first_seen.setdefault((container.pod, container.started_at), time.time())
        is_too_early = 0 < container.started_at < earliest
        containers.append(
            replace(container, started_at=first if is_too_early else min(container.started_at, first))
        )
    return replace(program, containers=containers)


def _is_open(awaited: Sequence[Awaited]) -> bool:
    decisions = {one.decision for one in awaited if not one.is_only_observed}
    return Decision.FAIL not in decisions and not decisions.isdisjoint(_WAITING)


def _may_still_supply_others(one: Awaited) -> bool:
    # A custom resource whose own workload is down is waiting for that workload, and so cannot be what fixes
    # it.
    if any(part.verdict.is_down for part in one.parts):
        return False
    return one.target.owner.kind != "forward" and may_still_start(one.verdict, one.decision)
