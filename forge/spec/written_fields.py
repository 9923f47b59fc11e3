"""Tell what kind of field a path of forge.yaml is, from the YAML tree before it is validated."""

from collections.abc import Callable, Iterator
from typing import Any

from forge.spec.parser.nodes import ListNode, MapNode, Node, Path, ScalarNode, at, child
from forge.spec.stacks import BaseStep, step_types
from forge.spec.typed_values import path_below


def is_rendered(root: Node, path: Path) -> bool:
    """Whether Forge renders the `{{ }}` templates in the text at *path*."""
    match path:
        case ("spec", "services", _, "env" | "args" | "command", *_):
            return True
        case ("spec", "certificates", "leaves", _, "sans", *_):
            return True
        case _:
            step, inside = _step_field(root, path)
            return step is not None and inside[0] in [step.key_of(name) for name in ("when", *step.TEMPLATED)]


def typing_at(root: Node, path: Path) -> Callable[[object], Any] | None:
    """Return the function that gives a value its type at *path*, inside a chart's values or a patch."""
    step, inside = _step_field(root, path)
    typing = step.TYPED.get(str(inside[0])) if step else None
    if typing is None:
        return None
    in_field = inside[1:]
    if in_field[1:2] == ("value",):
        operation = path[: len(path) - len(in_field) + 1]
        pointer = at(root, (*operation, "path"))
        written = pointer.value if isinstance(pointer, ScalarNode) else None
        in_field = (*path_below(in_field[:1], "value", written), *in_field[2:])
    return lambda value: typing(value, in_field)


def written_steps(root: Node) -> Iterator[MapNode]:
    """Yield every step of every stack, also those inside a for-each."""
    stacks = at(root, ("spec", "stacks"))
    for stack in stacks.entries.values() if isinstance(stacks, MapNode) else ():
        yield from steps_in(stack)


def steps_in(owner: Node) -> Iterator[MapNode]:
    steps = child(owner, "steps")
    if not isinstance(steps, ListNode):
        return
    for step in steps.items:
        if isinstance(step, MapNode):
            yield step
            yield from steps_in(step)


def _step_field(root: Node, path: Path) -> tuple[type[BaseStep] | None, Path]:
    """Return the type of the innermost step that holds *path*, and the rest of the path inside that step."""
    if path[:2] != ("spec", "stacks"):
        return None, ()
    end = 3
    while path[end : end + 1] == ("steps",):
        end += 2
    name = at(root, (*path[:end], "type"))
    if not isinstance(name, ScalarNode) or not path[end:]:
        return None, ()
    return next((one for one in step_types() if one.type_name() == name.value), None), path[end:]
