"""The addresses on which admin endpoints may listen."""

import ipaddress


def may_bind(host: str, pod_ip: str = "") -> bool:
    """Check that *host* is a literal loopback or private address, or the Pod's own.

    Private means not globally routable, which includes the Pod ranges 100.64.0.0/10 and 240.0.0.0/4.
    """
    address = _parse(host)
    if address is None or address.is_unspecified or address.is_multicast:
        return False
    return not address.is_global or address == _parse(pod_ip)


def _parse(host: str) -> ipaddress.IPv4Address | ipaddress.IPv6Address | None:
    try:
        address = ipaddress.ip_address(host)
    except ValueError:
        return None
    return (address.ipv4_mapped if isinstance(address, ipaddress.IPv6Address) else None) or address
