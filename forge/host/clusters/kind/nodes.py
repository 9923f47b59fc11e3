"""The node containers of KIND clusters on an engine: found by kind's labels, owned by their network.

kind gives its containers no label of ours. What is ours beyond doubt is the network that they sit on,
which carries the environment's labels and was made for it alone.
"""

from __future__ import annotations

import time
from collections import Counter
from collections.abc import Callable, Collection, Iterable, Mapping
from concurrent.futures import ThreadPoolExecutor
from contextlib import suppress
from dataclasses import dataclass

from forge.host.engine import Engine, EngineError, containers, labels
from forge.host.engine.models import ContainerInfo
from forge.plan.values import Owner

CLUSTER = "io.x-k8s.kind.cluster"
ROLE = "io.x-k8s.kind.role"
_API_PORT = 6443
_STOP_S = 10
_QUIET_S = 0.3


@dataclass(frozen=True, slots=True)
class Node:
    """One container. role: `control-plane`, `worker`, `external-load-balancer`. state: the engine's
    word. networks: ids, or names while it was never started (engines settle the id then). port: of this
    machine on which its API is published, None for none."""

    id: str
    name: str
    cluster: str
    role: str
    state: str
    networks: tuple[str, ...] = ()
    port: int | None = None
    bind: str = "127.0.0.1"

    @property
    def running(self) -> bool:
        return self.state == "running"


def find(engine: Engine, cluster: str | None = None) -> dict[str, tuple[Node, ...]]:
    """Nodes by cluster, of one cluster or of all; control planes first, as they are to be started."""
    label = CLUSTER if cluster is None else f"{CLUSTER}={cluster}"
    found: dict[str, list[Node]] = {}
    for container in engine.containers(("label", label)):
        node = _node(container)
        found.setdefault(node.cluster, []).append(node)
    return {name: tuple(sorted(nodes, key=_place)) for name, nodes in found.items()}


def _place(node: Node) -> tuple[int, str]:
    order = ("external-load-balancer", "control-plane")
    return (order.index(node.role) if node.role in order else len(order), node.name)


def _node(container: ContainerInfo) -> Node:
    networks = tuple(network.network_id or name for name, network in container.networks.items())
    api = next((port for port in container.ports if port.container == _API_PORT), None)
    return Node(
        id=container.id,
        name=container.name,
        cluster=container.labels.get(CLUSTER, ""),
        role=container.labels.get(ROLE, ""),
        state=container.status,
        networks=networks or (container.network_mode,),
        port=api.host if api else None,
        bind=api.bind if api else "127.0.0.1",
    )


def owners(engine: Engine) -> dict[str, Owner]:
    """Network id, and name where only one has it, -> whose it is, of the networks of environments."""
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
    """Whose they are by their network, None where they are nobody's, or not all the same one's."""
    each = {next((networks[i] for i in node.networks if i in networks), None) for node in nodes}
    return each.pop() if len(each) == 1 else None


def server(nodes: Iterable[Node]) -> str | None:
    """Where the API is published on this machine; None while it is not."""
    by_role = {node.role: node for node in reversed(tuple(nodes)) if node.port}
    front = by_role.get("external-load-balancer") or by_role.get("control-plane")
    return None if front is None else f"https://{front.bind}:{front.port}"


def network_server(nodes: Iterable[Node]) -> str:
    """Where containers of the same network reach the API: by the name that the engine resolves."""
    names = {node.role: node.name for node in reversed(tuple(nodes))}
    front = names.get("external-load-balancer") or names.get("control-plane") or ""
    return f"https://{front}:{_API_PORT}"


def start(engine: Engine, nodes: Collection[Node]) -> None:
    """Starts those that do not run, in their order: a restart gives addresses in that order again."""
    for node in nodes:
        if not node.running:
            _start(engine, node)


def _start(engine: Engine, node: Node) -> None:
    if node.state == "paused":
        engine.call(lambda client: client.container.unpause(node.id))
    else:
        engine.call(lambda client: client.container.start(node.id))


def restart(engine: Engine, nodes: Collection[Node]) -> None:
    _at_once(nodes, lambda n: engine.call(lambda client: client.container.restart(n.id, time=_STOP_S)))


def stop(engine: Engine, nodes: Collection[Node]) -> None:
    """Those that are gone, or stand still, are a success."""
    _at_once(nodes, lambda n: _stop(engine, n))


def _stop(engine: Engine, node: Node) -> None:
    try:
        containers.graceful_stop(engine, node.id, _STOP_S)
    except EngineError as refused:
        if not refused.not_found:
            raise


def remove(engine: Engine, nodes: Collection[Node]) -> None:
    """With their anonymous volumes. Those that are gone are a success."""
    _at_once(nodes, lambda n: _remove(engine, n))


def _remove(engine: Engine, node: Node) -> None:
    containers.force_remove(engine, node.id)
    if engine.is_podman:  # kind gives each node a separate volume, labelled with the node's name
        volumes = engine.call(lambda client: client.volume.list(filters=[("label", f"{node.name}=true")]))
        engine.call(lambda client: client.volume.remove(list(volumes)))


def remove_all(engine: Engine, cluster: str, within_s: float = 10.0) -> None:
    """Removes all nodes of a cluster whose maker was just killed. A request of its own may still be with
    the engine, so it looks again until nothing new has come for a moment."""
    until, quiet = time.monotonic() + within_s, 0.0
    while quiet < _QUIET_S and time.monotonic() < until:
        nodes = find(engine, cluster).get(cluster, ())
        with suppress(EngineError):  # one that is just being made; it is there in the next look
            remove(engine, nodes)
        quiet = 0.0 if nodes else quiet + 0.1
        time.sleep(0.1)


def _at_once(nodes: Collection[Node], act: Callable[[Node], object]) -> None:
    if not nodes:
        return
    with ThreadPoolExecutor(len(nodes)) as pool:
        list(pool.map(act, nodes))
