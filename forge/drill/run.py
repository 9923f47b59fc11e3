"""Run a drill: watch the calls, and then make each target refuse its callers twice."""

from __future__ import annotations

import time
from collections.abc import Callable, Collection, Iterator, Mapping, Sequence
from contextlib import ExitStack
from dataclasses import replace
from functools import partial

from forge.api import Traffic
from forge.api.call_watch import watch_calls
from forge.api.faults import Injection
from forge.api.observations import Request
from forge.api.traffic import sender_of
from forge.drill import steady
from forge.drill.findings import findings_of
from forge.drill.jobs import possible_jobs
from forge.drill.meter import Meter
from forge.drill.outcomes import Finding, TargetResult
from forge.drill.steady import Flow
from forge.drill.targets import Target
from forge.errors import ForgeError, ToolMissing, UsageError
from forge.fault_run import health
from forge.fault_run.callers import CallGraph, call_graph
from forge.fault_run.error_lines import erring_services, error_lines
from forge.fault_run.outcome import DOES_NOT_APPLY, Outcome
from forge.fault_run.repair import Diagnosis, Repairer
from forge.fault_run.rounds import Rounds
from forge.fault_run.waits import Aftermath, Judge, Timing, failure_text, hold
from forge.plan.faults.calls import HOST

BASELINE_S = 6.5
REFUSALS = 2
"""Some clients recover once, and then never again."""
_LONGEST_REFUSAL_S = 60.0
"""How long a refusal waits for a whole run of a slow `--command`. A longer one could cause failovers."""
_HOST_IS_OUT_OF_REACH = "FG0990"
_DECLARE_JOBS = "In forge.yaml, give a job `job: true`, and others `job: false`"
_ATTACH_AGAIN = (
    "If that is a job, record it as one and drill again: praxis-forge detach && praxis-forge attach. "
    "If it should keep running, it has a recovery bug"
)
_START_UP_LOOKS_ALIKE = (
    "It had started only {age_s:.0f} s before. If it has work that ends after a start, such as indexing, "
    "let that end and repeat the drill."
)
_LONGEST_START_UP_S = 180.0
"""An older service is unlikely to finish the work of its start just during a refusal."""
_LAST_SECONDS = 2 * steady.WINDOW
_HOST_CLIENT = "A program on this machine keeps a connection to the target, and Forge cannot restart it."
_POLL_S = 0.2


class Drill:
    """Runs the baseline and the refusals of a drill, on a system that is up and receives its requests.

    Args:
        may_restart: Given the names of some services, returns whether they may be restarted.

    Attributes:
        graph: Who calls whom, once `watch_baseline` has returned.
        problem: Why the system does not work now, or an empty string.
        unrepaired: The services whose restart should repair it in that case.
        lacks_permission: A restart was needed, but not allowed.
    """

    def __init__(
        self,
        rounds: Rounds,
        traffic: Traffic,
        timing: Timing,
        progress: Callable[[str], None],
        may_restart: Callable[[Sequence[str]], bool],
    ) -> None:
        self._lab = rounds.lab
        self._rounds = rounds
        self._sender = sender_of(traffic)
        self._timing = timing
        self._progress = progress
        self._may_restart = may_restart
        self._judge = Judge(rounds, traffic, timing)
        self._steady: dict[Flow, float] = {}
        self._completed: set[str] = set()
        self._held_until = 0.0
        self.graph = CallGraph()
        self.problem = ""
        self.unrepaired: Sequence[str] = ()
        self.lacks_permission = False

    def watch_baseline(self, stack: ExitStack) -> Sequence[Request]:
        """Check that the system works, learn who calls whom, and return the requests of that time.

        Raises Unhealthy FG0940. The watch goes on until *stack* closes.
        """
        self._progress("checking the baseline")
        self._judge.require_working()
        self._progress("watching who calls whom")
        self._meter = Meter(stack.enter_context(watch_calls(self._lab)))
        first = self._meter.read()
        with self._meter.running():
            requests = self._judge.check_baseline(BASELINE_S)
        seconds = self._meter.since(first.at)
        self.graph = call_graph(self._rounds.parts(), first.snapshot, self._meter.read().snapshot)
        self._steady = steady.steady_flows(steady.rates(seconds, self.graph))
        if self._steady:
            stack.enter_context(self._meter.running())
        self._repairer = Repairer(self._rounds, self._judge, self.graph, self._progress)
        return requests

    def results(self, targets: Sequence[Target]) -> Iterator[TargetResult]:
        """Drill the targets in turn, until the system stays broken, and yield the result of each."""
        for number, target in enumerate(targets, 1):
            if self.problem:
                return
            try:
                yield self._drill(target, f"{number} of {len(targets)}: {target.label}")
            except ForgeError as error:
                note = failure_text(error, self._judge.mask)
                self.problem = self._judge.after_error()
                yield TargetResult(target, Outcome.NOT_JUDGED, notes=(note,))

    def _drill(self, target: Target, title: str) -> TargetResult:
        result = TargetResult(target, Outcome.SKIPPED)
        for number in range(1, REFUSALS + 1):
            self._progress(f"{title} refuses its callers ({number} of {REFUSALS})")
            try:
                result = self._refuse(replace(result, refusals=number))
            except (UsageError, ToolMissing) as refusal:
                self._sender.pause()
                outcome = Outcome.SKIPPED if refusal.code == DOES_NOT_APPLY else Outcome.NOT_JUDGED
                note = failure_text(refusal, self._judge.mask)
                return replace(result, outcome=outcome, refusals=number - 1).with_notes(note)
            if not result.passes or self.problem:
                break
        return result

    def _refuse(self, result: TargetResult) -> TargetResult:
        """Make one refusal, wait for the system to recover, and return the target's result so far."""
        target = result.target
        restarts_before = health.restart_counts(self._judge.last_status)
        self._rounds.name_next_fault(f"refuse:{target.label}")
        # A run of a slow command must begin after the refusal, or the refusal would have to wait for two.
        began = time.time() if self._timing.is_serial else self._sender.resume()
        injection, notes = self._inject(target)
        in_effect_at = self._sender.resume()
        after = self._judge.outlast(injection, partial(self._hold, in_effect_at, notes), restarts=False)
        self.problem = after.damage

        restarts = health.restart_counts(self._judge.last_status)
        restarted = [name for name, count in restarts.items() if count > restarts_before.get(name, count)]
        result = result.with_notes(*notes)
        if not after.damage:
            services = self.graph.services_of(restarted)
            result = result.with_notes(
                *(f"{one} exited, and its restart policy started it again" for one in services)
            )
        if after.lapse and not self._has_crashed(target, restarted):
            return replace(result, outcome=Outcome.NOT_JUDGED).with_notes(self._judge.mask(after.lapse))
        if not after.damage and (ended := self._ended_with_zero()):
            doubt = f"{', '.join(ended)} exited with 0. {_DECLARE_JOBS}"
            return replace(result, outcome=Outcome.NOT_JUDGED).with_notes(doubt)
        if after.damage and (jobs := self._possible_jobs(target, began)):
            doubt = f"{', '.join(jobs)} exited with 0, and was not restarted. {_ATTACH_AGAIN}"
            return replace(result, outcome=Outcome.NOT_JUDGED).with_notes(doubt)
        if after.damage:
            self._rounds.keep_logs(f"refuse:{target.label}", target.part.target)
            result = self._with_findings(result, self._find_culprits(target, began, after))
        elif not after.has_hit and not after.lapse:
            return result.with_notes(f"nobody called it during refusal {result.refusals}")
        else:
            failures = [one for one in self._sender.requests_since(began) if not one.ok]
            late_s = max((one.at - after.restored_at for one in failures), default=0.0)
            recovered_after_s = max(result.recovered_after_s, late_s)
            result = replace(result, outcome=Outcome.RECOVERED, recovered_after_s=recovered_after_s)
        return result if self.problem else self._with_quiet_workers(result, began, after)

    def _inject(self, target: Target) -> tuple[Injection, list[str]]:
        """Make the target refuse its callers, and return the fault with a note on any that is spared."""
        refuse = partial(self._lab.fault.refuse, target.part.target)
        services = [peer for peer in target.peers if peer != HOST]
        # Processes share this machine's ports, so a port cannot refuse one of them and serve the machine.
        is_process = self._lab.runtime == "embedded"
        try:
            return refuse(peers=[*services, HOST] if is_process else target.peers), []
        except UsageError as error:
            if error.code != _HOST_IS_OUT_OF_REACH or not services:
                raise
            note = f"warning: the programs on this machine were not refused: {error.why or error.what}"
            return refuse(peers=services), [note]

    def _hold(self, began: float, notes: list[str]) -> None:
        """Wait for `--hold`, and until one whole run of a command has met the refusal."""
        hold(self._timing.hold_s)
        longest_s = max(self._timing.hold_s, _LONGEST_REFUSAL_S)
        while self._timing.is_serial and not any(one.at >= began for one in self._sender.requests):
            if time.time() > began + longest_s:
                notes.append(f"no run of the command ended within the refusal's {longest_s:g} s")
                break
            time.sleep(_POLL_S)
        self._held_until = time.time()

    def _possible_jobs(self, target: Target, began: float) -> list[str]:
        """Return the services of an attachment that count as down, but may just have finished their work."""
        if self._rounds.system.traits.is_declared:
            return []
        down = {one.name for one in self._judge.ailments()}
        exits = {name: at for name, at in health.clean_exits(self._judge.last_status).items() if name in down}
        return possible_jobs(exits, self.graph, target.part.name, (began, self._held_until))

    def _ended_with_zero(self) -> list[str]:
        """Return the services that have just ended without an error, and are not known to be servers.

        Such a service is a job that has finished, or a worker that quits when it loses its connection.
        """
        completed = health.completed_services(self._judge.last_status) & self.graph.parts.keys()
        new = completed - self._completed
        self._completed |= new
        return sorted(new)

    def _has_crashed(self, target: Target, restarted: Collection[str]) -> bool:
        """Whether the target itself exited, as a server may when its connections are reset.

        That ends the refusal early, but only after it has had its effect.
        """
        name = target.part.name
        return name in restarted or any(one.name == name and one.has_exited for one in self._judge.ailments())

    def _with_findings(self, result: TargetResult, findings: Sequence[Finding]) -> TargetResult:
        return replace(result, outcome=Outcome.BROKEN, findings=(*result.findings, *findings))

    def _find_culprits(self, target: Target, began: float, after: Aftermath) -> list[Finding]:
        """Explain why the system has not recovered, and repair it if restarts are allowed."""
        graph = self.graph
        ailing = self._judge.ailments()
        logs = self._rounds.logs_since(began, after.restored_at, graph.parts)
        seconds = self._seconds_since(after.restored_at)
        quiet_flows = steady.quiet_flows(self._steady, seconds) if len(seconds) > steady.WINDOW else []
        quiet = [flow.service for flow in quiet_flows]
        found = self._repairer.diagnose(
            target.part.name, erring_services(logs), spares_target=True, quiet=quiet
        )
        notes: list[str] = []
        if found.can_be_repaired and self._is_allowed(found.restartable):
            found, notes = self._repair(found)
        # A restart of what is off limits may lose data, so it is suggested only after an exit.
        self.unrepaired = () if found.is_cured else found.exited or found.restartable
        if HOST in target.callers and not found.is_cured and not found.exited:
            notes.append(_HOST_CLIENT)
        return findings_of(found, after.damage, ailing, logs, graph, notes)

    def _repair(self, found: Diagnosis) -> tuple[Diagnosis, list[str]]:
        """Restart the suspects, and return the result with the lines that explain a failure."""
        began = time.time()
        try:
            found = self._repairer.repair(found, self._await_recovery)
        except ForgeError as error:  # the finding stands, even if a restart fails
            return found, [failure_text(error, self._judge.mask)]
        if found.is_cured:
            return found, []
        # A service may have another bug, such as one that requests during its start bring out.
        restarted = self.graph.replicas(found.restarted)
        logs = self._rounds.logs_since(began, began, restarted)
        last_logs = {name: logs[name] for name in erring_services(logs) if name in restarted}
        return found, [f"Since then: {line}" for line in error_lines(last_logs, last_logs, ())]

    def _is_allowed(self, services: Sequence[str]) -> bool:
        is_allowed = self._may_restart(services)
        self.lacks_permission |= not is_allowed
        return is_allowed

    def _await_recovery(self) -> str:
        self._sender.resume()
        self.problem = self._judge.await_working(self._judge.min_uptime_s)
        return self.problem

    def _seconds_since(self, at: float) -> list[dict[Flow, float]]:
        return steady.rates(self._meter.since(at), self.graph)

    def _await_traffic(self, flows: Mapping[Flow, float], since: float) -> list[Flow]:
        """Send requests until these flows are back, and return those that stay quiet for `--recovery`."""
        quiet = steady.quiet_flows(flows, self._seconds_since(since))
        if not quiet:
            return []
        began = self._sender.resume()
        deadline = began + self._timing.recovery_s + steady.WINDOW
        while quiet and time.time() < deadline:
            hold(_POLL_S)
            quiet = steady.quiet_flows(flows, self._seconds_since(since))
        self._sender.pause()
        return quiet

    def _with_quiet_workers(self, result: TargetResult, began: float, after: Aftermath) -> TargetResult:
        """Add a finding for each service whose traffic only a restart brings back, and else a warning."""
        quiet = self._await_traffic(self._steady, after.restored_at)
        services = {flow.service for flow in quiet}
        name = result.target.part.name
        found = self._repairer.diagnose(name, spares_target=True, quiet=services) if quiet else Diagnosis()
        for service in (one for one in found.suspects if one in services):
            own = {flow: self._steady[flow] for flow in quiet if flow.service == service}
            seconds = self._seconds_since(after.restored_at)
            # The restart of an earlier suspect may have given this one work again.
            if self.problem or not (still_quiet := steady.quiet_flows(own, seconds)):
                continue
            symptom = steady.describe(still_quiet[0], own[still_quiet[0]], seconds)
            replicas = self.graph.replicas([service])
            logs = self._rounds.logs_since(began, after.restored_at, replicas)
            age_s = after.restored_at - health.first_start(self._judge.last_status, replicas)
            doubt = self._why_no_restart(service, found) or self._why_not_stalled(service, own, age_s)
            if doubt:
                result = result.with_notes(f"warning: {service} may have stalled: {symptom}. {doubt}")
                self._steady = {flow: rate for flow, rate in self._steady.items() if flow not in own}
            else:
                errors = tuple(error_lines(logs, (), replicas[:1]))
                notes = [f"Restarting {service} brought the traffic back."]
                if age_s <= _LONGEST_START_UP_S:
                    notes.append(_START_UP_LOOKS_ALIKE.format(age_s=age_s))
                result = self._with_findings(result, [Finding(service, symptom, (), errors, tuple(notes))])
        return result

    def _why_no_restart(self, service: str, found: Diagnosis) -> str:
        if service in found.off_limits:
            return f"It was not restarted: {found.off_limits[service]}"
        return "" if self._may_restart([service]) else "Pass --restart to find out"

    def _why_not_stalled(self, service: str, flows: Mapping[Flow, float], age_s: float) -> str:
        """Restart a quiet service, and return why that does not prove a stall, or an empty string."""
        restarted_at = 0.0

        def remaining_problem() -> str:
            nonlocal restarted_at
            restarted_at = time.time()
            return self._await_recovery() or ("quiet" if self._await_traffic(flows, restarted_at) else "")

        is_back = self._repairer.repair(Diagnosis(suspects=(service,)), remaining_problem).is_cured
        if self.problem:
            self.unrepaired = (service,)
            return "The system worked until its restart"
        if not is_back:
            return "A restart did not bring it back"
        # A restart also repeats the work of a start, such as warming a cache. That ends without any fault.
        if age_s <= _LONGEST_START_UP_S and not self._keeps_sending(service, flows, restarted_at + age_s):
            return "After a restart it went quiet without a fault too, so it may just have finished its work"
        return ""

    def _keeps_sending(self, service: str, flows: Mapping[Flow, float], until: float) -> bool:
        """Send requests without a fault until a Unix time, and return whether these flows last that long."""
        began = self._sender.resume()
        deadline = max(began, until) + _LAST_SECONDS + steady.WINDOW
        self._progress(f"checking for {deadline - began:.0f} s that {service} stays busy without a fault")
        is_sending = True
        while is_sending and time.time() < deadline:
            hold(_POLL_S)
            seconds = self._seconds_since(began)[-_LAST_SECONDS:]
            is_sending = len(seconds) < _LAST_SECONDS or not steady.quiet_flows(flows, seconds)
        self._sender.pause()
        return is_sending
