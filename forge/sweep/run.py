"""Run a sweep: the baseline, one round for each fault, and a last check that the lab still works.

A round waits until the lab works, after any reset. It then injects the fault, holds it, restores it, and
waits until the lab works again. Each wait ends by pausing the traffic and letting the open requests finish,
so a verdict has seen every request that was sent.
"""

from __future__ import annotations

import math
import time
from collections.abc import Callable, Iterator, Mapping, Sequence
from concurrent.futures import Future
from dataclasses import dataclass, replace

import httpx

from forge.api import Traffic, verdicts
from forge.api.faults import NothingDropped
from forge.api.observations import NOTE, Request
from forge.api.traffic import recording_since, sender_of
from forge.app.faults.kinds import KINDS
from forge.app.readiness.waits import configured_uptime_s
from forge.errors import (
    ForgeError,
    Interrupted,
    LockHeld,
    OperationFailed,
    ToolMissing,
    Unhealthy,
    UsageError,
)
from forge.plan import readiness
from forge.plan.crashes import ServiceRun
from forge.plan.faults import FaultMode
from forge.plan.lifetimes import IF_A_JOB, command_to_run
from forge.plan.listeners import DOES_NOT_LISTEN
from forge.plan.reports.status import Health
from forge.plan.values import Key, Phase
from forge.sweep.carryover import Layout, remembered_round, round_to_wait_out, with_carryover_judged
from forge.sweep.intervals import Interval, Period, count_intervals
from forge.sweep.outcomes import Outcome, Row, judge, of_both_tries
from forge.sweep.probes import Probe, RequestFailed
from forge.sweep.reset import ResetMethod
from forge.sweep.rounds import Rounds
from forge.sweep.selection import Experiment
from forge.threads import in_background

_DOES_NOT_APPLY = "FG0783"
_MIN_SUCCESSES = 5
_BASELINE_S = 3.0
_POLL_S = 0.3
_LAST_REQUEST_S = 0.1
"""The seconds that a sweep waits after a `--rest` period, so that its last request can finish."""


@dataclass(frozen=True, slots=True)
class Timing:
    """The durations and the request rate of a sweep's rounds.

    Attributes:
        hold_s: How long each fault lasts.
        rest_s: How long all requests must succeed before and after a fault.
        recovery_s: How long requests may keep failing after a restore. Also the wait for a proxy's cooldown.
        rate: The number of requests to send each second.
    """

    hold_s: float
    rest_s: float
    recovery_s: float
    rate: float

    @property
    def baseline_s(self) -> float:
        """How many seconds the sweep sends requests before its first fault, to check that the lab works.

        A lab that was reset also gets this long to warm up before a fault on a target that has a replica.
        """
        return min(_BASELINE_S, self.hold_s)

    @property
    def head_start_s(self) -> float:
        """The additional warm-up time that the lab gets before the second try of a fault."""
        return 2 * (self.rest_s + self.baseline_s)


class _LabDoesNotWork(Exception):
    """Raised if the lab is broken before a round's fault, so that no further fault can be judged."""


class Sweep:
    """Runs the baseline and the rounds of a sweep, on a lab that is up and receives its requests."""

    def __init__(
        self, rounds: Rounds, traffic: Traffic, timing: Timing, progress: Callable[[str], None], entrance: str
    ) -> None:
        self._lab = rounds.lab
        self._rounds = rounds
        self._is_declared = rounds.system.traits.is_declared
        self._traffic = traffic
        self._sender = sender_of(traffic)
        self._timing = timing
        self._progress = progress
        self._mask = self._lab.masker()
        services = {one.name: one for one in rounds.facts.services}
        self._layout = Layout(
            services, {}, entrance, rounds.facts.network_owners, rounds.facts.mentioned_names
        )
        self._min_uptime_s = configured_uptime_s()
        self._periods = [Period("the baseline", 0.0)]
        self._tries: list[Period] = []  # those of the row that is being made
        self._with_unused_ports: set[Key] = set()  # such as a worker that publishes a debugger's port
        self._ended_at: dict[Experiment, float] = {}
        self._is_first_fault = True
        self._has_met_a_fault = False  # since the lab was last prepared
        self._least_quiet_s = 0.0  # raised for good once a new lab has failed on requests that came too early

    @property
    def _may_reset(self) -> bool:
        return self._rounds.survey.reset_method is not ResetMethod.NONE

    def intervals(self) -> list[Interval]:
        """Count the requests that belong to no row: the baseline's, and those between and after rounds."""
        return count_intervals(self._periods, self._traffic.requests)

    def check_baseline(self) -> None:
        """Check that the lab is healthy and that every request succeeds before any fault is injected.

        Raises Unhealthy FG0940 otherwise. On success, it records the lab's running services and jobs, and
        from then on treats crashes of services as results of the faults.
        """
        self._progress("checking the baseline")
        problem = self._await_working()
        if not problem:
            began = self._sender.resume()
            _hold(self._timing.baseline_s)
            self._sender.pause()
            baseline = recording_since(self._traffic, began)
            problem = verdicts.failures(baseline, None, lambda: self._mask) if baseline.requests else ""
        if problem:
            raise _no_baseline(problem, self._rounds)
        self._rounds.look_again()
        # A service that exits because its dependency is gone is a result of that fault.
        self._lab.expect_crash(*(service.name for service in self._lab.spec().services))

    def rows(self, experiments: Sequence[Experiment], ports: Mapping[str, set[int] | None]) -> Iterator[Row]:
        """Run the experiments in turn, and yield a row of the results table for each.

        A skipped experiment is not run. If the lab does not work before a fault, that experiment and the
        remaining ones are reported as `not-judged`.
        """
        failure = ""
        confirmed: set[str] = set()
        earlier: list[Row] = []
        self._layout = replace(self._layout, ports=ports)
        for number, experiment in enumerate(experiments, 1):
            if experiment.skip_reason:
                yield Row(experiment, Outcome.SKIPPED, (experiment.skip_reason,))
                continue
            row = None
            if not failure:
                self._progress(f"{number} of {len(experiments)}: {experiment}")
                try:
                    row = self._try(experiment, earlier)
                    if self._may_reset and _deserves_second_try(row) and experiment.label not in confirmed:
                        row = self._with_second_try(row)
                        if row.outcome is Outcome.DOWN:
                            confirmed.add(experiment.label)
                    earlier.append(row)
                    self._ended_at[experiment] = time.time()
                except _LabDoesNotWork as error:
                    failure = f"the lab did not work before {experiment}: {error}"
            while self._tries:
                self._tries.pop().is_in_a_row = True
            yield row or Row(experiment, Outcome.NOT_JUDGED, (failure,))

    def finish(self) -> str:
        """End a sweep: reset the lab if allowed, so that no failover stays behind, and check that it works.

        Returns a description of the problem, or an empty string. The check is skipped if no fault has been
        injected since the lab was last checked.
        """
        self._progress("checking that the lab still works")
        return self._prepare("after the last round", 0.0)

    def _with_second_try(self, first: Row) -> Row:
        """Repeat a fault that caused an outage, after a longer warm-up, and combine both results.

        In the first try, a replica may not have joined yet, even though all requests succeeded.
        """
        self._progress(f"confirming the outage under {first.experiment}")
        head_start_s = self._timing.head_start_s
        return of_both_tries(first, self._try(first.experiment, (), head_start_s), head_start_s)

    def _try(self, experiment: Experiment, earlier: Sequence[Row], head_start_s: float = 0.0) -> Row:
        """Prepare the lab, run one fault's round, and return its row. Raises _LabDoesNotWork.

        *head_start_s* is additional warm-up time, which a second try of a fault gets.
        """
        name = f"{experiment} again" if head_start_s else str(experiment)
        quiet_s = head_start_s + (self._timing.baseline_s if experiment.has_twin else 0.0)
        problem = self._prepare(f"before {name}", quiet_s)
        awaited = round_to_wait_out(experiment, earlier, self._layout)
        if awaited and not problem and not self._may_reset:
            problem = self._await_cooldown(awaited)
        if problem:
            raise _LabDoesNotWork(problem)
        remembered = remembered_round(experiment, earlier, self._rounds.survey, self._layout)
        row = with_carryover_judged(self._round(experiment), remembered, can_reset=self._is_declared)
        if self._has_met_a_fault:
            if not self._is_first_fault:
                row = replace(row, carried_data=self._rounds.survey.carried_data)
            self._is_first_fault = False
            if row.outcome is not Outcome.UNAFFECTED:
                self._rounds.keep_logs(name, experiment.target)
        return row

    def _await_cooldown(self, earlier: Experiment) -> str:
        """Keep sending requests until `--recovery` seconds have passed since an earlier fault's round ended.

        That lets a proxy return to the server that the earlier fault hit. Returns why the lab does not work
        afterwards, or "".

        Skipping the wait and repeating the next fault after an outage would not do: by then, that fault may
        hit what has become the standby.
        """
        left_s = self._ended_at[earlier] + self._timing.recovery_s - time.time()
        if left_s <= 0:
            return ""
        self._progress(f"waiting {left_s:.0f} s (--recovery) for the lab to get over {earlier}")
        self._sender.resume()
        _hold(left_s)
        return self._await_working()

    def _prepare(self, interval: str, quiet_s: float) -> str:
        """Reset the lab if that is allowed, and wait until it works. Return why it does not, or "".

        Does nothing if no fault has been injected since the lab was last prepared.

        Args:
            interval: The name under which the report counts the requests that are sent during this wait.
            quiet_s: How long a reset lab runs before it gets requests. Otherwise a proxy may mark a server as
                failed only because it was still starting.
        """
        if not self._has_met_a_fault:
            return ""
        quiet_s = max(quiet_s, self._least_quiet_s)
        try:
            problem = self._reset(interval, quiet_s)
            # The requests may have come too early, so that a proxy marked a starting server as failed. The
            # lab gets one more reset with a longer quiet time, which all later resets keep.
            if problem and self._may_reset and quiet_s < self._timing.head_start_s:
                self._least_quiet_s = self._timing.head_start_s
                problem = self._reset(f"{interval}, after another restart", self._least_quiet_s)
        except (Interrupted, LockHeld):
            raise
        except ForgeError as error:
            self._sender.pause()
            problem = self._mask("; ".join(filter(None, (str(error), error.hint))))
        self._has_met_a_fault = bool(problem)
        return problem

    def _reset(self, interval: str, quiet_s: float) -> str:
        if self._may_reset:
            self._rounds.reset()
            unfinished = self._rounds.await_jobs(self._timing.recovery_s + self._timing.head_start_s)
            if unfinished:
                return f"the job {min(unfinished)} has not completed again; raise --recovery"
            _hold(quiet_s)
        self._begin_period(interval)
        return self._await_working()

    def _begin_period(self, name: str) -> Period:
        self._periods.append(Period(name, self._sender.resume()))
        return self._periods[-1]

    def _round(self, experiment: Experiment) -> Row:
        """Inject one fault, hold it, restore it, wait for the lab to recover, and return the judged row."""
        period = self._begin_period(f"in the unfinished round of {experiment}")
        self._rounds.name_next_fault(str(experiment))
        settings = {"pod": experiment.pod} if experiment.pod else {}
        if experiment.peer:
            settings["peers"] = experiment.peer
        try:
            injection = self._lab.fault.inject(experiment.fault, experiment.target, duration=None, **settings)
        except (UsageError, ToolMissing) as refusal:
            self._sender.pause()
            return self._refused(experiment, refusal)
        self._has_met_a_fault = True
        lapse = ""
        damage = ""
        try:
            with injection:
                _hold(self._timing.hold_s)
        # The fault has dropped no packet. `judge` sees that in the recording too, and reports it in the row.
        except NothingDropped:
            pass
        except AssertionError as error:
            lapse = str(error)
        except (Unhealthy, OperationFailed) as error:
            damage = self._mask(str(error))
        if not damage:
            has_restarted = KINDS[FaultMode(experiment.fault)].ends_processes
            damage = self._await_working(self._min_uptime_s if has_restarted else 0.0)
        self._sender.pause()
        recording = recording_since(self._traffic, period.began)
        self._tries.append(period)
        row = judge(experiment, recording, self._timing.hold_s, damage, self._mask)
        if row.outcome is Outcome.BROKEN:
            row = row.with_notes(*self._rounds.last_errors(period.began))
        # In an attachment, the damage after a lapse may be the work of `docker compose down`.
        if lapse and (not damage or not self._is_declared):
            notes = (lapse, damage) if damage else (lapse,)
            return replace(row, outcome=Outcome.NOT_JUDGED, notes=notes, recovered_after_s=None)
        remarks = [one.text for one in recording.events if one.lane == NOTE and one.at >= period.began]
        return row.with_notes(*dict.fromkeys(text.removesuffix(" without a fault") for text in remarks))

    def _refused(self, experiment: Experiment, refusal: ForgeError) -> Row:
        """Return the row of a fault that could not be injected."""
        has_completed = experiment.target.removeprefix("service/") in self._rounds.services_in(
            Phase.COMPLETED
        )
        outcome = Outcome.SKIPPED if has_completed or refusal.code == _DOES_NOT_APPLY else Outcome.NOT_JUDGED
        return Row(experiment, outcome, (self._mask(refusal.why or refusal.what),))

    def _await_working(self, min_uptime_s: float = 0.0) -> str:
        """Wait until the lab is healthy and its last requests have succeeded, and pause the traffic.

        Args:
            min_uptime_s: How long a program that has just started must first stay up, as for `up`.

        Returns:
            The problem that remains when the recovery time has run out, or "".
        """
        timing = self._timing
        began = time.time()
        deadline = began + timing.recovery_s
        needed = max(_MIN_SUCCESSES, math.ceil(timing.rest_s * timing.rate))
        # The status takes a while, so the first one shares the second half of the rest.
        _hold(max(timing.rest_s / 2, min_uptime_s))
        health: Future[str] | None = in_background(self._unhealthy)
        _hold(began + timing.rest_s + _LAST_REQUEST_S - time.time())
        while True:
            latest = self._sender.requests_since(began)[-needed:]
            if len(latest) == needed and not _failures(latest):
                unhealthy = health.result() if health else self._unhealthy()
                if not unhealthy or time.time() > deadline:
                    self._sender.pause()
                    latest = self._sender.requests_since(began)[-needed:]
                    if not _failures(latest):
                        return unhealthy
                    self._sender.resume()
            failed = _failures(latest)
            if failed and failed[-1].at > deadline:
                self._sender.pause()
                count = f"{len(failed)} of the last {len(latest)} requests"
                return f"{count} fail after {timing.recovery_s:g} s: {verdicts.cause(failed[-1], self._mask)}"
            if failed or len(latest) == needed:
                health = None  # that status is out of date by the next poll
            time.sleep(_POLL_S)

    def _unhealthy(self) -> str:
        """Describe the first resource that is down, unhealthy or just restarted, or return an empty string.

        Requests may succeed without that resource, but the next fault would then be blamed for an outage.
        """
        asked_at = time.time()
        for row in self._lab.status().rows:
            is_silent = row.health_detail.startswith(DOES_NOT_LISTEN)
            # A service may publish a port on which it never listens, such as a worker's port for a debugger.
            # If that was so before any fault, it is no damage from a fault.
            if is_silent and not self._has_met_a_fault:
                self._with_unused_ports.add(row.key)
            is_as_before = is_silent and row.key in self._with_unused_ports
            if row.health is Health.UNHEALTHY and not is_as_before:
                return self._mask(f"{row.key} is unhealthy: {row.health_detail}")
            if row.key.kind != "service" or row.live is None or row.key.name in self._rounds.facts.exited:
                continue
            if ServiceRun(row.live).is_dead:
                may_be_a_job = row.live.exit_code == 0 and not (
                    self._has_met_a_fault or not self._is_declared
                )
                advice = f": it exited with 0; {IF_A_JOB}" if may_be_a_job else ""
                return f"{row.key} is not running{advice}"
            if row.live.restarts:
                program = readiness.Program([readiness.service_state(row.live)])
                verdict = readiness.judge(program, asked_at, self._min_uptime_s)
                if verdict.cause is readiness.Cause.TOO_NEW:
                    return f"{row.key}: {verdict.reason}"
        return ""


def require_an_answer(rounds: Rounds, probe: Probe, timeout_s: float) -> None:
    """Check that the sweep's request reaches the lab, before any service is restarted.

    The check passes on two successes in a row, or on any 5xx status, which shows that the URL is right.
    Raises Unhealthy FG0940 if the request keeps failing in another way for *timeout_s*.
    """
    deadline = time.monotonic() + timeout_s
    while True:
        try:
            probe()
            probe()  # two answers show whether it always ends at one page
        except (RequestFailed, httpx.HTTPError, ForgeError) as error:
            # A 5xx status shows that the URL is right, and the restart that follows may fix the server.
            if str(error).startswith("status 5"):
                return
            if time.monotonic() > deadline:
                raise _no_baseline(rounds.lab.masker()(f"{type(error).__name__}: {error}"), rounds) from None
            time.sleep(_POLL_S)
        else:
            return


def _no_baseline(problem: str, rounds: Rounds) -> Unhealthy:
    hint = "try the request by hand; a slow lab needs a longer --recovery or --request-timeout"
    ended = rounds.facts.exited or rounds.services_in(Phase.COMPLETED)
    if "CERTIFICATE_VERIFY_FAILED" in problem:
        hint = "to accept a certificate that this machine does not trust, pass -k"
    elif ended and rounds.system.traits.is_declared:
        hint += f". If it needs what has exited, run {command_to_run(ended)}"
    what = "the lab does not work without faults, so the sweep did not begin"
    return Unhealthy("FG0940", what, why=problem, hint=hint)


def _failures(requests: Sequence[Request]) -> list[Request]:
    return [request for request in requests if not request.ok]


def _deserves_second_try(row: Row) -> bool:
    """Whether a row is a surprising outage, which the sweep confirms with another round.

    An outage is a surprise if another pod or service could have taken over, and `--expect` does not list the
    fault.
    """
    return row.outcome is Outcome.DOWN and row.experiment.has_twin and not row.experiment.is_outage_expected


def _hold(seconds: float) -> None:
    """Sleep for some seconds, in short steps so that Ctrl-C is noticed.

    A signal that another thread receives does not interrupt a sleep in this one.
    """
    end = time.monotonic() + seconds
    while (left := end - time.monotonic()) > 0:
        time.sleep(min(left, _POLL_S))
