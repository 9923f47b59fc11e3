"""Validate cluster driver settings and network requirements."""

from collections.abc import Iterator
from ipaddress import IPv4Network

from forge.spec.flat_network import networking
from forge.spec.model import Cluster, Environment, LoadBalancer
from forge.spec.parser.nodes import Path
from forge.spec.problems import Problem
from forge.spec.source import Source

_RESERVED = 3  # the network's own address, its broadcast, the gateway


def settings_match_driver(environment: Environment, source: Source) -> Iterator[Problem]:
    """Report cluster settings that its driver cannot use, or that it needs and lacks."""
    provider = environment.spec.runtime.provider
    network = environment.spec.network
    for index, cluster in enumerate(environment.spec.clusters):
        path: Path = ("spec", "clusters", index)
        if (
            cluster.driver == "existing"
            and (cluster.context or cluster.kubeconfig) is None
            and not source.is_damaged((*path, "context"), (*path, "kubeconfig"))
        ):
            message = f'existing cluster "{cluster.name}" needs a kubeconfig context'
            yield source.problem("FG0125", message, (*path, "driver"), help="add context: <name>")
        yield from _unsupported_keys(cluster, path, source)
        has_subnet = bool(network and network.subnet) or source.is_damaged(("spec", "network"))
        if cluster.pool and not has_subnet:
            help_ = "set network.subnet, with the pool in its upper half"
            yield source.problem("FG0125", "a chosen pool needs a fixed subnet", (*path, "pool"), help=help_)
        nodes = (cluster.kind_config or {}).get("nodes")
        if nodes and not isinstance(nodes, list | tuple):
            fix = "list them as [{role: control-plane}], or use the cluster's own `nodes: {workers: N}`"
            at = (*path, "kindConfig", "nodes")
            yield source.problem("FG0104", "kindConfig.nodes must be a list", at, help=fix)
        if cluster.driver == "kind" and provider == "embedded":
            message = "the embedded runtime has no container engine for a KIND cluster"
            yield source.problem(
                "FG0125", message, (*path, "driver"), help="remove driver, or change the provider"
            )


def _unsupported_keys(cluster: Cluster, path: Path, source: Source) -> Iterator[Problem]:
    if cluster.driver != "existing" and cluster.kubeconfig is not None:
        message = "kubeconfig is only for a cluster with driver: existing"
        help_ = "add driver: existing; to have Forge write a file, use spec.kubeconfigs"
        yield source.problem("FG0125", message, (*path, "kubeconfig"), on_key=True, help=help_)
    if cluster.driver in ("existing", "embedded"):
        kind_only = {
            "nodeImage": cluster.node_image,
            "kindConfig": cluster.kind_config,
            "ports": cluster.ports or None,
            "pool": cluster.pool,
        }
        for key in [key for key, value in kind_only.items() if value is not None]:
            message = f"{key} is only for a KIND cluster, and this one has driver: {cluster.driver}"
            yield source.problem("FG0125", message, (*path, key), on_key=True, help="remove it")


def node_counts_take_effect(environment: Environment, source: Source) -> Iterator[Problem]:
    for index, cluster in enumerate(environment.spec.clusters):
        if not cluster.nodes.model_fields_set:
            continue
        path: Path = ("spec", "clusters", index, "nodes")
        if cluster.driver == "existing":
            yield source.warning("FG0125", "nodes is ignored for an existing cluster", path, help="remove it")
        elif (cluster.kind_config or {}).get("nodes"):
            message = "nodes is ignored because kindConfig.nodes is set"
            yield source.warning("FG0125", message, path, help="list every node in kindConfig.nodes only")


def port_mappings_take_effect(environment: Environment, source: Source) -> Iterator[Problem]:
    """Warn about malformed `extraPortMappings` on the node that also gets the cluster's `ports`.

    Forge rewrites that node's list and keeps only its mappings, so kind never sees the mistake.
    """
    for index, cluster in enumerate(environment.spec.clusters):
        nodes = (cluster.kind_config or {}).get("nodes")
        if not cluster.ports or not isinstance(nodes, list):
            continue
        for position, node in enumerate(nodes):
            if not isinstance(node, dict) or node.get("role") == "worker":
                continue
            entries = node.get("extraPortMappings") or []
            if not isinstance(entries, list) or not all(isinstance(entry, dict) for entry in entries):
                message = "extraPortMappings must be a list of mappings; anything else in it is ignored"
                at: Path = ("spec", "clusters", index, "kindConfig", "nodes", position, "extraPortMappings")
                fix = "write each entry as `- {containerPort: 80, hostPort: 8080}`"
                yield source.warning("FG0104", message, at, help=fix)
            break


def metallb_has_addresses(environment: Environment, source: Source) -> Iterator[Problem]:
    """Warn about an IPv6 or dual-stack cluster that uses MetalLB, whose pool Forge makes IPv4 only."""
    spec = environment.spec
    balancer = spec.network.load_balancer if spec.network else None
    for index, cluster in enumerate(spec.clusters):
        family = networking(cluster).get("ipFamily")
        if family not in ("ipv6", "dual"):
            continue
        has_pool = balancer.type == "metallb" if balancer else _has_pool_step(cluster, environment)
        if has_pool:
            services = "its LoadBalancer Services" if family == "ipv6" else "its IPv6 LoadBalancer Services"
            message = f'MetalLB gets only IPv4 addresses in cluster "{cluster.name}", so {services} get none'
            at: Path = ("spec", "clusters", index, "kindConfig", "networking", "ipFamily")
            fix = "use ipFamily: ipv4, or set network.loadBalancer.type: none and install your own pool"
            yield source.warning("FG0983", message, at, help=fix)


def _has_pool_step(cluster: Cluster, environment: Environment) -> bool:
    for name in cluster.stacks:
        stack = environment.spec.stacks.get(name)
        for step in stack.steps if stack else ():
            if any(leaf.type == "metallb-auto-pool" for leaf in step.leaves()):
                return True
    return False


def subnet_is_large_enough(environment: Environment, source: Source) -> Iterator[Problem]:
    """Report a lab subnet that is too small for the load-balancer pools, nodes, services and gateway."""
    spec = environment.spec
    if spec.network is None or spec.network.subnet is None:
        return
    balancer = spec.network.load_balancer or LoadBalancer()
    own = [c for c in spec.clusters if c.driver != "existing"]
    pools = len(own) * balancer.pool_size if balancer.type != "none" else 0
    nodes = sum(c.nodes.control_planes + c.nodes.workers for c in own)
    services = sum(s.network == "environment" for s in spec.services)
    needed = pools + nodes + services + _RESERVED
    room = IPv4Network(spec.network.subnet).num_addresses
    if needed > room:
        message = (
            f"the subnet has {room} addresses, but the lab needs {needed}, including {pools} for "
            "load-balancer pools"
        )
        help_ = "use a larger subnet, or reduce loadBalancer.poolSize"
        yield source.problem("FG0114", message, ("spec", "network", "subnet"), help=help_)


def warn_about_podman_networks(environment: Environment, source: Source) -> Iterator[Problem]:
    network = environment.spec.network
    if environment.spec.runtime.provider == "podman" and network is not None and network.cross_cluster:
        message = "a network shared by clusters is tested on Docker; on Podman it is best effort"
        yield source.warning(
            "FG0127", message, ("spec", "runtime", "provider"), help="use docker where you can"
        )
