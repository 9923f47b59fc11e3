"""Run the checks that each step type defines for itself."""

from collections.abc import Iterator

from forge.spec.model import Environment
from forge.spec.problems import Problem
from forge.spec.rules.walk import all_leaf_steps
from forge.spec.source import Source


def steps_pass_their_own_checks(environment: Environment, source: Source) -> Iterator[Problem]:
    for path, step in all_leaf_steps(environment):
        yield from step.problems(environment, source, path)
