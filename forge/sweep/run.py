"""Check a baseline, and then inject, hold and restore one fault after another."""

from __future__ import annotations

import math
import time
from collections.abc import Callable, Iterator, Sequence
from dataclasses import dataclass

from forge.api import Lab, Traffic, verdicts
from forge.api.evidence import Recording
from forge.api.observations import NOTE
from forge.api.traffic import recording_since
from forge.errors import OperationFailed, ToolMissing, Unhealthy, UsageError
from forge.plan.crashes import ServiceRun
from forge.plan.reports.status import Health
from forge.sweep.outcomes import Outcome, Row, judge
from forge.sweep.selection import Experiment

_DOES_NOT_APPLY = "FG0783"
_MIN_SUCCESSES = 5
_BASELINE_S = 3.0
_POLL_S = 0.3


@dataclass(frozen=True, slots=True)
class Timing:
    """hold_s: the length of a fault. rest_s: how long all requests must succeed before the next fault.

    recovery_s: how long the lab may take until they begin to.
    """

    hold_s: float
    rest_s: float
    recovery_s: float


class Sweep:
    """The rounds of a sweep, on a lab that is up and under traffic."""

    def __init__(self, lab: Lab, traffic: Traffic, timing: Timing, progress: Callable[[str], None]) -> None:
        self._lab = lab
        self._traffic = traffic
        self._timing = timing
        self._progress = progress
        self._mask = lab.masker()
        self._servers = {service.name for service in lab.spec().services if service.is_server}
        self._broken_by: Experiment | None = None

    def check_baseline(self) -> None:
        """Raises Unhealthy FG0940 unless the lab is healthy, and answers every request."""
        self._progress("checking the baseline")
        recording, problem = self._await_recovery(time.time())
        if not problem:
            time.sleep(min(_BASELINE_S, self._timing.hold_s))
            baseline = recording_since(self._traffic, recording.ended)
            problem = verdicts.failures(baseline, None, lambda: self._mask) if baseline.requests else ""
        if problem:
            raise Unhealthy(
                "FG0940",
                "the lab does not work without faults, so the sweep did not begin",
                why=problem,
                hint="try the request by hand; a slow lab needs a longer --recovery or --request-timeout; "
                "if an earlier sweep left the lab broken, run `praxis-forge stop` first",
            )
        # A service that exits because its dependency is gone is a result of that fault.
        self._lab.expect_crash(*(service.name for service in self._lab.spec().services))

    def rows(self, experiments: Sequence[Experiment]) -> Iterator[Row]:
        survived: Experiment | None = None  # the last fault, if it caused no outage
        known_outages: set[str] = set()
        for number, experiment in enumerate(experiments, 1):
            if experiment.skip_reason:
                yield Row(experiment, Outcome.SKIPPED, (experiment.skip_reason,))
                continue
            if self._broken_by is not None:
                yield Row(
                    experiment, Outcome.NOT_JUDGED, (f"the lab never recovered from {self._broken_by}",)
                )
                continue
            self._progress(f"{number} of {len(experiments)}: {experiment}")
            row = self._round(experiment)
            is_known = experiment.is_outage_expected or experiment.target in known_outages
            if row.outcome is Outcome.DOWN and survived is not None and not is_known:
                row = self._confirm_outage(experiment, survived)
            if row.outcome is Outcome.DOWN:
                known_outages.add(experiment.target)
            if row.requests:
                survived = experiment if row.has_survived else None
            yield row

    def _confirm_outage(self, experiment: Experiment, earlier: Experiment) -> Row:
        """Requests succeed without the earlier target, so they cannot show whether it was back in use."""
        self._progress(f"confirming the outage under {experiment}")
        row = self._round(experiment)
        if row.has_survived:
            return row.with_notes(f"it was down in a first try, just after {earlier}; raise --rest")
        return row

    def _round(self, experiment: Experiment) -> Row:
        began = time.time()
        try:
            injection = getattr(self._lab.fault, experiment.fault)(experiment.target)
        except (UsageError, ToolMissing) as refusal:
            outcome = Outcome.SKIPPED if refusal.code == _DOES_NOT_APPLY else Outcome.NOT_JUDGED
            return Row(experiment, outcome, (self._mask(refusal.why or refusal.what),))
        lapse = ""
        failed_restore = ""
        try:
            with injection:
                time.sleep(self._timing.hold_s)
        except AssertionError as error:
            lapse = str(error)
        except (Unhealthy, OperationFailed) as error:
            failed_restore = self._mask(str(error))
        if failed_restore:
            recording = recording_since(self._traffic, began)
            damage = failed_restore
        else:
            recording, damage = self._await_recovery(began)
        if damage:
            self._broken_by = experiment
        elif lapse:
            return Row(experiment, Outcome.NOT_JUDGED, (lapse,))
        remarks = [event.text for event in recording.events if event.lane == NOTE and event.at >= began]
        row = judge(experiment, recording, self._timing.hold_s, damage, self._mask)
        return row.with_notes(*dict.fromkeys(text.removesuffix(" without a fault") for text in remarks))

    def _await_recovery(self, began: float) -> tuple[Recording, str]:
        """Wait for a healthy lab. Return the requests since *began*, and what is still wrong."""
        restored_at = time.time()
        deadline = restored_at + self._timing.recovery_s
        time.sleep(self._timing.rest_s)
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
                unhealthy = self._unhealthy()
                if not unhealthy or time.time() > deadline:
                    return recording, unhealthy
            time.sleep(_POLL_S)

    def _unhealthy(self) -> str:
        """Name a part that is down although requests succeed. The next fault would be blamed for it."""
        for row in self._lab.status().rows:
            if row.health is Health.UNHEALTHY:
                return self._mask(f"{row.key} is unhealthy: {row.health_detail}")
            if row.key.kind != "service" or row.live is None:
                continue
            if ServiceRun(row.live, is_server=row.key.name in self._servers).is_dead:
                return f"{row.key} is not running"
        return ""
