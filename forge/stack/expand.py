"""Render a step, expanding for-each into its inner steps once per item.

The scope is fetched again for each inner step, so it sees earlier captures.
"""

from collections.abc import Callable, Iterator, Mapping
from contextlib import suppress
from functools import partial
from typing import TYPE_CHECKING

from pydantic import ValidationError

from forge.errors import ForgeError
from forge.plan.interfaces.progress import Cancel
from forge.plan.interfaces.resource_kind import LabAdapters
from forge.plan.resources import StepResource
from forge.spec.fields import MAX_ITEMS
from forge.stack.step import StepSources, StepType
from forge.stack.template import (
    Scope,
    TemplateFailed,
    render,
    render_deep,
    render_typed,
    should_run,
    with_item,
)
from praxis_frozen import Frozen

if TYPE_CHECKING:  # the registry imports the step types, which use this module
    from forge.spec.stacks import ForEachStep, Step


class RenderedStep(Frozen):
    """A rendered step, the scope for its template files, and a display name such as `capture, item 2`."""

    step: StepType
    scope: Scope
    name: str

    def sources(self, resource: StepResource, lab: LabAdapters, cancel: Cancel) -> StepSources:
        return StepSources(resource, lab, lab.files.within(resource.root), cancel, self.scope, self.name)


def expand_resource(resource: StepResource) -> Iterator[RenderedStep]:
    return expand_step(resource.step, lambda: resource.scope)


def rendered_so_far(resource: StepResource) -> Iterator[RenderedStep]:
    """Yield a step, or the inner steps of a for-each, rendered. Stop at the first that cannot be rendered."""
    with suppress(ForgeError):
        yield from expand_resource(resource)


def expand_step(step: Step, scope: Callable[[], Scope], suffix: str = "") -> Iterator[RenderedStep]:
    """Yield rendered steps in order, skipping those whose `when` is false. Raises TemplateFailed."""
    values = scope()
    if not should_run(step.when, values):
        return
    if isinstance(step, StepType):
        yield RenderedStep(render_step(step, values), values, f"{step.type}{suffix}")
        return
    for number, item in enumerate(_items(step, values), 1):
        for inner in step.steps:
            yield from expand_step(inner, partial(_item_scope, scope, item), f"{suffix}, item {number}")


def render_step(step: StepType, values: Scope) -> StepType:
    """Render a step's templated fields and revalidate it, since a value may make a path or URL invalid.

    Raises TemplateFailed.
    """
    whole = step.model_dump(by_alias=True, exclude_unset=True)
    for name in type(step).TEMPLATED:
        key = step.key_of(name)
        if key not in whole:
            continue
        if name in step.TYPED:
            whole[key] = render_typed(whole[key], values, step.TYPED[name])
        else:
            whole[key] = render_deep(whole[key], values, with_secrets=name in step.READS_SECRETS)
    try:
        return type(step).model_validate(whole)
    except ValidationError as error:
        wrong = [f"{'.'.join(map(str, e['loc']))}: {e['msg']}" for e in error.errors(include_url=False)]
    raise TemplateFailed("FG0131", f"a {step.type} step is invalid once it is rendered", why="; ".join(wrong))


def _item_scope(scope: Callable[[], Scope], item: object) -> Scope:
    return with_item(scope(), item)


def _items(step: ForEachStep, values: Scope) -> list[object]:
    name = render(step.property, values)
    cluster = values.get("cluster")
    properties = cluster.get("properties") if isinstance(cluster, Mapping) else None
    items = properties.get(name) if isinstance(properties, Mapping) else None
    if not isinstance(items, (list, tuple)):
        raise TemplateFailed(
            "FG0747",
            f"for-each: the cluster has no list {name!r}",
            why="`property` must name a list in clusters[].properties",
            hint="add the list to the cluster's properties; an empty one is fine",
        )
    if len(items) > MAX_ITEMS:
        raise TemplateFailed(
            "FG0747",
            f"for-each takes at most {MAX_ITEMS} items",
            why=f"the list {name!r} has {len(items)}",
            hint="split the list",
        )
    return list(items)
