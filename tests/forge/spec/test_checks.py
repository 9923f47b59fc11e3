"""Every validation rule is registered."""

import inspect
from annotationlib import Format, get_annotations
from types import ModuleType

from forge.spec.checks import FILE_RULES, RULES, USE_RULES
from forge.spec.problems import Problem
from forge.spec.rules import (
    authorities,
    captures,
    chart_inputs,
    clusters,
    flat_network,
    images,
    kind_network,
    kubeconfigs,
    mounts,
    names,
    networks,
    paths,
    ports,
    references,
    services,
    step_names,
    step_order,
    step_types,
    templates,
    variables,
    writes,
)
from forge.spec.rules import link_ends as links
from tests.forge.spec.reading import problems

MODULES = (
    authorities,
    captures,
    chart_inputs,
    clusters,
    flat_network,
    images,
    kind_network,
    kubeconfigs,
    links,
    mounts,
    names,
    networks,
    paths,
    ports,
    references,
    services,
    step_names,
    step_order,
    step_types,
    templates,
    variables,
    writes,
)


def _rules(module: ModuleType) -> set[str]:
    """List a module's public functions that return problems."""
    return {
        f"{module.__name__}.{name}"
        for name, function in inspect.getmembers(module, inspect.isfunction)
        if function.__module__ == module.__name__
        and not name.startswith("_")
        and name != "doubtful_inputs"
        and get_annotations(function, format=Format.STRING).get("return")
        in ("Iterator[Problem]", "Iterable[Problem]")
    }


def test_every_rule_is_listed_once() -> None:
    listed = [f"{rule.__module__}.{rule.__name__}" for rule in (*RULES, *FILE_RULES, *USE_RULES)]
    assert set(listed) == set().union(*map(_rules, MODULES))
    assert len(listed) == len(set(listed))


def test_problems_from_different_rule_modules_are_reported_together() -> None:
    found = problems("""\
  clusters: [{name: a, stacks: [none]}]
  services:
    - {name: x, image: i, dependsOn: [x], ports: [{host: 80, container: 1}]}
    - {name: y, image: "{{a}}", ports: [{host: 80, container: 1}], volumes: [{source: ../up, target: /x}]}
""")
    assert [type(p) for p in found] == [Problem] * 5
    assert {p.code for p in found} == {"FG0121", "FG0122", "FG0120", "FG0130", "FG0112"}
