"""Search for the service that keeps a system broken after an outage, and repair it if that is allowed."""

import time
from collections.abc import Callable, Collection, Mapping, Sequence
from dataclasses import replace

from forge.api.sender import Sender
from forge.drill.findings import findings_of
from forge.drill.outcomes import Breakage, Finding
from forge.drill.targets import Target
from forge.errors import ForgeError
from forge.fault_run.callers import CallGraph
from forge.fault_run.error_lines import ServiceLog, erring_services, error_lines
from forge.fault_run.repair import Diagnosis, Repairer
from forge.fault_run.rounds import Rounds
from forge.fault_run.waits import Judge, failure_text
from forge.plan.faults.calls import HOST
from praxis_frozen import Frozen

_HOST_CLIENT = "A program on this machine keeps a connection to the target, and Forge cannot restart it."


class Case(Frozen):
    """A system that has stayed broken after an outage.

    Attributes:
        damage: Why it does not work.
        missed: The callers whose connections or traffic have not come back. They are suspected first.
        known_culprit: The culprit of the same outage a moment ago, which is restarted before all others.
    """

    target: Target
    damage: str
    logs: Mapping[str, ServiceLog]
    missed: Collection[str]
    known_culprit: str = ""


class SearchResult(Frozen):
    """What a search has found, and how it has left the system.

    Attributes:
        culprit_to_confirm: The culprit, if the restarts before its own may have hidden a second bug.
    """

    findings: Sequence[Finding]
    left: Breakage
    culprit_to_confirm: str = ""


class CulpritSearch:
    """Restarts services for a drill, and says whether the system works afterwards.

    Args:
        may_restart: Given the names of some services, returns whether they may be restarted.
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

    def diagnose_and_repair(
        self, case: Case, before_restart: Callable[[Sequence[str]], None]
    ) -> SearchResult:
        """Name the suspects, and restart one after another if that is allowed.

        Args:
            before_restart: Is called with the services that are about to be restarted.
        """
        ailing = self._judge.ailments()
        erring = erring_services(case.logs)
        found = self._repairer.diagnose(case.target.part.name, erring, spares_target=True, quiet=case.missed)
        suspects = sorted(found.suspects, key=lambda one: one != case.known_culprit)
        found = replace(found, suspects=tuple(suspects), problem=case.damage)
        notes: list[str] = []
        lacks_permission = False
        if found.can_be_repaired:
            lacks_permission = not self._may_restart(self._graph.with_sidecars(found.restartable))
            if not lacks_permission:
                found, notes = self._restart_suspects(found, before_restart)
        if HOST in case.target.callers and not found.is_cured and not found.exited:
            notes.append(_HOST_CLIENT)
        findings = findings_of(found, case.damage, ailing, case.logs, self._graph, notes)
        if found.is_cured:
            return SearchResult(findings, Breakage(), found.culprit if found.may_hide_a_bug else "")
        # A restart of what is off limits may lose data, so it is suggested only after an exit.
        unrepaired = found.exited or tuple(found.restartable)
        return SearchResult(findings, Breakage(found.problem, unrepaired, lacks_permission))

    def restart(self, service: str) -> Breakage:
        """Restart one service of a system that works, and wait until it works again."""
        problem = self._repairer.repair(Diagnosis(suspects=(service,)), self._await_recovery).problem
        return Breakage(problem, (service,) if problem else ())

    def _restart_suspects(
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

    def _await_recovery(self) -> str:
        self._sender.resume()
        return self._judge.await_working(self._judge.min_uptime_s)
