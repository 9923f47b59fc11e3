"""Make each target of a drill refuse its callers, and collect the observations that verdict.py judges."""

from __future__ import annotations

import time
from collections.abc import Callable, Collection, Iterator, Mapping, Sequence
from dataclasses import dataclass, field, replace
from functools import partial

from forge.api.faults import Injection
from forge.api.sender import Sender
from forge.drill import callers, steady, verdict
from forge.drill.baseline import Baseline
from forge.drill.culprits import CulpritSearch
from forge.drill.jobs import possible_jobs
from forge.drill.meter import Meter
from forge.drill.outcomes import TargetResult
from forge.drill.steady import Flow, Sample
from forge.drill.targets import Target
from forge.drill.verdict import Caller, Round
from forge.errors import ForgeError, ToolMissing, UsageError
from forge.fault_run import health
from forge.fault_run.error_lines import ServiceLog, last_error
from forge.fault_run.outcome import DOES_NOT_APPLY, Outcome
from forge.fault_run.rounds import Rounds
from forge.fault_run.waits import Judge, failure_text, hold
from forge.notes import WarningNote
from forge.plan.faults.calls import HOST

REFUSALS = 2
_LONGEST_REFUSAL_S = 60.0
"""How long a refusal waits for a whole run of a slow `--command`. A longer one could cause failovers."""
_HOST_IS_OUT_OF_REACH = "FG0990"
_POLL_S = 0.2


@dataclass(slots=True)
class _Refusal:
    """The record of one refusal, which is filled in as it goes. Times are Unix seconds.

    Attributes:
        in_doubt: The callers that stayed away after an earlier refusal, and are not waited for again.
        samples: Two samples from before the refusal, and then two from its start and its end.
        returned_before_restart: For each service that was restarted, whether it had connected again by then.
    """

    target: Target
    began: float
    in_doubt: Collection[str]
    samples: list[Sample]
    held_until: float = 0.0
    restored_at: float = 0.0
    why_host_is_spared: str = ""
    notes: list[str] = field(default_factory=list)
    returned_before_restart: dict[str, bool] = field(default_factory=dict)


class Drill:
    """Runs the refusals of a drill, on a system that has passed its baseline.

    Args:
        restarts_quiet_workers: Restart a worker whose traffic has stopped, so that the drill can go on.
    """

    def __init__(
        self,
        rounds: Rounds,
        judge: Judge,
        sender: Sender,
        meter: Meter,
        baseline: Baseline,
        search: CulpritSearch,
        *,
        restarts_quiet_workers: bool,
    ) -> None:
        self._lab = rounds.lab
        self._rounds = rounds
        self._judge = judge
        self._sender = sender
        self._meter = meter
        self._graph = baseline.graph
        self._baseline = baseline
        self._flows = dict(baseline.flows)  # without those that have gone quiet
        self._search = search
        self._restarts_quiet_workers = restarts_quiet_workers
        self._completed: set[str] = set()

    def results(self, targets: Sequence[Target], progress: Callable[[str], None]) -> Iterator[TargetResult]:
        """Drill the targets in turn, until the system stays broken, and yield the result of each."""
        for number, target in enumerate(targets, 1):
            if self._search.problem:
                return
            result = TargetResult(target, Outcome.SKIPPED)
            try:
                for count in range(1, REFUSALS + 1):
                    title = f"{number} of {len(targets)}: {target.label}"
                    progress(f"{title} refuses its callers ({count} of {REFUSALS})")
                    result, goes_on = self._refuse(result)
                    if not goes_on:
                        break
                result = self._with_quiet_workers_restarted(result)
            except ForgeError as error:
                result = result.without_verdict(failure_text(error, self._judge.mask))
                self._search.problem = self._judge.after_error()
            yield result

    def _refuse(self, so_far: TargetResult) -> tuple[TargetResult, bool]:
        """Make one refusal. Return the target's result, and whether another refusal should follow."""
        samples = self._meter.last_two()
        self._rounds.name_next_fault(f"refuse:{so_far.target.label}")
        # A run of a slow command must begin after the refusal, or the refusal would have to wait for two.
        began = time.time() if self._judge.timing.is_serial else self._sender.resume()
        refusal = _Refusal(so_far.target, began, {pair.caller for pair in so_far.doubts}, samples)
        try:
            injection = self._inject(refusal)
        except (UsageError, ToolMissing) as error:
            self._sender.pause()
            note = failure_text(error, self._judge.mask)
            if error.code in (DOES_NOT_APPLY, _HOST_IS_OUT_OF_REACH) and not so_far.refusals:
                return so_far.with_notes(note), False
            return so_far.without_verdict(note), False
        seen = self._observe(refusal, injection)
        result = verdict.judge(replace(so_far, refusals=so_far.refusals + 1), seen)
        return result.with_notes(*refusal.notes), verdict.needs_another_refusal(seen)

    def _inject(self, refusal: _Refusal) -> Injection:
        target = refusal.target
        refuse = partial(self._lab.fault.refuse, target.part.target)
        services = [peer for peer in target.peers if peer != HOST]
        # Processes share this machine's ports, so a port cannot refuse one of them and serve the machine.
        includes_host = self._lab.runtime == "embedded" and not target.spares_host
        try:
            return refuse(peers=[*services, HOST] if includes_host else target.peers)
        except UsageError as error:
            if error.code != _HOST_IS_OUT_OF_REACH or not services:
                raise
            refusal.why_host_is_spared = "Forge cannot refuse the programs on this machine"
            why = error.why or error.what
            refusal.notes.append(WarningNote(f"the programs on this machine were not refused: {why}"))
            return refuse(peers=services)

    def _observe(self, refusal: _Refusal, injection: Injection) -> Round:
        """Hold a refusal, restore it, and wait for the system and the callers. Repair what stays broken."""
        search = self._search
        restarts_before = health.restart_counts(self._judge.last_status)
        while_held = partial(self._hold, refusal, self._sender.resume())
        after = self._judge.outlast(
            injection, while_held, restarts=False, on_restore=partial(self._note_restore, refusal)
        )
        search.problem = after.damage
        if not after.damage and not after.lapse:
            self._await_callers(refusal)

        ailing = self._judge.ailments()
        restarts = health.restart_counts(self._judge.last_status)
        restarted = [name for name, count in restarts.items() if count > restarts_before.get(name, count)]
        name = refusal.target.part.name
        failures = [one for one in self._sender.requests_since(refusal.began) if not one.ok]
        seen = Round(
            has_hit=after.has_hit,
            lapse=self._judge.mask(after.lapse),
            has_target_crashed=name in restarted
            or any(one.name == name and one.has_exited for one in ailing),
            damage=search.problem,
            possible_jobs=self._possible_jobs(refusal, [one.name for one in ailing]),
            failed_for_s=max([0.0, *(one.at - refusal.restored_at for one in failures)]),
        )
        exits = [
            f"{service} exited, and its restart policy started it again"
            for service in self._graph.services_of(set(restarted) - self._judge.periodic)
        ]
        if not verdict.why_no_verdict(seen):
            if after.lapse and not search.problem:
                self._await_callers(refusal)
            if search.problem:
                seen = self._with_findings(seen, refusal, exits)
        if not seen.findings:
            refusal.notes += exits
        return self._with_callers(seen, refusal)

    def _hold(self, refusal: _Refusal, in_effect_at: float) -> None:
        """Wait for `--hold`, and until one whole run of a command has met the refusal."""
        timing = self._judge.timing
        refusal.samples.append(self._meter.read())
        hold(in_effect_at + timing.hold_s - time.time())
        longest_s = max(timing.hold_s, _LONGEST_REFUSAL_S)
        while timing.is_serial and not any(one.at >= in_effect_at for one in self._sender.requests):
            if time.time() > in_effect_at + longest_s:
                refusal.notes.append(f"no run of the command ended within the refusal's {longest_s:g} s")
                break
            time.sleep(_POLL_S)
        refusal.samples.append(self._meter.read())
        refusal.held_until = time.time()

    def _note_restore(self, refusal: _Refusal) -> None:
        refusal.restored_at = time.time()
        self._meter.read()

    def _await_callers(self, refusal: _Refusal) -> None:
        """Send requests until the callers are back or their time is up, and check that all still works."""
        self._meter.read()
        self._await(lambda: not any(caller.is_missed for caller in self._awaited(refusal)))

    def _awaited(self, refusal: _Refusal) -> list[Caller]:
        return [caller for caller in self._callers(refusal) if caller.name not in refusal.in_doubt]

    def _await(self, is_done: Callable[[], bool]) -> None:
        if not is_done():
            began = self._send_until(is_done, time.time())
            self._search.problem = self._judge.await_working(since=began)

    def _send_until(self, is_done: Callable[[], bool], since: float) -> float:
        """Send requests until *is_done*, or until the recovery time is up. Return when they began."""
        began = self._sender.resume()
        # It takes some seconds to see that a connection lasts, or that traffic is steady.
        while not is_done() and time.time() < since + self._judge.timing.recovery_s + steady.WINDOW:
            hold(_POLL_S)
        return began

    def _possible_jobs(self, refusal: _Refusal, down: Collection[str]) -> list[str]:
        """Return the services that have exited with 0, and may just have finished their work."""
        status = self._judge.last_status
        if not self._search.problem:
            completed = health.completed_services(status) & self._graph.parts.keys()
            new = completed - self._completed
            self._completed |= new
            return sorted(new)
        if self._rounds.system.traits.is_declared:
            return []
        exits = {name: at for name, at in health.clean_exits(status).items() if name in down}
        held = (refusal.began, refusal.held_until)
        return possible_jobs(exits, self._graph, refusal.target.part.name, held)

    def _with_findings(self, seen: Round, refusal: _Refusal, exits: Sequence[str]) -> Round:
        """Search for the culprit of a broken system, and then wait for the other callers."""
        target = refusal.target
        damage = self._search.problem
        has_waited = time.time() >= refusal.restored_at + self._judge.timing.recovery_s

        def before_restart(services: Sequence[str]) -> None:
            self._meter.read()
            for service in services:
                has_returned = callers.has_returned(service, target, self._graph, self._looks(refusal))
                refusal.returned_before_restart.setdefault(service, has_returned)

        self._rounds.keep_logs(f"refuse:{target.label}", target.part.target)
        missed = [one.name for one in self._callers(refusal) if has_waited and one.is_missed]
        *findings, last = self._search.explain(target, self._logs(refusal), missed, before_restart)
        findings.append(replace(last, notes=(*(f"{one}." for one in exits), *last.notes)))
        if self._search.problem:
            self._add_absent_to_repair(refusal)
        else:
            self._await_callers(refusal)
        return replace(seen, damage=damage, findings=findings, is_cured=not self._search.problem)

    def _add_absent_to_repair(self, refusal: _Refusal) -> None:
        """Add the callers that stay away to the advised restart, because the next drill cannot see them."""

        def absent() -> list[str]:
            names = [one.name for one in self._callers(refusal) if one.stays_away]
            return [name for name in names if name not in self._search.unrepaired]

        self._send_until(lambda: not absent(), refusal.restored_at)
        self._sender.pause()
        restartable = [name for name in absent() if not self._graph.why_no_restart(name)]
        self._search.unrepaired = (*self._search.unrepaired, *restartable)

    def _with_callers(self, seen: Round, refusal: _Refusal) -> Round:
        """Add what each caller has done, and stop waiting for the traffic that has gone quiet."""
        unobserved = self._meter.read().snapshot.unobserved
        name = refusal.target.part.name
        found = self._callers(refusal)
        logs = self._logs(refusal) if any(caller.is_missed for caller in found) else {}
        for index, caller in enumerate(found):
            if caller.is_missed:
                replicas = self._graph.replicas(self._graph.with_sidecars([caller.name]))
                found[index] = replace(caller, errors=tuple(last_error(logs, replicas)))
        for flow in self._quiet_flows(self._flows, refusal.restored_at):
            del self._flows[flow]
        why = unobserved.get(name) or unobserved.get(name.partition("/")[0], "")
        return replace(seen, callers=found, unobserved=why)

    def _callers(self, refusal: _Refusal) -> list[Caller]:
        found = []
        restarted = refusal.returned_before_restart
        for caller in callers.describe(
            refusal.target, self._graph, self._looks(refusal), self._flows, self._baseline.regular
        ):
            if caller.name == HOST and refusal.why_host_is_spared:
                found.append(replace(caller, had_connection=False, why_spared=refusal.why_host_is_spared))
            elif caller.name in restarted and caller.dependency == refusal.target.part.service:
                found.append(
                    replace(
                        caller, had_connection=False, has_returned=restarted[caller.name], was_restarted=True
                    )
                )
            else:
                found.append(caller)
        return found

    def _looks(self, refusal: _Refusal) -> callers.Looks:
        earlier, before, after_reset, before_restore = refusal.samples
        later = self._meter.since(refusal.restored_at)
        return callers.Looks(earlier, before, after_reset, before_restore, later)

    def _logs(self, refusal: _Refusal) -> Mapping[str, ServiceLog]:
        return self._rounds.logs_since(refusal.began, refusal.restored_at, self._graph.parts)

    def _quiet_flows(self, flows: Mapping[Flow, float], since: float) -> list[Flow]:
        return steady.quiet_flows(flows, steady.rates(self._meter.since(since), self._graph))

    def _with_quiet_workers_restarted(self, result: TargetResult) -> TargetResult:
        """Restart the workers whose traffic has stopped, if that is allowed. Their pairs get no verdict."""
        quiet = [pair.caller for pair in result.doubts if pair.is_quiet and not pair.was_restarted]
        for service in dict.fromkeys(quiet) if self._restarts_quiet_workers else ():
            if self._search.problem or self._graph.why_no_restart(service):
                continue
            self._search.restart(service)
            result = result.with_restarted(service)
            if not self._search.problem:
                self._watch_again(service)
        return result

    def _watch_again(self, service: str) -> None:
        """Wait for the steady traffic of a restarted worker, so that later refusals can check it."""
        flows = {flow: rate for flow, rate in self._baseline.flows.items() if flow.caller == service}
        began = time.time()
        self._await(lambda: not self._quiet_flows(flows, began))
        quiet = self._quiet_flows(flows, began)
        self._flows |= {flow: rate for flow, rate in flows.items() if flow not in quiet}
