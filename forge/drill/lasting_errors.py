"""Find a caller that has connected again, but keeps logging errors. No I/O.

A consumer whose group the store has forgotten is such a caller: it polls as often as before, and each poll
fails. A sound client may also log a few errors after its return, so only a series that goes on counts.
"""

import re
from collections.abc import Collection, Iterable, Mapping, Sequence
from itertools import pairwise

from forge.fault_run.error_lines import ServiceLog, timed_errors

_BURST_S = 0.3
"""Errors that follow each other within this many seconds are one failure."""
_QUIET_S = 5.0
_BACK_OFF = 2.5
"""A client that backs off may wait this many times as long as before for its next attempt."""
_NUMBER = re.compile(r"[\da-f-]*\d[\da-f-]*")


class UsualErrors:
    """The errors that a system logs without any fault, and that therefore say nothing about an outage.

    Args:
        logs: What each part has logged in the minutes before the first outage.
        baseline: When the baseline began and ended, in Unix seconds.

    Attributes:
        always_erring: The parts that logged an error in the baseline. An outage may hide behind its wording.
    """

    def __init__(self, logs: Mapping[str, ServiceLog], baseline: tuple[float, float]) -> None:
        began, ended = baseline
        self.always_erring: set[str] = set()
        self._usual: set[tuple[str, str]] = set()
        for name, log in logs.items():
            times_by_wording: dict[str, list[float]] = {}
            for at, line in timed_errors(log):
                times_by_wording.setdefault(_wording(line), []).append(at)
                if at >= began:
                    self.always_erring.add(name)
                    self._usual.add((name, _wording(line)))
            # The baseline is too short for an error that comes every half minute, as from a lost exporter.
            for wording, times in times_by_wording.items():
                if _goes_on(_failures(times)[-2:], ended):
                    self._usual.add((name, wording))

    def is_new(self, name: str, error: str) -> bool:
        return (name, _wording(error)) not in self._usual

    def times_of_others(self, name: str, log: ServiceLog) -> list[float]:
        """Return when a part has logged errors that it did not log before the first outage."""
        return [at for at, line in timed_errors(log) if self.is_new(name, line)]


def may_go_on(times: Collection[float], returned_at: float, now: float) -> bool:
    """Return True if a caller has logged an error since its return, and the next one may yet come.

    Args:
        times: When it has logged errors since the outage began. Their pauses show how often it tries.
    """
    failures = _failures(times)
    if not failures or failures[-1] < returned_at:
        return False
    return now - failures[-1] <= max(_QUIET_S, _BACK_OFF * _longest_pause(failures))


def still_fails(times: Collection[float], returned_at: float, now: float) -> bool:
    """Return True if a caller has failed several times since its return, and has not stopped by now."""
    return _goes_on(_failures(at for at in times if at >= returned_at), now)


def _goes_on(failures: Sequence[float], now: float) -> bool:
    return len(failures) > 1 and now - failures[-1] <= 1 + _BACK_OFF * _longest_pause(failures)


def _failures(times: Iterable[float]) -> list[float]:
    failures: list[float] = []
    for at in sorted(times):
        if not failures or at - failures[-1] >= _BURST_S:
            failures.append(at)
    return failures


def _longest_pause(failures: Sequence[float]) -> float:
    return max((later - earlier for earlier, later in pairwise(failures)), default=0.0)


def _wording(line: str) -> str:
    """Return an error without its times, ids and counts."""
    return _NUMBER.sub("", line)
