"""Format `stack status` as text and JSON."""

from collections.abc import Sequence
from typing import Any, Final

from forge.render.status import table
from forge.render.style import Style
from forge.stack.readiness.objects import FINISHED_AND_DELETED, ObjectStatus, Readiness

_COLOURS: Final = {
    Readiness.READY: "green",
    Readiness.PRESENT: "dim",
    Readiness.WAITING: "yellow",
    Readiness.FAILED: "red",
    Readiness.GONE: "red",
    Readiness.FAULTED: "yellow",
}


def objects_lines(lines: Sequence[ObjectStatus], style: Style) -> tuple[str, ...]:
    """Format one row per object, then the reason for each that is not ready."""
    if not lines:
        return ("These stacks have applied no objects.",)
    rows = [(_step_name(line), _name(line), line.readiness.value) for line in lines]
    body = table([("STEP", "OBJECT", "STATE"), *rows], style)
    painted = [_colour_state(text, line, style) for text, line in zip(body[1:], lines, strict=True)]
    wrong = [line for line in lines if not line.readiness.is_ok]
    reasons = [f"! {_step_name(line)}: {_name(line)}: {line.reason}" for line in wrong]
    named = [line for line in lines if line.readiness.is_ok and line.reason not in ("", FINISHED_AND_DELETED)]
    remarks = [f"? {_step_name(line)}: {_name(line)}: {line.reason}" for line in named]
    unjudged = sum(line.readiness is Readiness.PRESENT for line in named)
    last = f"{len(lines) - len(wrong) - unjudged} of {len(lines)} objects are ready"
    last += f", {unjudged} not judged." if unjudged else "."
    return (body[0], *painted, *remarks, *reasons, last)


def _colour_state(text: str, line: ObjectStatus, style: Style) -> str:
    state = line.readiness.value
    return text.removesuffix(state) + style.paint(state, _COLOURS[line.readiness])


def _step_name(line: ObjectStatus) -> str:
    return line.step.name


def _name(line: ObjectStatus) -> str:
    ref = line.ref
    return f"{ref.kind} {ref.namespace}/{ref.name}" if ref.namespace else f"{ref.kind} {ref.name}"


def objects_json(lines: Sequence[ObjectStatus]) -> dict[str, Any]:
    return {
        "objects": [
            {
                "step": line.step.name,
                "apiVersion": line.ref.api_version,
                "kind": line.ref.kind,
                "namespace": line.ref.namespace,
                "name": line.ref.name,
                "state": line.readiness.value,
                "reason": line.reason,
            }
            for line in lines
        ],
        "ok": all(line.readiness.is_ok for line in lines),
    }
