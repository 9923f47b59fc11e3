"""Keep the traffic within a lab away from an HTTP proxy that its services are given."""

import re
from collections.abc import Mapping, Sequence
from ipaddress import IPv4Address
from itertools import chain
from typing import TYPE_CHECKING

from forge.plan.values import Allocation
from forge.spec.fields import DEFAULT_ZONE

if TYPE_CHECKING:
    from forge.spec.model import Environment

_PROXIES = ("http_proxy", "https_proxy", "all_proxy")
_LOOPBACK = ("localhost", "127.0.0.1")
_LISTED_PER_POOL = 64
"""The number of addresses of each load-balancer pool to list in `no_proxy`.

A variable's length is limited, and a load balancer hands out its lowest addresses first.
"""


def lab_hosts(spec: Environment, allocation: Allocation) -> tuple[str, ...]:
    """List the lab's host names and IP addresses, to be added to a service's `no_proxy`.

    The subnet alone is not enough, because Python and wget ignore a CIDR in that variable.
    """
    hosts: list[str | None] = []
    for service in spec.spec.services:
        hosts += [service.name, f"{spec.metadata.name}-{service.name}", service.hostname]
        hosts += service.aliases or ()
    hosts += [*allocation.addresses.values(), allocation.subnet]
    for pool in chain(*allocation.pools.values(), *allocation.reserved_pools.values()):
        first, last = map(IPv4Address, pool.split("-"))
        size = min(int(last) - int(first) + 1, _LISTED_PER_POOL)
        hosts += [str(first + offset) for offset in range(size)]
    for cluster in spec.spec.clusters:
        hosts.append(f"{spec.spec.runtime.kind_name(cluster.name)}-control-plane")
    if spec.spec.clusters:
        network = spec.spec.network
        hosts.append(network.dns_zone if network and network.dns_zone else DEFAULT_ZONE)
    return tuple(dict.fromkeys(filter(None, hosts)))


def exemptions(env: Mapping[str, str], hosts: Sequence[str]) -> dict[str, str]:
    """Return the variables `no_proxy` and `NO_PROXY` for a service, with localhost and *hosts* added.

    The result is empty if *env* sets no proxy. It is also empty if a proxy is one of *hosts*, because a proxy
    inside the lab is meant to see the lab's traffic. A value of `*` stays as it is.
    """
    proxies = {_host(value) for name, value in env.items() if name.lower() in _PROXIES and value}
    if not proxies or not proxies.isdisjoint(hosts):
        return {}
    variables = {}
    for name in ("no_proxy", "NO_PROXY"):
        given = env.get(name) or env.get(name.swapcase(), "")
        entries = dict.fromkeys(filter(None, (*given.split(","), *_LOOPBACK, *hosts)))
        # Clients take `*` to mean all hosts only if it is the whole value, so nothing may be appended.
        variables[name] = given if given == "*" else ",".join(entries)
    return variables


def _host(proxy: str) -> str:
    authority = proxy.rpartition("://")[2].rpartition("@")[2]
    return re.split("[:/]", authority)[0]
