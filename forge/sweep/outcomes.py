"""Turn the requests of one round into a row of the sweep's table. No I/O.

The outcomes use the same checks as the assertions of forge.api, so a sweep and a test always agree.
"""

import math
import statistics
from collections.abc import Mapping, Sequence
from dataclasses import dataclass, field, replace

from forge.api import verdicts
from forge.api.evidence import Recording, missed_rate, missing_evidence
from forge.api.observations import FaultSpan, Request, TimelineEvent
from forge.app.systems.base import OWN_LAB, System
from forge.fault_run.outcome import Outcome
from forge.fault_run.rejections import RateLimit, rate_limit, without_rate_limit
from forge.fault_run.reset import LabSurvey, ResetMethod
from forge.sweep.intervals import Interval
from forge.sweep.selection import Experiment
from praxis_frozen import Frozen

_WHOLE_OUTAGE = 0.8


class Row(Frozen):
    """One row of the sweep's table: the result of one experiment. Secrets in its texts are masked.

    Attributes:
        errors: A text that counts the failed requests by cause.
        median_s: The median latency of the requests that succeeded during the fault.
        carried_data: Descriptions of the lab's data that was not reset after earlier rounds, and so may still
            reflect a failover that they caused.
        failed_share: Of the requests from the fault's first failure until its restore, the share that failed.
            It is 0 if requests failed only after the restore, and None if none failed.
        exits: A phrase such as "worker exited with 1" for each service that the fault made exit.
        culprit: The running service whose restart repaired the lab after this fault.
    """

    experiment: Experiment
    outcome: Outcome
    notes: tuple[str, ...] = ()
    requests: int = 0
    failed: int = 0
    errors: str = ""
    recovered_after_s: float | None = None
    median_s: float | None = None
    slowest_s: float | None = None
    carried_data: tuple[str, ...] = ()
    failed_share: float | None = None
    exits: tuple[str, ...] = ()
    culprit: str = ""

    @property
    def all_notes(self) -> tuple[str, ...]:
        if not self.carried_data:
            return self.notes
        return (
            *self.notes,
            f"older data may carry an earlier round's failover: {'; '.join(self.carried_data)}",
        )

    @property
    def has_survived(self) -> bool:
        return self.outcome in (Outcome.UNAFFECTED, Outcome.RECOVERED)

    @property
    def is_partial(self) -> bool:
        """Whether many requests still succeeded during an outage, as with one dead replica of many."""
        return self.failed_share is not None and self.failed_share < _WHOLE_OUTAGE

    @property
    def passes(self) -> bool:
        if self.outcome is Outcome.DOWN:
            return self.experiment.is_outage_expected
        return self.has_survived or self.outcome is Outcome.SKIPPED

    def with_notes(self, *notes: str) -> Row:
        return replace(self, notes=(*self.notes, *notes))


def sweep_passes(rows: Sequence[Row]) -> bool:
    """Return True if every fault of a sweep passed or was skipped, and at least one was not skipped.

    A fault passes if the requests were unaffected or recovered, or if `--expect` accepts an outage that the
    restore ended.
    """
    return all(row.passes for row in rows) and any(row.outcome is not Outcome.SKIPPED for row in rows)


@dataclass(slots=True)
class SweepResult:
    """Everything that a sweep reports.

    It is filled in during the sweep, so an interrupt keeps the rows so far.

    Attributes:
        survey: Whether the lab was reset between rounds, and why.
        intervals: The counts of the requests that belong to no row.
        final_problem: Why the lab did not work after the last round, or an empty string.
        repair_command: The command that should fix the lab in that case.
        possible_jobs: Services without `job` that were running, with no listening port, at the baseline.
        edited_code: The changed files that did not stop the sweep, as with `--ignore-edits`, by service.
        not_started: The jobs and other exited services that the sweep did not start again.
        command_for_rest: The command that sweeps the faults which a broken lab has left untried.
        pods_left_out: The pods of operators and DaemonSets that no argument names.
        pod_arguments: The arguments that sweep those pods.
        drill_command: Set if no fault closed a connection, so that reconnection was not tested.
        command_for_more: The command that also runs the opt-in faults that this sweep left out.
        presumed_jobs: The services that were left alone only because they had exited with 0.
        system: What the sweep ran on, which words the advice.
    """

    rows: list[Row] = field(default_factory=list)
    survey: LabSurvey = field(default_factory=LabSurvey)
    intervals: Sequence[Interval] = ()
    final_problem: str = ""
    repair_command: str = ""
    possible_jobs: Sequence[str] = ()
    edited_code: Mapping[str, Sequence[str]] = field(default_factory=dict)
    not_started: Sequence[str] = ()
    command_for_more: str = ""
    command_for_rest: str = ""
    pods_left_out: Sequence[str] = ()
    pod_arguments: Sequence[str] = ()
    drill_command: str = ""
    presumed_jobs: Sequence[str] = ()
    system: System = OWN_LAB

    @property
    def late_failures(self) -> list[Interval]:
        """The periods between or after the sweep's rounds in which requests failed without an active fault.

        The list is empty if the sweep resets the lab between rounds, or has left it broken.
        """
        if self.survey.reset_method is not ResetMethod.NONE or self.final_problem:
            return []
        return [
            interval for interval in self.intervals[1:] if interval.failed and not interval.is_after_restart
        ]

    @property
    def passes(self) -> bool:
        return sweep_passes(self.rows) and not self.final_problem


def judge(
    experiment: Experiment, recording: Recording, hold_s: float, damage: str, mask: verdicts.Mask
) -> Row:
    """Decide the outcome of one round from its recorded requests, and return its row.

    Args:
        damage: The problem that remained when the recovery time ran out, or an empty string.
    """
    requests = verdicts.with_held_as_failed(recording.requests, recording.faults)
    failed = [request for request in requests if not request.ok]
    row = Row(experiment, Outcome.NOT_JUDGED, (), len(requests), len(failed), verdicts.causes(failed, mask))
    if experiment.pod:
        row = row.with_notes(f"it hit one of {experiment.pods} pods")
    if len(recording.faults) != 1:
        return row.with_notes("another command changed the lab's faults meanwhile")
    (span,) = recording.faults
    latencies = [request.took_s for request in requests if request.ok and span.contains(request)]
    if latencies:
        row = replace(row, median_s=statistics.median(latencies), slowest_s=max(latencies))
    row = replace(row, failed_share=_failed_share(requests, span))
    if isinstance(damage, RateLimit):
        return row.with_notes(damage)
    if damage:
        return replace(row, outcome=Outcome.BROKEN).with_notes(damage)
    if span.idle and not failed:
        return replace(row, outcome=Outcome.SKIPPED).with_notes(f"it had nothing to act on: {span.idle}")
    missing = missing_evidence(recording) or missed_rate(recording)
    if missing:
        return row.with_notes(missing)
    judged = _with_outcome(row, recording, hold_s, mask)
    if judged.outcome is Outcome.DOWN and not experiment.is_outage_expected:
        unlimited = replace(recording, requests=without_rate_limit(recording.requests))
        if _with_outcome(row, unlimited, hold_s, mask).outcome is not Outcome.DOWN:
            return row.with_notes(rate_limit("only requests with the status 429 show an outage"))
    return judged


def _with_outcome(row: Row, recording: Recording, hold_s: float, mask: verdicts.Mask) -> Row:
    """Return *row* with the outcome of a round that has enough evidence, and after which the lab works."""
    (span,) = recording.faults
    requests = verdicts.with_held_as_failed(recording.requests, recording.faults)
    if not verdicts.failures(recording, None, lambda: mask):
        return replace(row, outcome=Outcome.UNAFFECTED)
    if not verdicts.failures(recording, math.inf, lambda: mask):
        return _with_needed_hold(_recovered(row, span, requests, hold_s), hold_s)
    if all(request.ok for request in requests):
        return row.with_notes("no request was answered or failed during the fault; raise --hold")
    return _with_needed_hold(replace(row, outcome=Outcome.DOWN), hold_s)


def _failed_share(requests: Sequence[Request], span: FaultSpan) -> float | None:
    """Return the share of failures among the requests that met a fault, from the first failure on.

    A cache may hide the beginning of an outage. A request that succeeded after the restore is left out,
    because it may have waited for it.
    """
    met = [request for request in requests if request.at < span.ending_at]
    failed = [request for request in met if not request.ok]
    if not failed:
        return None if all(request.ok for request in requests) else 0.0
    served = [one for one in met if one.ok and one.at > failed[0].at and span.contains(one)]
    return len(failed) / (len(failed) + len(served))


def _with_needed_hold(row: Row, hold_s: float) -> Row:
    """Add a note to an outage if the fault ended before Kubernetes could have noticed it."""
    needed_s = row.experiment.probe_hold.needed_s
    if row.outcome is not Outcome.DOWN or needed_s <= hold_s:
        return row
    return row.with_notes(
        f"{row.experiment.probe_hold.too_short} within {hold_s:g} s; it needs --hold {needed_s:g}s"
    )


def with_remarks(row: Row, remarks: Sequence[TimelineEvent]) -> Row:
    """Add the notes that the timeline got during a round, such as a service's exit."""
    exits = [one.exit for one in remarks if one.exit]
    notes = [f"service {one.exit}" if one.exit else one.text for one in remarks]
    return replace(row, exits=tuple(dict.fromkeys(exits))).with_notes(*dict.fromkeys(notes))


def of_both_tries(first: Row, second: Row, head_start_s: float) -> Row:
    """Combine the rows of two tries of one fault. If their outcomes differ, the result is `not-judged`.

    A second try from which the lab never recovered is a finding of its own, and so makes the row `broken`.

    Args:
        head_start_s: How much longer the lab had run before the second try.
    """
    counts = f"{first.failed}/{first.requests} requests failed in the first try, and "
    counts += f"{second.failed}/{second.requests} in the second"
    both = replace(
        first,
        requests=first.requests + second.requests,
        failed=first.failed + second.failed,
        errors=_causes_of_both(first, second),
        notes=tuple(dict.fromkeys((*first.notes, *second.notes))),
        carried_data=second.carried_data or first.carried_data,
        exits=tuple(dict.fromkeys((*first.exits, *second.exits))),
        culprit=second.culprit,
    )
    if second.outcome is Outcome.BROKEN:
        return replace(both, outcome=Outcome.BROKEN).with_notes("it had recovered from a first try")
    if second.outcome is first.outcome:
        return replace(both, carried_data=first.carried_data).with_notes(f"two tries agree: {counts}")
    verdicts_text = f"two tries disagree ({first.outcome}, then {second.outcome}): {counts}"
    advice = "this machine may have stalled during the first; sweep this fault again"
    if head_start_s:
        advice = f"the lab had run {head_start_s:g} s longer before the second"
        advice += "; if replicas join late, raise --rest"
    return replace(both, outcome=Outcome.NOT_JUDGED).with_notes(verdicts_text, advice)


def _causes_of_both(first: Row, second: Row) -> str:
    tries = {"first try": first.errors, "second try": second.errors}
    return "; ".join(f"{name}: {causes.removesuffix('.')}" for name, causes in tries.items() if causes)


def _recovered(row: Row, span: FaultSpan, requests: Sequence[Request], hold_s: float) -> Row:
    """Return *row* as `recovered` or `down`, for a round in which requests failed and then succeeded again.

    The recovery time counts from the start of the fault, or from the restore if requests failed only then.
    The outcome is `down` if the failures after the fault, or those after the restore, went on for longer than
    *hold_s*.
    """
    by_fault = []
    by_restore = []
    for request in requests:
        if not request.ok and request.ended_at < span.ending_at:
            by_fault.append(request)
        elif not request.ok:
            by_restore.append(request)
    if by_restore:
        row = row.with_notes(f"{len(by_restore)} of the failures came with the restore")
        lasted_s = by_restore[-1].at - max(by_restore[0].at, span.ending_at)
        if lasted_s > hold_s:
            late = f"they went on for {lasted_s:.1f} s, which is longer than --hold"
            return replace(row, outcome=Outcome.DOWN).with_notes(late)
    began = min(by_fault[0].at, span.in_effect_at) if by_fault else span.ending_at
    last_failure = (by_fault or by_restore)[-1]
    back_at = min(request.ended_at for request in requests if request.ok and request.at > last_failure.at)
    # The evidence takes time to collect, more on a busy machine. That must not decide the outcome.
    if by_fault and last_failure.at > span.in_effect_at + hold_s:
        late = f"requests succeeded again after {back_at - began:.1f} s, which is longer than --hold"
        return replace(row, outcome=Outcome.DOWN).with_notes(late)
    return replace(row, outcome=Outcome.RECOVERED, recovered_after_s=max(0.0, back_at - began))
