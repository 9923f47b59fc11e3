"""Run one round for each fault: start the lab anew, check a baseline, and inject, hold and restore."""

from __future__ import annotations

import math
import time
from collections.abc import Callable, Iterator, Sequence
from concurrent.futures import Future
from dataclasses import dataclass, replace

from forge.api import Traffic, verdicts
from forge.api.evidence import Recording
from forge.api.observations import NOTE
from forge.api.rounds import Rounds
from forge.api.traffic import paused, recording_since
from forge.errors import (
    ForgeError,
    Interrupted,
    LockHeld,
    OperationFailed,
    ToolMissing,
    Unhealthy,
    UsageError,
)
from forge.plan.crashes import ServiceRun
from forge.plan.reports.status import Health
from forge.sweep.fresh import FreshLab
from forge.sweep.outcomes import Outcome, Row, judge, of_both_tries
from forge.sweep.selection import Experiment
from forge.threads import in_background

_DOES_NOT_APPLY = "FG0783"
_MIN_SUCCESSES = 5
_BASELINE_S = 3.0
_POLL_S = 0.3
_LAST_REQUEST_S = 0.1
"""A rest is a little longer, so that it has its full number of requests at the first look."""


@dataclass(frozen=True, slots=True)
class Timing:
    """hold_s: the length of a fault. rest_s: how long all requests must succeed before and after a fault.

    recovery_s: how long the lab may take until they begin to.
    """

    hold_s: float
    rest_s: float
    recovery_s: float

    @property
    def baseline_s(self) -> float:
        """How much longer a lab runs before the first fault, and before one that allows a failover."""
        return min(_BASELINE_S, self.hold_s)

    @property
    def head_start_s(self) -> float:
        """How much longer still it runs when a second try is needed."""
        return 2 * (self.rest_s + self.baseline_s)


class _NoFreshLab(Exception):
    """The lab did not work after it was started anew."""


class Sweep:
    """The rounds of a sweep, on a lab that is up and under traffic."""

    def __init__(
        self,
        rounds: Rounds,
        fresh: FreshLab,
        traffic: Traffic,
        timing: Timing,
        progress: Callable[[str], None],
    ) -> None:
        self._lab = rounds.lab
        self._rounds = rounds
        self._fresh = fresh
        self._traffic = traffic
        self._timing = timing
        self._progress = progress
        self._mask = self._lab.masker()
        self._least_quiet_s = 0.0  # raised for good once a new lab has failed on requests that came too early

    def check_baseline(self) -> None:
        """Raises Unhealthy FG0940 unless the lab is healthy, and answers every request."""
        self._progress("checking the baseline")
        recording, problem = self._await_recovery(time.time())
        if not problem:
            time.sleep(self._timing.baseline_s)
            baseline = recording_since(self._traffic, recording.ended)
            problem = verdicts.failures(baseline, None, lambda: self._mask) if baseline.requests else ""
        if problem:
            hint = "try the request by hand; a slow lab needs a longer --recovery or --request-timeout"
            if "CERTIFICATE_VERIFY_FAILED" in problem:
                hint = "to accept a certificate that this machine does not trust, pass -k"
            what = "the lab does not work without faults, so the sweep did not begin"
            raise Unhealthy("FG0940", what, why=problem, hint=hint)
        # A service that exits because its dependency is gone is a result of that fault.
        self._lab.expect_crash(*(service.name for service in self._lab.spec().services))

    def rows(self, experiments: Sequence[Experiment]) -> Iterator[Row]:
        failure = ""
        confirmed: set[str] = set()
        for number, experiment in enumerate(experiments, 1):
            if experiment.skip_reason:
                yield Row(experiment, Outcome.SKIPPED, (experiment.skip_reason,))
                continue
            row = None
            if not failure:
                self._progress(f"{number} of {len(experiments)}: {experiment}")
                try:
                    row = self._try(experiment)
                    if _deserves_second_try(row) and experiment.label not in confirmed:
                        row = self._with_second_try(row)
                        if row.outcome is Outcome.DOWN:
                            confirmed.add(experiment.label)
                except _NoFreshLab as error:
                    failure = f"the lab did not work after a new start: {error}"
            yield row or Row(experiment, Outcome.NOT_JUDGED, (failure,))

    def _with_second_try(self, first: Row) -> Row:
        """Requests that succeed do not show that a replica has joined yet, so try an older lab too."""
        self._progress(f"confirming the outage under {first.experiment}")
        head_start_s = self._timing.head_start_s
        return of_both_tries(first, self._try(first.experiment, head_start_s), head_start_s)

    def _try(self, experiment: Experiment, head_start_s: float = 0.0) -> Row:
        """Raises _NoFreshLab. head_start_s: how much longer than usual the new lab runs first."""
        if self._fresh.is_used:
            self._start_anew(head_start_s + (self._timing.baseline_s if experiment.has_twin else 0.0))
        carried = self._fresh.carried_data()
        row = self._round(experiment)
        if row.requests:
            row = replace(row, carried_data=carried)
        if row.requests and row.outcome is not Outcome.UNAFFECTED:
            self._rounds.keep_logs(f"{experiment}{' again' if head_start_s else ''}", experiment.target)
        return row

    def _start_anew(self, quiet_s: float) -> None:
        """quiet_s: how long the new lab runs without requests. A proxy may remember a late server."""
        try:
            problem = self._renew(max(quiet_s, self._least_quiet_s))
            if problem and self._fresh.try_commands():
                problem = self._await_recovery(time.time())[1]
            if problem and max(quiet_s, self._least_quiet_s) < self._timing.head_start_s:
                self._least_quiet_s = self._timing.head_start_s
                self._fresh.is_used = True
                problem = self._renew(self._least_quiet_s)
        except (Interrupted, LockHeld):
            raise
        except ForgeError as error:
            problem = self._mask(str(error))
        if problem:
            raise _NoFreshLab(problem)

    def _renew(self, quiet_s: float) -> str:
        """Return what is wrong with the new lab."""
        with paused(self._traffic):
            self._fresh.renew()
            time.sleep(quiet_s)
        return self._await_recovery(time.time())[1]

    def _round(self, experiment: Experiment) -> Row:
        began = time.time()
        self._rounds.name_next_fault(str(experiment))
        settings = {"pod": experiment.pod} if experiment.pod else {}
        try:
            injection = self._lab.fault.inject(experiment.fault, experiment.target, duration=None, **settings)
        except (UsageError, ToolMissing) as refusal:
            outcome = Outcome.SKIPPED if refusal.code == _DOES_NOT_APPLY else Outcome.NOT_JUDGED
            return Row(experiment, outcome, (self._mask(refusal.why or refusal.what),))
        self._fresh.note_fault(began)
        lapse = ""
        failed_restore = ""
        try:
            with injection:
                _hold(self._timing.hold_s)
        except AssertionError as error:
            lapse = str(error)
        except (Unhealthy, OperationFailed) as error:
            failed_restore = self._mask(str(error))
        if failed_restore:
            recording = recording_since(self._traffic, began)
            damage = failed_restore
        else:
            recording, damage = self._await_recovery(began)
        if lapse and not damage:
            return Row(experiment, Outcome.NOT_JUDGED, (lapse,))
        remarks = [event.text for event in recording.events if event.lane == NOTE and event.at >= began]
        row = judge(experiment, recording, self._timing.hold_s, damage, self._mask)
        return row.with_notes(*dict.fromkeys(text.removesuffix(" without a fault") for text in remarks))

    def _await_recovery(self, began: float) -> tuple[Recording, str]:
        """Wait for a healthy lab. Return the requests since *began*, and what is still wrong."""
        restored_at = time.time()
        deadline = restored_at + self._timing.recovery_s
        time.sleep(self._timing.rest_s / 2)
        # A look at the lab takes a while, so the first one shares the second half of the rest.
        health: Future[str] | None = in_background(self._unhealthy)
        time.sleep(self._timing.rest_s / 2 + _LAST_REQUEST_S)
        while True:
            recording = recording_since(self._traffic, began)
            needed = max(_MIN_SUCCESSES, math.ceil(self._timing.rest_s * recording.rate))
            latest = [request for request in recording.requests if request.at >= restored_at][-needed:]
            failed = [request for request in latest if not request.ok]
            if failed and failed[-1].at > deadline:
                cause = verdicts.cause(failed[-1], self._mask)
                waited = f"after {self._timing.recovery_s:g} s"
                return recording, f"{len(failed)} of the last {len(latest)} requests fail {waited}: {cause}"
            if not failed and len(latest) == needed:
                unhealthy = health.result() if health else self._unhealthy()
                if not unhealthy or time.time() > deadline:
                    return recording, unhealthy
            if failed or len(latest) == needed:
                health = None  # that look is out of date by the next one
            time.sleep(_POLL_S)

    def _unhealthy(self) -> str:
        """Name a part that is down although requests succeed. The next fault would be blamed for it."""
        for row in self._lab.status().rows:
            if row.health is Health.UNHEALTHY:
                return self._mask(f"{row.key} is unhealthy: {row.health_detail}")
            if row.key.kind != "service" or row.live is None:
                continue
            if ServiceRun(row.live).is_dead:
                return f"{row.key} is not running"
        return ""


def _deserves_second_try(row: Row) -> bool:
    """An outage is a surprise if something could have taken over, and `--expect` does not name it."""
    return row.outcome is Outcome.DOWN and row.experiment.has_twin and not row.experiment.is_outage_expected


def _hold(seconds: float) -> None:
    """Sleep in short turns, because a signal that another thread receives does not end a sleep."""
    end = time.monotonic() + seconds
    while (left := end - time.monotonic()) > 0:
        time.sleep(min(left, _POLL_S))
