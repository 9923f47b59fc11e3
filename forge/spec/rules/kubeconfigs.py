"""Validate the clusters' context names and `spec.kubeconfigs`."""

import posixpath
from collections.abc import Iterator

from forge.spec.flat_network import networking
from forge.spec.model import Cluster, Environment
from forge.spec.parser.nodes import Path
from forge.spec.problems import Problem
from forge.spec.rules.paths import used_paths
from forge.spec.source import Source


def contexts_are_unique(environment: Environment, source: Source) -> Iterator[Problem]:
    """Report a `context` of a KIND or embedded cluster that another cluster has too, on any runtime."""
    spec = environment.spec
    holders: dict[str, str] = {}
    for cluster in spec.clusters:
        if cluster.chosen_context is None:
            names = (spec.context_of(cluster), cluster.context or spec.runtime.kind_name(cluster.name))
            holders |= dict.fromkeys(names, cluster.name)
    for index, cluster in enumerate(spec.clusters):
        if cluster.chosen_context is None:
            continue
        holder = holders.setdefault(cluster.chosen_context, cluster.name)
        if holder != cluster.name:
            message = f'the cluster "{holder}" has the context "{cluster.chosen_context}" too'
            path = ("spec", "clusters", index, "context")
            yield source.problem("FG0115", message, path, help="give each cluster a context of its own")


def files_can_be_written(environment: Environment, source: Source) -> Iterator[Problem]:
    """Report a path that is used twice, a repeated cluster, and a cluster that has no node address."""
    spec = environment.spec
    if not spec.kubeconfigs:
        return
    clusters = {cluster.name: cluster for cluster in spec.clusters}
    taken = {posixpath.normpath(used.path) for used in used_paths(environment) if used.made}
    taken |= {posixpath.normpath(cluster.kubeconfig) for cluster in spec.clusters if cluster.kubeconfig}
    for index, file in enumerate(spec.kubeconfigs):
        at: Path = ("spec", "kubeconfigs", index)
        path = posixpath.normpath(file.path)
        if path in taken:
            message = "the lab already has another file at this path"
            yield source.problem("FG0115", message, (*at, "path"), help="give each file a path of its own")
        taken.add(path)
        for entry, name in enumerate(file.clusters):
            if name in file.clusters[:entry]:
                message = f'the cluster "{name}" is listed twice'
                yield source.problem("FG0115", message, (*at, "clusters", entry), help="remove one")
            elif file.address == "node" and name in clusters and (why := _why_no_node(clusters[name])):
                message = f'Forge has no node address for the cluster "{name}", which {why}'
                help_ = "list that cluster in a file without `address: node`"
                yield source.problem("FG0125", message, (*at, "clusters", entry), help=help_)


def _why_no_node(cluster: Cluster) -> str:
    if cluster.driver == "existing":
        return "has driver: existing"
    return "has no IPv4" if networking(cluster).get("ipFamily") == "ipv6" else ""
