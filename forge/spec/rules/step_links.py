"""Work out the dependencies between steps, from a stack's `after` and the files that steps read and write.

Validation and planning both use these links, so they cannot disagree.
"""

import posixpath
import re
from collections.abc import Iterable, Iterator, Mapping, Sequence
from pathlib import PurePosixPath
from typing import NamedTuple

from forge.spec.model import Environment
from forge.spec.parser.nodes import Path
from forge.spec.rules.template_uses import LeafUse, Scope, StackInstance, in_stack, render_static
from praxis_frozen import Frozen

_COPIED_KINDS = dict.fromkeys(("cm", "configmap", "configmaps"), "configmap")
_COPIED_KINDS |= dict.fromkeys(("secret", "secrets"), "secret")
"""The step type that copies a kind, by each of kubectl's names for that kind."""
_TEMPLATE = re.compile(r"\{\{.*?\}\}")


class StepId(NamedTuple):
    """Identifies one step of one stack on one cluster.

    `position` is the stack's index in the cluster's `stacks` list, and `number` is the step's index in the
    stack.
    """

    cluster: str
    position: int
    number: int


class Link(Frozen):
    """A dependency between two steps: `step` waits for `source`, because of the field at `path`.

    Attributes:
        reason: The words between the two steps' names in a message, such as "runs after".
        is_certain: False if the step may not read the file at all, as when it reads the directory that holds
            the file. Such a link is dropped if it would make a cycle.
    """

    step: StepId
    source: StepId
    path: Path
    reason: str
    is_certain: bool = True


type Writers = Mapping[str, Sequence[StepId]]
"""A mapping from a normalized file path to the steps that write the file."""


def step_ids(environment: Environment) -> Iterator[StepId]:
    """Yield every cluster's steps in apply order."""
    stacks = environment.spec.stacks
    for cluster in environment.spec.clusters:
        for position, name in enumerate(cluster.stacks):
            for number in range(len(stacks[name].steps) if name in stacks else 0):
                yield StepId(cluster.name, position, number)


def step_at(instance: StackInstance, path: Path) -> StepId:
    """Return the id of the step that contains a path (spec, stacks, NAME, steps, INDEX, ...)."""
    return StepId(instance.cluster or "", instance.position, int(path[4]))


def leaves_of(environment: Environment) -> list[LeafUse]:
    """Return the steps that run on each cluster of a validated configuration, for-each expanded."""
    instances = (
        StackInstance(cluster.name, position, name)
        for cluster in environment.spec.clusters
        for position, name in enumerate(cluster.stacks)
    )
    return [leaf for instance in instances for leaf in in_stack(environment, _NoFiles(), instance).leaves]


class _NoFiles:
    def read(self, path: str, root: str) -> None:  # noqa: ARG002 - a template's content names no paths
        return None


def after_links(environment: Environment) -> Iterator[Link]:
    """Yield the dependencies from stacks' `after`: the first step waits for each named stack's last step."""
    stacks = environment.spec.stacks
    ends = _StackEnds(environment)
    for step in (step for step in step_ids(environment) if not step.number):
        for position in range(step.position, -1, -1):
            name = ends.names[step.cluster][position]
            # The first step also waits in place of the empty stacks just before its own.
            if name not in stacks or (position != step.position and stacks[name].steps):
                break
            for index, entry in enumerate(stacks[name].after):
                for end in ends.named(entry, f"{step.cluster}/{name}", set()):
                    yield Link(step, end, ("spec", "stacks", name, "after", index), "runs after")


class _StackEnds:
    """Finds the last steps of stacks. An empty stack stands for the steps that it would wait for."""

    def __init__(self, environment: Environment) -> None:
        self._stacks = environment.spec.stacks
        self.names = {cluster.name: cluster.stacks for cluster in environment.spec.clusters}
        self._places: dict[str, dict[str, int]] = {}
        for cluster, names in self.names.items():
            for position, name in enumerate(names):
                for spelling in (name, f"{cluster}/{name}"):
                    self._places.setdefault(spelling, {})[cluster] = position

    def named(self, entry: str, waiting: str, seen: set[tuple[str, int]]) -> Iterator[StepId]:
        """Yield the ends of the stacks that an entry of `after` names, for the stack *waiting*."""
        # A stack that several clusters share may name itself on one cluster, to run there first. On that
        # cluster it must not wait for itself.
        if entry != waiting:
            for cluster, position in self._places.get(entry, {}).items():
                yield from self._at(cluster, position, seen)

    def _at(self, cluster: str, position: int, seen: set[tuple[str, int]]) -> Iterator[StepId]:
        name = self.names[cluster][position]
        if position < 0 or (cluster, position) in seen or name not in self._stacks:
            return
        seen.add((cluster, position))
        stack = self._stacks[name]
        if stack.steps:
            yield StepId(cluster, position, len(stack.steps) - 1)
            return
        yield from self._at(cluster, position - 1, seen)
        for entry in stack.after:
            yield from self.named(entry, f"{cluster}/{name}", seen)


def file_writers(leaves: Iterable[LeafUse]) -> Writers:
    found: dict[str, list[StepId]] = {}
    for leaf in leaves:
        for target in leaf.step.output_files().values() if leaf.instance.cluster else ():
            found.setdefault(_normal(target, leaf.scope), []).append(step_at(leaf.instance, leaf.path))
    return found


def file_links(leaves: Iterable[LeafUse], writers: Writers) -> Iterator[Link]:
    """Yield a dependency from each step that reads a file to the steps that write that file.

    If a step on the reader's own cluster writes the file, only that cluster's earlier steps count.
    """
    inside: dict[str, list[str]] = {}
    for file in writers:
        for folder in PurePosixPath(file).parents:
            inside.setdefault(str(folder), []).append(file)
    for leaf in (leaf for leaf in leaves if writers and leaf.instance.cluster):
        step = step_at(leaf.instance, leaf.path)
        for one in (one for one in leaf.step.inputs() if one.IS_PATH or one.MAY_BE_PATH):
            name = _normal(one.name, leaf.scope)
            contents = inside.get(name, ()) if one.IS_PATH or "/" in one.name else ()
            for file in (name, *contents):
                own = [source for source in writers.get(file, ()) if source.cluster == step.cluster]
                for source in [s for s in own if s < step] if own else writers.get(file, ()):
                    is_certain = one.IS_PATH and file == name
                    yield Link(step, source, (*leaf.path, *one.field), f"reads {file} from", is_certain)


def input_paths(leaf: LeafUse) -> list[str]:
    """Return the normalized paths of the files that a step reads, or may read."""
    return [_normal(one.name, leaf.scope) for one in leaf.step.inputs() if one.IS_PATH or one.MAY_BE_PATH]


def copy_links(leaves: Sequence[LeafUse]) -> Iterator[tuple[LeafUse, str, list[StepId]]]:
    """Yield each step with `from`, its source's cluster, and the steps that may make or patch that source.

    A source that a manifest, a chart or a controller makes has no known step. The copy then polls for it.
    """

    def named(leaf: LeafUse, name: str | None = None) -> tuple[str, str | None]:
        return leaf.step.type, render_static(name or getattr(leaf.step, "name", ""), leaf.scope)

    copies = [(leaf, origin) for leaf in leaves if (origin := leaf.step.copied_from())]
    if not copies:
        return
    makers: dict[object, list[StepId]] = {}
    for leaf in leaves:
        kind, _, name = leaf.step.patched_resource().partition("/")
        made = (_COPIED_KINDS.get(kind.lower(), ""), render_static(name, leaf.scope)) if name else named(leaf)
        makers.setdefault((leaf.instance.cluster, made), []).append(step_at(leaf.instance, leaf.path))
    for leaf, origin in copies:
        own = step_at(leaf.instance, leaf.path)
        cluster = render_static(origin.cluster or own.cluster, leaf.scope) or own.cluster
        yield (
            leaf,
            cluster,
            [step for step in makers.get((cluster, named(leaf, origin.name)), ()) if step != own],
        )


def kubeconfig_writers(environment: Environment, writers: Writers) -> dict[str, Sequence[StepId]]:
    """Map each cluster whose kubeconfig is written during the run to the steps that write it."""
    paths = {c.name: posixpath.normpath(c.kubeconfig) for c in environment.spec.clusters if c.kubeconfig}
    return {cluster: writers[path] for cluster, path in paths.items() if path in writers}


def _normal(path: str, scope: Scope) -> str:
    """Return a normalized file path, with the `{{ }}` templates filled in that are known before the run.

    The other templates stay, without their spaces, so that two steps which write the same template get the
    same path.
    """

    def rendered(template: re.Match[str]) -> str:
        known = render_static(template[0], scope)
        return template[0].replace(" ", "") if known is None else known

    return posixpath.normpath(_TEMPLATE.sub(rendered, path))
