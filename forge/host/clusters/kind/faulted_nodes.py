"""Remember which nodes of a KIND cluster have a fault, so that the cluster does not count as stopped.

The drivers do not see the lab's state, so each such node has a file in the cluster's folder.
"""

from contextlib import suppress
from typing import Final

from forge.host.clusters.state_files import ClusterDirectory
from forge.plan.faults.records import FaultMode

_PREFIX: Final = "faulted-node-"


def add(folder: ClusterDirectory, node: str, mode: FaultMode) -> None:
    folder.write_file(_PREFIX + node, mode.value.encode())


def remove(folder: ClusterDirectory, node: str) -> None:
    (folder.path / (_PREFIX + node)).unlink(missing_ok=True)


def read(folder: ClusterDirectory) -> dict[str, FaultMode]:
    """Return the kind of fault that each faulted node has, by the node's name."""
    found = {}
    for path in folder.path.glob(f"{_PREFIX}*"):
        with suppress(OSError, ValueError):  # a restore may be removing the file
            found[path.name.removeprefix(_PREFIX)] = FaultMode(path.read_text(encoding="utf-8"))
    return found


def halted(folder: ClusterDirectory) -> set[str]:
    """Return the names of the nodes that a fault has stopped, killed or paused."""
    return {node for node, mode in read(folder).items() if mode is not FaultMode.PARTITION}
