"""Read the callers' logs after an outage, until their errors have stopped or the recovery time is up."""

import time
from collections.abc import Mapping

from forge.drill import lasting_errors
from forge.drill.rig import Rig
from forge.fault_run.error_lines import last_error

_READ_EVERY_S = 1.0


class LogWatch:
    """Watches the logs of the callers that have connected again after one outage.

    Args:
        began: When the outage began, in Unix seconds.
        returns: When each of those callers connected again.
    """

    def __init__(self, rig: Rig, began: float, returns: Mapping[str, float]) -> None:
        self._rig = rig
        self._began = began
        self._returns = returns
        self._read_at = 0.0
        self._times: dict[str, list[float]] = {}
        self._last_errors: dict[str, list[str]] = {}

    def erring(self) -> list[str]:
        """Return the callers whose errors may not be over yet."""
        if time.time() >= self._read_at + _READ_EVERY_S:
            self._read()
        return [
            caller
            for caller, at in self._returns.items()
            if lasting_errors.may_go_on(self._times[caller], at, self._read_at)
        ]

    def still_failing(self) -> dict[str, list[str]]:
        """Return the last error of each caller whose errors have not stopped."""
        return {
            caller: self._last_errors[caller]
            for caller in self.erring()
            if lasting_errors.still_fails(self._times[caller], self._returns[caller], self._read_at)
        }

    def _read(self) -> None:
        graph = self._rig.baseline.graph
        self._read_at = time.time()
        logs = self._rig.rounds.logs_since(self._began, self._began, graph.replicas(self._returns))
        for caller in self._returns:
            times = {}
            for name in logs.keys() & graph.replicas(graph.with_sidecars([caller])):
                times[name] = self._rig.baseline.errors.times_of_others(name, logs[name])
            latest_first = sorted(times, key=lambda name: max(times[name], default=0.0), reverse=True)
            self._times[caller] = [at for own in times.values() for at in own]
            self._last_errors[caller] = last_error(logs, latest_first, self._rig.baseline.errors.is_new)
