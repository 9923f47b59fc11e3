"""Choose LoadBalancer addresses by MetalLB's rules. No I/O.

Pools come from `--lb-pool` (named `default`) and IPAddressPool objects. A Service may request a pool or an
address. It keeps its address while that remains valid, and addresses are never shared.
"""

import ipaddress
from collections.abc import Iterable, Mapping, Sequence

from forge.embedded.api.machinery import selectors
from forge.embedded.api.machinery.values import Json, dig
from praxis_frozen import Frozen

DEFAULT = "default"
_MAX_ADDRESSES = 65_536
"""About how many addresses of a pool's range are searched for a free one. A lab's pool has dozens.

It is also the priority of the `--lb-pool` pool, which is thus tried after IPAddressPools that set no
priority.
"""

_POOL = ("metallb.io/address-pool", "metallb.universe.tf/address-pool")
_ADDRESSES = ("metallb.io/loadBalancerIPs", "metallb.universe.tf/loadBalancerIPs")


class AddressPool(Frozen):
    """A load-balancer address pool.

    ranges: the first and last IPv4 address of each range, as integers.
    automatic: if True, a Service may get an address without naming this pool.
    advertised: if False, addresses are assigned but unreachable.
    namespaces: the namespaces served, or None for all.
    priority: pools with lower values are tried first.
    """

    name: str
    ranges: tuple[tuple[int, int], ...]
    automatic: bool = True
    advertised: bool = True
    namespaces: frozenset[str] | None = None
    priority: int = 0

    def holds(self, address: str) -> bool:
        number = int(ipaddress.IPv4Address(address))
        return any(first <= number <= last for first, last in self.ranges)

    def addresses(self) -> Iterable[str]:
        for first, last in self.ranges:
            for number in range(first, min(last, first + _MAX_ADDRESSES) + 1):
                yield str(ipaddress.IPv4Address(number))


class Allocation(Frozen):
    """An assigned address and its pool or, if `address` is empty, the reason in `why`."""

    address: str = ""
    pool: str = ""
    why: str = ""


def parse_range(text: str) -> tuple[int, int]:
    """Parse `A-B` or a CIDR into an integer range. Raises ValueError."""
    first, dash, last = text.strip().partition("-")
    if dash:
        pair = int(ipaddress.IPv4Address(first.strip())), int(ipaddress.IPv4Address(last.strip()))
        if pair[0] > pair[1]:
            raise ValueError(f"the range {text!r} ends before it begins")
        return pair
    network = ipaddress.IPv4Network(text.strip(), strict=False)
    return int(network[0]), int(network[-1])


def parse_pool(text: str) -> AddressPool | None:
    """Parse the comma-separated `--lb-pool` value, or return None if it is empty. Raises ValueError."""
    parts = [part for part in text.split(",") if part.strip()]
    return (
        AddressPool(DEFAULT, tuple(parse_range(part) for part in parts), priority=_MAX_ADDRESSES)
        if parts
        else None
    )


def of_objects(objects: Sequence[Json], advertisements: Sequence[Json]) -> tuple[AddressPool, ...]:
    """Convert MetalLB IPAddressPool objects to pools, leaving out those that are being deleted.

    A pool is advertised if one of the L2Advertisements covers it. Invalid ranges, which MetalLB's webhook
    would reject, are skipped.
    """
    return tuple(
        _pool(one, advertisements) for one in objects if not dig(one, "metadata", "deletionTimestamp")
    )


def _pool(one: Json, advertisements: Sequence[Json]) -> AddressPool:
    spec = one.get("spec") or {}
    ranges = []
    for text in spec.get("addresses") or []:
        try:
            ranges.append(parse_range(text))
        except ValueError:
            continue
    allocation = spec.get("serviceAllocation") or {}
    namespaces = allocation.get("namespaces")
    return AddressPool(
        one["metadata"]["name"],
        tuple(ranges),
        automatic=spec.get("autoAssign") is not False,
        advertised=any(_advertises(a, one) for a in advertisements),
        namespaces=frozenset(namespaces) if namespaces else None,
        priority=int(allocation.get("priority") or _MAX_ADDRESSES - 1),
    )


def _advertises(advertisement: Json, pool: Json) -> bool:
    """Return whether a MetalLB L2Advertisement covers the IPAddressPool *pool*.

    Both must be in the same namespace. An advertisement that names and selects no pools covers all pools
    there.
    """
    spec = advertisement.get("spec") or {}
    if advertisement["metadata"].get("namespace") != pool["metadata"].get("namespace"):
        return False
    names, chosen = spec.get("ipAddressPools") or [], spec.get("ipAddressPoolSelectors") or []
    if not names and not chosen:
        return True
    labels = pool["metadata"].get("labels") or {}
    return pool["metadata"]["name"] in names or any(_selects(one, labels) for one in chosen)


def _selects(selector: Json, labels: Mapping[str, str]) -> bool:
    """Return whether *selector* matches *labels*. An invalid selector matches nothing."""
    try:
        return selectors.label_selector(selector).matches(labels)
    except selectors.BadSelector:
        return False


def choose(service: Json, pools: Sequence[AddressPool], taken: Mapping[str, str]) -> Allocation:
    """Choose a Service's load-balancer address, or give the reason why there is none.

    *taken* maps addresses to their owners' `namespace/name`.
    """
    namespace, me = service["metadata"].get("namespace", ""), _service_key(service)
    fit = sorted(
        (p for p in pools if p.namespaces is None or namespace in p.namespaces),
        key=lambda p: (p.priority, p.name),
    )
    requested = _requested_address(service)
    named = _annotation(service, _POOL)
    if requested:
        return _allocate_requested(requested, named, fit, taken, me)
    if named and named not in {p.name for p in fit}:
        return Allocation(why=f'unknown pool "{named}"')
    usable = [p for p in fit if (p.name == named if named else p.automatic)]
    existing = next((a for a in current(service) if taken.get(a, me) == me), "")
    for pool in fit:
        if existing and pool.holds(existing) and (not named or pool.name == named):
            return Allocation(existing, pool.name)
    for pool in usable:
        for address in pool.addresses():
            if address not in taken:
                return Allocation(address, pool.name)
    return Allocation(why=f'no available IPs in pool "{named}"' if named else "no available IPs")


def _allocate_requested(
    requested: str, named: str, pools: Sequence[AddressPool], taken: Mapping[str, str], me: str
) -> Allocation:
    try:
        pool = next((p for p in pools if p.holds(requested) and named in ("", p.name)), None)
    except ValueError:
        return Allocation(why=f'invalid spec.loadBalancerIP "{requested}"')
    if pool is None:
        return Allocation(why=f'"{requested}" is not allowed in config')
    if taken.get(requested, me) != me:
        return Allocation(
            why=f'can\'t change sharing key for "{me}", address also in use by {taken[requested]}'
        )
    return Allocation(requested, pool.name)


def _service_key(service: Json) -> str:
    return f"{service['metadata'].get('namespace', '')}/{service['metadata']['name']}"


def current(service: Json) -> list[str]:
    """List the ingress IPs in a Service's status."""
    return [str(i["ip"]) for i in dig(service, "status", "loadBalancer", "ingress") or [] if i.get("ip")]


def wants_address(service: Json) -> bool:
    """Return whether the Service is a LoadBalancer of the default or MetalLB class."""
    spec = service["spec"]
    return spec.get("type") == "LoadBalancer" and spec.get("loadBalancerClass") in (
        None,
        "",
        "metallb.io/metallb",
    )


def _requested_address(service: Json) -> str:
    text = _annotation(service, _ADDRESSES) or service["spec"].get("loadBalancerIP") or ""
    return str(text).split(",", maxsplit=1)[0].strip()


def _annotation(service: Json, names: Sequence[str]) -> str:
    current = service["metadata"].get("annotations") or {}
    return next((str(current[name]) for name in names if current.get(name)), "")
