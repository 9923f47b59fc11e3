"""Run a step or service that reads a file of `spec.kubeconfigs` after the clusters that the file holds."""

import posixpath
from collections.abc import Iterator, Mapping, Sequence
from dataclasses import replace

from forge.plan.values import Desired, Key, Need
from forge.spec.model import Environment
from forge.spec.rules.graph import without_cycles
from forge.spec.rules.step_links import input_paths, leaves_of, step_at, step_ids


def kubeconfig_readers(spec: Environment, steps: Sequence[Key]) -> Iterator[tuple[Key, Key]]:
    """Yield each step or service that reads such a file, with each cluster of the file.

    *steps* has the keys of all steps, in apply order.
    """
    files = {posixpath.normpath(file.path): file.clusters for file in spec.spec.kubeconfigs}
    if not files:
        return
    keys = dict(zip(step_ids(spec), steps, strict=True))
    reads = []
    for leaf in leaves_of(spec):
        reads += [(keys[step_at(leaf.instance, leaf.path)], path) for path in input_paths(leaf)]
    for service in spec.spec.services:
        mounted = map(posixpath.normpath, service.bind_sources.values())
        reads += [(Key("service", service.name), path) for path in mounted]
    for reader, path in reads:
        yield from ((reader, Key("cluster", name)) for name in files.get(path, ()))


def with_kubeconfig_order(
    spec: Environment, desired: Mapping[Key, Desired], steps: Sequence[Key]
) -> dict[Key, Desired]:
    """Return *desired* with each reader waiting for the clusters of its file."""
    ordered = dict(desired)
    wanted = [edge for edge in kubeconfig_readers(spec, steps) if edge[0] in desired]
    if not wanted:
        return ordered
    needs = {key: {need.key for need in one.needs} for key, one in desired.items()}
    for key, cluster in without_cycles(needs, wanted):
        reader = ordered[key]
        follows = tuple(sorted({*reader.follows, cluster}))
        ordered[key] = replace(reader, needs=tuple(sorted((*reader.needs, Need(cluster)))), follows=follows)
    return ordered
