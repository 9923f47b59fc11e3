"""Compute when traffic arrives over a slow or lossy link that a relay emulates. No I/O.

A relay cannot lose part of a TCP stream. It delays the data instead, by the retransmission timeout that the
loss would have cost, and does not imitate congestion control. Times are those of the event loop's clock.
"""

from dataclasses import dataclass, field
from random import Random
from typing import Final, NamedTuple

SEGMENT: Final = 1448
_MIN_RTO_S: Final = 0.2
_MAX_RTO_S: Final = 120.0
_WINDOW: Final = 4 * 1024 * 1024
"""Linux's limit on a connection's bytes in flight."""

_BACKLOG_S: Final = 1.0
"""The longest that a datagram may queue behind the rate limit, in seconds, before it is dropped."""


@dataclass(slots=True)
class Shaper:
    """Delays, drops and throttles the traffic in one direction of a link.

    Attributes:
        loss: The share of packets that are lost, from 0 to 1. At 1 the link is cut.
        rate: The bandwidth in bits per second, shared by all connections, or 0 for no limit.
        refuses: If True, the connections that the sender opens are reset and refused.
        uses, refusals: How many pieces of traffic it has met, and how many connections it has reset or
            refused. Whoever reads a count sets it back to 0.
    """

    delay_s: float = 0.0
    jitter_s: float = 0.0
    loss: float = 0.0
    rate: float = 0
    random: Random = field(default_factory=Random, compare=False, repr=False)
    refuses: bool = False
    uses: int = field(default=0, compare=False)
    refusals: int = field(default=0, compare=False)
    _busy_until: float = field(default=0.0, compare=False)
    _last_datagram: float = field(default=0.0, compare=False)

    @property
    def read_size(self) -> int:
        """How many bytes a relay reads and delays as one piece, at most 64 KiB.

        Under a rate limit that is 20 ms of traffic, but at least one TCP segment, so that data flows evenly.
        """
        return max(SEGMENT, min(64 * 1024, int(self.rate / 400))) if self.rate else 64 * 1024

    @property
    def window(self) -> int:
        """The most bytes that one connection may have queued in this direction."""
        in_flight = int(self.rate / 8 * (self.delay_s + self.jitter_s)) + 4 * self.read_size
        return min(_WINDOW, in_flight) if self.rate else _WINDOW

    def datagram_arrival(self, size: int, now: float) -> float | None:
        """Return the time at which a datagram sent at *now* arrives, or None if it is lost.

        Jitter never reorders datagrams: each arrives after the one before it.
        """
        self.uses += 1
        if self.random.random() < self.loss or self._busy_until > now + _BACKLOG_S:
            return None
        self._last_datagram = max(self._arrival(size, now), self._last_datagram + 1e-6)
        return self._last_datagram

    def stream_arrival(self, size: int, now: float, round_trip_s: float) -> float:
        """Return when a piece of a TCP stream arrives, including the retransmission delays of lost segments.

        This must not be used on a shaper that is cut, with a loss of 1.
        """
        self.uses += 1
        stall_s, timeout_s, left = 0.0, _MIN_RTO_S + round_trip_s, max(1, -(-size // SEGMENT))
        while stall_s < _MAX_RTO_S and (left := sum(self.random.random() < self.loss for _ in range(left))):
            stall_s, timeout_s = stall_s + timeout_s, 2 * timeout_s
        return self._arrival(size, now) + stall_s

    def _arrival(self, size: int, now: float) -> float:
        if self.rate:
            now = self._busy_until = max(now, self._busy_until) + size * 8 / self.rate
        return now + max(0.0, self.delay_s + self.random.uniform(-self.jitter_s, self.jitter_s))


class Route(NamedTuple):
    """The traffic shapers of a relayed connection: `inbound` from the client, and `outbound` back to it.

    None leaves that direction's traffic alone.
    """

    inbound: Shaper | None = None
    outbound: Shaper | None = None

    @property
    def stalls_streams(self) -> bool:
        """Whether either direction is cut, which stops TCP."""
        return any(shaper is not None and shaper.loss == 1 for shaper in self)

    @property
    def refuses(self) -> bool:
        """Whether connections are reset and refused. While the route is cut, no reset would get through."""
        return self.inbound is not None and self.inbound.refuses and not self.stalls_streams

    def count_refusal(self) -> None:
        if self.inbound is not None:
            self.inbound.refusals += 1

    def count_use(self) -> None:
        for shaper in filter(None, self):
            shaper.uses += 1

    @property
    def round_trip_s(self) -> float:
        return sum(shaper.delay_s for shaper in self if shaper is not None)


DIRECT: Final = Route()
BLOCKED: Final = Route(Shaper(loss=1.0), Shaper(loss=1.0))
