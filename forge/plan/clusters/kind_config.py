"""Derive a cluster's KIND configuration from forge.yaml.

Malformed parts are left for kind to report. The exception is a malformed `extraPortMappings` on the node that
gets the cluster's `ports`, which is dropped; validation warns about it.
"""

import posixpath
from collections.abc import Iterable, Mapping
from copy import deepcopy
from pathlib import PurePosixPath
from typing import TYPE_CHECKING, Any

from forge.plan.resources import PortBinding
from forge.spec.flat_network import RANGE_FIELDS, networking

if TYPE_CHECKING:
    from forge.spec.model import Cluster


def kind_config(cluster: Cluster) -> dict[str, Any]:
    """Return `kindConfig`, with the cluster's `ports` published on its first control-plane node."""
    config = deepcopy(dict(cluster.kind_config or {}))
    if not cluster.ports:
        return config
    roles = ["control-plane"] * cluster.nodes.control_planes + ["worker"] * cluster.nodes.workers
    config["nodes"] = config.get("nodes") or [{"role": role} for role in roles]
    published = [
        {"containerPort": port.container, "hostPort": port.host, "protocol": port.protocol.upper()}
        | ({"listenAddress": port.bind_address} if port.bind_address else {})
        for port in cluster.ports
    ]
    node = next((node for node in _entries(config, "nodes") if node.get("role") != "worker"), {})
    node["extraPortMappings"] = [*_entries(node, "extraPortMappings"), *published]
    return config


def published_ports(config: Mapping[str, Any]) -> list[PortBinding]:
    """Return the ports of this machine that lead to the nodes, except those that kind picks at random."""
    ports = []
    for node in _entries(config, "nodes"):
        for mapping in _entries(node, "extraPortMappings"):
            host, container = mapping.get("hostPort"), mapping.get("containerPort")
            if isinstance(host, int) and host > 0 and isinstance(container, int):
                address = str(mapping.get("listenAddress") or "0.0.0.0")  # noqa: S104 - kind's default
                ports.append(
                    PortBinding(address, host, container, str(mapping.get("protocol", "tcp")).lower())
                )
    return ports


def with_ranges(config: dict[str, Any], cluster: str, allocated: Mapping[str, str]) -> dict[str, Any]:
    """Return the kind configuration with the cluster's allocated pod and Service CIDRs in `networking`."""
    own = {name: allocated[key] for name in RANGE_FIELDS if (key := f"{cluster}/{name}") in allocated}
    given = config.get("networking") or {}
    return config | {"networking": {**given, **own}} if own and isinstance(given, Mapping) else config


def with_absolute_mounts(config: Mapping[str, Any], root: str, state_dir: str) -> dict[str, Any]:
    """Resolve each `hostPath` like other paths in forge.yaml, since kind runs in a temporary directory."""
    resolved = deepcopy(dict(config))
    for node in _entries(resolved, "nodes"):
        for mount in _entries(node, "extraMounts"):
            if isinstance(path := mount.get("hostPath"), str):
                first, _, rest = posixpath.normpath(path).partition("/")
                parts = (state_dir, rest) if first == ".forge" else (root, path)
                mount["hostPath"] = posixpath.normpath(posixpath.join(*parts))
    return resolved


def mount_sources(config: Mapping[str, Any]) -> list[str]:
    """Return the `hostPath` of each entry of `extraMounts`."""
    sources = []
    for node in _entries(config, "nodes"):
        sources += [mount.get("hostPath") for mount in _entries(node, "extraMounts")]
    return [source for source in sources if isinstance(source, str)]


def mount_targets(config: Mapping[str, Any]) -> list[PurePosixPath]:
    """Return the paths inside the nodes at which `extraMounts` mounts something."""
    targets = []
    for node in _entries(config, "nodes"):
        for mount in _entries(node, "extraMounts"):
            path = str(mount.get("containerPath")).lstrip("/")
            targets.append(PurePosixPath(posixpath.normpath(f"/{path}")))
    return targets


def names_node_images(config: Mapping[str, Any]) -> bool:
    return any(node.get("image") for node in _entries(config, "nodes"))


def has_custom_cni(cluster: Cluster) -> bool:
    return bool(networking(cluster).get("disableDefaultCNI"))


def needs_ipv6(config: Mapping[str, Any] | None) -> bool:
    found = (config or {}).get("networking")
    return isinstance(found, Mapping) and found.get("ipFamily") in ("ipv6", "dual")


def _entries(parent: Mapping[str, Any], key: str) -> list[dict[str, Any]]:
    entries = parent.get(key)
    return [entry for entry in entries if isinstance(entry, dict)] if isinstance(entries, list) else []


def kind_nodes(clusters: Iterable[Cluster]) -> int:
    """Count the nodes that these clusters have on a runtime whose default driver is kind."""
    count = 0
    for cluster in clusters:
        if cluster.driver in (None, "kind"):
            listed = (cluster.kind_config or {}).get("nodes")
            count += len(listed) if listed else cluster.nodes.control_planes + cluster.nodes.workers
    return count
