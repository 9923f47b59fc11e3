"""Translate UDP addresses: to the lab's name server, and from a service or pod to other machines.

musl, c-ares and many other clients drop a reply that does not come from the address which they asked. So a
socket whose datagrams were redirected also has the source of its replies translated back.
"""

import asyncio
import errno
import os
import socket
from collections.abc import Callable
from functools import partial
from ipaddress import ip_address

from forge.embedded.process.hosts import LOCALHOST, Host, Names
from forge.embedded.process.kernel import sockaddr
from forge.embedded.process.kernel.sockaddr import Address
from forge.embedded.process.kernel.socket_calls import SocketCall
from forge.embedded.process.network import machine_resolver
from forge.embedded.process.network.held_receive import HeldReceive
from forge.embedded.process.network.machine_resolver import DNS_PORT
from forge.embedded.process.network.name_server import NameServer
from forge.embedded.process.relays.udp_relay import UdpRelay

_DATAGRAM = 65_535
_MAX_SOCKETS = 16_384
_MAX_RELAYS = 256
_RECVERR = {socket.AF_INET: (socket.IPPROTO_IP, 11), socket.AF_INET6: (socket.IPPROTO_IPV6, 25)}


class UdpNat:
    """Translates the addresses of redirected UDP datagrams and of their replies.

    Args:
        names: Returns the DNS names that a service or pod can look up.
    """

    def __init__(self, names: Callable[[Host], Names]) -> None:
        self._names = names
        self._name_servers: dict[tuple[Host, str, tuple[str, ...]], NameServer] = {}
        self._relays: dict[tuple[Host, Address], UdpRelay] = {}
        self._asked: dict[int, dict[Address, Address]] = {}  # by a socket's inode, and by who really replies

    def name_server(self, host: Host, own: socket.socket, wanted: Address) -> Address | None:
        """Return the address of the lab's DNS server, to which a query for *wanted* is redirected.

        Returns None unless *wanted* is port 53 of a name server in resolv.conf, or of Docker's 127.0.0.11.
        The lab's server is started on first use.
        """
        if wanted[1] != DNS_PORT:
            return None
        settings = machine_resolver.settings()
        upstream = settings.upstream_of(wanted[0])
        if upstream is None:
            return None
        search = () if _is_of_glibc(own) else settings.search
        key = (host, wanted[0], search)
        if key not in self._name_servers:
            self._name_servers[key] = NameServer(partial(self._names, host), (upstream, DNS_PORT), search)
        return self._name_servers[key].address

    def way_out(self, host: Host, own: socket.socket, wanted: Address) -> Address:
        """Return the address to which a service's or pod's datagram for *wanted* is really sent.

        That is normally *wanted*. But a socket that is bound to the loopback address of its service or pod
        cannot reach another machine, so its datagrams go to a local relay.
        """
        if ip_address(wanted[0]).is_loopback or sockaddr.plain(own.getsockname())[0] != host.address:
            return wanted
        relay = self._relays.pop((host, wanted), None)
        if relay is None:
            relay = UdpRelay(asyncio.get_running_loop(), (LOCALHOST, 0))
            relay.set_endpoints([wanted])
        self._relays[host, wanted] = relay
        if len(self._relays) > _MAX_RELAYS:
            self._relays.pop(next(iter(self._relays))).close()
        return relay.address

    def note_redirect(self, own: socket.socket, wanted: Address, actual: Address) -> None:
        inode = os.fstat(own.fileno()).st_ino
        self._asked[inode] = self._asked.pop(inode, {})
        self._asked[inode][actual] = wanted
        # The supervisor is not told when a socket is closed, so the least recently used entry is dropped.
        if len(self._asked) > _MAX_SOCKETS:
            del self._asked[next(iter(self._asked))]

    def receive(self, call: SocketCall) -> bool:
        """Answer a receive call on a socket whose datagrams were redirected, translating the source address.

        A reply then seems to come from the address to which the program sent its request. A blocking call is
        held until a datagram arrives. Returns False to leave the call to the kernel.
        """
        asked = self._asked.get(call.inode()) if self._asked else None
        if asked is None or call.receive_flags & socket.MSG_ERRQUEUE:
            return False
        with call.socket() as own:
            try:
                return _hand_over(call, asked, own)
            except BlockingIOError:
                if os.get_blocking(own.fileno()) and not call.receive_flags & socket.MSG_DONTWAIT:
                    HeldReceive(call, socket.socket(fileno=own.detach()), partial(_hand_over, call, asked))
                else:
                    call.finish(errno.EAGAIN)
        return True

    def forget(self, host: Host) -> None:
        for server_key in [key for key in self._name_servers if key[0] == host]:
            self._name_servers.pop(server_key).close()
        for relay_key in [key for key in self._relays if key[0] == host]:
            self._relays.pop(relay_key).close()


def _hand_over(call: SocketCall, asked: dict[Address, Address], own: socket.socket) -> bool:
    """Answer a receive call with the next datagram, as if from the address that the client asked.

    Returns False if that datagram needs no translation. Raises BlockingIOError if there is no datagram.
    """
    try:
        _, source = own.recvfrom(1, socket.MSG_PEEK | socket.MSG_DONTWAIT)
    except BlockingIOError:
        raise
    except OSError as error:
        call.finish(error.errno or errno.EIO)
        return True
    wanted = asked.get(sockaddr.plain(source)) if source else None
    if wanted is None:
        return False
    data = own.recv(_DATAGRAM, socket.MSG_DONTWAIT | (call.receive_flags & socket.MSG_PEEK))
    call.finish_receive(data, sockaddr.pack(own.family, wanted))
    return True


def _is_of_glibc(own: socket.socket) -> bool:
    """Whether a UDP socket belongs to glibc's DNS resolver, recognized by its IP_RECVERR option.

    Only glibc obeys the `ndots:0` that Forge sets in RES_OPTIONS, and looks up a name such as `db` as it is.
    The resolvers of Go and musl append a search domain first. The lab's DNS server must answer that name too,
    or it could resolve to a real server outside the lab.
    """
    return bool(own.getsockopt(*_RECVERR[own.family]))
