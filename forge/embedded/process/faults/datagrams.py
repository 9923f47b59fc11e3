"""Relay UDP datagrams between the services of one supervisor, applying their links and faults."""

import asyncio
import contextlib
import socket
import struct
from collections.abc import Callable, Sequence

from forge.embedded.process.kernel.socket_calls import Address, Message, SocketCall
from forge.embedded.process.relays.peer_relay import in_family, is_wildcard
from forge.embedded.process.relays.shapers import Route, Shaper
from forge.embedded.process.relays.udp_relay import UdpRelay

_MAX_DELAYED = 10_000
_IP_PKTINFO = 8


class Datagrams:
    """Relays UDP datagrams between services, applying the configured or injected delay and loss.

    Args:
        route: Given two service names, returns the traffic shaping from the first to the second and back.
        receiver_at: Returns the name of the service at an address, or None.
    """

    def __init__(
        self, route: Callable[[str, str], Route], receiver_at: Callable[[Address], str | None]
    ) -> None:
        self._loop = asyncio.get_running_loop()
        self._route = route
        self._receiver_at = receiver_at
        self._relays: dict[tuple[str, str, Address], UdpRelay] = {}
        self._delayed = 0

    def relay(self, sender: str, source: str, receiver: str, endpoint: Address) -> UdpRelay:
        """Return the relay from *sender* to *endpoint*, creating it if needed.

        A connected UDP socket needs one, because the seccomp filter does not see its `send` calls.
        """
        key = (sender, receiver, endpoint)
        if key not in self._relays:
            relay = UdpRelay(self._loop, (endpoint[0], 0), lambda _: self._route(sender, receiver), source)
            relay.set_endpoints([endpoint])
            self._relays[key] = relay
        return self._relays[key]

    def recheck(self) -> None:
        for relay in self._relays.values():
            relay.recheck()

    def forget(self, receiver: str) -> None:
        for key in [key for key in self._relays if key[1] == receiver]:
            self._relays.pop(key).close()

    def send(self, sender: str, source: str, call: SocketCall, messages: Sequence[Message]) -> bool:
        """Handle a service's intercepted send of a datagram, and return whether it was handled.

        The datagram is sent from the address *source* at once, delayed or dropped, as its link or fault
        requires. Of several *messages* only the first is handled. False means that the caller must let the
        kernel do the send.
        """
        if not any(message.to and self._receiver_at(message.to) for message in messages):
            return False
        first = messages[0]
        shapers = [self._shaper_to(sender, message.to) for message in messages]
        with call.socket() as own:
            if own.type != socket.SOCK_DGRAM or not (any(shapers) or is_wildcard(own)):
                return False
            data = call.payload(first)
            if data is None:
                return False
            ancillary = call.ancillary(first)
            # The kernel would send from 127.0.0.1 on a wildcard socket. IP_PKTINFO makes the datagram come
            # from the sender's own address.
            if first.to and self._receiver_at(first.to) and is_wildcard(own):
                packet_info = struct.pack("4x4s4x", socket.inet_aton(source))
                ancillary.insert(0, (socket.IPPROTO_IP, _IP_PKTINFO, packet_info))
            to = (in_family(own, first.to),) if first.to else ()
            if shapers[0] is None:
                own.sendmsg([data], ancillary, socket.MSG_DONTWAIT, *to)
            else:
                due = shapers[0].datagram_arrival(len(data), self._loop.time())
                if due is not None and self._delayed < _MAX_DELAYED:
                    # The sender may close its socket or exit before the delay ends, so a copy of the socket
                    # is kept for the delivery.
                    kept = socket.socket(fileno=own.detach())
                    self._loop.call_at(due, self._deliver, kept, data, ancillary, to)
                    self._delayed += 1
        call.finish_first(len(data))
        return True

    def _deliver(
        self,
        own: socket.socket,
        data: bytes,
        ancillary: list[tuple[int, int, bytes]],
        to: tuple[Address, ...],
    ) -> None:
        self._delayed -= 1
        with own, contextlib.suppress(OSError):
            own.sendmsg([data], ancillary, socket.MSG_DONTWAIT, *to)

    def _shaper_to(self, sender: str, to: Address | None) -> Shaper | None:
        if to is None or any(relay.has_address(to) for relay in self._relays.values()):
            return None  # a relay applies the shaper itself
        receiver = self._receiver_at(to)
        return self._route(sender, receiver).inbound if receiver else None
