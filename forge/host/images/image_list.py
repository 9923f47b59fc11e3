"""Wait until a node's image list shows an image that was just imported.

crictl reads a cache, which containerd updates from an event some time after the import. Until then it lists
nothing under that name, or the previous image, whose id would keep the old pods running.
"""

import json
from collections.abc import Mapping
from contextlib import suppress

from forge.host.clusters.kind.nodes import Node
from forge.host.engine import Engine
from forge.host.images import kind_nodes
from forge.plan.interfaces.progress import Cancel
from forge.retry import Deadline
from forge.spec.images import qualify

_CATCH_UP_S = 60.0
_POLL_S = 0.1
_CTR = ("ctr", "--namespace=k8s.io")
_MAX_DEPTH = 2
"""How many nested image indexes are followed. An index may hold an index, which holds manifests."""


def settled(
    engine: Engine,
    node: Node,
    reference: str,
    before: Mapping[str, str],
    after: dict[str, str],
    cancel: Cancel,
) -> dict[str, str]:
    """Wait until crictl on a KIND node lists an image that was just imported.

    Returns the ids of all of the node's images, by reference. *before* and *after* are that same list from
    just before and just after the import. A cancellation ends the wait early. Raises OperationFailed FG0713
    on timeout.
    """
    name = qualify(reference)
    previous = before.get(name)
    deadline = Deadline(cancel, _CATCH_UP_S)
    while after.get(name) in (None, previous) and not cancel.is_set():
        is_same_image = name in after and after[name] in _stored_ids(engine, node, name)
        # The import may have changed only the image's attestations, or the engine's id for it. The node's id
        # then stays the same, and waiting for a new one would time out.
        if is_same_image:
            break
        if deadline.wait(_POLL_S) and not cancel.is_set():
            listed = "still lists the previous image" if name in after else "does not list it"
            raise kind_nodes.cannot_load(reference, node, f"the node {listed} after the import")
        after = kind_nodes.list_images(engine, node)
    return after


def _stored_ids(engine: Engine, node: Node, name: str) -> set[str]:
    """Return the image id of each platform of the image *name* in a node's containerd store.

    Unlike crictl's list, that store is up to date right after an import.
    """
    for line in engine.exec(node.id, (*_CTR, "images", "ls")).out.splitlines():
        columns = line.split()
        if columns[:1] == [name] and len(columns) > 2:
            return _config_digests(engine, node, columns[2], _MAX_DEPTH)
    return set()


def _config_digests(engine: Engine, node: Node, digest: str, depth: int) -> set[str]:
    found: set[str] = set()
    with suppress(ValueError, LookupError, TypeError):  # the manifests of other platforms are absent
        document = json.loads(engine.exec(node.id, (*_CTR, "content", "get", digest)).out)
        if "config" in document:
            return {document["config"]["digest"]}
        for manifest in document["manifests"] if depth else ():
            found |= _config_digests(engine, node, manifest["digest"], depth - 1)
    return found
