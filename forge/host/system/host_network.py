"""Routes, addresses and listening ports of this machine.

A port is tested by binding it, because only the kernel applies all wildcard and dual-stack rules.
The psutil library then finds the process that holds it. psutil cannot list routes, so those are read from
/proc.
"""

import errno
import socket
from collections.abc import Iterator, Mapping
from contextlib import suppress
from ipaddress import IPv4Address, IPv4Network, IPv6Address, IPv6Network, ip_address
from pathlib import Path

import psutil

from forge.plan.interfaces.host import PortHolder

_PROC = Path("/proc")
_REJECT = 0x0200
"""The kernel's route flag RTF_REJECT. It marks an unreachable route, whose subnet is not in use."""


def host_routes() -> Mapping[str, str]:
    """Map each CIDR that this machine has a route to, to a description that names the interface.

    Default and single-host routes are left out. Without /proc, only the interfaces' own IPv4 subnets are
    known.
    """
    if table := _read_proc("net/route"):
        return {**ipv4_routes(table), **ipv6_routes(_read_proc("net/ipv6_route"))}
    subnets = {
        IPv4Network((entry.address, entry.netmask), strict=False): interface
        for interface, entries in psutil.net_if_addrs().items()
        for entry in entries
        if entry.family == socket.AF_INET and entry.netmask
    }
    return {str(s): f"a route of this host, {name}" for s, name in subnets.items() if not s.is_loopback}


def ipv4_routes(text: str) -> Mapping[str, str]:
    """Parse the text of /proc/net/route, and map each routed CIDR to a description with its interface.

    Default and single-host routes are skipped.
    """
    routes = {}
    for fields in _table(text, 8):
        network, mask = (IPv4Address(int.from_bytes(bytes.fromhex(fields[i]), "little")) for i in (1, 7))
        cidr = IPv4Network(f"{network}/{mask}", strict=False)
        if 0 < cidr.prefixlen < 32:
            routes[str(cidr)] = f"a route of this host, {fields[0]}"
    return routes


def ipv6_routes(text: str) -> Mapping[str, str]:
    """Parse /proc/net/ipv6_route, and map each routed CIDR to a description.

    Default, single-host, link-local, multicast and unreachable routes are skipped.
    """
    routes = {}
    for fields in (line.split() for line in text.splitlines()):
        if len(fields) < 10 or int(fields[8], 16) & _REJECT:
            continue
        cidr = IPv6Network((bytes.fromhex(fields[0]), int(fields[1], 16)), strict=False)
        if 0 < cidr.prefixlen < 128 and not (cidr.is_link_local or cidr.is_multicast):
            routes[str(cidr)] = f"a route of this host, {fields[9]}"
    return routes


def expand(bind: str) -> tuple[str, ...]:
    """Expand a wildcard bind to this machine's addresses; return any other address unchanged.

    Of 127.0.0.0/8 only 127.0.0.1 is included, because embedded labs use the rest.
    """
    if bind not in ("0.0.0.0", "::"):  # noqa: S104 - compared, not bound
        return (bind,)
    family, loopback = (socket.AF_INET6, "::1") if bind == "::" else (socket.AF_INET, "127.0.0.1")
    entries = (entry for entries in psutil.net_if_addrs().values() for entry in entries)
    local = (ip_address(entry.address) for entry in entries if entry.family == family)
    usable = (str(a) for a in local if not (a.is_loopback or (a.version == 6 and a.is_link_local)))
    return tuple(dict.fromkeys((loopback, *usable)))


def outer_addresses() -> set[str]:
    """Return this machine's addresses, except on loopback and on the bridges that engines add and remove."""
    found = set()
    for name, entries in psutil.net_if_addrs().items():
        if name.startswith(("br-", "docker", "veth", "podman", "cni")):
            continue
        for entry in entries:
            if entry.family not in (socket.AF_INET, socket.AF_INET6):
                continue
            address = ip_address(entry.address)
            if not (address.is_loopback or (address.version == 6 and address.is_link_local)):
                found.add(str(address))
    return found


def loopback_listeners() -> Iterator[str]:
    """Yield the addresses in 127.0.0.0/8 that have a TCP listener."""
    return (address for address, _, _ in _listeners() if address.startswith("127."))


def port_holder(bind: str, port: int) -> PortHolder | None:
    """Return the process that is using TCP *port* on the address *bind*.

    Returns None if the port is free, or if the address does not belong to this machine.

    The test binds with SO_REUSEADDR as servers do, so connections in TIME_WAIT do not count.
    """
    if port == 0:
        return None
    error = listen_error(bind, port)
    if error not in (errno.EADDRINUSE, errno.EACCES):
        return None
    holder = _describe_listener(bind, port)
    # An ordinary user may not bind a port below 1024, even if it is free. That error alone shows no holder.
    if holder is None and error == errno.EACCES:
        return None
    return PortHolder(bind, port, holder or "another process")


def listen_error(bind: str, port: int) -> int | None:
    """Try to listen on bind:port; return the errno, or None on success."""
    family = socket.AF_INET6 if ":" in bind else socket.AF_INET
    try:
        with socket.socket(family, socket.SOCK_STREAM) as probe:
            probe.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
            if family == socket.AF_INET6:
                probe.setsockopt(socket.IPPROTO_IPV6, socket.IPV6_V6ONLY, 1)
            probe.bind((bind, port))
            probe.listen(1)
    except OSError as error:
        return error.errno
    return None


def udp_port_in_use(bind: str, port: int) -> bool:
    try:
        with socket.socket(socket.AF_INET6 if ":" in bind else socket.AF_INET, socket.SOCK_DGRAM) as probe:
            probe.bind((bind, port))
    except OSError as error:
        return error.errno == errno.EADDRINUSE
    return False


def _describe_listener(bind: str, port: int) -> str | None:
    """Describe the process that listens on bind:port, as in `process 4711 (nginx)`.

    Returns `another process` if its name cannot be read, and None if no listener is found.
    """
    pids = [
        pid for a, p, pid in _listeners() if p == port and _binds_overlap(ip_address(bind), ip_address(a))
    ]
    for pid in filter(None, pids):
        with suppress(psutil.Error):
            return f"process {pid} ({psutil.Process(pid).name()})"
    return "another process" if pids else None


def _listeners() -> list[tuple[str, int, int | None]]:
    """Return (address, port, pid) for each listening TCP socket, or an empty list if they cannot be listed.

    The pid is None if the socket's process cannot be inspected.
    """
    try:
        sockets = psutil.net_connections("tcp")
    except psutil.Error, OSError:  # macOS lists sockets for root only
        return []
    return [(s.laddr.ip, s.laddr.port, s.pid) for s in sockets if s.laddr and s.status == psutil.CONN_LISTEN]


def _binds_overlap(wanted: IPv4Address | IPv6Address, held: IPv4Address | IPv6Address) -> bool:
    if isinstance(held, IPv6Address):
        held = held.ipv4_mapped or held
    if held == IPv6Address(0):  # a dual-stack socket also binds IPv4
        return True
    if wanted.version != held.version:
        return False
    return wanted == held or 0 in (int(wanted), int(held))


def _table(text: str, columns: int) -> Iterator[list[str]]:
    for line in text.splitlines()[1:]:
        fields = line.split()
        if len(fields) >= columns:
            yield fields


def _read_proc(name: str) -> str:
    """Read a file under /proc; empty if it is missing or unreadable."""
    try:
        return (_PROC / name).read_text(encoding="utf-8", errors="replace")
    except OSError:
        return ""


def accepts_connections(address: str, port: int, timeout_s: float) -> bool:
    try:
        socket.create_connection((address, port), timeout_s).close()
    except OSError:
        return False
    return True
