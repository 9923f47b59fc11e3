"""Run `fault drill`, print its table and findings, and ask before it restarts anything."""

from __future__ import annotations

import sys
from collections.abc import Collection, Sequence
from contextlib import ExitStack
from dataclasses import replace

from forge.api.call_watch import watch_calls
from forge.api.sender import Sender
from forge.api.traffic import sender_of
from forge.cli.console import Console
from forge.cli.fault_run import FaultRun, Report, RunFlags
from forge.drill import report
from forge.drill.baseline import Baseline, BaselineRun
from forge.drill.culprits import CulpritSearch
from forge.drill.meter import Meter
from forge.drill.outcomes import DrillResult, TargetResult
from forge.drill.run import Drill
from forge.drill.summary import summary_lines
from forge.drill.targets import Target, choose_targets, spared_pairs
from forge.fault_run import probes
from forge.fault_run.callers import CallGraph
from forge.fault_run.outcome import Outcome
from forge.fault_run.repair import Repairer
from forge.fault_run.rounds import Rounds
from forge.fault_run.waits import Judge
from forge.fault_run.wording import edit_lines

_FIRST_RUN_S = 600.0
"""The time limit of a `--command` until the baseline has shown how long it takes."""
_LEAST_RUN_S = 30.0
_FIRST_REQUEST_S = 30.0
"""The same for a `--url`."""
_SLOWER_RUNS = 5
"""How many times as long as in the baseline a later request or run may take."""


class DrillRun(FaultRun):
    """One run of `fault drill`. Its result is filled in as the rows are printed."""

    def __init__(self, rounds: Rounds, console: Console, flags: RunFlags) -> None:
        super().__init__(rounds, console, flags)
        self._result = DrillResult()
        self._has_begun = False
        self._finds_pace = not flags.command and not flags.timing.is_rate_chosen
        # At a rate that overloads the page, a limit that is learned from it would only hide the queue.
        self._learns_limit = flags.request_timeout_s is None and (self._finds_pace or bool(flags.command))
        if self._learns_limit:
            self.request_timeout_s = _FIRST_RUN_S if flags.command else _FIRST_REQUEST_S

    def restartable(self, services: Collection[str]) -> set[str]:
        return self.rounds.stateless_services().intersection(services) if self.flags.may_restart else set()

    def has_begun(self) -> bool:
        return self._has_begun

    def note_failure(self, problem: str) -> None:
        self._result.final_problem = self._result.final_problem or problem

    def report(self) -> Report:
        result = self._result
        edits = edit_lines(self.unread_edits, self.edited_code, self.rounds.system)
        return Report(
            result.passes,
            [*summary_lines(result), *edits],
            report.drill_json(result),
            report.junit_xml(result),
            report.opening_html(result),
            is_left_broken=bool(result.final_problem),
        )

    def inject_faults(self, probe: probes.Probe) -> None:
        flags = self.flags
        timing = replace(flags.timing, is_serial=flags.timing.is_serial or self._finds_pace)
        # A command ends its own runs at their limit. The traffic must not start the next one before that.
        timeout_s = self.request_timeout_s * (_SLOWER_RUNS + 1 if flags.command else 1)
        traffic = self.rounds.lab.traffic(probe, rate=timing.rate, timeout=timeout_s, name="requests")
        sender = sender_of(traffic)
        sender.is_serial = timing.is_serial
        judge = Judge(self.rounds, traffic, timing)
        with traffic, ExitStack() as stack:
            self.status.show("checking the baseline")
            judge.require_working()
            meter = Meter(stack.enter_context(watch_calls(self.rounds.lab)))
            stack.enter_context(meter.running())
            watcher = BaselineRun(self.rounds, judge, sender, self.status.show)
            baseline = watcher.watch_at_best_pace(meter, probe) if self._finds_pace else watcher.watch(meter)
            self.settle_baseline()
            self._learn_limit(baseline, sender)
            targets = self._choose_targets(baseline.graph)
            self._has_begun = True
            if not targets:
                return
            repairer = Repairer(self.rounds, judge, baseline.graph, self.status.show)
            search = CulpritSearch(self.rounds, judge, sender, baseline.graph, repairer, self._may_restart)
            watched = baseline.without(self._result.spared)
            drill = Drill(
                self.rounds, judge, sender, meter, watched, search, restarts_quiet_workers=flags.may_restart
            )
            self._run_targets(drill, search, targets)

    def _learn_limit(self, baseline: Baseline, sender: Sender) -> None:
        if self._learns_limit:
            slowest_s = max((request.took_s for request in baseline.requests), default=0.0)
            least_s = _LEAST_RUN_S if self.flags.command else probes.TIMEOUT_S
            self.request_timeout_s = max(least_s, _SLOWER_RUNS * slowest_s)
        if self._finds_pace:
            sender.timeout_s = self.request_timeout_s
            self._result.serial_limit_s = self.request_timeout_s if sender.is_serial else None

    def _choose_targets(self, graph: CallGraph) -> list[Target]:
        flags = self.flags
        result = self._result
        result.graph = graph
        result.clusters = [cluster.name for cluster in self.rounds.lab.spec().clusters]
        result.spared = spared_pairs(graph, flags.skipped_pairs)
        result.restart_commands = {
            one: self._restart_command([one]) for one in graph.services_of(graph.parts)
        }
        targets, result.untested = choose_targets(graph, flags.only, flags.skipped, result.spared)
        return targets

    def _restart_command(self, services: Sequence[str]) -> str:
        graph = self._result.graph
        return self.rounds.restart_command(graph.replicas(graph.with_sidecars(services)))

    def _run_targets(self, drill: Drill, search: CulpritSearch, targets: Sequence[Target]) -> None:
        result = self._result
        interrupted = ("the drill was interrupted",)
        result.rows = [TargetResult(target, Outcome.NOT_JUDGED, notes=interrupted) for target in targets]
        result.repeat_commands = {one.label: self._command_for([one]) for one in targets}
        table = report.Table(targets, self.console.out)
        hold_s = self.flags.timing.hold_s
        self.show(
            f"Each target refuses its callers twice for {hold_s:g} s. Open transactions will be aborted."
        )
        self.show("", table.heading())
        done = 0
        for row in drill.results(targets, self.status.show):
            result.rows[done] = row
            done += 1
            self.show(*table.lines(row))
        for index, target in enumerate(targets[done:], done):
            result.rows[index] = TargetResult(target, Outcome.NOT_JUDGED, notes=("the system stayed broken",))
            self.show(next(table.lines(result.rows[index])))
        result.final_problem = search.problem
        if search.problem:
            result.repair_command = self._restart_command(search.unrepaired) if search.unrepaired else ""
            result.command_for_rest = self._command_for(targets[done:]) if targets[done:] else ""
            result.may_need_restart = search.lacks_permission

    def _command_for(self, targets: Sequence[Target]) -> str:
        flags = [*self.flags.repeated, *(f"--skip={pair}" for pair in self.flags.skipped_pairs)]
        return self.command_line("drill", [target.label for target in targets], flags)

    def _may_restart(self, services: Sequence[str]) -> bool:
        if self.flags.may_restart or self.rounds.is_disposable():
            return True
        if not (self.console.is_live and sys.stdin.isatty()):
            return False
        self.status.close()
        self.console.progress(
            f"Something may not have recovered. Restart {', '.join(services)} to find the culprit? "
            "A restart runs an entrypoint again. [y/N]"
        )
        return sys.stdin.readline().strip().lower() in ("y", "yes")
