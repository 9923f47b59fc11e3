"""CIDR matching and IP address helpers for the request path."""

import ipaddress
from collections.abc import Iterable
from typing import Annotated

from pydantic import AfterValidator

_CACHE_SIZE = 4096  # addresses; the busiest few thousand clients make nearly all requests


def _cidr(text: str) -> str:
    try:
        ipaddress.ip_network(text)
    except ValueError as error:
        raise ValueError(str(error)) from None
    return text


Cidr = Annotated[str, AfterValidator(_cidr)]
"""A network such as `10.0.0.0/8`, or a single address. Host bits must be zero."""


class CidrSet:
    """A set of IP networks: `address in cidr_set` tests whether any of them contains the address.

    The results are cached, up to a fixed number of addresses.
    """

    __slots__ = ("_cache", "_networks")

    def __init__(self, cidrs: Iterable[str]) -> None:
        self._networks = tuple(ipaddress.ip_network(cidr) for cidr in cidrs)
        self._cache: dict[str, bool] = {}

    def __contains__(self, address: object) -> bool:
        if not isinstance(address, str):
            return False
        known = self._cache.get(address)
        if known is None:
            if len(self._cache) >= _CACHE_SIZE:
                self._cache.clear()
            known = self._cache[address] = self._matches(address)
        return known

    def __bool__(self) -> bool:
        return bool(self._networks)

    def _matches(self, text: str) -> bool:
        address = parse(text)
        return address is not None and any(
            address.version == network.version and address in network for network in self._networks
        )


def parse(text: str) -> ipaddress.IPv4Address | ipaddress.IPv6Address | None:
    """Parse an IP address, dropping any zone and unmapping IPv4-mapped IPv6; None if invalid."""
    try:
        address = ipaddress.ip_address(text.partition("%")[0])
    except ValueError:
        return None
    mapped = address.ipv4_mapped if isinstance(address, ipaddress.IPv6Address) else None
    return mapped or address


def anonymize(text: str) -> str:
    """Truncate an address to /24 (IPv4) or /48 (IPv6); empty if it is invalid."""
    address = parse(text)
    if address is None:
        return ""
    network = ipaddress.ip_network((address, 24 if address.version == 4 else 48), strict=False)
    return str(network.network_address)
