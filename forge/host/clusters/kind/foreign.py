"""Reach a kind cluster that Forge did not create, through its node containers on this engine."""

from __future__ import annotations

import re
from collections.abc import Callable, Sequence

from forge.host.clusters.kind import nodes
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
    the node's machine id must also be the one inside that container. Only running nodes can be checked, and
    at least one must run. A restart changes the id, so the result must not be cached.

    Raises NodesOutOfReach, or ToolMissing if the engine does not answer.
    """
    machine_ids = {}
    places = set()
    for node in listed:
        provider = _PROVIDER_ID.fullmatch((node.get("spec") or {}).get("providerID") or "")
        if provider is None:
            raise NodesOutOfReach(f"its node {node['metadata']['name']} was not made by kind")
        places.add((provider["runtime"], provider["cluster"]))
        machine_ids[provider["container"]] = ((node.get("status") or {}).get("nodeInfo") or {}).get(
            "machineID"
        )
    if len(places) != 1:
        raise NodesOutOfReach("its nodes are not those of one kind cluster")
    ((runtime, cluster),) = places
    engine = open_engine(runtime)
    containers = {node.name: node for node in nodes.find(engine, cluster).get(cluster, ())}

    def is_that_container(name: str) -> bool:
        container = containers.get(name)
        if container is None or not machine_ids[name]:
            return False
        if not container.running:  # no fault acts on a stopped node
            return True
        return bool(engine.exec(container.id, ("cat", "/etc/machine-id")).out.strip() == machine_ids[name])

    for name, is_proven in zip(
        machine_ids, parallel_map(is_that_container, list(machine_ids), 8), strict=True
    ):
        if not is_proven:
            raise NodesOutOfReach(f"its node {name} is not a container of the engine at {engine.endpoint}")
    if not any(containers[name].running for name in machine_ids):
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
