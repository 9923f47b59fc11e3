"""Allocate the pod and Service CIDRs of clusters on a flat network, where pods reach other clusters.

The module also adds the routes between those clusters to a run that covers only a part of the lab.

A CIDR is stable while its cluster remains in forge.yaml. That includes a cluster that leaves its flat
network, because a change of its CIDRs would make `up` replace the cluster.
"""

import hashlib
from collections.abc import Collection, Iterable, Mapping, Sequence
from dataclasses import replace
from ipaddress import IPv4Network, ip_network
from itertools import combinations

from forge.errors import UsageError
from forge.plan.resources import RoutesResource
from forge.plan.values import Desired, Key
from forge.spec.flat_network import RANGE_FIELDS, given_ranges
from forge.spec.model import Cluster

_POOLS = {"podSubnet": ("10.128.0.0", 16, 96), "serviceSubnet": ("10.224.0.0", 20, 256)}
"""The first address, prefix length and count of the pod and Service ranges to allocate from.

They avoid lab subnets and kind's defaults.
"""


def ranges_of(cluster: Cluster, allocated: Mapping[str, str]) -> dict[str, str]:
    """Return a cluster's pod and Service CIDRs, keyed by `podSubnet` and `serviceSubnet`.

    A range that forge.yaml sets overrides an allocated one.
    """
    own = {name: allocated[key] for name in RANGE_FIELDS if (key := f"{cluster.name}/{name}") in allocated}
    return own | {name: str(given) for name, given in given_ranges(cluster).items()}


def needs_ranges(clusters: Iterable[Cluster], recorded: Mapping[str, str]) -> bool:
    return any(c.flat_network and len(ranges_of(c, recorded)) < len(RANGE_FIELDS) for c in clusters)


def reserved_ranges(clusters: Iterable[Cluster]) -> dict[str, str]:
    """Map each pod or Service CIDR that forge.yaml sets on a flat network to its cluster.

    The lab's subnet must avoid these ranges.
    """
    members = (cluster for cluster in clusters if cluster.flat_network)
    return {cidr: f"cluster {c.name}" for c in members for cidr in ranges_of(c, {}).values()}


def allocate_ranges(
    clusters: Sequence[Cluster], subnet: str | None, recorded: Mapping[str, str], taken: Collection[str]
) -> dict[str, str]:
    """Allocate the pod and Service CIDRs of clusters on flat networks, keeping the recorded ones.

    Returns `cluster/field` -> CIDR. The host's subnets in `taken` are avoided if possible. Raises UsageError
    FG0820 if ranges overlap or none is left.
    """
    given = {f"{c.name}/{name}": cidr for c in clusters for name, cidr in given_ranges(c).items()}
    unset = [
        (c, name, key) for c in clusters for name in RANGE_FIELDS if (key := f"{c.name}/{name}") not in given
    ]
    ranges = {key: IPv4Network(recorded[key]) for _, _, key in unset if key in recorded}
    lab = {"the lab network": IPv4Network(subnet)} if subnet else {}
    for cluster, name, key in unset:
        if cluster.flat_network and key not in ranges:
            ranges[key] = _free_range(cluster.name, name, [*(lab | given | ranges).values()], taken)
    allocated = {key: str(cidr) for key, cidr in ranges.items()}
    for network in dict.fromkeys(c.flat_network for c in clusters if c.flat_network):
        _reject_overlap([c for c in clusters if c.flat_network == network], allocated, lab)
    return allocated


def _free_range(cluster: str, name: str, used: Sequence[IPv4Network], taken: Collection[str]) -> IPv4Network:
    """Return an unused pod or Service CIDR for a cluster, preferably one that the host does not use.

    The search starts at a hash of the cluster's name, so the order of the clusters rarely matters. Raises
    UsageError FG0820 if none is left.
    """
    first, prefix, count = _POOLS[name]
    base = IPv4Network(f"{first}/{prefix}")
    start = int.from_bytes(hashlib.sha256(cluster.encode()).digest()[:4], "big")
    offsets = ((start + step) % count * base.num_addresses for step in range(count))
    candidates = (IPv4Network((int(base[0]) + offset, prefix)) for offset in offsets)
    free = [one for one in candidates if not any(map(one.overlaps, used))]
    if not free:
        raise UsageError(
            "FG0820",
            f"no {name} is left for cluster {cluster!r}",
            why=f"all {count} ranges from {first} are in use",
            hint=f"set kindConfig.networking.{name} on it",
            changed=False,
        )
    host = [
        n
        for cidr in taken
        if isinstance(n := ip_network(cidr, strict=False), IPv4Network) and n.prefixlen > 1
    ]
    return next((one for one in free if not any(map(one.overlaps, host))), free[0])


def _reject_overlap(
    members: Sequence[Cluster], allocated: Mapping[str, str], lab: Mapping[str, IPv4Network]
) -> None:
    named = {
        f"the {name} of cluster {cluster.name}": IPv4Network(cidr)
        for cluster in members
        for name, cidr in ranges_of(cluster, allocated).items()
    }
    for (one, first), (other, second) in combinations({**named, **lab}.items(), 2):
        if first.overlaps(second):
            raise UsageError(
                "FG0820",
                f"the ranges of flat network {members[0].flat_network!r} overlap",
                why=f"{one} is {first}, and {other} is {second}",
                hint="change the range in kindConfig.networking, or omit it to let Forge pick one",
                changed=False,
            )


def with_routes(
    desired: Mapping[Key, Desired], only: tuple[Key, ...], running: Collection[Key]
) -> tuple[Mapping[Key, Desired], tuple[Key, ...]]:
    """Extend a run that covers only the resources in *only* with the IP routes of its clusters.

    Returns the new *desired* and *only*. The flat-network routes to and from those clusters are added without
    the dependencies that would bring up further clusters. *running* has the recorded resources that no fault
    has stopped.
    """
    routes = {key: d.resource for key, d in desired.items() if isinstance(d.resource, RoutesResource)}
    if not routes or not only:
        return desired, only
    reached, queue = set(), [key for key in only if key in desired]
    while queue:
        if (key := queue.pop()) not in reached and key not in routes:
            reached.add(key)
            queue += [need.key for need in desired[key].needs]
    added = [
        key
        for key, resource in routes.items()
        if any(Key("cluster", member.name) in reached for member in (resource.own, *resource.peers))
        and ((own := Key("cluster", key.name)) in reached or own in running)
    ]
    reached.update(added)
    narrowed = {
        key: replace(desired[key], needs=tuple(n for n in desired[key].needs if n.key in reached))
        for key in reached
    }
    return {**desired, **narrowed}, (*only, *added)
