"""Search for the service that keeps a system broken after a refusal, and repair it if that is allowed."""

from __future__ import annotations

import time
from collections.abc import Callable, Collection, Mapping, Sequence

from forge.api.sender import Sender
from forge.drill.findings import findings_of
from forge.drill.outcomes import Finding
from forge.drill.targets import Target
from forge.errors import ForgeError
from forge.fault_run.callers import CallGraph
from forge.fault_run.error_lines import ServiceLog, erring_services, error_lines
from forge.fault_run.repair import Diagnosis, Repairer
from forge.fault_run.rounds import Rounds
from forge.fault_run.waits import Judge, failure_text
from forge.plan.faults.calls import HOST

_HOST_CLIENT = "A program on this machine keeps a connection to the target, and Forge cannot restart it."


class CulpritSearch:
    """Restarts services for a drill, and records whether the system works afterwards.

    Args:
        may_restart: Given the names of some services, returns whether they may be restarted.

    Attributes:
        problem: Why the system does not work now, or an empty string.
        unrepaired: The services whose restart should repair it in that case.
        lacks_permission: A restart was needed, but not allowed.
    """

    def __init__(
        self,
        rounds: Rounds,
        judge: Judge,
        sender: Sender,
        graph: CallGraph,
        repairer: Repairer,
        may_restart: Callable[[Sequence[str]], bool],
    ) -> None:
        self._rounds = rounds
        self._judge = judge
        self._sender = sender
        self._graph = graph
        self._repairer = repairer
        self._may_restart = may_restart
        self.problem = ""
        self.unrepaired: Sequence[str] = ()
        self.lacks_permission = False

    def explain(
        self,
        target: Target,
        logs: Mapping[str, ServiceLog],
        missed: Collection[str],
        before_restart: Callable[[Sequence[str]], None],
    ) -> list[Finding]:
        """Return why the system has its `problem`.

        Args:
            missed: The callers whose connections or traffic have not come back. They are suspected first.
            before_restart: Is called with the services that are about to be restarted.
        """
        damage = self.problem
        ailing = self._judge.ailments()
        erring = erring_services(logs)
        found = self._repairer.diagnose(target.part.name, erring, spares_target=True, quiet=missed)
        notes: list[str] = []
        if found.can_be_repaired and self._is_allowed(found.restartable):
            found, notes = self._repair(found, before_restart)
        # A restart of what is off limits may lose data, so it is suggested only after an exit.
        self.unrepaired = () if found.is_cured else found.exited or found.restartable
        if HOST in target.callers and not found.is_cured and not found.exited:
            notes.append(_HOST_CLIENT)
        return findings_of(found, damage, ailing, logs, self._graph, notes)

    def restart(self, service: str) -> None:
        """Restart one service of a system that works, and wait until it works again."""
        self._repairer.repair(Diagnosis(suspects=(service,)), self._await_recovery)
        self.unrepaired = (service,) if self.problem else ()

    def _repair(
        self, found: Diagnosis, before_restart: Callable[[Sequence[str]], None]
    ) -> tuple[Diagnosis, list[str]]:
        """Restart the suspects, and return the result with the lines that explain a failure."""
        began = time.time()
        try:
            found = self._repairer.repair(found, self._await_recovery, before_restart)
        except ForgeError as error:  # the finding stands, even if a restart fails
            return found, [failure_text(error, self._judge.mask)]
        if found.is_cured:
            return found, []
        # A service may have another bug, such as one that requests during its start bring out.
        restarted = self._graph.replicas(found.restarted)
        logs = self._rounds.logs_since(began, began, restarted)
        last_logs = {name: logs[name] for name in erring_services(logs) if name in restarted}
        return found, [f"Since then: {line}" for line in error_lines(last_logs, last_logs, ())]

    def _is_allowed(self, services: Sequence[str]) -> bool:
        is_allowed = self._may_restart(self._graph.with_sidecars(services))
        self.lacks_permission |= not is_allowed
        return is_allowed

    def _await_recovery(self) -> str:
        self._sender.resume()
        self.problem = self._judge.await_working(self._judge.min_uptime_s)
        return self.problem
