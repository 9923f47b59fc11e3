"""Render a step, expanding for-each into its inner steps once per item.

The scope is fetched again for each inner step, so it sees earlier captures.
"""

from __future__ import annotations

from collections.abc import Callable, Iterator, Mapping
from dataclasses import dataclass
from functools import partial

from forge.spec.rules.template_uses import MAX_ITEMS
from forge.spec.steps import ForEachStep, Step
from forge.stack.template import Scope, TemplateFailed, render, render_step, should_run, with_item


@dataclass(frozen=True, slots=True)
class RenderedStep:
    """A rendered step, the scope for its template files, and a display name such as `capture, item 2`."""

    step: Step
    scope: Scope
    name: str


def expand_step(step: Step, scope: Callable[[], Scope], suffix: str = "") -> Iterator[RenderedStep]:
    """Yield rendered steps in order, skipping those whose `when` is false. Raises TemplateFailed."""
    values = scope()
    if not should_run(step.when, values):
        return
    if not isinstance(step, ForEachStep):
        yield RenderedStep(render_step(step, values), values, f"{step.type}{suffix}")
        return
    for number, item in enumerate(_items(step, values), 1):
        for inner in step.steps:
            yield from expand_step(inner, partial(_item_scope, scope, item), f"{suffix}, item {number}")


def leaf_steps(step: Step) -> list[Step]:
    """Return the step itself, or the unrendered steps inside a for-each."""
    if isinstance(step, ForEachStep):
        return [leaf for inner in step.steps for leaf in leaf_steps(inner)]
    return [step]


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
