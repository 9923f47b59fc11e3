"""Format a plan as text and JSON."""

import json
from collections.abc import Iterator, Sequence
from typing import Any, Final

from forge.plan.causes import Reason
from forge.plan.reports.text import need_text
from forge.plan.values import Change, Desired, Plan, Verb
from forge.render.causes import cause_text
from forge.render.style import Style
from forge.spec.redaction.values import MASK

MARKS: Final = {
    Verb.CREATE: "+",
    Verb.START: "~",
    Verb.WAIT: "~",
    Verb.UPDATE: "~",
    Verb.REPLACE: "-/+",
    Verb.REMOVE: "-",
    Verb.KEEP: "=",
}
_OBVIOUS: Final = (Reason.NOT_FOUND, Reason.PRESENT, Reason.RUNNING, Reason.DOWN)
"""The reasons that are not printed if they stand alone, because the verb already implies them."""
_TOTALS: Final = {
    Verb.CREATE: "create",
    Verb.START: "start",
    Verb.UPDATE: "update",
    Verb.REPLACE: "replace",
    Verb.REMOVE: "remove",
    Verb.WAIT: "wait for",
}
_COLOURS: Final = {
    Verb.CREATE: "green",
    Verb.START: "yellow",
    Verb.WAIT: "yellow",
    Verb.UPDATE: "yellow",
    Verb.REPLACE: "red",
    Verb.REMOVE: "red",
    Verb.KEEP: "dim",
}


def plan_lines(plan: Plan, style: Style, *, with_kept: bool = False) -> tuple[str, ...]:
    """Format each change with its edited fields, and then the totals. *with_kept* lists the unchanged too."""
    changes = [action.change for action in plan.actions]
    if with_kept:
        changes += plan.kept
    return (*_lines(changes, plan, style), counts(plan))


def changed_lines(plan: Plan, style: Style) -> tuple[str, ...]:
    """Format the changes that lose data or whose cause is not obvious, and then the totals.

    Other changes, such as the creation of a missing resource, are left out, because a run's progress lists
    them.
    """
    changes = [action.change for action in plan.actions]
    explained = [change for change in changes if change.data_loss or not _is_obvious(change)]
    return (*_lines(explained, plan, style), counts(plan))


def loss_lines(plan: Plan, style: Style) -> tuple[str, ...]:
    """Format only the changes that delete data."""
    changes = [action.change for action in plan.actions if action.change.data_loss]
    return tuple(_lines(changes, plan, style))


def counts(plan: Plan) -> str:
    """Format the totals line of a plan."""
    verbs = [action.change.verb for action in plan.actions]
    if not verbs and not plan.kept:
        return "Nothing to do."
    exited = [str(change.key) for change in plan.kept if change.has(Reason.EXITED)]
    if not verbs and exited:
        return f"Nothing to apply. No longer running: {', '.join(exited)}."
    if not verbs:
        return f"No changes: {_plural(len(plan.kept), 'resource')} up to date."
    totals = [f"{verbs.count(verb)} to {words}" for verb, words in _TOTALS.items() if verb in verbs]
    return f"Plan: {', '.join(totals)}, {len(plan.kept)} unchanged."


def plan_json(plan: Plan) -> dict[str, Any]:
    return {
        "environment": plan.environment,
        "runtime": plan.runtime,
        "changes": [
            {
                "verb": action.change.verb.value,
                "kind": action.change.key.kind,
                "name": action.change.key.name,
                "cause": cause_text(action.change),
                "dataLoss": action.change.data_loss or None,
                "after": [need_text(need) for need in action.after],
                "fields": _edits_json(action.change),
            }
            for action in plan.actions
        ],
        "schedule": [
            {"action": str(action.change.key), "after": [need_text(need) for need in action.after]}
            for action in plan.schedule
        ],
        "unchanged": [{"kind": c.key.kind, "name": c.key.name, "cause": cause_text(c)} for c in plan.kept],
        "counts": {
            verb.value: sum(action.change.verb is verb for action in plan.actions)
            for verb in Verb
            if verb is not Verb.KEEP
        }
        | {"unchanged": len(plan.kept)},
    }


def _lines(changes: Sequence[Change], plan: Plan, style: Style) -> Iterator[str]:
    width = max((len(str(change.key)) for change in changes), default=0)
    for change in changes:
        colour = _COLOURS[change.verb]
        mark = style.paint(f"{MARKS[change.verb]:>3}", colour)
        said_below = [Reason.EDITED] if change.edits else []
        cause = "" if _is_obvious(change) else cause_text(change, without=said_below)
        text = "; ".join(filter(None, (cause, style.paint(change.data_loss, "red"))))
        if subject := _subject(plan.desired.get(change.key)):
            text = f"{text} ({subject})" if text else subject
        verb = f"{change.verb:<8}" if text else str(change.verb)
        yield f"{mark} {change.key!s:<{width}}  {style.paint(verb, colour)} {text}".rstrip()
        yield from (f"      {line}" for line in _edit_lines(change))


def _is_obvious(change: Change) -> bool:
    return len(change.causes) == 1 and change.causes[0].reason in _OBVIOUS


def _edit_lines(change: Change) -> Iterator[str]:
    if change.are_edits_unknown:
        yield "? the changed field is unknown, because the state has no record of the earlier settings"
    # Any edit replaces a service, so a mark there would say nothing.
    mark = "   (forces replacement)" if _is_forced(change) and change.key.kind != "service" else ""
    for edit in change.edits:
        before, after = (json.dumps(value, ensure_ascii=False) for value in (edit.before, edit.after))
        path = edit.path if edit.path.isprintable() else json.dumps(edit.path)
        if edit.before is None:
            yield f"+ {path}: {'(hidden)' if edit.is_hidden else after}{mark}"
        elif edit.after is None:
            yield f"- {path}: {'(hidden)' if edit.is_hidden else before}{mark}"
        else:
            yield f"~ {path}: {'(changed)' if edit.is_hidden else f'{before} -> {after}'}{mark}"


def _is_forced(change: Change) -> bool:
    return change.verb is Verb.REPLACE and change.has(Reason.EDITED)


def _edits_json(change: Change) -> list[dict[str, Any]] | None:
    """Return the changed fields, or None if they are unknown. A value that may be secret is `***`."""
    if change.are_edits_unknown:
        return None
    found = []
    for edit in change.edits:
        before, after = (
            MASK if edit.is_hidden and one is not None else one for one in (edit.before, edit.after)
        )
        found.append(
            {"path": edit.path, "before": before, "after": after, "forcesReplacement": _is_forced(change)}
        )
    return found


def _subject(desired: Desired | None) -> str:
    """Return the summary of what a resource applies, to print beside its name in a plan, or "" if none."""
    return "" if desired is None else desired.summary


def _plural(count: int, noun: str) -> str:
    return f"{count} {noun} is" if count == 1 else f"{count} {noun}s are"
