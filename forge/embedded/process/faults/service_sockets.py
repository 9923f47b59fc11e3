"""Find a running service's sockets, and change which packets they take. None of this needs a privilege."""

import contextlib
import ctypes
import errno
import os
import socket
import struct
import time
from collections.abc import Collection, Iterator
from pathlib import Path

from forge.embedded.process.faults.sessions import OwnedSockets
from forge.embedded.process.kernel import members, procfs, sockaddr
from forge.embedded.process.kernel.sockaddr import Address
from forge.embedded.process.kernel.socket_calls import take_descriptor
from forge.embedded.process.kernel.socket_inodes import listening_addresses, socket_table
from forge.embedded.process.relays.peer_relay import WILDCARDS
from forge.probes.exemption import LAB_TTL

_IP_MINTTL, _IPV6_MINHOPCOUNT = 21, 73
_TCP_MD5SIG = 14
_MD5SIG = struct.Struct("128s2xH4x80s")  # tcp_md5sig: the peer's address, the length of the key, the key
_SO_ATTACH_REUSEPORT_CBPF = 51
_LOAD_BYTE, _LOAD_WORD, _JUMP_IF_EQUAL, _MODULO, _RETURN, _RETURN_LOADED = 0x30, 0x20, 0x15, 0x94, 0x06, 0x16
_IP_HEADER, _RANDOM_NUMBER = 0xFFF00000, 0xFFFFF038  # SKF_NET_OFF, SKF_AD_OFF + SKF_AD_RANDOM
_WAKE_UPS = (socket.SHUT_RD,) * 20 + (socket.SHUT_RDWR,) * 180
"""How to wake a thread that is blocked on a socket, for which Linux 5.15 may refuse a disconnect with EBUSY.

Readers come first, because that sends the client no end of file before the reset.
"""

type Ends = tuple[Address, Address]
"""The server's and the client's end of a connection."""


class ServiceSockets:
    """The sockets that the processes of one service have open at this moment.

    *leader* is the PID of the service's first process. Creating this raises PermissionError if the kernel
    does not allow listing a process's open files.
    """

    def __init__(self, leader: int) -> None:
        ticks = procfs.start_ticks(leader)
        self._pids = [] if ticks is None else members.find(leader, ticks)
        self._holders: dict[int, tuple[int, int]] = {}  # by inode, a process and its descriptor
        for pid in self._pids:
            for number, inode in socket_descriptors(pid):
                self._holders.setdefault(inode, (pid, number))

    def __contains__(self, inode: int) -> bool:
        return inode in self._holders

    def take(self, inode: int) -> socket.socket | None:
        """Return a copy of a socket, or None if the service has closed it. Raises PermissionError."""
        if inode not in self._holders:
            return None
        try:
            descriptor = take_descriptor(*self._holders[inode])
        except PermissionError:
            raise
        except OSError:
            if procfs.is_zombie(self._holders[inode][0]) or not self._is_still_open(inode):
                return None
            raise
        if os.fstat(descriptor).st_ino != inode:
            os.close(descriptor)
            return None
        return socket.socket(fileno=descriptor)

    def _is_still_open(self, inode: int) -> bool:
        pid, number = self._holders[inode]
        return (number, inode) in socket_descriptors(pid)

    def listeners(self) -> dict[Address, frozenset[int]]:
        """Return the inodes of the service's listening TCP sockets, by address.

        An address has several if each worker process opens its own listener with SO_REUSEPORT.
        """
        found: dict[Address, frozenset[int]] = {}
        for inode, address in listening_addresses().items():
            if inode in self:
                found[address] = found.get(address, frozenset()) | {inode}
        return found

    def udp_ports(self) -> list[int]:
        """Return the ports of the service's unconnected UDP sockets, which accept datagrams from anyone."""
        rows = socket_table("udp")
        return sorted({row.local[1] for row in rows if row.inode in self and not row.remote[1]})

    def direct_connections(self, addresses: Collection[Address]) -> dict[Ends, int]:
        """Return the connections that programs outside the lab have to these listeners without a relay.

        The result maps each connection's (server, client) addresses to the inode of the service's socket, or
        to 0 if it waits to be accepted. "Outside the lab" here means owned by neither the supervisor nor this
        service.
        """
        inodes = {(row.local, row.remote): row.inode for row in socket_table("tcp")}
        of_lab = OwnedSockets([os.getpid(), *self._pids])
        found = {}
        for (server, client), inode in inodes.items():
            if server not in addresses or (inode and inode not in self):
                continue
            client_inode = inodes.get((client, server))
            if client_inode and not of_lab.has_any([client_inode]):
                found[server, client] = inode
        return found

    def inbound_connections(self) -> dict[Ends, int]:
        """Return the inode of the service's socket for each connection to one of its listeners.

        It is 0 for a connection that waits to be accepted, or that the service has closed.
        """
        listeners = self.listeners()
        inodes = {(row.local, row.remote): row.inode for row in socket_table("tcp")}
        found = {}
        for (server, client), inode in inodes.items():
            is_waiting = not inode and inodes.get((client, server))
            if client[1] and is_inbound(server, listeners) and (inode in self or is_waiting):
                found[server, client] = inode
        return found


def is_inbound(local: Address, listeners: Collection[Address]) -> bool:
    """Whether a connection with this local end was accepted by one of the *listeners*."""
    return any((host, local[1]) in listeners for host in (local[0], *WILDCARDS))


def is_from_lab(accepted: socket.socket) -> bool:
    """Whether the lab itself opened an accepted connection, as for a health check or through a relay.

    Linux keeps the time to live of a connection's first packet in the socket's multicast option.
    """
    if ":" in sockaddr.plain(accepted.getsockname())[0]:
        return accepted.getsockopt(socket.IPPROTO_IPV6, socket.IPV6_MULTICAST_HOPS) == LAB_TTL
    return accepted.getsockopt(socket.IPPROTO_IP, socket.IP_MULTICAST_TTL) == LAB_TTL


def disconnect(own: socket.socket) -> None:
    """Reset a TCP connection at both ends, although another process also holds the socket. Raises OSError."""
    unspecified = bytes(16)  # an address of the family AF_UNSPEC, which Python's `connect` cannot express
    for how in _WAKE_UPS:
        if not ctypes.CDLL(None, use_errno=True).connect(own.fileno(), unspecified, len(unspecified)):
            return
        if ctypes.get_errno() != errno.EBUSY:
            break
        with contextlib.suppress(OSError):
            own.shutdown(how)
        time.sleep(0.001)
    raise OSError(ctypes.get_errno(), os.strerror(ctypes.get_errno()))


def socket_descriptors(pid: int) -> Iterator[tuple[int, int]]:
    """Yield the number and the inode of each socket of a process, which may exit meanwhile."""
    try:
        paths = list(Path(f"/proc/{pid}/fd").iterdir())
    except FileNotFoundError, ProcessLookupError:
        return
    except PermissionError:
        if procfs.is_zombie(pid) or not procfs.read(f"/proc/{pid}/cmdline"):  # it is exiting
            return
        raise
    for path in paths:
        with contextlib.suppress(OSError):
            link = str(path.readlink())
            if link.startswith("socket:["):
                yield int(path.name), int(link[8:-1])


def admit_only_the_lab(own: socket.socket, *, is_on: bool) -> None:
    """Make a TCP socket discard packets from outside the lab or, without *is_on*, take all again.

    The lab's own packets are recognized by their special TTL.
    """
    lowest_ttl = LAB_TTL if is_on else 0
    own.setsockopt(socket.IPPROTO_IP, _IP_MINTTL, lowest_ttl)
    if own.family == socket.AF_INET6:
        own.setsockopt(socket.IPPROTO_IPV6, _IPV6_MINHOPCOUNT, lowest_ttl)


def make_unheard(own: socket.socket, client: Address, *, is_on: bool) -> None:
    """Make the client's kernel discard all that the connected socket *own* sends, or undo that.

    The socket signs its packets (RFC 2385), and a client that expects no signature drops them. On a kernel
    without that option, data still arrives until the sender stalls for lack of acknowledgements.
    """
    key = b"forge" if is_on else b""
    with contextlib.suppress(OSError):
        peer = sockaddr.pack(own.family, client)
        own.setsockopt(socket.IPPROTO_TCP, _TCP_MD5SIG, _MD5SIG.pack(peer, len(key), key))


def steer(front: socket.socket, own_listeners: int, *, takes_strangers: bool) -> None:
    """Tell the kernel how to divide new connections between a service's listeners and a relay.

    The relay's socket, *front*, shares the listeners' address through SO_REUSEPORT. Connections from inside
    the lab, which have a special TTL, go to a random one of the service's listeners. The others go to *front*
    if *takes_strangers* is set, and otherwise to the service too.

    *own_listeners* is the number of the service's listeners. The kernel numbers the sockets in the order in
    which they joined, so *front* is the last.
    """
    is_ipv6 = ":" in sockaddr.plain(front.getsockname())[0]
    lines = [
        (_LOAD_WORD, 0, 0, _RANDOM_NUMBER),
        (_MODULO, 0, 0, own_listeners),
        (_RETURN_LOADED, 0, 0, 0),
    ]
    if takes_strangers:
        lines[:0] = [
            (_LOAD_BYTE, 0, 0, _IP_HEADER + (7 if is_ipv6 else 8)),  # the time to live
            (_JUMP_IF_EQUAL, 1, 0, LAB_TTL),
            (_RETURN, 0, 0, own_listeners),
        ]
    program = ctypes.create_string_buffer(b"".join(struct.pack("HBBI", *line) for line in lines))
    header = struct.pack("HP", len(lines), ctypes.addressof(program))
    front.setsockopt(socket.SOL_SOCKET, _SO_ATTACH_REUSEPORT_CBPF, header)
