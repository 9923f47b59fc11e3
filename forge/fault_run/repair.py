"""Find the service that keeps a system broken after a fault, by restarting one suspect after another.

A restart runs an entrypoint again, so nothing is restarted without permission. Even then, jobs, members of a
replicated store and services with data in memory are left alone.
"""

from collections.abc import Callable, Collection, Mapping, Sequence
from contextlib import suppress
from dataclasses import field, replace

from forge.errors import Unhealthy
from forge.fault_run.callers import CallGraph, suspects
from forge.fault_run.rejections import RateLimit
from forge.fault_run.rounds import Rounds
from forge.fault_run.waits import Judge, await_listening
from praxis_frozen import Frozen


class Diagnosis(Frozen):
    """What is known of the services that a fault has left broken. Each name stands for all its replicas.

    Attributes:
        exited: The services that have exited, and that nothing will start again.
        suspects: The running services that may be at fault, likeliest first.
        off_limits: Why each of those that Forge never restarts is left alone.
        restarted: The services that were restarted, in order.
        culprit: The running service whose restart made the system work again, if that proves it guilty.
        moved: The restarted services that came back at another address. A caller may have kept the old one.
        problem: Why the system did not work after the last restart, or an empty string.
    """

    exited: tuple[str, ...] = ()
    suspects: tuple[str, ...] = ()
    off_limits: Mapping[str, str] = field(default_factory=dict)
    restarted: tuple[str, ...] = ()
    culprit: str = ""
    moved: tuple[str, ...] = ()
    problem: str = ""

    @property
    def is_cured(self) -> bool:
        return bool(self.restarted) and not self.problem

    @property
    def may_hide_a_bug(self) -> bool:
        """Whether running suspects were restarted before the culprit, which would cure their own bugs."""
        return bool(self.culprit) and bool(set(self.restarted) - {*self.exited, self.culprit})

    @property
    def can_be_repaired(self) -> bool:
        """Whether restarts could help. They cannot if a service that has exited must be left alone."""
        return bool(self.restartable) and self.off_limits.keys().isdisjoint(self.exited)

    @property
    def restartable(self) -> list[str]:
        return [one for one in (*self.exited, *self.suspects) if one not in self.off_limits]

    @property
    def restart_note(self) -> str:
        """A sentence on what the restarts achieved, or an empty string if there was none."""
        if not self.restarted:
            return ""
        *earlier, last = self.restarted
        if isinstance(self.problem, RateLimit):
            return f"After restarting {', '.join(self.restarted)}, a rate limit ended the search."
        if not self.is_cured:
            return f"Restarting {', '.join(self.restarted)} did not cure it."
        if self.moved and not self.culprit and last not in self.exited:
            moved = ", ".join(one for one in self.moved if one != last)
            return (
                f"Restarting {', '.join(earlier)} and then {last} cured it. "
                f"{moved} came back at another address, so {last} may only have kept the old one."
            )
        if not self.culprit or not earlier:
            return f"Restarting {', '.join(self.restarted)} cured it."
        return f"Restarting {last} cured it. A restart of {', '.join(earlier)} before it was not enough."


class Repairer:
    """Diagnoses and repairs one system, for a sweep or a drill."""

    def __init__(
        self, rounds: Rounds, judge: Judge, graph: CallGraph, progress: Callable[[str], None]
    ) -> None:
        self._rounds = rounds
        self._judge = judge
        self._graph = graph
        self._progress = progress

    def diagnose(
        self, target: str, erring: Collection[str] = (), *, spares_target: bool, quiet: Collection[str] = ()
    ) -> Diagnosis:
        """Name the suspects after a fault on the part *target*. Nothing is changed.

        Args:
            erring: The parts that have logged an error since the restore.
            spares_target: Never restart the target, even if it has exited or is unhealthy.
            quiet: The services whose connections or traffic have not come back.
        """
        graph = self._graph
        service = graph.service_of(target)
        ailing = [one for one in self._judge.ailments() if one.name]
        exited = graph.services_of(one.name for one in ailing if one.has_exited)
        unhealthy = graph.services_of(one.name for one in ailing)
        ranked = suspects(graph, service, {*unhealthy, *quiet}, graph.services_of(erring))
        running = [one for one in ranked if one not in exited]
        off_limits = {}
        for name in (*exited, *running):
            is_spared = spares_target and name == service
            if why := "it is the target" if is_spared else graph.why_no_restart(name):
                off_limits[name] = why
        return Diagnosis(tuple(exited), tuple(running), off_limits)

    def repair(
        self,
        found: Diagnosis,
        remaining_problem: Callable[[], str],
        before_restart: Callable[[Sequence[str]], None] = lambda _: None,
    ) -> Diagnosis:
        """Start the exited services, and then restart one suspect at a time until the system works.

        Args:
            remaining_problem: Waits for the system to recover, and returns why it has not, or "".
            before_restart: Is called with the services that are about to be restarted for the first time.
        """
        if not found.can_be_repaired:
            return found
        if found.exited:
            before_restart(found.exited)
            found = self._restart(found, found.exited)
            problem = remaining_problem()
            # One of them may have exited again at once, because another was still starting.
            if problem and len(found.exited) > 1 and (again := self._still_exited(found)):
                self._restart(found, again)
                problem = remaining_problem()
            found = replace(found, problem=problem)
            if _ends_search(problem) or self._still_exited(found):
                return found
        for suspect in found.suspects:
            if suspect in found.off_limits:
                continue
            may_be_stale = any(suspect in self._graph.callers(moved) for moved in found.moved)
            before_restart([suspect])
            found = self._restart(found, [suspect])
            found = replace(found, problem=remaining_problem())
            if _ends_search(found.problem):
                return replace(found, culprit="" if may_be_stale or found.problem else suspect)
        return found

    def _still_exited(self, found: Diagnosis) -> list[str]:
        exited = self._graph.services_of(one.name for one in self._judge.ailments() if one.has_exited)
        return [name for name in exited if name in found.exited]

    def _restart(self, found: Diagnosis, services: Sequence[str]) -> Diagnosis:
        self._progress(f"restarting {', '.join(self._graph.with_sidecars(services))}")
        moved: Collection[str] = ()
        # A restart gives up when a health check's retries run out. Only the judge says that it has failed.
        with suppress(Unhealthy):
            moved = self._rounds.restart_parts(self._graph.replicas(services))
        self._await_servers(services)
        return replace(
            found,
            restarted=(*found.restarted, *services),
            moved=(*found.moved, *self._graph.services_of(moved)),
        )

    def _await_servers(self, services: Sequence[str]) -> None:
        """Wait until restarted servers listen. The next suspect would get the blame for a slow start."""
        await_listening(self._rounds, self._graph.listeners.intersection(self._graph.replicas(services)))


def _ends_search(problem: str) -> bool:
    # A restart may reset a rate limit's counter, and that service would then seem to be the culprit.
    return not problem or isinstance(problem, RateLimit)
