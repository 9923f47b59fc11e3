"""Flatten each cluster's stacks into keyed steps, with the captures that they read and write.

    step/<cluster>/<stack>/<index>-<type>     index: position in the stack, from 01

A for-each stays one step and is expanded at run time. A stack listed twice is applied twice, the second
time as `<stack>~2`. Captures come from the analysis that validation uses, so the two cannot disagree.
"""

from collections import Counter
from collections.abc import Iterable, Iterator
from dataclasses import replace
from typing import Final

from forge.errors import ForgeError
from forge.plan.interfaces.files import Files
from forge.plan.resources import StepResource
from forge.plan.values import Key
from forge.spec.expression import bound_expressions
from forge.spec.model import Cluster, Environment
from forge.spec.rules.captures import captures_in
from forge.spec.rules.template_uses import StackInstance, TemplateAnalysis, in_stack
from forge.spec.stacks import Step

KIND: Final = "step"


def flatten(environment: Environment, files: Files | None = None) -> tuple[tuple[Key, StepResource], ...]:
    """Return every cluster's steps in apply order. Without `files`, template files are not analysed."""
    return tuple(
        pair for cluster in environment.spec.clusters for pair in _cluster_steps(cluster, environment, files)
    )


def _cluster_steps(
    cluster: Cluster, environment: Environment, files: Files | None
) -> Iterator[tuple[Key, StepResource]]:
    times: dict[str, int] = {}
    for position, name in enumerate(cluster.stacks):
        times[name] = times.get(name, 0) + 1
        unique = _numbered(name, times[name])
        instance = StackInstance(cluster.name, position, name)
        found = in_stack(environment, _LenientReader(files), instance)
        reads, writes = _reads(found), _writes(found)
        sources = _sources(found)
        for index, step in enumerate(environment.spec.stacks[name].steps):
            resource = StepResource(
                cluster.name, name, index + 1, step, tuple(reads.get(index, ())), tuple(writes.get(index, ()))
            )
            resource = replace(resource, sources=tuple(sources.get(index, ())))
            yield step_key(cluster.name, unique, index + 1, step), resource


def step_key(cluster: str, stack: str, index: int, step: Step) -> Key:
    """Build a step's resource key. `index` starts at 1."""
    return Key(KIND, f"{cluster}/{stack}/{index:02d}-{step.type}")


def type_of_step(key: Key) -> str:
    """Return the type that `step_key` has put into a step's key."""
    return key.name.rpartition("/")[2].partition("-")[2]


def keys_before(key: Key, steps: Iterable[StepResource]) -> list[Key]:
    """Return the keys of the steps that run before *key* in its cluster, whose steps are *steps*."""
    times: Counter[tuple[str, int]] = Counter()
    keys = []
    for step in steps:
        times[step.stack, step.index] += 1
        stack = _numbered(step.stack, times[step.stack, step.index])
        keys.append(step_key(step.cluster, stack, step.index, step.step))
    return keys[: keys.index(key)]


def _numbered(stack: str, time: int) -> str:
    return stack if time == 1 else f"{stack}~{time}"


_STEP = 4
"""The position of a step's index in its path within forge.yaml: (spec, stacks, NAME, steps, INDEX, ...)."""


def _reads(found: TemplateAnalysis) -> dict[object, dict[tuple[str, str], None]]:
    """Map each step's index to the captures that it reads, including its own."""
    names: dict[object, dict[tuple[str, str], None]] = {}
    for use in found.uses:
        names.setdefault(use.path[_STEP], {}).update({(c, key): None for c, key, _ in captures_in(use)})
    return names


def _sources(found: TemplateAnalysis) -> dict[object, dict[tuple[str, ...], None]]:
    paths: dict[object, dict[tuple[str, ...], None]] = {}
    for use in found.uses:
        for expression in bound_expressions(use.text, use.scope):
            if expression.words[0] in ("clusters", "authorities"):
                paths.setdefault(use.path[_STEP], {})[expression.words] = None
    return paths


def _writes(found: TemplateAnalysis) -> dict[object, dict[str, None]]:
    keys: dict[object, dict[str, None]] = {}
    for capture in found.captures:
        if capture.key is not None:
            keys.setdefault(capture.path[_STEP], {})[capture.key] = None
    return keys


class _LenientReader:
    """Read template files for analysis, ignoring errors. The step reports them when it renders the file."""

    def __init__(self, files: Files | None) -> None:
        self._files = files

    def read(self, path: str, root: str) -> str | None:
        if self._files is None:
            return None
        try:
            return self._files.within(root).read(path).decode()
        except ForgeError, UnicodeDecodeError:
            return None
