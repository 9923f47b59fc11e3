"""Give each cluster its pool of load-balancer addresses, so that no two clusters hold one address.

A pool is a list of ranges, written `first-last`. It keeps its addresses until its cluster is deleted, because
Services and captures hold them. It grows by further ranges, and shrinks from its end.
"""

from collections.abc import Iterable, Mapping, Sequence
from dataclasses import field
from ipaddress import IPv4Address

from forge.errors import UsageError
from praxis_frozen import Frozen

type Pool = tuple[str, ...]


class PoolRequest(Frozen):
    """The pools that a lab asks for.

    Attributes:
        room: For each cluster that gets a pool, the addresses from which it may be taken, as integers.
        size: The number of addresses in a pool.
        chosen: The range that forge.yaml sets for a cluster, in place of *size*.
        may_shrink: False if the run may not reach the cluster, which would then go on using the addresses.
    """

    room: Mapping[str, range]
    size: int
    chosen: Mapping[str, str] = field(default_factory=dict)
    may_shrink: bool = True


def assign_pools(request: PoolRequest, held: Mapping[str, Pool]) -> dict[str, Pool]:
    """Return the pool of each cluster. Raises UsageError FG0602 if one does not fit.

    Args:
        held: The pools that clusters have now. One that the request does not name stays as it is. An address
            that a pool gives up is free only in the next run, when its cluster has stopped handing it out.
    """
    pools = dict(held)
    taken = {name: addresses_of(pool) for name, pool in held.items()}
    for name, wanted in request.chosen.items():
        if request.may_shrink or name not in held:
            _require_free(name, wanted, request.room[name], taken)
            pools[name] = (wanted,)
            taken[name] = [*taken.get(name, ()), *addresses_of([wanted])]
    for name, room in request.room.items():
        if name in request.chosen:
            continue
        own = taken.get(name, [])
        if len(own) < request.size:
            added = _free(name, request.size - len(own), room, taken)
            taken[name] = [*own, *added]
            # The first range is `network.pool`, and an edit of it would change the steps that read it.
            first = pools.get(name, ())[:1]
            pools[name] = (*first, *_ranges(taken[name][len(addresses_of(first)) :]))
        elif request.may_shrink:
            pools[name] = _shortened(pools[name], request.size)
    return pools


def addresses_of(pool: Iterable[str]) -> list[int]:
    """Return the addresses of a pool as integers, in the order of its ranges."""
    addresses: list[int] = []
    for text in pool:
        first, last = (int(IPv4Address(end)) for end in text.split("-"))
        addresses += range(first, last + 1)
    return addresses


def dropped_addresses(before: Pool, after: Pool) -> set[str]:
    return {str(IPv4Address(one)) for one in set(addresses_of(before)) - set(addresses_of(after))}


def _shortened(pool: Pool, size: int) -> Pool:
    kept: list[str] = []
    for text in pool:
        kept += _ranges(addresses_of([text])[: size - len(addresses_of(kept))])
    return tuple(kept)


def _ranges(addresses: Sequence[int]) -> Pool:
    """Write addresses as ranges, one for each run of consecutive ones."""
    runs: list[list[int]] = []
    for address in addresses:
        if runs and runs[-1][1] + 1 == address:
            runs[-1][1] = address
        else:
            runs.append([address, address])
    return tuple(f"{IPv4Address(first)}-{IPv4Address(last)}" for first, last in runs)


def _free(name: str, count: int, room: range, taken: Mapping[str, Sequence[int]]) -> list[int]:
    """Return *count* free addresses: the first unbroken range, or else the lowest ones.

    A new pool must be one range, because manifests that read `network.pool` see only the first.
    """
    used = sorted(address for addresses in taken.values() for address in addresses if address in room)
    starts, stops = [room.start, *(address + 1 for address in used)], [*used, room.stop]
    gaps = [range(start, stop) for start, stop in zip(starts, stops, strict=True)]
    for gap in gaps:
        if len(gap) >= count:
            return list(gap[:count])
    free = [address for gap in gaps for address in gap]
    if name in taken and len(free) >= count:
        return free[:count]
    raise UsageError(
        "FG0602",
        f"no room for the load-balancer addresses of cluster {name!r}",
        why=f"it needs {count} more, and the pools leave {len(free)} free in {_ends(room)}",
        hint="set a smaller network.loadBalancer.poolSize, or a larger spec.network.subnet, which replaces "
        "the clusters; the pool of a removed cluster is free once `up` has deleted that cluster",
        changed=False,
    )


def _require_free(name: str, wanted: str, room: range, taken: Mapping[str, Sequence[int]]) -> None:
    addresses = set(addresses_of([wanted]))
    holders = [other for other, own in taken.items() if other != name and not addresses.isdisjoint(own)]
    if min(addresses) not in room or max(addresses) not in room:
        why = f"pools must lie in {_ends(room)}; the rest of the subnet is for nodes and services"
    elif holders:
        why = f"it overlaps the pool of cluster {holders[0]!r}"
    else:
        return
    what = f"cluster {name!r} cannot have the pool {wanted}"
    raise UsageError("FG0602", what, why=why, hint="choose another range as its `pool`", changed=False)


def _ends(room: range) -> str:
    return f"{IPv4Address(room[0])}-{IPv4Address(room[-1])}"
