"""Find, start, stop and remove the node containers of KIND clusters.

kind cannot add Forge's labels to its containers, so ownership comes from the labels of their network, or from
the mark of owner_mount.py.
"""

import time
from collections import Counter
from collections.abc import Callable, Collection, Iterable, Mapping
from contextlib import suppress
from dataclasses import field, replace

from forge.host.clusters.kind import owner_mount
from forge.host.clusters.state_files import ClusterDirectory
from forge.host.engine import Engine, EngineError, containers, labels
from forge.host.engine.models import ContainerInfo
from forge.plan.values import Owner
from forge.threads import all_at_once
from praxis_frozen import Frozen

CLUSTER = "io.x-k8s.kind.cluster"
ROLE = "io.x-k8s.kind.role"
API_PORT = 6443
_STOP_S = 10
_QUIET_S = 0.3


class Node(Frozen):
    """The container of one KIND node.

    Attributes:
        role: `control-plane`, `worker` or `external-load-balancer`.
        networks: The IDs of its container networks, or their names before its first start.
        port: The host port of its API server, if published.
        cached_images: The value of Forge's cached-images label, which a node has only if it runs from a
            cached node image.
        marked_owner: The lab that a node on the network `kind` is marked with.
    """

    id: str
    name: str
    cluster: str
    role: str
    state: str
    networks: tuple[str, ...] = ()
    port: int | None = None
    bind: str = "127.0.0.1"
    started_at: float = field(default=0.0, compare=False)
    cached_images: str = field(default="", compare=False, repr=False)
    marked_owner: Owner | None = field(default=None, compare=False, repr=False)

    @property
    def running(self) -> bool:
        return self.state == "running"


class ClusterNodes(Frozen):
    """The nodes on which Forge may inject faults into one cluster, with the cluster's name in kind."""

    engine: Engine
    name: str
    find: Callable[[], tuple[Node, ...]]


def find(engine: Engine, cluster: str | None = None) -> dict[str, tuple[Node, ...]]:
    """Return the node containers of one or all KIND clusters, by the cluster's name in kind.

    Each cluster's nodes are in the order in which to start them: load balancer, control planes, workers.
    """
    label = CLUSTER if cluster is None else f"{CLUSTER}={cluster}"
    found: dict[str, list[Node]] = {}
    for container in engine.containers(("label", label)):
        node = _node(container)
        found.setdefault(node.cluster, []).append(node)
    return {
        name: tuple(sorted(_with_marked_balancer(nodes), key=_start_order)) for name, nodes in found.items()
    }


def _with_marked_balancer(cluster: list[Node]) -> list[Node]:
    """Give kind's load balancer, which takes no mounts, the mark of the control planes behind it."""
    marks = {node.marked_owner for node in cluster if node.role == "control-plane"}
    if len(marks) != 1:
        return cluster
    (mark,) = marks
    return [
        replace(one, marked_owner=mark) if one.role == "external-load-balancer" else one for one in cluster
    ]


def named(engine: Engine, cluster: str) -> tuple[Node, ...]:
    """Return the nodes of the KIND cluster of this name, whoever owns it."""
    return find(engine, cluster).get(cluster, ())


def created_in(engine: Engine, folder: ClusterDirectory) -> tuple[Node, ...]:
    """Return the nodes of the cluster that Forge has created with this folder of the state directory.

    The result is empty if someone has deleted that cluster, also if they have created another of its name.
    """
    metadata = folder.read_metadata()
    present = named(engine, metadata.full_name) if metadata else ()
    if metadata is None or not present:
        return ()
    networks = owners(engine)
    return tuple(node for node in present if owner_of([node], networks) == metadata.owner)


def _start_order(node: Node) -> tuple[int, str]:
    order = ("external-load-balancer", "control-plane")
    return (order.index(node.role) if node.role in order else len(order), node.name)


def _node(container: ContainerInfo) -> Node:
    networks = tuple(network.network_id or name for name, network in container.networks.items())
    api = next((port for port in container.ports if port.container == API_PORT), None)
    return Node(
        id=container.id,
        name=container.name,
        cluster=container.labels.get(CLUSTER, ""),
        role=container.labels.get(ROLE, ""),
        state=container.status,
        networks=networks or (container.network_mode,),
        port=api.host if api else None,
        bind=api.bind if api else "127.0.0.1",
        started_at=container.started_at or 0.0,
        cached_images=container.labels.get(labels.CACHED_IMAGES, ""),
        marked_owner=owner_mount.owner_in(container.mounts),
    )


def owners(engine: Engine) -> dict[str, Owner]:
    """Return the Forge environment that owns each of the engine's networks, for those that have an owner.

    Each network appears under its ID, and also under its name if no other network has that name.
    """
    found = engine.networks()
    names = Counter(n.name for n in found)
    owned: dict[str, Owner] = {}
    for network in found:
        owner = labels.owner_of(network.labels)
        if owner is not None:
            owned[network.id] = owner
            if names[network.name] == 1:
                owned[network.name] = owner
    return owned


def owner_of(nodes: Iterable[Node], networks: Mapping[str, Owner]) -> Owner | None:
    """Return the environment that all these nodes are marked with or have the network of, or None."""
    each = set()
    for node in nodes:
        by_network = next((networks[one] for one in node.networks if one in networks), None)
        each.add(node.marked_owner or by_network)
    return each.pop() if len(each) == 1 else None


def server(nodes: Iterable[Node]) -> str | None:
    """Return the API server's URL on its published host port, or None if no port is published."""
    by_role = {node.role: node for node in reversed(tuple(nodes)) if node.port}
    front = by_role.get("external-load-balancer") or by_role.get("control-plane")
    if front is None:
        return None
    return (
        f"https://[{front.bind}]:{front.port}" if ":" in front.bind else f"https://{front.bind}:{front.port}"
    )


def network_server(nodes: Iterable[Node]) -> str:
    """Return the API server's URL for containers on the same network."""
    names = {node.role: node.name for node in reversed(tuple(nodes))}
    front = names.get("external-load-balancer") or names.get("control-plane") or ""
    return f"https://{front}:{API_PORT}"


def addresses(engine: Engine, nodes: Iterable[Node]) -> dict[Node, str]:
    """Return the addresses of the running Kubernetes nodes, in the order given."""
    running = [node for node in nodes if node.running and node.role != "external-load-balancer"]
    inspected = engine.inspect_containers([node.id for node in running]) if running else ()
    found = {container.id: container.address for container in inspected}
    return {node: address for node in running if (address := found.get(node.id))}


def start(engine: Engine, nodes: Collection[Node]) -> None:
    """Start or unpause the nodes that are not running, one after the other in the given order.

    The engine assigns IP addresses in start order, so a fixed order helps the nodes to get their old ones.
    """
    for node in nodes:
        if not node.running:
            _start(engine, node)


def _start(engine: Engine, node: Node) -> None:
    if node.state == "paused":
        engine.call(lambda docker: docker.container.unpause(node.id))
    else:
        engine.call(lambda docker: docker.container.start(node.id))


def restart(engine: Engine, nodes: Collection[Node]) -> None:
    all_at_once(lambda n: engine.run("container", "restart", "-t", str(_STOP_S), n.id), nodes)


def stop(engine: Engine, nodes: Collection[Node]) -> None:
    """Stop the nodes, ignoring missing and already stopped ones."""
    all_at_once(lambda n: _stop(engine, n), nodes)


def _stop(engine: Engine, node: Node) -> None:
    try:
        containers.graceful_stop(engine, node.id, _STOP_S)
    except EngineError as refused:
        if not refused.not_found:
            raise


def remove(engine: Engine, nodes: Collection[Node]) -> None:
    """Remove the nodes and their anonymous volumes, ignoring missing ones."""
    # kind's load balancer goes first, because only the other nodes may show whose it is.
    balancers = [node for node in nodes if node.role == "external-load-balancer"]
    for group in (balancers, [node for node in nodes if node not in balancers]):
        all_at_once(lambda n: _remove(engine, n), group)


def _remove(engine: Engine, node: Node) -> None:
    containers.force_remove(engine, node.id)
    if engine.is_podman:  # kind gives each node a separate volume, labelled with the node's name
        volumes = engine.run("volume", "ls", "--quiet", f"--filter=label={node.name}=true").split()
        if volumes:
            engine.run("volume", "rm", *volumes)


def remove_all(engine: Engine, cluster: str, within_s: float = 10.0) -> None:
    """Remove all node containers of a cluster whose creation failed or was interrupted.

    The engine may still be creating a node after kind was killed, so the removal is repeated until none has
    appeared for a moment. After *within_s* seconds it gives up without an error.
    """
    until, quiet = time.monotonic() + within_s, 0.0
    while quiet < _QUIET_S and time.monotonic() < until:
        nodes = named(engine, cluster)
        with suppress(EngineError):  # still being created; the next pass removes it
            remove(engine, nodes)
        quiet = 0.0 if nodes else quiet + 0.1
        time.sleep(0.1)
