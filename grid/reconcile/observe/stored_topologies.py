"""Read the topology ConfigMaps that the operator has written."""

from collections.abc import Iterable, Mapping

from grid.contract.names import LABEL_GATEWAY, LABEL_NETWORK, LABEL_TOPOLOGY
from grid.contract.topology import TOPOLOGY_KEY, TopologyRejected, Upstream, parse_topology
from grid.kube.api import Document
from grid.reconcile.observed_state import StoredTopology


def read_topologies(
    configmaps: Iterable[Document], previous: Mapping[tuple[str, str], StoredTopology]
) -> dict[tuple[str, str], StoredTopology]:
    """Return the topologies among *configmaps* by (namespace, name), parsing only those that changed."""
    found = {}
    for document in configmaps:
        metadata, data = document["metadata"], document.get("data") or {}
        labels, key = metadata.get("labels", {}), (metadata["namespace"], metadata["name"])
        if LABEL_TOPOLOGY in labels:
            before = previous.get(key)
            parsed = (before.clusters, before.has_grid_id) if before and before.data == data else _parse(data)
            found[key] = StoredTopology(
                labels.get(LABEL_NETWORK, ""), labels.get(LABEL_GATEWAY, ""), data, *parsed
            )
    return found


def _parse(data: Mapping[str, str]) -> tuple[Mapping[str, Upstream], bool]:
    try:
        topology = parse_topology(data.get(TOPOLOGY_KEY, "").encode())
    except TopologyRejected:
        # A damaged topology is assumed to have had a grid id. Otherwise its rewrite could lose the
        # restriction of its routes to that grid.
        return {}, True
    return {each.name: each for each in topology.clusters}, bool(topology.grid_id)
