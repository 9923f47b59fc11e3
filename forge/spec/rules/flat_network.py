"""Validate clusters with `flatNetwork`, whose pods and Services can reach each other directly."""

from collections.abc import Iterator
from ipaddress import IPv4Network

from forge.spec.fields import DEFAULT_ZONE
from forge.spec.flat_network import RANGE_FIELDS, given_ranges, networking
from forge.spec.model import Cluster, Environment
from forge.spec.parser.nodes import Path
from forge.spec.problems import Problem
from forge.spec.rules.walk import all_leaf_steps
from forge.spec.source import Source

_MIN_SERVICES = 16  # the cluster's DNS has the eleventh address


def _members(environment: Environment) -> Iterator[tuple[Path, Cluster]]:
    clusters = enumerate(environment.spec.clusters)
    return ((("spec", "clusters", index), cluster) for index, cluster in clusters if cluster.flat_network)


def members_can_be_routed(environment: Environment, source: Source) -> Iterator[Problem]:
    """Report a `flatNetwork` cluster that is not a KIND cluster with usable IPv4 ranges."""
    is_embedded = environment.spec.runtime.provider == "embedded"
    for path, cluster in _members(environment):
        driver = cluster.driver or ("embedded" if is_embedded else "kind")
        if driver != "kind":
            message = f'flatNetwork is only for a KIND cluster, and "{cluster.name}" is {driver}'
            help_ = "remove it, or run the cluster on KIND"
            yield source.problem("FG0180", message, (*path, "flatNetwork"), on_key=True, help=help_)
        at, settings = (*path, "kindConfig", "networking"), networking(cluster)
        if settings.get("ipFamily") in ("ipv6", "dual"):
            message = "a flat network is IPv4 only"
            yield source.problem("FG0180", message, (*at, "ipFamily"), help="remove ipFamily or flatNetwork")
            continue
        given = given_ranges(cluster)
        for name in RANGE_FIELDS:
            if settings.get(name) and (name not in given or given[name].num_addresses < _MIN_SERVICES):
                message = f"{name} must be one IPv4 range, a /28 or larger"
                yield source.problem("FG0180", message, (*at, name), help="omit it to let Forge pick one")


def ranges_are_disjoint(environment: Environment, source: Source) -> Iterator[Problem]:
    seen: dict[str | None, dict[str, IPv4Network]] = {}
    for path, cluster in _members(environment):
        earlier = seen.setdefault(cluster.flat_network, {})
        for name, cidr in given_ranges(cluster).items():
            if other := next((who for who, used in earlier.items() if used.overlaps(cidr)), None):
                at = (*path, "kindConfig", "networking", name)
                message = f"{cidr} overlaps {other}, {earlier[other]}"
                yield source.problem("FG0181", message, at, help="omit it to let Forge pick one")
            earlier[f'the {name} of cluster "{cluster.name}"'] = cidr


def zones_have_one_writer(environment: Environment, source: Source) -> Iterator[Problem]:
    """Report a step that configures a DNS zone which the cluster's flat network already serves."""
    network = environment.spec.network
    lab_zone = (network and network.dns_zone) or DEFAULT_ZONE
    for path, step in all_leaf_steps(environment):
        for field, (kind, zone) in step.outputs().items():
            owners = (c for _, c in _members(environment) if (kind, zone) == ("zone", f"{c.name}.{lab_zone}"))
            shared = {owner.flat_network for owner in owners}
            if shared and any(
                c.flat_network in shared and path[2] in c.stacks for _, c in _members(environment)
            ):
                message = f"the flat network already serves the zone {zone}"
                yield source.problem("FG0182", message, (*path, field), help="remove this step")
