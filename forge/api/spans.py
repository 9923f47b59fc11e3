"""Work out when each fault was in effect, whoever injected or ended it. No I/O."""

import math
from collections.abc import Iterable, Sequence
from dataclasses import replace

from forge.api.observations import FAULT, RESTORE, FaultSpan, TimelineEvent
from forge.render.faults import fault_label
from forge.state.activity import INJECTED, Activity


def spans_from_log(log: Iterable[Activity]) -> list[FaultSpan]:
    """Return the start and end times of each fault in a lab's activity log, oldest first.

    A fault's `ending_at` is the start of the Forge command that restores it. A command that is still running
    may be restoring any fault, so its start counts as `ending_at` for every active one.
    """
    ended: list[FaultSpan] = []
    active: dict[str, FaultSpan] = {}
    run_began = math.inf
    for entry in log:
        if entry.type == "begin":
            run_began = entry.at
        elif entry.type == "end":
            run_began = math.inf
        elif entry.type == INJECTED and entry.subject in active:
            span = active[entry.subject]
            active[entry.subject] = replace(span, in_effect_at=min(span.in_effect_at, entry.at))
        elif entry.type in ("fault", "restore") and entry.subject in active:
            span = active.pop(entry.subject)
            ending_at = run_began if span.at <= run_began <= entry.at else entry.at
            ended.append(replace(span, ending_at=ending_at, ended_at=entry.at))
        if entry.type == "fault":
            run_began = math.inf  # a run that was killed has no end, and no longer holds the lock
            active[entry.subject] = FaultSpan(entry.subject, fault_label(entry.text), entry.at)
    unfinished = [replace(span, ending_at=run_began) for span in active.values()]
    return sorted([*ended, *unfinished], key=lambda span: span.at)


def spans_from_events(events: Sequence[TimelineEvent]) -> list[FaultSpan]:
    """Return a `FaultSpan` for each `fault` event of a timeline, lasting until the next `restore` event.

    This serves a program that records its own events, and has no activity log of a lab.
    """
    restores = sorted((event for event in events if event.lane == RESTORE), key=lambda event: event.at)
    spans = []
    for event in events:
        if event.lane != FAULT:
            continue
        span = FaultSpan(event.text, event.text, event.at, event.at + event.took_s)
        restore = next((later for later in restores if later.at > event.at), None)
        if restore is not None:
            span = replace(span, ending_at=restore.at, ended_at=restore.at + restore.took_s)
        spans.append(span)
    return spans
