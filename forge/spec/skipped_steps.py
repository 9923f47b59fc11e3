"""Set aside the paths of the steps that an input switches off, so that they are not checked."""

from contextlib import suppress
from dataclasses import replace

from forge.spec.expression import NoCondition, as_text, evaluate_when, has_template
from forge.spec.parser.nodes import MapNode, Node, ScalarNode, child, with_scalars
from forge.spec.written_fields import steps_in, written_steps

_PATH_FIELDS = (
    "path",
    "source",
    "target",
    "chart",
    "valuesFiles",
    "setFile",
    "files",
    "reads",
    "writes",
    "ca",
)


def ignore_skipped_paths(root: Node) -> None:
    """Replace each path that a skipped step takes from an input, in place. It may be empty, or absolute."""
    for step in filter(_is_skipped, written_steps(root)):
        for skipped in (step, *steps_in(step)):
            for field in skipped.entries.keys() & _PATH_FIELDS:
                skipped.entries[field] = with_scalars(
                    skipped.entries[field], lambda node, _: _set_aside(node)
                )


def _is_skipped(step: MapNode) -> bool:
    when = child(step, "when")
    if isinstance(when, ScalarNode) and when.value is not None:
        with suppress(NoCondition):  # validation reports it
            return (
                evaluate_when(as_text(when.value), lambda side: None if has_template(side) else side) is False
            )
    return False


def _set_aside(node: ScalarNode) -> ScalarNode:
    return node if node.written is None else replace(node, value="skipped")
