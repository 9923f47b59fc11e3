"""Find the inputs without a `type` that would reach a Helm chart with another meaning.

They are warnings while forge.yaml loads, so that a step which is up and unchanged blocks nothing. They are
errors for `config validate`, and for an `up` that would apply their step anew.
"""

import re
from collections.abc import Iterable, Iterator
from dataclasses import replace

from forge.spec.inputs import whole_input
from forge.spec.model import Environment
from forge.spec.parser.nodes import Path, ScalarNode, at, scalars_in
from forge.spec.parser.scalars import SpelledFloat, resolve
from forge.spec.problems import ConfigErrors, Problem, Severity
from forge.spec.rules.template_uses import LeafUse, TemplateAnalysis
from forge.spec.source import Source
from forge.spec.typed_values import is_text_at, survives_helm

CODE = "FG0136"
_COMPARISON = re.compile(r"\$\{env:\w+\} *[=!]= *\S+")


def inputs_keep_their_meaning(_: Environment, source: Source, found: TemplateAnalysis) -> Iterator[Problem]:
    if source.names(("spec", "inputs")):
        yield from doubtful_inputs(source, found.leaves)


def doubtful_inputs(source: Source, leaves: Iterable[LeafUse]) -> Iterator[Problem]:
    """Yield a warning for each value of these steps that a chart would misread."""
    for path in dict.fromkeys(leaf.path for leaf in leaves if leaf.step.helm_release()):
        field = source.original((*path, "values"))
        for inside, node in scalars_in(at(source.root, field)):
            if doubt := _doubt(node, inside):
                message, help_ = doubt
                yield source.raw_problem(
                    CODE, message, (*field, *inside), help=help_, severity=Severity.WARNING
                )


def rejection(file: str, problems: Iterable[Problem]) -> ConfigErrors | None:
    """Return the error that refuses the doubtful inputs among *problems*, or None if there are none."""
    errors = [replace(one, severity=Severity.ERROR) for one in problems if one.code == CODE]
    return ConfigErrors(file, errors) if errors else None


def _doubt(node: ScalarNode, path: Path) -> tuple[str, str] | None:
    if _COMPARISON.fullmatch(node.written or ""):
        message = "helm would get this comparison as text, which a chart takes as true"
        return message, "use an input with `type: boolean`, or two steps with `when`"
    name = whole_input(node)
    if not name or node.is_typed_input:
        return None
    if not node.plain and resolve(node.text) is False and not is_text_at(path):
        message = f'the input {name} would reach the chart as the text "false", which a chart takes as true'
        return message, f"add `type: boolean` to the input {name} in spec.inputs, or `type: string` for text"
    if not _prints_as_typed(node):
        message = f"the input {name} would reach the chart as a number, which it prints differently"
        number = "integer" if isinstance(node.value, int) else "number"
        return message, f"add `type: string` to the input {name} in spec.inputs, or `type: {number}`"
    return None


def _prints_as_typed(node: ScalarNode) -> bool:
    if isinstance(node.value, float):
        return survives_helm(SpelledFloat.of(node.value, node.text))
    if isinstance(node.value, bool) or not isinstance(node.value, int):
        return True
    return survives_helm(node.value) and str(node.value) == node.text
