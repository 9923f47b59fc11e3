"""Decide whether a lab works, for a sweep and for a drill. Nothing else may call a lab broken.

Each wait ends by pausing the traffic and letting the open requests finish, so a verdict has seen every
request that was sent.
"""

import math
import time
from collections.abc import Callable, Collection, Sequence
from concurrent.futures import Future

from forge.api import Traffic, verdicts
from forge.api.faults import Injection, NothingDropped
from forge.api.observations import Request
from forge.api.traffic import recording_since, sender_of
from forge.app.readiness.waits import configured_uptime_s
from forge.app.reconcile.volumes_for_tests import made_by_tests
from forge.errors import ForgeError, Interrupted, LockHeld, Unhealthy
from forge.fault_run import health, rejections
from forge.fault_run.health import Ailment, Restart
from forge.fault_run.probes import hint_for
from forge.fault_run.rounds import Rounds
from forge.fault_run.wording import ATTACH_AGAIN
from forge.plan.readiness.lifetimes import IF_A_JOB, command_to_run
from forge.plan.reports.status import LabStatus
from forge.plan.values import Key, Phase
from forge.threads import in_background
from praxis_frozen import Frozen

_MIN_SUCCESSES = 5
_BASELINE_S = 3.0
_POLL_S = 0.3
_RETRY_S = 1.0
_LOOK_FOR_EXITS_S = 2.0
SLOW_RECOVERY_S = 5.0
"""After this long, a wait tells the user what it is waiting for."""
START_S = 120.0
"""The seconds to wait for a restarted server to open its port. `--recovery` starts counting after that."""
_LONGEST_BACK_OFF_S = 300.0
"""The longest time that the kubelet waits before it starts a crashed container again. Docker's is shorter."""
_LAST_REQUEST_S = 0.1
"""The seconds that a wait lasts after a `--rest` period, so that its last request can finish."""


class Timing(Frozen):
    """The durations and the request rate of a sweep or a drill.

    Attributes:
        hold_s: How long each fault lasts.
        rest_s: How long all requests must succeed before and after a fault.
        recovery_s: How long requests may keep failing after a restore. Also the wait for a proxy's cooldown.
        rate: The number of requests to send each second.
        is_serial: A request begins only once the last one has ended, so `rate` is only an upper limit.
        is_hold_chosen: The user has passed `--hold`, so no fault is held longer for a readiness probe.
        is_rate_chosen: The user has passed `--rate`, so a drill does not slow down for a slow page.
    """

    hold_s: float
    rest_s: float
    recovery_s: float
    rate: float
    is_serial: bool = False
    is_hold_chosen: bool = True
    is_rate_chosen: bool = True

    @property
    def baseline_s(self) -> float:
        """How many seconds the sweep sends requests before its first fault, to check that the lab works.

        A lab that was reset also gets this long to warm up before a fault on a target that has a replica.
        """
        return min(_BASELINE_S, self.hold_s)

    @property
    def head_start_s(self) -> float:
        """The additional warm-up time that a reset lab gets before the second try of a fault."""
        return 2 * (self.rest_s + self.baseline_s)

    def evidence(self, requests: Sequence[Request]) -> tuple[Sequence[Request], bool]:
        """Return the last requests, which show whether a lab works, and whether there are enough of them.

        A smoke test may take a minute, so two serial runs are enough if they last for three rests.
        """
        needed = max(_MIN_SUCCESSES, math.ceil(self.rest_s * self.rate))
        for count in range(2, min(needed, len(requests) + 1)) if self.is_serial else ():
            if requests[-1].ended_at - requests[-count].at >= 3 * self.rest_s:
                return requests[-count:], True
        return requests[-needed:], len(requests) >= needed


class Aftermath(Frozen):
    """How one fault ended.

    Attributes:
        restored_at: When its restore ended, in Unix seconds.
        damage: Why the lab still did not work when the recovery time ran out, or an empty string.
        lapse: Why the fault did not last, or an empty string.
        has_hit: False if the fault counts what it drops or refuses, and that was nothing.
    """

    restored_at: float
    damage: str = ""
    lapse: str = ""
    has_hit: bool = True


class Judge:
    """Sends a lab its requests until it works, or until it has had its time to recover."""

    last_status: LabStatus
    """The status that the last wait has read."""

    def __init__(self, rounds: Rounds, traffic: Traffic, timing: Timing) -> None:
        self._lab = rounds.lab
        self._rounds = rounds
        self._traffic = traffic
        self._sender = sender_of(traffic)
        self.timing = timing
        self._silent: set[Key] = set()  # such as a worker that publishes a debugger's port
        self.periodic: set[str] = set()
        """The services that exited with 0 and were restarted before any fault, as cron jobs are."""
        self._has_baseline = False
        self.mask = self._lab.masker()
        self.min_uptime_s = configured_uptime_s()
        self.has_met_a_fault = False
        """True from a fault's injection until the lab has been reset, or seen to work."""

    def require_working(self) -> None:
        """Wait until the lab works before its first fault. Raises Unhealthy FG0940."""
        if problem := self.await_working():
            raise self._baseline_error(problem)

    def check_baseline(
        self, seconds: float, wait: Callable[[float], None] | None = None
    ) -> Sequence[Request]:
        """Send requests for this long to a lab that works, and return them. *wait* passes that time.

        Raises Unhealthy FG0940 if one fails, or if a service exits. Otherwise it records the lab's running
        services and jobs, and from then on treats crashes of services as results of the faults.
        """
        began = self._sender.resume()
        (wait or hold)(seconds)
        # The requests go on meanwhile, because a pause would count against their rate.
        self.ailments()
        self._lab.expect_crash(*self.periodic)
        self._sender.pause()
        baseline = recording_since(self._traffic, began)
        if self.timing.is_serial:
            problem = next((verdicts.cause(one, self.mask) for one in _failures(baseline.requests)), "")
        else:
            problem = verdicts.failures(baseline, None, lambda: self.mask) if baseline.requests else ""
        if problem:
            raise self._baseline_error(problem)
        self._rounds.look_again()
        # Only requests were checked above, and the first fault would be blamed for an earlier exit.
        if self.timing.is_serial and (exited := _exited(self.ailments())):
            raise self._baseline_error(self._describe(exited))
        self._has_baseline = True
        # A service that exits because its dependency is gone is a result of that fault.
        self._lab.expect_crash(*(service.name for service in self._lab.spec().services))
        return baseline.requests

    def _baseline_error(self, problem: str) -> Unhealthy:
        """Return the error for a lab that fails without a fault. In an attachment, a job may have ended."""
        if self._rounds.system.traits.is_declared:
            return _no_baseline(problem, self._rounds)
        ended = ", ".join(one.name for one in _exited(self.ailments()) if one.exit_code == 0)
        hint = f"{ended} exited with 0. If that is a job, record it as one and try again: {ATTACH_AGAIN}"
        return _no_baseline(problem, self._rounds, hint if ended else "")

    def outlast(
        self,
        injection: Injection,
        while_held: Callable[[], None],
        *,
        restarts: bool,
        on_restore: Callable[[], None] = lambda: None,
        on_delay: Callable[[str], None] | None = None,
    ) -> Aftermath:
        """Hold a fault, restore it, and wait until the lab works again.

        Raises ForgeError if the fault cannot be checked or restored, as when an API server does not answer.

        Args:
            restarts: The restore starts programs, which must then stay up for a while, as for `up`.
            on_restore: Is called after the restore. The recovery time begins when it returns.
            on_delay: As for `await_working`.
        """
        self.has_met_a_fault = True
        lapse = ""
        has_hit = True
        is_unfinished = False
        try:
            with injection:
                while_held()
        except NothingDropped:
            has_hit = False
        except AssertionError as error:
            lapse = str(error)
        # A restore gives up when a health check's retries run out, although the service may only be slow.
        except Unhealthy:
            is_unfinished = True
        restored_at = time.time()
        on_restore()
        damage = self.await_working(self.min_uptime_s if restarts else 0.0, on_delay=on_delay)
        if is_unfinished and not damage and self._lab.fault.active():
            try:
                self._lab.fault.restore()
            except Unhealthy as error:
                damage = self.mask(str(error))
        return Aftermath(restored_at, damage, lapse, has_hit)

    def await_working(
        self,
        min_uptime_s: float = 0.0,
        since: float | None = None,
        on_delay: Callable[[str], None] | None = None,
    ) -> str:
        """Wait until the lab is healthy and its last requests have succeeded, and pause the traffic.

        Args:
            min_uptime_s: How long a program that has just started must first stay up.
            since: The Unix time from which requests count, if they have been running for a while.
            on_delay: Is called once with what still fails, if the wait takes over SLOW_RECOVERY_S.

        Returns:
            The problem that remains when the recovery time has run out, or when a service has exited that
            nothing will restart. An empty string if the lab works. A `RateLimit` if each failure is a 429.
        """
        timing = self.timing
        deadline = _Deadline(self._rounds, timing.recovery_s)
        began = time.time() if since is None else since
        # The status takes a while, so the first one shares the second half of the rest.
        hold(began + max(timing.rest_s / 2, min_uptime_s) - time.time())
        first_look: Future[list[Ailment]] | None = in_background(self.ailments)
        hold(began + timing.rest_s + _LAST_REQUEST_S - time.time())
        look_at = time.time() + _LOOK_FOR_EXITS_S
        while True:
            latest, are_enough = timing.evidence(self._sender.requests_since(began))
            failed = _failures(latest)
            symptom = verdicts.cause(failed[-1], self.mask) if failed else ""
            if are_enough and not failed:
                ailing = first_look.result() if first_look else self.ailments()
                exited = _exited(ailing)
                if not ailing or exited or deadline.has_passed(time.time()):
                    self._sender.pause()
                    latest, _ = timing.evidence(self._sender.requests_since(began))
                    if exited or not _failures(latest):
                        return self._describe(exited or ailing)
                    self._sender.resume()
                symptom = self._describe(ailing)
            elif failed and time.time() >= look_at:
                look_at = time.time() + _LOOK_FOR_EXITS_S
                if self._rounds.has_lost_a_server() and (exited := _exited(self.ailments())):
                    self._sender.pause()
                    return self._describe(exited)
            if failed and deadline.has_passed(failed[-1].at):
                self._sender.pause()
                return self._describe_failures(latest)
            if on_delay and symptom and time.time() >= began + SLOW_RECOVERY_S:
                on_delay(symptom)
                on_delay = None
            if failed or are_enough:
                first_look = None  # that status is out of date by the next poll
            time.sleep(_POLL_S)

    def after_error(self) -> str:
        """End any fault that a failed API call has left, and return why the lab does not work, or ""."""

        def restore_and_wait() -> str:
            if self._lab.fault.active():
                self._lab.fault.restore()
            self._sender.resume()
            return self.await_working()

        self.has_met_a_fault = True
        return self.retrying(restore_and_wait)

    def retrying(self, wait: Callable[[], str]) -> str:
        """Return the problem that a wait finds. If an API call fails, try again for up to `--recovery`."""
        deadline = time.time() + self.timing.recovery_s
        while True:
            try:
                return wait()
            except ForgeError as error:
                problem = failure_text(error, self.mask)
                if time.time() > deadline:
                    self._sender.pause()
                    return problem
                hold(_RETRY_S)

    def ailments(self) -> list[Ailment]:
        """Return the resources that are down, unhealthy or have just restarted.

        Requests may succeed without them, but the next fault would then be blamed for an outage. Raises
        ForgeError if the status cannot be read.
        """
        asked_at = time.time()
        status = self._rounds.status()
        self.last_status = status
        if not self.has_met_a_fault:
            self._silent |= health.silent_services(status)
        periodic = health.periodic_services(status)
        if not self._has_baseline:
            self.periodic |= periodic
        # A cron job is down between its runs. It is ailing only once a run has failed.
        between_runs = periodic & self.periodic
        found = health.ailments(status, asked_at, self.min_uptime_s, self._rounds.facts.exited, self._silent)
        return [one for one in found if one.name not in between_runs]

    def _describe_failures(self, latest: Sequence[Request]) -> str:
        failed = _failures(latest)
        count = f"{len(failed)} of the last {len(latest)} requests"
        problem = f"{count} fail after {self.timing.recovery_s:g} s: {verdicts.cause(failed[-1], self.mask)}"
        return rejections.rate_limit(problem) if rejections.are_rate_limited(failed) else problem

    def _describe(self, ailing: Sequence[Ailment]) -> str:
        if not ailing:
            return ""
        first = ailing[0]
        is_before_faults = not self.has_met_a_fault and self._rounds.system.traits.is_declared
        may_be_a_job = first.exit_code == 0 and is_before_faults
        return self.mask(first.text) + (f": it exited with 0; {IF_A_JOB}" if may_be_a_job else "")


class _Deadline:
    """The end of one recovery time. A restart policy's back-off does not count against it.

    Nor does a container's start, for as long as the engine would wait for its first health check to pass.
    """

    def __init__(self, rounds: Rounds, recovery_s: float) -> None:
        self._rounds = rounds
        self._recovery_s = recovery_s
        self._began = time.time()
        self._at = self._began + recovery_s
        self._may_move = True
        self._start_limit: float | None = None
        self._is_starting = False

    def has_passed(self, at: float) -> bool:
        if at > self._at and (self._may_move or self._is_starting):
            now = time.time()
            restarts = self._rounds.policy_restarts()
            if self._may_move:
                self._at = health.extended_deadline(restarts, self._began, now, self._recovery_s)
                # A service that keeps crashing has had its chance once it has started without the fault.
                awaits_chance = any(one.is_due and one.at < self._began for one in restarts)
                self._may_move = awaits_chance and now < self._began + _LONGEST_BACK_OFF_S
            self._allow_for_starts(restarts, now)
        return at > self._at

    def _allow_for_starts(self, restarts: Sequence[Restart], now: float) -> None:
        limits = [one.at + one.start_limit_s for one in restarts if one.start_limit_s]
        # The limit is set once, because each run of a crash loop is `starting` anew.
        if limits and self._start_limit is None:
            self._start_limit = max(limits)
        # A proxy may need some time to notice that the start is over, so that gets one more wait.
        if self._start_limit is not None and (limits or self._is_starting):
            self._at = max(self._at, min(now + self._recovery_s, self._start_limit))
        self._is_starting = bool(limits) and now < (self._start_limit or 0.0)


def await_listening(rounds: Rounds, servers: Collection[str]) -> None:
    """Wait until each of these services, which have just been started, listens on a port or has exited."""
    deadline = time.monotonic() + START_S
    while servers and rounds.not_listening(servers) and time.monotonic() < deadline:
        hold(_POLL_S)


def _no_baseline(problem: str, rounds: Rounds, hint: str = "") -> Unhealthy:
    hint = hint or hint_for(problem)
    ended = rounds.facts.exited or rounds.services_in(Phase.COMPLETED)
    if ended and rounds.system.traits.is_declared:
        hint += f". If it needs what has exited, run {command_to_run(ended)}"
    state = rounds.located.store.read()
    if state is not None and (empty := made_by_tests(state)):
        hint += (
            f". These volumes started empty: {', '.join(empty)}. If the request needs your data, "
            "run `praxis-forge up` first, or give the volume `keep: true` in forge.yaml"
        )
    what = f"the lab does not work without faults, so the {rounds.command} did not begin"
    return Unhealthy("FG0940", what, why=problem, hint=hint)


def failure_text(error: ForgeError, mask: verdicts.Mask) -> str:
    """Describe an error of Forge's own for a row. Raises it again if it must end the whole run."""
    if isinstance(error, Interrupted | LockHeld):
        raise error
    return mask("; ".join(filter(None, (str(error), error.hint))))


def _exited(ailing: Sequence[Ailment]) -> list[Ailment]:
    return [ailment for ailment in ailing if ailment.has_exited]


def _failures(requests: Sequence[Request]) -> list[Request]:
    return [request for request in requests if not request.ok]


def hold(seconds: float) -> None:
    """Sleep for some seconds, in short steps so that Ctrl-C is noticed.

    A signal that another thread receives does not interrupt a sleep in this one.
    """
    end = time.monotonic() + seconds
    while (left := end - time.monotonic()) > 0:
        time.sleep(min(left, _POLL_S))
