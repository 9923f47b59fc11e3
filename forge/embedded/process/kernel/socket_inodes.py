"""Find the inode of a socket from its addresses.

sock_diag(7) looks one socket up in microseconds, and needs no privilege. A kernel without it has only the
tables in /proc/net, which take milliseconds to read even when they are empty.
"""

import functools
import os
import socket
import struct
import sys
from collections.abc import Iterator
from ipaddress import ip_address
from itertools import chain
from pathlib import Path

from forge.embedded.process.kernel import procfs
from forge.socket_tables import LISTENING, TIME_WAIT, TcpSocket, address_text, parse_tables

type Address = tuple[str, int]
type Tables = dict[str, list[str]]

_ANY = "0.0.0.0"  # noqa: S104 - compared, not bound
_WILDCARDS = (_ANY, "::")
_LOCAL, _REMOTE, _INODE = 1, 2, 9
_NETLINK_SOCK_DIAG, _SOCK_DIAG_BY_FAMILY, _NLM_F_REQUEST, _NLM_F_DUMP = 4, 20, 1, 0x300
_LOOPBACK_INDEX, _ALL = 1, 0xFFFFFFFF
_REQUEST = struct.Struct("=IHH8x BB2xI 4s16s16sIII")  # nlmsghdr, inet_diag_req_v2, inet_diag_sockid
_REPLY = struct.Struct("=4xH10x xB66xI")  # the type of nlmsghdr; the state and inode of inet_diag_msg
_HEADER = struct.Struct("=IH")  # the length and type of nlmsghdr
_LISTENER = struct.Struct("=16x 4x2s2x16s44xI")  # the local port, local address and inode of inet_diag_msg
_DUMP_BYTES = 65536  # the kernel sends at most 32 KiB at a time


def find_inodes(protocol: str, client: Address, server: Address, tables: Tables) -> set[int]:
    """Return the inodes of the open `tcp` or `udp` sockets from *client* to *server*, over IPv4 or ::1.

    The client's address alone is not enough, because Linux gives one port to connections with different
    servers. *tables* caches what had to be read from /proc/net.
    """
    if client[0] == "::1" or not has_sock_diag(protocol):
        return read_inodes(protocol, client, server, tables)
    state, inode = _look_up(protocol, client, server)
    return {inode} if inode and state != LISTENING else set()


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
    found: dict[int, set[int]] = {}
    for inode, (host, port) in listening_addresses().items():
        if host in (*_WILDCARDS, "127.0.0.1", "::1"):
            found.setdefault(port, set()).add(inode)
    return found


def wildcard_listeners(address: Address) -> set[int]:
    """Return the inodes of the TCP sockets on 0.0.0.0 or :: that take the connections to *address*.

    There are none if a socket listens on that very address, because the kernel prefers it.
    """
    listeners = listening_addresses()
    if address in listeners.values():
        return set()
    return {inode for inode, (host, port) in listeners.items() if host in _WILDCARDS and port == address[1]}


def listeners_for(address: Address) -> set[int]:
    """Return the inodes of the TCP sockets that take the connections to *address*."""
    exact = {inode for inode, bound in listening_addresses().items() if bound == address}
    return exact or wildcard_listeners(address)


def has_listener(address: Address) -> bool:
    """Whether a TCP socket on this machine listens on *address*, or on its port at 0.0.0.0 or ::."""
    wanted = {address, (_ANY, address[1]), ("::", address[1])}
    return not wanted.isdisjoint(listening_addresses().values())


def listening_addresses() -> dict[int, Address]:
    """Return the address of each listening TCP socket, by its inode."""
    if has_sock_diag("tcp"):
        return dict(chain(_dump_listeners(socket.AF_INET), _dump_listeners(socket.AF_INET6)))
    # There may be thousands of closed connections, which are not worth parsing.
    lines = [line for line in _table("tcp").splitlines() if f" {LISTENING:02X} " in line]
    return {row.inode: row.local for row in parse_tables("\n".join(lines)) if row.state == LISTENING}


def _dump_listeners(family: socket.AddressFamily) -> Iterator[tuple[int, Address]]:
    request = _REQUEST.pack(
        *(_REQUEST.size, _SOCK_DIAG_BY_FAMILY, _NLM_F_REQUEST | _NLM_F_DUMP),
        *(family, socket.IPPROTO_TCP, 1 << LISTENING),
        *(b"", b"", b"", 0, 0, 0),
    )
    with socket.socket(socket.AF_NETLINK, socket.SOCK_DGRAM, _NETLINK_SOCK_DIAG) as kernel:
        kernel.send(request)
        while True:
            replies, at = kernel.recv(_DUMP_BYTES), 0
            while at < len(replies):
                size, kind = _HEADER.unpack_from(replies, at)
                if kind != _SOCK_DIAG_BY_FAMILY:  # the end of the list
                    return
                port, host, inode = _LISTENER.unpack_from(replies, at)
                yield (
                    inode,
                    (address_text(host[:4] if family == socket.AF_INET else host), int.from_bytes(port)),
                )
                at += size


def socket_table(protocol: str) -> list[TcpSocket]:
    """Return this machine's `tcp` or `udp` sockets from /proc/net, except those in TIME_WAIT."""
    lines = [line for line in _table(protocol).splitlines() if line.split(None, 4)[3] != f"{TIME_WAIT:02X}"]
    return parse_tables("\n".join(lines))


def _table(protocol: str) -> str:
    return (procfs.read(f"/proc/net/{protocol}") + procfs.read(f"/proc/net/{protocol}6")).decode()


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
    except OSError, AttributeError:  # only Linux has AF_NETLINK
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
