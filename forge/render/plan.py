"""Format a plan as text and JSON."""

from __future__ import annotations

from typing import Any, Final

from forge.plan.lifetimes import EXITED
from forge.plan.reports.text import need_text
from forge.plan.values import Change, Plan, Verb
from forge.render.style import Style

MARKS: Final = {
    Verb.CREATE: "+",
    Verb.START: "~",
    Verb.WAIT: "~",
    Verb.UPDATE: "~",
    Verb.REPLACE: "-/+",
    Verb.REMOVE: "-",
    Verb.KEEP: "=",
}
_MAX_KEPT: Final = 20
_COLOURS: Final = {
    Verb.CREATE: "green",
    Verb.START: "yellow",
    Verb.WAIT: "yellow",
    Verb.UPDATE: "yellow",
    Verb.REPLACE: "red",
    Verb.REMOVE: "red",
    Verb.KEEP: "dim",
}


def plan_lines(plan: Plan, style: Style, *, with_kept: bool = True) -> tuple[str, ...]:
    """Format one line per change, followed by the totals. Many unchanged resources would bury a change."""
    changes = [action.change for action in plan.actions]
    if with_kept and (not changes or len(plan.kept) <= _MAX_KEPT):
        changes += plan.kept
    width = max((len(str(c.key)) for c in changes), default=0)
    lines = [_line(change, width, style) for change in changes]
    return (*lines, counts(plan))


def loss_lines(plan: Plan, style: Style) -> tuple[str, ...]:
    """Format only the changes that delete data."""
    changes = [action.change for action in plan.actions if action.change.data_loss]
    width = max((len(str(change.key)) for change in changes), default=0)
    return tuple(_line(change, width, style) for change in changes)


def counts(plan: Plan) -> str:
    """Format the totals line of a plan."""
    verbs = [action.change.verb for action in plan.actions]
    if not verbs and not plan.kept:
        return "Nothing to do."
    exited = [str(change.key) for change in plan.kept if change.cause == EXITED]
    if not verbs and exited:
        return f"Nothing to apply. No longer running: {', '.join(exited)}."
    if not verbs:
        return f"No changes: {_plural(len(plan.kept), 'resource')} up to date."
    number = {verb: verbs.count(verb) for verb in Verb}
    updates = f"{number[Verb.UPDATE]} to update, " if number[Verb.UPDATE] else ""
    waits = f", {number[Verb.WAIT]} to wait for" if number[Verb.WAIT] else ""
    return (
        f"Plan: {number[Verb.CREATE]} to create, {number[Verb.START]} to start, "
        f"{updates}{number[Verb.REPLACE]} to replace, {number[Verb.REMOVE]} to remove{waits}, "
        f"{len(plan.kept)} unchanged."
    )


def plan_json(plan: Plan) -> dict[str, Any]:
    return {
        "environment": plan.environment,
        "runtime": plan.runtime,
        "changes": [
            {
                "verb": action.change.verb.value,
                "kind": action.change.key.kind,
                "name": action.change.key.name,
                "cause": action.change.cause,
                "dataLoss": action.change.data_loss or None,
                "after": [need_text(need) for need in action.after],
            }
            for action in plan.actions
        ],
        "schedule": [
            {"action": str(action.change.key), "after": [need_text(need) for need in action.after]}
            for action in plan.schedule
        ],
        "unchanged": [{"kind": c.key.kind, "name": c.key.name, "cause": c.cause} for c in plan.kept],
        "counts": {
            verb.value: sum(action.change.verb is verb for action in plan.actions)
            for verb in Verb
            if verb is not Verb.KEEP
        }
        | {"unchanged": len(plan.kept)},
    }


def _line(change: Change, width: int, style: Style) -> str:
    colour = _COLOURS[change.verb]
    mark = style.paint(f"{MARKS[change.verb]:>3}", colour)
    line = f"{mark} {change.key!s:<{width}}  {style.paint(f'{change.verb:<8}', colour)} {change.cause}"
    return f"{line}; {style.paint(change.data_loss, 'red')}" if change.data_loss else line


def _plural(count: int, noun: str) -> str:
    return f"{count} {noun} is" if count == 1 else f"{count} {noun}s are"
