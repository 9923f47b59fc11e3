"""Make one outage of a target, and collect the observations that verdict.py judges."""

import time
from collections.abc import Collection, Mapping, Sequence
from dataclasses import replace
from functools import partial

from forge.api.faults import Injection
from forge.drill import callers, stops, verdict
from forge.drill.culprits import Case
from forge.drill.health_checks import is_checked
from forge.drill.jobs import possible_jobs
from forge.drill.log_watch import LogWatch
from forge.drill.outcomes import Breakage, Outage, TargetResult
from forge.drill.rig import POLL_S, Rig
from forge.drill.targets import shown_name
from forge.drill.verdict import Caller, Round
from forge.errors import UsageError
from forge.fault_run import health
from forge.fault_run.error_lines import ServiceLog, closing_connection_error, last_error
from forge.fault_run.waits import SLOW_RECOVERY_S, Aftermath, hold
from forge.notes import WarningNote
from forge.plan.faults.calls import HOST
from praxis_frozen import Frozen

HOST_IS_OUT_OF_REACH = "FG0990"
_LONGEST_OUTAGE_S = 60.0
"""How long an outage waits for a whole run of a slow `--command`. A longer one could cause failovers."""


class Observation(Frozen):
    """What one outage has shown, and how it has left the system.

    Attributes:
        culprit_to_confirm: As in `SearchResult`.
    """

    seen: Round
    left: Breakage
    culprit_to_confirm: str = ""


class _TargetStaysDown(Exception):
    """The target has not come back after its stop, so its callers cannot recover."""


class OutageRun:
    """One refusal or stop of a target. Call `inject`, and then `observe`. Times are Unix seconds.

    Args:
        so_far: The result of the target's earlier outages.
        known_culprit: The service to restart first if the system stays broken.

    Attributes:
        notes: Remarks for the target's row.
    """

    def __init__(self, rig: Rig, so_far: TargetResult, outage: Outage, known_culprit: str = "") -> None:
        self._rig = rig
        self._judge = rig.judge
        self._graph = rig.baseline.graph
        self._so_far = so_far
        self._target = so_far.target
        self._outage = outage
        self._known_culprit = known_culprit
        self._is_stop = outage is Outage.STOP
        self._name = f"{'stop' if self._is_stop else 'refuse'}:{so_far.target.label}"
        self._addresses = stops.Addresses(rig.rounds, so_far.target) if self._is_stop else None
        self._samples = rig.meter.last_two()  # two more follow, from the outage's start and its end
        self._began = 0.0
        self._held_until = 0.0
        self._restored_at = 0.0
        self._why_host_is_spared = ""
        self._returned_before_restart: dict[str, bool] = {}
        self._still_failing: dict[str, list[str]] = {}  # the last error of each such caller
        self.notes: list[str] = []

    def inject(self) -> Injection:
        """Begin the outage. Raises UsageError or ToolMissing if this machine cannot make it."""
        rounds = self._rig.rounds
        target = self._target
        rounds.name_next_fault(self._name)
        # A run of a slow command must begin after the injection, or the outage would have to wait for two.
        self._began = time.time() if self._judge.timing.is_serial else self._rig.sender.resume()
        if self._is_stop:
            return rounds.lab.fault.stop(target.part.target)
        refuse = partial(rounds.lab.fault.refuse, target.part.target)
        services = [peer for peer in target.peers if peer != HOST]
        # Processes share this machine's ports, so a port cannot refuse one of them and serve the machine.
        includes_host = rounds.lab.runtime == "embedded" and not target.spares_host
        try:
            return refuse(peers=[*services, HOST] if includes_host else target.peers)
        except UsageError as error:
            if error.code != HOST_IS_OUT_OF_REACH or not services:
                raise
            self._why_host_is_spared = "Forge cannot refuse the programs on this machine"
            why = error.why or error.what
            self.notes.append(WarningNote(f"the programs on this machine were not refused: {why}"))
            return refuse(peers=services)

    def observe(self, injection: Injection) -> Observation:
        """Hold the outage, restore it, and wait for the system and the callers. Repair what stays broken."""
        restarts_before = health.restart_counts(self._judge.last_status)
        while_held = partial(self._hold, self._rig.sender.resume())
        try:
            after = self._judge.outlast(
                injection,
                while_held,
                restarts=self._is_stop,
                on_restore=self._await_target,
                on_delay=self._show_failure,
            )
        except _TargetStaysDown as error:
            return self._without_target(str(error))
        damage = after.damage
        if not damage and not after.lapse:
            damage = self._await_callers()
        seen, exits = self._round(after, damage, restarts_before)
        if after.lapse and not damage and not verdict.why_no_verdict(seen):
            seen = replace(seen, damage=self._await_callers())

        observed = Observation(seen, Breakage(seen.damage))
        if seen.damage and not verdict.why_no_verdict(seen):
            observed = self._search_and_repair(seen, exits)
        else:
            self.notes += exits
        return replace(observed, seen=self._with_callers(observed.seen))

    def _hold(self, in_effect_at: float) -> None:
        """Wait for `--hold`, and until one whole run of a command has met the outage."""
        timing = self._judge.timing
        self._samples.append(self._rig.meter.read())
        hold(in_effect_at + timing.hold_s - time.time())
        longest_s = max(timing.hold_s, _LONGEST_OUTAGE_S)
        while timing.is_serial and not any(one.at >= in_effect_at for one in self._rig.sender.requests):
            if time.time() > in_effect_at + longest_s:
                self.notes.append(f"no run of the command ended within the outage's {longest_s:g} s")
                break
            time.sleep(POLL_S)
        self._samples.append(self._rig.meter.read())
        self._held_until = time.time()

    def _await_target(self) -> None:
        """Note when the target serves again. Raises _TargetStaysDown."""
        if self._is_stop and (why := stops.why_not_back(self._rig, self._target)):
            raise _TargetStaysDown(f"{self._target.label} did not come back after its stop: {why}")
        self._restored_at = time.time()
        self._rig.meter.read()

    def _without_target(self, why: str) -> Observation:
        self._rig.sender.pause()
        self._rig.rounds.keep_logs(self._name, self._target.part.target)
        self._restored_at = self._held_until
        name = self._target.part.name
        seen = Round(lapse=why, outage=self._outage, changed_addresses=self._changed_addresses())
        self.notes += last_error(self._logs(), [name])
        return Observation(seen, Breakage(why, (self._target.part.service,)))

    def _round(
        self, after: Aftermath, damage: str, restarts_before: Mapping[str, int]
    ) -> tuple[Round, list[str]]:
        """Describe the system before any repair. Also return a note for each restart by a policy."""
        ailing = self._judge.ailments()
        restarts = health.restart_counts(self._judge.last_status)
        restarted = {name for name, count in restarts.items() if count > restarts_before.get(name, count)}
        exited = {one.name for one in ailing if one.has_exited}
        failures = [one for one in self._rig.sender.requests_since(self._began) if not one.ok]
        self._rig.meter.read()
        is_anyone_away = any(caller.stays_away for caller in self._awaited())
        seen = Round(
            has_hit=after.has_hit,
            lapse=self._judge.mask(after.lapse),
            has_target_crashed=self._target.part.name in restarted | exited,
            damage=damage,
            possible_jobs=self._possible_jobs(damage, [one.name for one in ailing]),
            failed_for_s=max([0.0, *(one.at - self._restored_at for one in failures)]),
            failing_caller=self._graph.only_way_to(self._target.part.service) if failures else "",
            outage=self._outage,
            fails_after_reconnecting=bool(damage) and not exited and not is_anyone_away,
            changed_addresses=self._changed_addresses(),
        )
        revived = self._graph.services_of(restarted - self._judge.periodic)
        return seen, [f"{service} exited, and its restart policy started it again" for service in revived]

    def _changed_addresses(self) -> list[str]:
        return self._addresses.changes() if self._addresses else []

    def _await_callers(self) -> str:
        """Send requests until the callers are back or their time is up. Return why the system then fails."""
        self._rig.meter.read()
        return self._rig.send_until(self._are_callers_back, self._show_missed) or self._await_quiet_logs()

    def _are_callers_back(self) -> bool:
        missed = self._graph.replicas(self._missed())
        # Samples a second apart would each overlap a run of a frequent health check.
        if any(is_checked(name, self._graph, self._samples[0]) for name in missed):
            self._rig.meter.read()
        return not self._missed()

    def _await_quiet_logs(self) -> str:
        """Send requests while the callers that are back log new errors. Return why the system then fails."""
        looks = self._looks()
        returns = {}
        for caller in self._awaited():
            is_sound = not caller.is_missed and caller.name not in self._rig.in_doubt
            if caller.has_returned and is_sound and not caller.was_restarted:
                returns[caller.name] = callers.returned_at(caller.name, self._target, self._graph, looks)
        watch = LogWatch(self._rig, self._began, returns)

        def show_erring() -> None:
            erring = watch.erring()
            self._show_wait(f"still waiting for the errors of {', '.join(erring)} to stop", erring)

        problem = self._rig.send_until(lambda: not watch.erring(), show_erring)
        self._still_failing = {} if problem else watch.still_failing()
        return problem

    def _awaited(self) -> list[Caller]:
        """Return the callers, without those that stayed away after an earlier outage."""
        in_doubt = {pair.caller for pair in self._so_far.doubts}
        return [caller for caller in self._callers() if caller.name not in in_doubt]

    def _missed(self) -> list[str]:
        return list(dict.fromkeys(caller.name for caller in self._awaited() if caller.is_missed))

    def _show_failure(self, symptom: str) -> None:
        self._show_wait(f"still failing after {SLOW_RECOVERY_S:g} s: {symptom}", self._target.callers)

    def _show_missed(self) -> None:
        if missed := self._missed():
            self._show_wait(f"still waiting for calls from {', '.join(map(shown_name, missed))}", missed)

    def _show_wait(self, text: str, services: Sequence[str]) -> None:
        self._rig.note(text)
        logs = self._logs()
        for service in services:
            for line in self._last_error(service, logs):
                self._rig.note(f"  {line}")

    def _last_error(self, service: str, logs: Mapping[str, ServiceLog]) -> list[str]:
        return last_error(logs, self._graph.replicas(self._graph.with_sidecars([service])))

    def _possible_jobs(self, damage: str, down: Collection[str]) -> list[str]:
        """Return the services that have exited with 0, and may just have finished their work."""
        status = self._judge.last_status
        if not damage:
            completed = health.completed_services(status) & self._graph.parts.keys()
            new = completed - self._rig.completed
            self._rig.completed |= new
            return sorted(new)
        if self._rig.rounds.system.traits.is_declared:
            return []
        exits = {name: at for name, at in health.clean_exits(status).items() if name in down}
        return possible_jobs(exits, self._graph, self._target.part.name, (self._began, self._held_until))

    def _search_and_repair(self, seen: Round, exits: Sequence[str]) -> Observation:
        """Search for the culprit of a broken system. After a cure, wait for the other callers."""
        has_waited = time.time() >= self._restored_at + self._judge.timing.recovery_s
        self._rig.rounds.keep_logs(self._name, self._target.part.target)
        missed = [one.name for one in self._callers() if has_waited and one.is_missed]
        case = Case(self._target, seen.damage, self._logs(), missed, self._known_culprit)
        found = self._rig.search.diagnose_and_repair(case, self._note_returns)
        *findings, last = found.findings
        findings.append(replace(last, notes=(*(f"{one}." for one in exits), *last.notes)))
        left = self._with_absent(found.left) if found.left.problem else Breakage(self._await_callers())
        seen = replace(seen, findings=findings, is_cured=not left.problem)
        return Observation(seen, left, found.culprit_to_confirm)

    def _note_returns(self, services: Sequence[str]) -> None:
        """Record whether these services have connected again, before their restart makes them do so."""
        self._rig.meter.read()
        for service in services:
            has_returned = callers.has_returned(service, self._target, self._graph, self._looks())
            self._returned_before_restart.setdefault(service, has_returned)

    def _with_absent(self, left: Breakage) -> Breakage:
        """Add the callers that stay away to the advised restart, because the next drill cannot see them."""
        self._rig.meter.read()
        absent = [one.name for one in self._callers() if one.stays_away]
        restartable = [name for name in absent if not self._graph.why_no_restart(name)]
        return replace(left, unrepaired=tuple(dict.fromkeys((*left.unrepaired, *restartable))))

    def _with_callers(self, seen: Round) -> Round:
        """Add what each caller has done, and stop waiting for the traffic that has gone quiet."""
        unobserved = self._rig.meter.read().snapshot.unobserved
        name = self._target.part.name
        found = self._callers()
        logs = self._logs() if any(caller.is_missed for caller in found) else {}
        for index, caller in enumerate(found):
            replicas = self._graph.replicas(self._graph.with_sidecars([caller.name]))
            if caller.is_missed:
                closing = closing_connection_error(logs, replicas)
                errors = tuple(closing or last_error(logs, replicas))
                found[index] = replace(caller, errors=errors, ends_with_error=bool(closing))
            elif caller.name in self._still_failing:
                errors = tuple(self._still_failing[caller.name])
                found[index] = replace(caller, errors=errors, keeps_failing=True)
            # The next target must not be blamed for the errors of a caller that is already in doubt.
            if caller.is_missed or caller.name in self._still_failing:
                self._rig.in_doubt.add(caller.name)
        for flow in self._rig.quiet_flows(self._rig.flows, self._restored_at):
            del self._rig.flows[flow]
        why = unobserved.get(name) or unobserved.get(name.partition("/")[0], "")
        return replace(seen, callers=found, unobserved=why)

    def _callers(self) -> list[Caller]:
        rig = self._rig
        unseen: set[str] = set()
        if self._is_stop:
            unseen = callers.exposed_to_a_stop(self._target, self._graph, self._judge.periodic)
            unseen |= self._so_far.returned
        restarted = self._returned_before_restart
        found = []
        for caller in callers.describe(
            self._target, self._graph, self._looks(), rig.flows, rig.baseline.regular, unseen
        ):
            unawaited = replace(caller, had_connection=False, may_be_hit=False)
            if caller.name == HOST and self._why_host_is_spared:
                found.append(replace(unawaited, why_spared=self._why_host_is_spared))
            elif caller.name in restarted and caller.dependency == self._target.part.service:
                found.append(replace(unawaited, has_returned=restarted[caller.name], was_restarted=True))
            else:
                found.append(caller)
        return found

    def _looks(self) -> callers.Looks:
        earlier, before, after_reset, before_restore = self._samples
        later = self._rig.meter.since(self._restored_at)
        check_runs = tuple(dict(self._rig.rounds.check_runs).items())
        return callers.Looks(earlier, before, after_reset, before_restore, later, check_runs)

    def _logs(self) -> Mapping[str, ServiceLog]:
        return self._rig.rounds.logs_since(self._began, self._restored_at, self._graph.parts)
