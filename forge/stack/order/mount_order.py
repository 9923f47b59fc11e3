"""Create a KIND cluster after the steps, certificates and secrets whose files its nodes mount.

The engine makes a folder of a missing mount source, so an API server that needs the file would never start.
This is only an order. It is dropped if it makes a cycle, as when the cluster's own step refreshes the file,
and a change of the file does not replace the cluster.
"""

import posixpath
from collections.abc import Mapping, Sequence
from dataclasses import replace
from pathlib import PurePosixPath

from forge.plan.clusters.kind_config import mount_sources
from forge.plan.resources import ClusterResource, Driver
from forge.plan.values import Desired, Key, Need
from forge.spec.model import Environment
from forge.spec.rules.graph import without_cycles


def with_mount_order(
    spec: Environment, desired: Mapping[Key, Desired], outputs: Sequence[tuple[str, Key]], folder: str
) -> dict[Key, Desired]:
    """Return *desired* with each KIND cluster waiting for the writers of its `extraMounts`.

    Args:
        outputs: Each path that the lab writes, normalized and relative to forge.yaml, with its writer.
        folder: The absolute path of the folder that holds forge.yaml.
    """
    wanted = []
    for cluster in spec.spec.clusters:
        key = Key("cluster", cluster.name)
        resource = desired[key].resource if key in desired else None
        if not isinstance(resource, ClusterResource) or resource.driver is not Driver.KIND:
            continue
        for source in mount_sources(cluster.kind_config or {}):
            mounted = PurePosixPath(posixpath.normpath(source).removeprefix(f"{folder}/"))
            writers = [writer for path, writer in outputs if _provides(PurePosixPath(path), mounted)]
            wanted += [(key, writer) for writer in writers if writer in desired]
    ordered = dict(desired)
    if not wanted:
        return ordered
    needs = {key: {need.key for need in one.needs} for key, one in desired.items()}
    for key, writer in without_cycles(needs, wanted):
        ordered[key] = replace(ordered[key], needs=tuple(sorted((*ordered[key].needs, Need(writer)))))
    return ordered


def _provides(output: PurePosixPath, mounted: PurePosixPath) -> bool:
    """Return True if the mounted path may be missing until *output* is written.

    A folder of the project is there already, and shows its files as they arrive. One in `.forge` is not.
    """
    is_generated = mounted.parts[:1] == (".forge",)
    return mounted.is_relative_to(output) or (is_generated and output.is_relative_to(mounted))
