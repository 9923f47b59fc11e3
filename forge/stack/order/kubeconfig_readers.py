"""Run a step that reads a file of `spec.kubeconfigs` after the clusters that the file holds."""

import posixpath
from collections.abc import Mapping, Sequence
from dataclasses import replace

from forge.plan.resources import StepResource
from forge.plan.values import Desired, Key, Need
from forge.spec.model import Environment
from forge.spec.rules.graph import without_cycles
from forge.spec.rules.step_links import input_paths, leaves_of, step_at, step_ids


def with_kubeconfig_order(
    spec: Environment, desired: Mapping[Key, Desired], steps: Sequence[tuple[Key, StepResource]]
) -> dict[Key, Desired]:
    """Return *desired* with each such step waiting for those clusters, and checked again if they change."""
    ordered = dict(desired)
    files = {posixpath.normpath(file.path): file.clusters for file in spec.spec.kubeconfigs}
    if not files:
        return ordered
    keys = dict(zip(step_ids(spec), (key for key, _ in steps), strict=True))
    wanted = []
    for leaf in leaves_of(spec):
        reader = keys[step_at(leaf.instance, leaf.path)]
        for path in input_paths(leaf):
            wanted += [(reader, Key("cluster", name)) for name in files.get(path, ())]
    needs = {key: {need.key for need in one.needs} for key, one in desired.items()}
    for reader, cluster in without_cycles(needs, wanted):
        step = ordered[reader]
        follows = tuple(sorted({*step.follows, cluster}))
        ordered[reader] = replace(step, needs=tuple(sorted((*step.needs, Need(cluster)))), follows=follows)
    return ordered
