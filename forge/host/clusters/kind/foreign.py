"""Reach a kind cluster that Forge did not create, through its node containers on this engine."""

import re
from collections.abc import Callable, Sequence

from forge.host.clusters.kind import nodes, recovery
from forge.host.engine import Engine
from forge.host.kube import kubeconfig
from forge.plan.objects import Object
from forge.threads import parallel_map

_PROVIDER_ID = re.compile(r"kind://(?P<runtime>docker|podman)/(?P<cluster>[^/]+)/(?P<container>[^/]+)")


class NodesOutOfReach(Exception):
    """A cluster's nodes are not provably containers of this engine. The message says why."""


def prove_nodes(listed: Sequence[Object], open_engine: Callable[[str], Engine]) -> tuple[Engine, str]:
    """Return the engine and the name of the kind cluster whose containers are these Kubernetes nodes.

    A node's `providerID` names its container, but another machine may have a cluster of the same name. So
    the node's machine id must also be the one inside that container. At least one node must pass that check.
    It skips a node whose container is stopped or deleted, or has not reported since a restart, which changes
    the id. The result must not be cached.

    Raises NodesOutOfReach, or ToolMissing if the engine does not answer.
    """
    machine_ids = {}
    reported_at = {}
    places = set()
    for node in listed:
        provider = _PROVIDER_ID.fullmatch((node.get("spec") or {}).get("providerID") or "")
        if provider is None:
            raise NodesOutOfReach(f"its node {node['metadata']['name']} was not made by kind")
        places.add((provider["runtime"], provider["cluster"]))
        machine_ids[provider["container"]] = ((node.get("status") or {}).get("nodeInfo") or {}).get(
            "machineID"
        )
        reported_at[provider["container"]] = recovery.last_heartbeat(node)
    if len(places) != 1:
        raise NodesOutOfReach("its nodes are not those of one kind cluster")
    ((runtime, cluster),) = places
    engine = open_engine(runtime)
    containers = {node.name: node for node in nodes.named(engine, cluster)}

    def is_that_container(name: str) -> bool | None:
        """Return None if the node cannot be checked."""
        container = containers.get(name)
        if container is None:
            return None
        if not machine_ids[name]:
            return False
        if not container.running:
            return None
        if engine.exec(container.id, ("cat", "/etc/machine-id")).out.strip() == machine_ids[name]:
            return True
        return None if 0 < reported_at[name] < container.started_at else False

    proofs = dict(zip(machine_ids, parallel_map(is_that_container, list(machine_ids), 8), strict=True))
    is_any_proven = any(proofs.values())
    for name, is_proven in proofs.items():
        is_stopped = name in containers and not containers[name].running
        if is_proven is False or not (is_any_proven or is_stopped):
            raise NodesOutOfReach(f"its node {name} is not a container of the engine at {engine.endpoint}")
    if not is_any_proven:
        raise NodesOutOfReach(f"none of its nodes runs on the engine at {engine.endpoint}")
    return engine, cluster


def admin_context(engine: Engine, cluster: str, present: Sequence[nodes.Node]) -> kubeconfig.KubeContext:
    """Read the administrator's credentials from a control-plane node, as `kind get kubeconfig` does.

    Raises InvalidKubeconfig or ValueError.
    """
    plane = next((node for node in present if node.role == "control-plane"), None)
    text = "" if plane is None else engine.exec(plane.id, ("cat", "/etc/kubernetes/admin.conf")).out
    document = kubeconfig.parse(text)
    found = kubeconfig.pick(document, str(document.get("current-context")), cluster)
    return found.with_name(f"kind-{cluster}")
