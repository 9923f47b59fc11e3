"""Check the names of steps that hold templates, for each cluster and each item of a for-each."""

from collections.abc import Iterator
from functools import cache

from pydantic import TypeAdapter, ValidationError

from forge.spec.expression import bound_expressions
from forge.spec.model import Environment
from forge.spec.parser.nodes import Path
from forge.spec.problems import Problem
from forge.spec.rules.template_uses import LeafUse, TemplateAnalysis, render_static
from forge.spec.rules.walk import texts
from forge.spec.source import Source
from forge.spec.stacks import BaseStep
from forge.spec.suggestions import did_you_mean

_KNOWN_EARLY = ("item", "cluster", "stack")
"""The variables that a name may read. Pruning must know every name before any step runs."""
_LATE = ("clusters", "network", "captures", "certificates", "authorities", "services", "secrets")


def step_names_are_valid(_: Environment, source: Source, found: TemplateAnalysis) -> Iterator[Problem]:
    reported: set[Path] = set()
    for leaf in found.leaves:
        for field in leaf.step.name_fields():
            for path, text in texts(getattr(leaf.step, field), (*leaf.path, leaf.step.key_of(field))):
                problem = _problem(leaf, field, path, text, source) if "{{" in text else None
                if problem and path not in reported:
                    reported.add(path)
                    yield problem


def copies_name_a_cluster(_: Environment, source: Source, found: TemplateAnalysis) -> Iterator[Problem]:
    declared = source.names(("spec", "clusters"))
    for leaf in found.leaves:
        origin = leaf.step.copied_from()
        cluster = render_static(origin.cluster, leaf.scope) if origin and origin.cluster else None
        if cluster and cluster not in declared:
            path, help_ = (*leaf.path, "from", "cluster"), did_you_mean(cluster, declared)
            yield source.problem("FG0121", f'there is no cluster "{cluster}"', path, help=help_)


def _problem(leaf: LeafUse, field: str, path: Path, text: str, source: Source) -> Problem | None:
    for expression in bound_expressions(text, leaf.scope):
        if expression.words[0] in _LATE:
            help_ = f"a name can read {', '.join(_KNOWN_EARLY)}, spec.lists and the variable of a `repeat`"
            return source.problem("FG0110", f"a name cannot read {expression.words[0]}", path, help=help_)
    name = render_static(text, leaf.scope)
    if name is None:
        return None  # another rule reports the template
    try:
        _adapter(type(leaf.step), field).validate_python({path[-1]: name} if field == "from_" else name)
    except ValidationError as error:
        message = f'in cluster "{leaf.instance.cluster}", {error.errors()[0]["msg"]}'
        return source.problem("FG0110", message, path, help="correct that item or property of the cluster")
    return None


@cache
def _adapter(step: type[BaseStep], field: str) -> TypeAdapter[object]:
    return TypeAdapter(step.model_fields[field].rebuild_annotation())
