"""Order steps by their `after` settings, and by the files that one step writes and another reads.

A cluster whose kubeconfig a step writes also waits for that step.
"""

from collections import defaultdict
from collections.abc import Iterator, Mapping, Sequence
from dataclasses import replace

from forge.plan.resources import StepResource
from forge.plan.values import Desired, Key, Need
from forge.spec.model import Environment
from forge.spec.rules.graph import without_cycles
from forge.spec.rules.step_links import (
    Link,
    StepId,
    after_links,
    copy_links,
    file_links,
    file_writers,
    kubeconfig_writers,
    leaves_of,
    step_at,
    step_ids,
)


class StepDependencies:
    """Computes the dependencies that come from `after` settings and from the files that steps write.

    `steps` lists the steps of every cluster, in apply order.
    """

    def __init__(self, spec: Environment, steps: Sequence[tuple[Key, StepResource]]) -> None:
        self._spec = spec
        self._steps = dict(steps)
        self._keys = dict(zip(step_ids(spec), self._steps, strict=True))
        self._leaves = leaves_of(spec)
        self._writers = file_writers(self._leaves)

    def written_files(self) -> Iterator[tuple[str, Key]]:
        return ((path, self._keys[step]) for path, steps in self._writers.items() for step in steps)

    def add_to(self, desired: Mapping[Key, Desired]) -> dict[Key, Desired]:
        needs = {key: {need.key for need in one.needs} for key, one in desired.items()}
        follows: dict[Key, set[Key]] = defaultdict(set)
        hosts: dict[Key, list[Key]] = defaultdict(list)
        after = list(after_links(self._spec))
        for link in after:
            needs[self._keys[link.step]].add(self._keys[link.source])
            for key, sources in self._affected(link):
                follows[key].update(sources)
        for cluster, writers in kubeconfig_writers(self._spec, self._writers).items():
            key = Key("cluster", cluster)
            needs[key].update(self._keys[writer] for writer in writers)
            follows[key].update(self._keys[writer] for writer in writers)
            hosts[key] += (Key("cluster", writer.cluster) for writer in writers)
        doubtful = []
        for link in file_links(self._leaves, self._writers):
            key, source = self._keys[link.step], self._keys[link.source]
            if key.cluster == source.cluster:  # already in order
                follows[key].add(source)
            elif link.is_certain:
                needs[key].add(source)
                follows[key].add(source)
            else:
                doubtful.append((key, source))
        for leaf, cluster, makers in copy_links(self._leaves):
            step = step_at(leaf.instance, leaf.path)
            key = self._keys[step]
            needs[key].add(Key("cluster", cluster))
            follows[key].add(Key("cluster", cluster))
            doubtful += [(key, self._keys[maker]) for maker in makers]
            # A manifest, a chart or a command that runs before the copy may make its source too.
            follows[key].update(one for one in self._before(step, after) if one.cluster == cluster)
        for key, source in without_cycles(needs, doubtful):
            needs[key].add(source)
        for key, source in doubtful:
            if source in needs[key]:
                follows[key].add(source)
        return {key: _extended(one, needs[key], follows[key], hosts[key]) for key, one in desired.items()}

    def _affected(self, link: Link) -> Iterator[tuple[Key, list[Key]]]:
        """Yield (step, awaited steps that make it run again) for a stack that waits for another stack.

        *link* is the `after` setting between the two. Steps that the awaited stack cannot affect are left
        out.
        """
        awaited = self._stack(link.source)
        commands = [k for k in awaited if any(one.RUNS_COMMAND for one in self._steps[k].step.leaves())]
        for key in self._stack(link.step):
            leaves = self._steps[key].step.leaves()
            if any(leaf.RERUNS for leaf in leaves):
                yield key, awaited
            elif any(one.IS_PATH for leaf in leaves for one in leaf.inputs()):
                yield key, commands  # a command may write any file

    def _before(self, step: StepId, after: Sequence[Link]) -> list[Key]:
        """Return the earlier steps of a step's stack, and those of the stacks in its `after`."""
        found = self._stack(step)[: step.number]
        for link in after:
            if link.step._replace(number=step.number) == step:
                found += self._stack(link.source)
        return found

    def _stack(self, step: StepId) -> list[Key]:
        count = len(self._spec.spec.stacks[self._steps[self._keys[step]].stack].steps)
        return [self._keys[step._replace(number=number)] for number in range(count)]


def _extended(desired: Desired, needs: set[Key], follows: set[Key], hosts: list[Key]) -> Desired:
    new = needs - {need.key for need in desired.needs}
    if not (new or follows):
        return desired
    return replace(
        desired,
        needs=tuple(sorted((*desired.needs, *map(Need, new)))),
        follows=tuple(sorted({*desired.follows, *follows})),
        replaces_with=tuple(dict.fromkeys((*desired.replaces_with, *hosts))),
    )
