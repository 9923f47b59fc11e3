"""Estimate a lab's memory use. A cluster's share includes a few small pods; manifests are not read."""

from collections.abc import Iterable, Mapping
from typing import Final

from forge.plan.resources import ClusterResource, Driver
from forge.plan.values import Desired, Key, Observed, Phase

_SERVICE_MIB: Final = 50
_CONTROL_PLANE_MIB: Final = 800
_WORKER_MIB: Final = 300
_EMBEDDED_CLUSTER_MIB: Final = 300


def memory_needed(desired: Iterable[Desired], observed: Mapping[Key, Observed]) -> int:
    """Estimate the memory, in bytes, of the clusters and services that `up` would start."""
    running = {key for key, found in observed.items() if found.phase is Phase.RUNNING}
    return sum(_mebibytes(one) for one in desired if one.start and one.key not in running) * 2**20


def _mebibytes(desired: Desired) -> int:
    match desired.resource:
        case ClusterResource(driver=Driver.KIND) as cluster:
            if nodes := cluster.kind_config.get("nodes"):
                workers = sum(isinstance(node, Mapping) and node.get("role") == "worker" for node in nodes)
                return (len(nodes) - workers) * _CONTROL_PLANE_MIB + workers * _WORKER_MIB
            return cluster.control_planes * _CONTROL_PLANE_MIB + cluster.workers * _WORKER_MIB
        case ClusterResource(driver=Driver.EMBEDDED):
            return _EMBEDDED_CLUSTER_MIB
        case _:
            return _SERVICE_MIB if desired.key.kind == "service" else 0
