"""Format a run's progress events and its summary, with timings and the critical path."""

from collections.abc import Mapping
from itertools import groupby
from typing import Any, Final

from forge.errors import ForgeError
from forge.plan.reports.run import ActionEvent, ActionEventType, RunOutcome, critical_path
from forge.plan.resources import ForwardResource, ServiceResource
from forge.plan.values import Key, Plan, Verb
from forge.render.style import Style, seconds

_IN_PROGRESS: Final = {
    Verb.CREATE: "creating",
    Verb.START: "starting",
    Verb.UPDATE: "updating",
    Verb.REPLACE: "replacing",
    Verb.REMOVE: "removing",
    Verb.WAIT: "waiting",
    Verb.KEEP: "keeping",
}
_COMPLETED: Final = {
    Verb.CREATE: "created",
    Verb.START: "started",
    Verb.UPDATE: "updated",
    Verb.REPLACE: "replaced",
    Verb.REMOVE: "removed",
    Verb.WAIT: "ready",
    Verb.KEEP: "kept",
}


def describe_event(event: ActionEvent) -> str:
    """Describe an event, such as `creating` or `waiting: connection refused`."""
    doing, completed = _IN_PROGRESS[event.verb], _COMPLETED[event.verb]
    # A plan never injects a fault. Its only action on a fault is to end it.
    if event.key.kind == "fault":
        doing, completed = "restoring", "restored"
    match event.type:
        case ActionEventType.STARTED:
            return doing
        case ActionEventType.PROGRESS:
            return event.text if event.text.startswith("waiting") else f"{doing}: {event.text}"
        case ActionEventType.ACTED:
            done = "" if event.verb is Verb.WAIT else f"{event.text or completed}, "
            return f"{done}waiting until it is ready"
        case ActionEventType.GATE:
            return f"waiting: {event.text}"
        case ActionEventType.DONE:
            return event.text or completed
        case ActionEventType.FAILED:
            return f"failed: {event.text}"
        case ActionEventType.SKIPPED:
            return f"skipped: {event.text}"
        case ActionEventType.STOPPED:
            return "stopped"


def event_line(event: ActionEvent, clock: str, style: Style) -> str:
    """Format an event for logs and CI. *clock* is the time of day."""
    text = describe_event(event)
    match event.type:
        case ActionEventType.DONE:
            text = style.paint(text, "green")
        case ActionEventType.FAILED | ActionEventType.SKIPPED | ActionEventType.STOPPED:
            text = style.paint(text, "red")
        case _:
            text = style.paint(text, "dim")
    return f"{style.paint(clock, 'dim')} {event.key} {text}"


def summary_lines(
    verb: str, outcome: RunOutcome, took: float, style: Style, *, verbose: bool = False
) -> tuple[str, ...]:
    """Format the summary of a run.

    *verbose* adds the timings and the critical path. The skipped actions are listed with *verbose*, or if the
    run was cut short without a failure.
    """
    lines = [*_timing_lines(outcome, style)] if verbose and len(outcome.timings) > 1 else []
    if outcome.is_complete:
        lines.append(
            style.paint(f"{verb} done in {seconds(took)}", "yellow" if outcome.not_ready else "green")
        )
        return tuple(lines)
    counts = f"{len(outcome.done)} done, {len(outcome.failed)} failed, {len(outcome.skipped)} skipped"
    word = "stopped" if outcome.cancelled else "failed"
    lines.append(style.paint(f"{verb} {word} after {seconds(took)}: {counts}", "red"))
    if verbose or not outcome.failed:
        lines += [f"  {key}: {why}" for key, why in outcome.skipped.items()]
    return tuple(lines)


def address_lines(plan: Plan, outcome: RunOutcome) -> list[str]:
    """Return a line such as `web  127.0.0.1:8080 -> 80` for each port of a started service or forward."""
    rows = []
    for desired in plan.desired.values():
        resource = desired.resource
        if isinstance(resource, ForwardResource):
            rows.append((resource.name, f"{resource.endpoint} -> {resource.target}"))
        elif desired.start and isinstance(resource, ServiceResource):
            ports = outcome.ports.get(desired.key, resource.ports)
            rows += [(resource.name, f"{port.endpoint} -> {port.target}") for port in ports]
    width = max((len(name) for name, _ in rows), default=0)
    return [f"  {name:<{width}}  {address}" for name, address in rows]


def not_ready_line(outcome: RunOutcome, style: Style) -> str:
    listed = "; ".join(f"{name} ({why})" for name, why in outcome.not_ready.items())
    return style.paint(f"not ready: {listed}", "yellow")


def _timing_lines(outcome: RunOutcome, style: Style) -> tuple[str, ...]:
    path = critical_path(outcome.timings)
    width = max(len(str(key)) for key in outcome.timings)
    rows = sorted(outcome.timings.items(), key=lambda item: -item[1].took)[:20]
    lines = [
        f"  {key!s:<{width}}  {seconds(t.took):>9}"
        + (
            style.paint(f"  ({seconds(t.ended - t.acted)} waiting for readiness)", "dim")
            if t.ended - t.acted > 0.05
            else ""
        )
        for key, t in rows
    ]
    if len(outcome.timings) > len(rows):
        lines.append(style.paint(f"  ... and {len(outcome.timings) - len(rows)} faster steps", "dim"))
    if len(path) > 1:
        lines.append(f"  critical path: {' -> '.join(name for name, _ in groupby(path, _stage))}")
    return tuple(lines)


def _stage(key: Key) -> str:
    """Return a resource's name for the `critical path` line of a run's timings.

    A step is shown as its stack, which keeps a long path readable.
    """
    return f"stack/{key.name.rpartition('/')[0]}" if key.kind == "step" else str(key)


def outcome_json(outcome: RunOutcome, took: float) -> dict[str, Any]:
    return {
        "complete": outcome.is_complete,
        "cancelled": outcome.cancelled,
        "seconds": round(took, 3),
        "done": [str(key) for key in outcome.done],
        "failed": {str(key): error_json(error) for key, error in outcome.failed.items()},
        "skipped": {str(key): why for key, why in outcome.skipped.items()},
        "notReady": dict(outcome.not_ready),
        "timings": {str(k): _timing_json(outcome, k) for k in outcome.timings},
        "criticalPath": [str(key) for key in critical_path(outcome.timings)],
    }


def _timing_json(outcome: RunOutcome, key: Key) -> Mapping[str, float]:
    timing = outcome.timings[key]
    return {
        "started": round(timing.started, 3),
        "acted": round(timing.acted, 3),
        "ended": round(timing.ended, 3),
    }


def error_json(error: ForgeError) -> dict[str, Any]:
    return {
        "code": error.code,
        "what": error.what,
        "why": error.why,
        "hint": error.hint,
        "changed": error.changed,
        "place": str(error.place) if error.place else None,
        "detail": list(error.detail),
    }
