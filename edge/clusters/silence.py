"""Measure how long a server has answered nothing at all, neither checks nor requests. No I/O.

Only time in which a check is waiting for its answer counts, since an idle server is silent too.
"""

from __future__ import annotations

from dataclasses import dataclass
from typing import Final

from grid.contract.inference import FROZEN_AFTER_S

DOWN_AFTER_S: Final = 9.0
_LONGEST_STEP_S: Final = 1.0


@dataclass(slots=True)
class Silence:
    """One server's silence.

    quiet_s: the seconds since it last answered a check.
    unanswered_s: the seconds for which a check has waited, without any output meanwhile.
    is_asked: True from sending a check until the server answers one.
    """

    quiet_s: float = 0.0
    unanswered_s: float = 0.0
    is_asked: bool = False

    @property
    def is_down(self) -> bool:
        """Whether new requests should avoid the server."""
        return self.unanswered_s >= DOWN_AFTER_S

    @property
    def is_frozen(self) -> bool:
        """Whether the requests that the server has already received may be ended."""
        return self.unanswered_s >= FROZEN_AFTER_S

    def advance(self, elapsed_s: float, *, has_output: bool) -> None:
        """Let *elapsed_s* pass. *has_output* is True if the server sent anything on a request meanwhile."""
        # After a long step, the gateway itself was paused, and has not yet read what the server sent.
        step_s = min(elapsed_s, _LONGEST_STEP_S)
        self.quiet_s += step_s
        if has_output:
            self.unanswered_s = 0.0
        elif self.is_asked:
            self.unanswered_s += step_s

    def note_answer(self) -> None:
        self.quiet_s = 0.0
        self.unanswered_s = 0.0
        self.is_asked = False
