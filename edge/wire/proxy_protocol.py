"""Read the client address that a TCP load balancer sends in a PROXY protocol header, version 1 or 2."""

import asyncio
from collections.abc import Callable, Container
from dataclasses import dataclass
from ipaddress import IPv4Address, IPv6Address, ip_address
from typing import Final, cast

from edge.wire.handler import Peer
from edge.wire.timer_wheel import Timer
from edge.wire.transports import peer_of

_V1: Final = b"PROXY "
_V1_MAX_BYTES: Final = 107
_V2: Final = b"\r\n\r\n\x00\r\nQUIT\n"
_V2_FIXED_BYTES: Final = 16
_V2_LOCAL: Final = 0x20
_V2_PROXY: Final = 0x21
_V2_ADDRESS_BYTES: Final = {0x11: 4, 0x21: 16}  # TCP over IPv4 and IPv6


@dataclass(frozen=True, slots=True)
class ProxyHeader:
    """A parsed PROXY protocol header, of `length` bytes.

    `client` is None if it names no TCP client, as in a health check.
    """

    length: int
    client: Peer | None = None


def parse_header(data: bytes) -> ProxyHeader | None:
    """Parse the PROXY protocol header at the start of *data*; None if more bytes are needed.

    Raises ValueError if the header is missing or malformed.
    """
    if _V2.startswith(data[: len(_V2)]):
        return _parse_v2(data)
    if _V1.startswith(data[: len(_V1)]):
        return _parse_v1(data)
    raise ValueError("no PROXY header")


def _parse_v1(data: bytes) -> ProxyHeader | None:
    end = data.find(b"\r\n", 0, _V1_MAX_BYTES)
    if end < 0:
        if len(data) >= _V1_MAX_BYTES:
            raise ValueError("PROXY header too long")
        return None
    words = data[:end].decode("ascii").split(" ")
    if words[1] == "UNKNOWN":
        return ProxyHeader(end + 2)
    if (
        len(words) != 6
        or any(words[1] != f"TCP{ip_address(word).version}" or "%" in word for word in words[2:4])
        or not all(word.isdigit() and int(word) <= 0xFFFF for word in words[4:])
    ):
        raise ValueError("malformed PROXY header")
    return ProxyHeader(end + 2, _client(ip_address(words[2]), int(words[4])))


def _parse_v2(data: bytes) -> ProxyHeader | None:
    if len(data) < _V2_FIXED_BYTES:
        return None
    command, length = data[12], _V2_FIXED_BYTES + int.from_bytes(data[14:16], "big")
    if command not in (_V2_LOCAL, _V2_PROXY):
        raise ValueError("unknown PROXY version or command")
    if len(data) < length:
        return None
    size = _V2_ADDRESS_BYTES.get(data[13])
    if command == _V2_LOCAL or size is None:
        return ProxyHeader(length)
    addresses = data[_V2_FIXED_BYTES:length]
    if len(addresses) < 2 * size + 4:
        raise ValueError("truncated PROXY addresses")
    port = int.from_bytes(addresses[2 * size : 2 * size + 2], "big")
    return ProxyHeader(length, _client(ip_address(addresses[:size]), port))


def _client(address: IPv4Address | IPv6Address, port: int) -> Peer:
    mapped = address.ipv4_mapped if isinstance(address, IPv6Address) else None
    return Peer(str(mapped or address), port)


class ProxyHeaderReader(asyncio.Protocol, Timer):
    """Reads the PROXY protocol header of a new connection, then hands it over to HTTP or TLS.

    A peer in *trusted* must send the header. Any other peer is handed over at once.

    Args:
        next_protocol: Creates the HTTP or TLS protocol for the client that the header names.
        on_done: Called after the hand-over or close, with whether the header was invalid.
    """

    def __init__(
        self,
        trusted: Container[str],
        next_protocol: Callable[[Peer | None], asyncio.BaseProtocol],
        on_done: Callable[[ProxyHeaderReader, bool], None],
    ) -> None:
        Timer.__init__(self)
        self._trusted = trusted
        self._next_protocol = next_protocol
        self._on_done = on_done
        self._transport: asyncio.Transport | None = None
        self._received = b""
        self._is_invalid = False
        self._is_aborted = False

    def connection_made(self, transport: asyncio.BaseTransport) -> None:
        self._transport = cast("asyncio.Transport", transport)
        if peer_of(self._transport).address not in self._trusted:
            self._hand_over(self._transport, ProxyHeader(0))
        elif self._is_aborted:  # the deadline passed while the process was stalled
            self._transport.abort()

    def data_received(self, data: bytes) -> None:
        self._received += data
        try:
            header = parse_header(self._received)
        except ValueError:
            self._is_invalid = True
            self.abort()
            return
        if header is not None and self._transport is not None:
            self._hand_over(self._transport, header)

    def connection_lost(self, exc: Exception | None) -> None:  # noqa: ARG002 - asyncio's signature
        self._on_done(self, self._is_invalid)

    def expire(self) -> None:
        self.abort()

    def abort(self) -> None:
        self._is_aborted = True
        if self._transport is not None:
            self._transport.abort()

    def _hand_over(self, transport: asyncio.Transport, header: ProxyHeader) -> None:
        protocol = cast("asyncio.Protocol", self._next_protocol(header.client))
        transport.set_protocol(protocol)
        protocol.connection_made(transport)
        self._on_done(self, self._is_invalid)
        if len(self._received) > header.length and not transport.is_closing():
            protocol.data_received(self._received[header.length :])
