"""Find live members that cannot be reached over TCP, as behind a load balancer that passes only UDP. No I/O.

Such a mesh works until a site's state outgrows a datagram. A failed exchange is retried until one succeeds,
because the protocol itself may not need another for days.
"""

from collections.abc import Iterable
from dataclasses import dataclass, field
from typing import Final

from grid.swim.members import Member, MemberState

RETRIES_AT_ONCE: Final = 4
RETRIES_TO_REPORT: Final = 2
"""How many retry intervals TCP exchanges must keep failing before a member is reported.

A single failure is normal while a peer changes its leader.
"""


@dataclass(slots=True)
class _Failure:
    first_at: float
    last_at: float


@dataclass(slots=True)
class TcpFailures:
    """Tracks the addresses whose last TCP exchange failed, and schedules their retries."""

    retry_s: float = 5.0
    _failures: dict[str, _Failure] = field(default_factory=dict)
    _retry_at: float = 0.0

    def record(self, address: str, now: float, *, succeeded: bool) -> None:
        if succeeded:
            self._failures.pop(address, None)
            return
        if not self._failures:
            self._retry_at = now + self.retry_s
        self._failures.setdefault(address, _Failure(now, now)).last_at = now

    def due(self, members: Iterable[Member], now: float) -> list[str]:
        """Return up to four peer addresses at which to retry a failed TCP exchange, longest untried first.

        The result is empty except once in each retry interval. Addresses that no live member has are then
        forgotten.
        """
        if not self._failures or now < self._retry_at:
            return []
        self._retry_at = now + self.retry_s
        living = {member.address for member in members if not member.state.is_gone}
        self._failures = {address: each for address, each in self._failures.items() if address in living}
        return sorted(self._failures, key=lambda address: self._failures[address].last_at)[:RETRIES_AT_ONCE]

    def unreachable(self, members: Iterable[Member]) -> tuple[str, ...]:
        """Return `site (address)` for each member that answers over UDP while its exchanges keep failing."""
        span_s = RETRIES_TO_REPORT * self.retry_s
        lasting = {
            address for address, each in self._failures.items() if each.last_at - each.first_at >= span_s
        }
        if not lasting:
            return ()
        found = (each for each in members if each.state is MemberState.ALIVE and each.address in lasting)
        return tuple(sorted(f"{each.site} ({each.address})" for each in found))
