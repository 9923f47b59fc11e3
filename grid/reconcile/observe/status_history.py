"""Merge the recent `/status` responses of one gateway into a single status.

The gateway's address may lead to a different replica each time.
"""

from collections import deque
from dataclasses import dataclass, field

from msgspec import UNSET
from msgspec.structs import replace

from grid.contract.status import GatewayStatus, Outcome, latest_outcomes, merge_limits

_READS = 3
"""How many recent `/status` responses of a gateway are kept.

The gateway counts as ready if any of them says so. This matters during a rollout, when some reads reach a
replica that is not ready.
"""
_KEEP_OUTCOMES_S = 60.0


@dataclass(slots=True)
class StatusHistory:
    """The latest reads of a gateway's status. A read without an answer is None."""

    _reads: deque[GatewayStatus | None] = field(default_factory=lambda: deque(maxlen=_READS))
    _outcomes: tuple[Outcome, ...] = ()
    _read_at: dict[tuple[str, float], float] = field(default_factory=dict)

    def add(self, status: GatewayStatus | None, now: float) -> GatewayStatus | None:
        """Record one read, and return the gateway's status combined from the recent reads.

        Return None if none of them got an answer.
        """
        self._reads.append(status)
        self._merge_outcomes((status.outcomes or ()) if status else (), now)
        answers = [read for read in self._reads if read is not None]
        if not answers:
            return None
        ready = [read for read in answers if read.ready]
        latest = (ready or answers)[-1]
        limits = [read.limits for read in answers if read.limits is not UNSET]
        if limits:
            latest = replace(latest, limits=merge_limits(limits))
        return latest if latest.outcomes is UNSET else replace(latest, outcomes=self._outcomes)

    def _merge_outcomes(self, read: tuple[Outcome, ...], now: float) -> None:
        """Merge the request outcomes of one `/status` response, keeping the newest for each candidate.

        An outcome is dropped once no replica has reported it for 60 seconds.
        """
        read_at = self._read_at | {(each.candidate, each.at): now for each in read}
        kept = [each for each in self._outcomes if now - read_at[each.candidate, each.at] < _KEEP_OUTCOMES_S]
        self._outcomes = latest_outcomes((*kept, *read))
        self._read_at = {
            (each.candidate, each.at): read_at[each.candidate, each.at] for each in self._outcomes
        }
