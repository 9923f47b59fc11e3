"""Mark the nodes on kind's own network with their lab, in the path of a mount.

kind puts no labels of ours on a node, and the network `kind` belongs to nobody. A mount is there from the
moment that the container exists, and stays if the node is stopped or disconnected.
"""

from collections.abc import Iterable
from typing import Any

from forge.plan.values import Owner

_FOLDER = "forge-owner"


def with_owner(node: Any, owner: Owner) -> Any:
    """Return a node of kind's configuration with the mark. A malformed one is left for kind to report."""
    if not isinstance(node, dict) or not isinstance(mounts := node.get("extraMounts") or [], list):
        return node
    path = f"/{_FOLDER}/{owner.environment}/{owner.environment_id}"
    return node | {
        "extraMounts": [*mounts, {"hostPath": "/dev/null", "containerPath": path, "readOnly": True}]
    }


def owner_in(mounts: Iterable[str]) -> Owner | None:
    """Return the lab that the paths of a container's mounts name, or None."""
    for path in mounts:
        match path.split("/"):
            case ["", folder, environment, environment_id] if folder == _FOLDER:
                return Owner(environment, environment_id)
    return None
