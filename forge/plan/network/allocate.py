"""Allocate a lab's subnet, service addresses, cluster blocks and load-balancer pools.

While the subnet stays the same, a service keeps its address as long as it is in forge.yaml, and a cluster
until it is deleted. A new one takes the first free range. A container engine's subnet is split into
quarters:

    first      the gateway and addresses that the engine assigns (cluster nodes)
    second     static service addresses
    the rest   one load-balancer pool per cluster

The embedded runtime uses a loopback range, 127.x.0.0/16, split into sixteen /20 blocks:

    first      services, starting at 127.x.1.1
    the rest   one per cluster, see `block_layout`
"""

import hashlib
from collections.abc import Iterable, Iterator, Mapping
from dataclasses import field
from ipaddress import IPv4Address, IPv4Network, ip_network

from forge.errors import OperationFailed, UsageError
from forge.plan.network.pools import PoolRequest, assign_pools
from forge.plan.runtimes import traits_of
from forge.plan.values import Allocation
from praxis_frozen import Frozen

ENGINE_PREFIX = 22
"""The prefix length of a lab's subnet on a container engine.

A /22 holds 250 nodes, 250 services and 25 pools of 20. Docker's default of /16 allows only about 30 networks.
"""

_ENGINE_RANGE = IPv4Network("10.64.0.0/10")
_SERVICE_RANGE = IPv4Network("10.96.0.0/12")
"""kubeadm's default range for Services. A lab's subnet must avoid it, or nodes could not reach the lab."""
_LOOPBACK_BLOCKS = range(16, 255)
"""Second octets of loopback ranges. Those below 16 are left to the system (127.0.0.1, 127.0.1.1)."""


_BLOCK = 4096
"""The number of IP addresses in an embedded cluster's /20 block.

Half are for pods, which is far more than one machine runs.
"""


class AllocationRequest(Frozen):
    """A lab's request for a subnet, service IP addresses and load-balancer pools.

    Attributes:
        environment: The lab's name, whose hash decides where the search for a free subnet starts.
        network: Whether the lab has a network.
        subnet: The value of `spec.network.subnet` in forge.yaml, if set.
        services: The names of the services that need an IP address.
        clusters: The names of the clusters that get a load-balancer pool of `pool_size` addresses (0 for
            none).
        embedded: The names of the embedded clusters, each of which also gets a block of loopback addresses.
        cluster_ranges: The clusters' pod and Service CIDRs, which a new automatic subnet avoids.
        fixed: The IP addresses that forge.yaml sets for services, by service name.
        existing: The clusters that exist now, whether or not forge.yaml has them.
        chosen_pools: The pools that forge.yaml sets, by cluster.
        is_partial: True if the run covers only a part of the lab.
    """

    environment: str
    runtime: str
    network: bool
    services: tuple[str, ...] = ()
    subnet: str | None = None
    clusters: tuple[str, ...] = ()
    embedded: tuple[str, ...] = ()
    pool_size: int = 0
    cluster_ranges: tuple[IPv4Network, ...] = ()
    fixed: Mapping[str, str] = field(default_factory=dict)
    existing: tuple[str, ...] = ()
    chosen_pools: Mapping[str, str] = field(default_factory=dict)
    is_partial: bool = False


def is_allocated(request: AllocationRequest, recorded: Allocation) -> bool:
    """Return True if the recorded allocation has the subnet, and every address, block and pool, requested.

    A service's recorded address is not compared with a fixed one that the request sets.
    """
    if not request.network:
        return True
    fixed = recorded.subnet is not None and request.subnet in (None, recorded.subnet)
    pooled = set(request.clusters) if request.pool_size else set()
    return (
        fixed
        and set(request.services) <= set(recorded.addresses)
        and set(request.embedded) <= set(recorded.blocks)
        and pooled <= set(recorded.pools)
    )


def allocate(request: AllocationRequest, recorded: Allocation, taken: Mapping[str, str]) -> Allocation:
    """Return a lab's subnet, service addresses and pools, keeping recorded ones and allocating the rest.

    Recorded addresses are dropped if the subnet changes. `taken` maps each CIDR in use outside this lab to
    its user. Raises UsageError if the subnet is too small, and OperationFailed if it is in use, no subnet is
    free or no service address is left.
    """
    if not request.network:
        return Allocation()
    subnet = _subnet(request, recorded, taken)
    kept = recorded if recorded.subnet == str(subnet) else Allocation()
    addresses = _addresses(request, subnet, kept.addresses)
    blocks = _blocks(request, subnet, kept.blocks)
    wanted = _pool_request(request, subnet, blocks)
    holders = dict.fromkeys((*wanted.room, *request.existing))
    pools = assign_pools(wanted, {name: kept.pool_of(name) for name in holders if kept.pool_of(name)})
    used = {name: pools[name] for name in wanted.room}
    reserved = {name: pool for name, pool in pools.items() if pool and name not in used}
    return Allocation(str(subnet), addresses, used, blocks, reserved_pools=reserved)


def dynamic_range(subnet: str) -> str:
    """Return the part of the subnet from which the container engine assigns addresses."""
    return str(next(IPv4Network(subnet).subnets(prefixlen_diff=2)))


def service_range(runtime: str, subnet: str) -> Iterator[IPv4Address]:
    """Yield the IP addresses of a lab's subnet that services may get, lowest first."""
    network = IPv4Network(subnet)
    if traits_of(runtime).uses_loopback:
        return (network[i] for i in range(257, _BLOCK) if i % 256 not in (0, 255))
    quarter = network.num_addresses // 4
    return (network[i] for i in range(quarter, 2 * quarter))


class BlockLayout(Frozen):
    """The addresses within an embedded cluster's /20: API server, node, Service CIDR and pod CIDR.

    The load-balancer pool lies between the two CIDRs.
    """

    api: str
    node: str
    services: str
    pods: str


def block_layout(block: str) -> BlockLayout:
    """Divide an embedded cluster's /20 CIDR into its API and node addresses, Service CIDR and pod CIDR.

    The block has 512 addresses for the cluster itself, 512 for Services, 1,024 for the load-balancer pool and
    2,048 for pods.
    """
    network = IPv4Network(block)
    return BlockLayout(
        api=str(network[1]),
        node=str(network[2]),
        services=f"{network[512]}/23",
        pods=f"{network[2048]}/21",
    )


def _subnet(request: AllocationRequest, recorded: Allocation, taken: Mapping[str, str]) -> IPv4Network:
    """Choose the lab's subnet: the one in forge.yaml, else the recorded one, else the first free one."""
    if request.subnet is not None:
        return _configured_subnet(request, recorded, taken)
    if recorded.subnet is not None:
        return IPv4Network(recorded.subnet)
    avoided = (_SERVICE_RANGE, *request.cluster_ranges)
    for candidate in _candidates(request):
        if not any(map(candidate.overlaps, avoided)) and _overlap(candidate, taken) is None:
            return candidate
    hint = "take down environments you no longer need"
    if not traits_of(request.runtime).uses_loopback:
        hint += ", or set spec.network.subnet"
    raise OperationFailed(
        "FG0601",
        f"no free subnet for environment {request.environment!r}",
        why=f"every candidate overlaps one of {len(taken)} subnets in use",
        hint=hint,
        changed=False,
    )


def _configured_subnet(
    request: AllocationRequest, recorded: Allocation, taken: Mapping[str, str]
) -> IPv4Network:
    subnet = IPv4Network(str(request.subnet))
    room = sum(1 for _ in service_range(request.runtime, str(subnet)))
    if room < len(request.services) - len(request.fixed):
        raise UsageError(
            "FG0602",
            f"spec.network.subnet {subnet} is too small",
            why=f"it has room for {room} services, and {len(request.services)} need an address",
            hint="use a larger subnet, such as a /22",
            changed=False,
        )
    holder = _overlap(subnet, taken)
    # Once the lab is up, its own network is among the subnets in use, and must not count as a conflict.
    if holder is not None and recorded.subnet != str(subnet):
        raise OperationFailed(
            "FG0601",
            f"spec.network.subnet {subnet} is taken",
            why=holder,
            hint="choose another subnet, or omit it to let Forge pick a free one",
            changed=False,
        )
    return subnet


def _blocks(request: AllocationRequest, subnet: IPv4Network, kept: Mapping[str, str]) -> Mapping[str, str]:
    """Assign a /20 of the subnet to each embedded cluster.

    The subnet's first /20 is reserved for services.
    """
    blocks = {name: kept[name] for name in (*request.embedded, *request.existing) if name in kept}
    if not request.embedded:
        return blocks
    free = (str(b) for b in list(subnet.subnets(new_prefix=20))[1:] if str(b) not in set(blocks.values()))
    for name in request.embedded:
        if name not in blocks:
            block = next(free, None)
            if block is None:
                raise _subnet_full(
                    f"no address block left for cluster {name!r}",
                    f"{subnet} holds 15 clusters",
                    "use at most 15 clusters on the embedded runtime, or pass `--runtime docker`",
                )
            blocks[name] = block
    return blocks


def _pool_request(request: AllocationRequest, subnet: IPv4Network, blocks: Mapping[str, str]) -> PoolRequest:
    """Say where each cluster's pool may lie: in its own block, or else in the subnet's upper half."""
    room = {}
    for name in request.clusters if request.pool_size else ():
        if name in blocks:
            begin = int(IPv4Network(blocks[name])[1024])
            room[name] = range(begin, begin + 1024)
        else:
            room[name] = range(int(subnet[subnet.num_addresses // 2]), int(subnet.broadcast_address))
    chosen = {name: pool for name, pool in request.chosen_pools.items() if name in room}
    return PoolRequest(room, request.pool_size, chosen, may_shrink=not request.is_partial)


def _subnet_full(what: str, why: str, hint: str) -> UsageError:
    return UsageError("FG0602", what, why=why, hint=hint, changed=False)


def _candidates(request: AllocationRequest) -> Iterator[IPv4Network]:
    """Yield the candidate subnets, starting at a hash of the lab's name.

    The same lab therefore tries the same subnet first each time, and two labs rarely start with the same one.
    """
    if traits_of(request.runtime).uses_loopback:
        blocks: Iterable[IPv4Network] = [IPv4Network(f"127.{x}.0.0/16") for x in _LOOPBACK_BLOCKS]
    else:
        blocks = _ENGINE_RANGE.subnets(new_prefix=ENGINE_PREFIX)
    every = list(blocks)
    name_hash = int.from_bytes(hashlib.sha256(request.environment.encode()).digest()[:4], "big")
    # Candidates inside kubeadm's Service range are never used. Every lab whose name hashes into that range
    # would move on to the first subnet after it, so these labs are spread over the other subnets instead.
    if every[name_hash % len(every)].overlaps(_SERVICE_RANGE):
        every = [block for block in every if not block.overlaps(_SERVICE_RANGE)]
    start = name_hash % len(every)
    yield from every[start:]
    yield from every[:start]


def _overlap(candidate: IPv4Network, taken: Mapping[str, str]) -> str | None:
    """Describe the subnet in use that overlaps the candidate, or return None if there is none.

    Default routes and a VPN's /1 routes are ignored.
    """
    for cidr, who in taken.items():
        other = ip_network(cidr, strict=False)
        # A default route (/0) and the two /1 routes with which a VPN overrides it cover every address. If
        # they counted as in use, no subnet would ever be free.
        if isinstance(other, IPv4Network) and other.prefixlen > 1 and other.overlaps(candidate):
            return f"{cidr} belongs to {who}"
    return None


def _addresses(request: AllocationRequest, subnet: IPv4Network, kept: Mapping[str, str]) -> Mapping[str, str]:
    """Assign an IP address to each service: its fixed one, else its recorded one, else a free one."""
    addresses = dict(request.fixed)
    for name in request.services:
        if name in kept and kept[name] not in request.fixed.values():
            addresses.setdefault(name, kept[name])
    used = set(addresses.values())
    free = (str(a) for a in service_range(request.runtime, str(subnet)) if str(a) not in used)
    for name in request.services:
        if name not in addresses:
            address = next(free, None)
            if address is None:
                is_size_fixed = traits_of(request.runtime).uses_loopback
                raise OperationFailed(
                    "FG0602",
                    f"no address left for service {name!r}",
                    why=f"{subnet} has no more room for services",
                    hint="use fewer services" if is_size_fixed else "set a larger spec.network.subnet",
                    changed=False,
                )
            addresses[name] = address
    return addresses
