"""Name what one fault did to the requests. Each outcome is an assertion of forge.api that holds. No I/O."""

from __future__ import annotations

import math
import statistics
from collections.abc import Sequence
from dataclasses import dataclass, replace
from enum import StrEnum

from forge.api import verdicts
from forge.api.evidence import Recording, missed_rate, missing_evidence
from forge.api.observations import FaultSpan, Request
from forge.sweep.selection import Experiment


class Outcome(StrEnum):
    UNAFFECTED = "unaffected"
    RECOVERED = "recovered"
    DOWN = "down"
    BROKEN = "broken"
    SKIPPED = "skipped"
    NOT_JUDGED = "not-judged"


@dataclass(frozen=True, slots=True)
class Row:
    """The result of one experiment. Its texts are masked.

    errors: the failures, counted by cause. The latencies are those of the requests that succeeded.
    carried_data: what outlived the earlier rounds, and may have carried a failover into this one.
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
    def passes(self) -> bool:
        if self.outcome is Outcome.DOWN:
            return self.experiment.is_outage_expected
        return self.has_survived or self.outcome is Outcome.SKIPPED

    def with_notes(self, *notes: str) -> Row:
        return replace(self, notes=(*self.notes, *notes))


def sweep_passes(rows: Sequence[Row]) -> bool:
    """A sweep that skipped every fault proves nothing."""
    return all(row.passes for row in rows) and any(row.outcome is not Outcome.SKIPPED for row in rows)


def judge(
    experiment: Experiment, recording: Recording, hold_s: float, damage: str, mask: verdicts.Mask
) -> Row:
    """Return a round's row. damage: what was still wrong when the time for the recovery ran out."""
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
    if damage:
        return replace(row, outcome=Outcome.BROKEN).with_notes(damage)
    if span.idle and not failed:
        return Row(experiment, Outcome.SKIPPED, (f"it had nothing to act on: {span.idle}",))
    missing = missing_evidence(recording) or missed_rate(recording)
    if missing:
        return row.with_notes(missing)
    if not verdicts.failures(recording, None, lambda: mask):
        return replace(row, outcome=Outcome.UNAFFECTED)
    if not verdicts.failures(recording, math.inf, lambda: mask):
        return _recovered(row, span, requests, hold_s)
    if not failed:
        return row.with_notes("no request was answered or failed during the fault; raise --hold")
    return replace(row, outcome=Outcome.DOWN)


def of_both_tries(first: Row, second: Row, head_start_s: float) -> Row:
    """Return the row of an outage that was tried again, on a lab that had run for *head_start_s* longer."""
    counts = f"{first.failed}/{first.requests} requests failed in the first try, and "
    counts += f"{second.failed}/{second.requests} in the second"
    both = replace(
        first,
        notes=tuple(dict.fromkeys((*first.notes, *second.notes))),
        carried_data=second.carried_data or first.carried_data,
    )
    if second.outcome is first.outcome:
        return replace(both, carried_data=first.carried_data).with_notes(f"two tries agree: {counts}")
    verdicts_text = f"two tries disagree ({first.outcome}, then {second.outcome}): {counts}"
    advice = (
        f"the lab had run {head_start_s:g} s longer before the second; if replicas join late, raise --rest"
    )
    return replace(both, outcome=Outcome.NOT_JUDGED).with_notes(verdicts_text, advice)


def _recovered(row: Row, span: FaultSpan, requests: Sequence[Request], hold_s: float) -> Row:
    """Time the recovery from the fault. If only the restore failed requests, time it from the restore."""
    by_fault = []
    by_restore = []
    for request in requests:
        if not request.ok and request.ended_at < span.ending_at:
            by_fault.append(request)
        elif not request.ok:
            by_restore.append(request)
    if by_restore:
        row = row.with_notes(f"{len(by_restore)} of the failures came with the restore")
    began = min(by_fault[0].at, span.in_effect_at) if by_fault else span.ending_at
    last_failure = (by_fault or by_restore)[-1]
    back_at = min(request.ended_at for request in requests if request.ok and request.at > last_failure.at)
    # The evidence takes time to collect, more on a busy machine. That must not decide the outcome.
    if by_fault and last_failure.at > span.in_effect_at + hold_s:
        late = f"requests succeeded again after {back_at - began:.1f} s, which is longer than --hold"
        return replace(row, outcome=Outcome.DOWN).with_notes(late)
    return replace(row, outcome=Outcome.RECOVERED, recovered_after_s=max(0.0, back_at - began))
