"""Check that names are unique, and that the container and node names made from them are short enough."""

import posixpath
from collections.abc import Iterable, Iterator, Sequence

from forge.spec.model import Cluster, Environment
from forge.spec.parser.nodes import Path
from forge.spec.problems import Problem
from forge.spec.source import Source

MAX_DERIVED = 63
"""The longest name of a container or node.

These are host names on the lab network, so each is one DNS label (RFC 1035, 2.3.4).
"""


def names_are_unique(environment: Environment, source: Source) -> Iterator[Problem]:
    spec = environment.spec
    certificates = spec.certificates
    authorities = certificates.authorities if certificates else ()
    leaves = certificates.leaves if certificates else ()
    yield from _unique(source, "cluster", ("spec", "clusters"), [c.name for c in spec.clusters])
    yield from _unique(source, "service", ("spec", "services"), [s.name for s in spec.services])
    yield from _unique(source, "forward", ("spec", "forwards"), [f.name for f in spec.forwards])
    yield from _unique(source, "volume", ("spec", "volumes"), [v.name for v in spec.volumes])
    yield from _unique(source, "image", ("spec", "images"), [i.name for i in spec.images])
    yield from _unique(source, "secret", ("spec", "secrets"), [s.name for s in spec.secrets])
    yield from _unique(source, "input", ("spec", "inputs"), [i.name for i in spec.inputs])
    under = ("spec", "certificates")
    yield from _unique(source, "authority", (*under, "authorities"), [a.name for a in authorities])
    yield from _unique(source, "leaf", (*under, "leaves"), [leaf.name for leaf in leaves])
    for index, leaf in enumerate(leaves):
        if leaf.name in {a.name for a in authorities}:
            message = f'the leaf "{leaf.name}" has the name of an authority, so they would share a directory'
            yield source.problem("FG0115", message, (*under, "leaves", index, "name"))


def _unique(source: Source, what: str, path: Path, names: Sequence[str]) -> Iterator[Problem]:
    first: dict[str, int] = {}
    for index, name in enumerate(names):
        if name in first:
            line = source.line((*path, first[name], "name"))
            message = f'duplicate {what} name "{name}"; the first is in {line}'
            help_ = "give it another name"
            if source.is_from_compose((*path, index, "name")):
                help_ += "; in a lab, names are in lower case, with a hyphen for each _ and dot"
            yield source.problem("FG0115", message, (*path, index, "name"), help=help_)
        first.setdefault(name, index)


def mount_targets_are_unique(environment: Environment, source: Source) -> Iterator[Problem]:
    """Reject two volumes at one target, which the engine would refuse or shadow."""
    for index, service in enumerate(environment.spec.services):
        seen: set[str] = set()
        for entry, volume in enumerate(service.volumes):
            target = posixpath.normpath(volume.target)
            if target in seen:
                message = f'"{service.name}" mounts two volumes at "{target}"'
                path = ("spec", "services", index, "volumes", entry, "target")
                yield source.problem("FG0115", message, path, help="give each its own target")
            seen.add(target)


def derived_names_fit(environment: Environment, source: Source) -> Iterable[Problem]:
    name, spec = environment.metadata.name, environment.spec
    for index, service in enumerate(spec.services):
        container = f"{name}-{service.name}"
        if len(container) > MAX_DERIVED:
            path = ("spec", "services", index, "name")
            yield _too_long(
                source, "container", container, path, "the name of the environment or the service"
            )
    for index, cluster in enumerate(spec.clusters):
        if spec.runtime.provider == "embedded" or cluster.driver in ("existing", "embedded"):
            continue
        node = _longest_node(spec.runtime.kind_name(cluster.name), cluster)
        if len(node) > MAX_DERIVED:
            path = ("spec", "clusters", index, "name")
            yield _too_long(source, "node", node, path, "the cluster's name or spec.runtime.clusterPrefix")


def _too_long(source: Source, what: str, derived: str, path: Path, shorten: str) -> Problem:
    message = f'the {what} name "{derived}" would have {len(derived)} characters; the limit is {MAX_DERIVED}'
    return source.problem("FG0116", message, path, help=f"shorten {shorten} by {len(derived) - MAX_DERIVED}")


def _longest_node(kind_name: str, cluster: Cluster) -> str:
    """Return the longest name among the containers that KIND creates for a cluster.

    KIND numbers nodes from the second (control-plane, control-plane2), and adds a load balancer container if
    there are several control planes.
    """
    planes, workers = cluster.nodes.control_planes, cluster.nodes.workers
    role = "control-plane" + (str(planes) if planes > 1 else "")
    # KIND puts a load balancer container in front of several control planes.
    if planes > 1:
        return max(f"{kind_name}-{role}", f"{kind_name}-external-load-balancer", key=len)
    worker = f"worker{workers}" if workers > 1 else "worker"
    return f"{kind_name}-{max(role, worker, key=len)}"
