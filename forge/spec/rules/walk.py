"""Iterate over the steps of all stacks and the strings in them, each with its path in forge.yaml."""

from collections.abc import Iterator, Mapping

from pydantic import BaseModel

from forge.spec.model import Environment
from forge.spec.parser.nodes import Path
from forge.spec.stacks import BaseStep, ForEachStep, Step, StepType


def all_steps(environment: Environment) -> Iterator[tuple[Path, Step]]:
    """Yield every step of every stack with its path. A for-each comes before the steps inside it."""
    for name, stack in environment.spec.stacks.items():
        yield from _walk_steps(("spec", "stacks", name, "steps"), stack.steps)


def all_leaf_steps(environment: Environment) -> Iterator[tuple[Path, StepType]]:
    """Yield every step of every stack with its path, looking inside for-each but omitting it."""
    return ((path, step) for path, step in all_steps(environment) if isinstance(step, StepType))


def _walk_steps(path: Path, steps: tuple[Step, ...]) -> Iterator[tuple[Path, Step]]:
    for index, step in enumerate(steps):
        here = (*path, index)
        yield here, step
        if isinstance(step, ForEachStep):
            yield from _walk_steps((*here, "steps"), step.steps)


def field_path(key: str) -> Path:
    """Split a step's field reference, such as `writes/0`, into path segments, such as `("writes", 0)`."""
    return tuple(int(part) if part.isdigit() else part for part in key.split("/"))


def templated_fields(step: BaseStep, path: Path) -> Iterator[tuple[Path, str]]:
    """Yield the path and text of each string in the fields of a step that may hold templates.

    `when` comes first. The steps inside a for-each are left out.
    """
    for name in ("when", *type(step).TEMPLATED):
        yield from texts(getattr(step, name), (*path, step.key_of(name)))


def texts(value: object, path: Path) -> Iterator[tuple[Path, str]]:
    """Yield every string nested in a value, excluding mapping keys."""
    if isinstance(value, str):
        yield path, value
    elif isinstance(value, Mapping):
        for key, inner in value.items():
            yield from texts(inner, (*path, str(key)))
    elif isinstance(value, (list, tuple)):
        for index, inner in enumerate(value):
            yield from texts(inner, (*path, index))
    elif isinstance(value, BaseModel):
        for name, field in type(value).model_fields.items():
            yield from texts(getattr(value, name), (*path, field.alias or name))
