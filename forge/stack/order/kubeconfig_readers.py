"""Run a step or service that reads a file of `spec.kubeconfigs` after the clusters that the file holds.

A service is also replaced with such a cluster. A new cluster has new credentials, but a running program keeps
those that it has read, and a container's mount keeps showing the old file.
"""

import posixpath
from collections.abc import Iterator, Mapping, Sequence
from dataclasses import replace
from pathlib import Path

from forge.plan.restarts.command_files import command_files
from forge.plan.values import Desired, Key, Need
from forge.spec.model import Environment
from forge.spec.rules.graph import without_cycles
from forge.spec.rules.step_links import input_paths, leaves_of, step_at, step_ids
from forge.spec.services import Service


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
        reads += [(Key("service", service.name), path) for path in _service_paths(service)]
    for reader, path in reads:
        yield from ((reader, Key("cluster", name)) for name in files.get(path, ()))


def _service_paths(service: Service) -> list[str]:
    """Return the paths that a service mounts, and those that a process names in its command or variables."""
    paths = [posixpath.normpath(source) for source in service.bind_sources.values()]
    if not service.image:
        folder = Path(service.working_dir or "")
        variables = " ".join(service.env.values()).replace(":", " ")  # KUBECONFIG may be a list
        for line in (" ".join(service.arguments), variables):
            paths += map(str, command_files(line, folder))
    return paths


def with_kubeconfig_order(
    spec: Environment, desired: Mapping[Key, Desired], steps: Sequence[Key]
) -> dict[Key, Desired]:
    """Return *desired* with each reader waiting for the clusters of its file, unless that makes a cycle."""
    ordered = dict(desired)
    wanted = [edge for edge in dict.fromkeys(kubeconfig_readers(spec, steps)) if edge[0] in desired]
    if not wanted:
        return ordered
    needs = {key: {need.key for need in one.needs} for key, one in desired.items()}
    for key, cluster in without_cycles(needs, wanted):
        reader = ordered[key]
        follows = tuple(sorted({*reader.follows, cluster}))
        ordered[key] = replace(reader, needs=tuple(sorted((*reader.needs, Need(cluster)))), follows=follows)
    for key, cluster in wanted:
        reader = ordered[key]
        if key.kind == "service" and Need(cluster) in reader.needs:
            ordered[key] = replace(reader, replaces_with=(*reader.replaces_with, cluster))
    return ordered
