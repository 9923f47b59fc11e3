"""A relayed connection between two services, which fails as a connection between two machines does.

A relay's kernel would acknowledge whatever a service sends, so neither keepalives nor TCP_USER_TIMEOUT would
notice a cut. While a direction is cut, the relay's socket therefore discards the sender's packets.
"""

import socket
import struct
from enum import IntEnum

from forge.embedded.process.relays.relay import Connection
from forge.embedded.process.relays.shapers import BLOCKED, DIRECT, Route, Shaper

_MIN_TTL = {socket.AF_INET: (socket.IPPROTO_IP, 21), socket.AF_INET6: (socket.IPPROTO_IPV6, 73)}
"""The socket option, by address family, that drops packets below a TTL: IP_MINTTL or IPV6_MINHOPCOUNT."""
_SO_MEMINFO = 55
_DROPS = struct.Struct("32xI")  # SK_MEMINFO_DROPS
_TEARDOWN_S = 0.2
"""Seconds after a service's exit during which the relay still delivers data that it had sent.

A container's network interface outlives its program by about this long.
"""
_POLL_S = 0.2
_HALF_OPEN_S = 900.0
"""The seconds after which the relay resets a silent half-open connection to free its descriptors."""


class Side(IntEnum):
    """The client or the server end of a relayed connection.

    The value is also an index into a Route: it selects the shaper for the data that this end sends.
    """

    CLIENT = 0
    SERVER = 1


class PeerConnection(Connection):
    """A relayed connection between two services, which can become half-open.

    If a service exits before its last packets got through, they are lost, its FIN included. The other end
    then hears nothing until one of its own packets reaches the service's next run, which answers with a
    reset.
    """

    _gone: Side | None = None
    _is_back = False
    _discards = (False, False)

    def _shape(self, route: Route) -> None:
        shapers = route if self._gone is None else BLOCKED
        discards = (_is_cut(shapers.inbound), _is_cut(shapers.outbound))
        if discards != self._discards:
            self._discards = discards
            for end, is_cut in zip((self._client, self._server), discards, strict=True):
                # No packet on loopback has so high a TTL. Unlike a firewall rule, this needs no privilege.
                end.setsockopt(*_MIN_TTL[end.family], 255 if is_cut else 0)
        for pump, shaper in zip(self._pumps, shapers, strict=False):
            pump.follow(shaper, route.round_trip_s, is_held=_is_cut(shaper))

    def on_exit(self, side: Side) -> None:
        """Note that the service at one end has exited."""
        self._is_back = False
        if self._gone is not None or _is_cut(self._route[side]):
            self._abandon(side)
        else:
            self._loop.call_later(_TEARDOWN_S, self._abandon, side)

    def on_start(self) -> None:
        """Note that the service that had exited runs again."""
        self._is_back = True

    def _abandon(self, side: Side) -> None:
        if self._closed or self._gone is side:
            return
        if self._gone is not None or not self._pumps:
            self.reset()
        elif self._route != DIRECT and not self._pumps[side].is_finished:
            self._gone = side
            self.follow(self._route)
            self._await_packet(self._survivors_packets(), self._loop.time() + _HALF_OPEN_S)

    def _await_packet(self, counted: int, deadline: float) -> None:
        if self._closed:
            return
        count = self._survivors_packets()
        is_reachable = self._is_back and not self._route.stalls_streams
        if (is_reachable and count > counted) or self._loop.time() > deadline:
            self.reset()
        else:
            self._loop.call_later(_POLL_S, self._await_packet, count, deadline)

    def _survivors_packets(self) -> int:
        """Return how many packets the relay has discarded from the service that is still running.

        TCP keepalives count too. A rising count shows that the service has tried to use the half-open
        connection.
        """
        end = self._server if self._gone is Side.CLIENT else self._client
        return discarded_packets(end)


def discarded_packets(own: socket.socket) -> int:
    """Return how many packets the kernel has discarded on their way to a socket."""
    count: int = _DROPS.unpack(own.getsockopt(socket.SOL_SOCKET, _SO_MEMINFO, _DROPS.size))[0]
    return count


def _is_cut(shaper: Shaper | None) -> bool:
    return shaper is not None and shaper.loss == 1
