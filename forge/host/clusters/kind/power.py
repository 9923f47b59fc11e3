"""Stop KIND nodes so that they stay stopped, and start them at the addresses that they had.

Docker hands out addresses in the order that containers start, so the nodes of several clusters swap theirs.
A node then rewrites its certificates, its pods dial another cluster's API until the old address expires, and
several control planes never find each other. On Podman, the nodes are simply stopped and started.
"""

import json
from collections.abc import Sequence
from contextlib import suppress
from typing import Final

from forge.host.clusters.kind import nodes
from forge.host.clusters.kind.nodes import Node
from forge.host.clusters.state_files import ClusterDirectory
from forge.host.engine import Engine, EngineError

_FILE: Final = "node-addresses.json"
_KIND_POLICY: Final = "on-failure:1"
"""The restart policy that kind gives its node containers.

Under it, a start of Docker revives a stopped node whose init exited with an error code.
"""


def record_addresses(engine: Engine, present: Sequence[Node], folder: ClusterDirectory) -> None:
    """Remember each running node's IPv4 and IPv6 address on the network that it was created on."""
    known = _read(folder)
    now = {
        container.name: [container.network_mode, network.ip_address, network.global_ipv6_address or ""]
        for container in engine.inspect_containers([node.id for node in present if node.running])
        if (network := container.networks.get(container.network_mode)) and network.ip_address
    }
    if known | now != known:
        folder.write_file(_FILE, json.dumps(known | now).encode())


def address_of(engine: Engine, node: Node, folder: ClusterDirectory) -> str | None:
    """Return a node's IPv4 address. For a stopped node, it is the one that `start` will ask for."""
    if live := nodes.addresses(engine, [node]).get(node):
        return live
    recorded = _read(folder).get(node.name)
    return recorded[1] if recorded else None


def stop(engine: Engine, present: Sequence[Node], folder: ClusterDirectory) -> None:
    prepare_stop(engine, present, folder)
    nodes.stop(engine, present)


def prepare_stop(engine: Engine, present: Sequence[Node], folder: ClusterDirectory) -> None:
    """Make sure that the nodes stay down once they exit, and that `start` knows their addresses."""
    if present and not engine.is_podman:
        record_addresses(engine, present, folder)
        # Under kind's restart policy, a restart of the Docker daemon would bring a stopped node back.
        engine.call(lambda docker: docker.container.update([node.id for node in present], restart="no"))


def start(engine: Engine, present: Sequence[Node], folder: ClusterDirectory) -> None:
    """Start a cluster's stopped nodes, and unpause its paused ones.

    On Docker, it restores kind's restart policy and gives each node its recorded IP address, or another if
    that is taken. On Podman, the nodes are simply started.
    """
    if engine.is_podman:
        nodes.start(engine, present)
        return
    known = _read(folder)
    engine.call(lambda docker: docker.container.update([node.id for node in present], restart=_KIND_POLICY))
    for node in present:
        if node.state != "exited" or node.name not in known:
            nodes.start(engine, [node])
            continue
        network, ipv4, ipv6 = known[node.name]
        try:
            _reconnect(engine, node, network, ipv4, ipv6 or None)
            nodes.start(engine, [node])
        except EngineError:
            _reconnect(engine, node, network)
            nodes.start(engine, [node])


def freeze(engine: Engine, present: Sequence[Node]) -> None:
    if running := [node.id for node in present if node.running]:
        engine.call(lambda docker: docker.container.pause(running))


def thaw(engine: Engine, present: Sequence[Node], since: float) -> bool:
    """Unpause a frozen cluster's nodes, and return whether none of them has stopped or restarted since.

    *since* is the Unix time of the freeze. Each node must still be paused, or have been running since before
    then. Without nodes, the result is False.
    """
    if paused := [node.id for node in present if node.state == "paused"]:
        engine.call(lambda docker: docker.container.unpause(paused))
    outlasted = [node.state == "paused" or (node.running and node.started_at <= since) for node in present]
    return bool(present) and all(outlasted)


def _reconnect(
    engine: Engine, node: Node, network: str, ipv4: str | None = None, ipv6: str | None = None
) -> None:
    with suppress(EngineError):  # an interrupted start has already disconnected it
        engine.call(lambda docker: docker.network.disconnect(network, node.id))
    engine.call(lambda docker: docker.network.connect(network, node.id, ip=ipv4, ip6=ipv6))


def _read(folder: ClusterDirectory) -> dict[str, list[str]]:
    try:
        return dict(json.loads((folder.path / _FILE).read_bytes()))
    except OSError, ValueError, TypeError:
        return {}
