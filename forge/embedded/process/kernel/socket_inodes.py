"""Find the inode of a socket from its addresses.

sock_diag(7) looks one socket up in microseconds, and needs no privilege. A kernel without it has only the
tables in /proc/net, which take milliseconds to read even when they are empty.
"""

from __future__ import annotations

import functools
import os
import socket
import struct
import sys
from collections.abc import Iterator
from ipaddress import ip_address
from pathlib import Path
from typing import NamedTuple

from forge.embedded.process.kernel import procfs

Address = tuple[str, int]
Tables = dict[str, list[str]]

_ANY = "0.0.0.0"  # noqa: S104 - compared, not bound
_LOCAL, _REMOTE, _STATE, _INODE = 1, 2, 3, 9
_NETLINK_SOCK_DIAG, _SOCK_DIAG_BY_FAMILY, _NLM_F_REQUEST = 4, 20, 1
_TCP_TIME_WAIT = 6
_LOOPBACK_INDEX, _TCP_LISTEN, _ALL = 1, 10, 0xFFFFFFFF
_REQUEST = struct.Struct("=IHH8x BB2xI 4s16s16sIII")  # nlmsghdr, inet_diag_req_v2, inet_diag_sockid
_REPLY = struct.Struct("=4xH10x xB66xI")  # the type of nlmsghdr; the state and inode of inet_diag_msg


def find_inodes(protocol: str, client: Address, server: Address, tables: Tables) -> set[int]:
    """Return the inodes of the open `tcp` or `udp` sockets from *client* to *server*, over IPv4 or ::1.

    The client's address alone is not enough, because Linux gives one port to connections with different
    servers. *tables* caches what had to be read from /proc/net.
    """
    if client[0] == "::1" or not has_sock_diag(protocol):
        return read_inodes(protocol, client, server, tables)
    state, inode = _look_up(protocol, client, server)
    return {inode} if inode and state != _TCP_LISTEN else set()


def read_inodes(protocol: str, client: Address, server: Address, tables: Tables) -> set[int]:
    """Return the inodes of the sockets from *client* to *server*, reading the tables in /proc/net.

    *tables* caches the lines that were read.
    """
    local, remote = [_hex(client)], [_hex(server)]  # an IPv6 socket has these in its last word
    if protocol == "udp":
        local.append(_hex((_ANY, client[1])))
        remote.append(_hex((_ANY, 0)))
    for name in (protocol, f"{protocol}6"):
        if name not in tables:
            path = Path("/proc/net", name)
            tables[name] = path.read_text().splitlines() if path.exists() else []
        rows = (line.split() for line in tables[name] if f":{client[1]:04X}" in line)
        found = (r for r in rows if r[_LOCAL].endswith(tuple(local)) and r[_REMOTE].endswith(tuple(remote)))
        if inodes := {int(row[_INODE]) for row in found} - {0}:
            return inodes
    return set()


def localhost_listeners() -> dict[int, set[int]]:
    """Return, by port, the inodes of the TCP sockets that take connections to localhost."""
    hosts = (_hex((_ANY, 0))[:8], _hex(("127.0.0.1", 0))[:8], _hex(("::1", 0))[:8])
    found: dict[int, set[int]] = {}
    for host, port, inode in _tcp_listeners():
        if host.endswith(hosts):
            found.setdefault(port, set()).add(inode)
    return found


def wildcard_listeners(address: Address) -> set[int]:
    """Return the inodes of the TCP sockets on 0.0.0.0 or :: that take the connections to *address*.

    There are none if a socket listens on that very address, because the kernel prefers it.
    """
    own_host = _hex(address)[:8]
    found = set()
    for host, port, inode in _tcp_listeners():
        if port != address[1]:
            continue
        if host.endswith(own_host):
            return set()
        if int(host, 16) == 0:
            found.add(inode)
    return found


def has_listener(address: Address) -> bool:
    """Whether a TCP socket on this machine listens on *address*, or on its port at 0.0.0.0 or ::."""
    wanted = {address, (_ANY, address[1]), ("::", address[1])}
    return not wanted.isdisjoint(listening_addresses().values())


def listening_addresses() -> dict[int, Address]:
    """Return the address of each listening TCP socket, by its inode."""
    found = {}
    for host, port, inode in _tcp_listeners():
        found[inode] = (_host(host), port)
    return found


class SocketRow(NamedTuple):
    """A socket's local address, remote address and inode, from a table in /proc/net.

    The inode is 0 while a connection waits to be accepted, and after its program has closed it.
    """

    local: Address
    remote: Address
    inode: int


def socket_table(protocol: str) -> Iterator[SocketRow]:
    """Yield this machine's `tcp` or `udp` sockets from /proc/net, except those in TIME_WAIT."""
    for name in (protocol, f"{protocol}6"):
        for line in procfs.read(f"/proc/net/{name}").decode().splitlines()[1:]:
            row = line.split()
            if int(row[_STATE], 16) != _TCP_TIME_WAIT:
                yield SocketRow(_address(row[_LOCAL]), _address(row[_REMOTE]), int(row[_INODE]))


def _address(text: str) -> Address:
    host, _, port = text.partition(":")
    return _host(host), int(port, 16)


def _host(text: str) -> str:
    """Read an IP address in the hexadecimal form of /proc/net."""
    words = [int(text[start : start + 8], 16) for start in range(0, len(text), 8)]
    address = ip_address(struct.pack(f"={len(words)}I", *words))
    return str(getattr(address, "ipv4_mapped", None) or address)


def _tcp_listeners() -> Iterator[tuple[str, int, int]]:
    """Yield the host (in the hexadecimal form of /proc/net), port and inode of each TCP listener."""
    for name in ("tcp", "tcp6"):
        for line in procfs.read(f"/proc/net/{name}").decode().splitlines()[1:]:
            if f" {_TCP_LISTEN:02X} " not in line:  # there may be thousands of closed connections
                continue
            row = line.split()
            host, _, port = row[_LOCAL].partition(":")
            if int(row[_STATE], 16) == _TCP_LISTEN:
                yield host, int(port, 16), int(row[_INODE])


@functools.cache
def has_sock_diag(protocol: str) -> bool:
    """Whether sock_diag works for a protocol.

    The check looks up a socket of our own, because a missing kernel module gives the same error as a missing
    socket.
    """
    try:
        with socket.socket(type=socket.SOCK_STREAM if protocol == "tcp" else socket.SOCK_DGRAM) as own:
            own.bind(("127.0.0.1", 0))
            if protocol == "tcp":
                own.listen()
            address = own.getsockname()
            return _look_up(protocol, address, address)[1] == os.fstat(own.fileno()).st_ino
    except (OSError, AttributeError):  # only Linux has AF_NETLINK
        return False


def _look_up(protocol: str, client: Address, server: Address) -> tuple[int, int]:
    """Return the state and inode of the client's socket that talks to *server*, using sock_diag.

    Returns (0, 0) if no socket would receive the server's reply.
    """
    is_tcp = protocol == "tcp"
    source, destination = (client, server) if is_tcp else (server, client)  # the kernel swaps them for UDP
    request = _REQUEST.pack(
        *(_REQUEST.size, _SOCK_DIAG_BY_FAMILY, _NLM_F_REQUEST),
        *(socket.AF_INET, socket.IPPROTO_TCP if is_tcp else socket.IPPROTO_UDP, _ALL),
        struct.pack("!HH", source[1], destination[1]),
        *(socket.inet_aton(source[0]), socket.inet_aton(destination[0]), _LOOPBACK_INDEX, _ALL, _ALL),
    )
    with socket.socket(socket.AF_NETLINK, socket.SOCK_DGRAM, _NETLINK_SOCK_DIAG) as kernel:
        kernel.send(request)
        reply = kernel.recv(_REPLY.size, socket.MSG_DONTWAIT)
    kind, state, inode = _REPLY.unpack(reply.ljust(_REPLY.size, b"\0"))
    return (state, inode) if kind == _SOCK_DIAG_BY_FAMILY else (0, 0)


def _hex(address: Address) -> str:
    """Format an address in the hexadecimal HOST:PORT form of /proc/net.

    Only the last 32 bits of an IPv6 address are included.
    """
    return f"{int.from_bytes(ip_address(address[0]).packed[-4:], sys.byteorder):08X}:{address[1]:04X}"
