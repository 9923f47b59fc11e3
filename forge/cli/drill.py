"""Run `fault drill`, print its table and findings, and ask before it restarts anything."""

import sys
from collections.abc import Collection, Sequence
from concurrent.futures import wait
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
from forge.drill.rig import Rig
from forge.drill.run import Drill
from forge.drill.summary import finding_lines, opening_lines, summary_lines
from forge.drill.targets import Target, choose_targets, spared_pairs
from forge.fault_run import probes
from forge.fault_run.callers import CallGraph
from forge.fault_run.outcome import Outcome
from forge.fault_run.rejections import RateLimit
from forge.fault_run.repair import Repairer
from forge.fault_run.rounds import Rounds
from forge.fault_run.waits import Judge
from forge.fault_run.wording import edit_lines, printable
from forge.threads import in_background

_FIRST_RUN_S = 600.0
"""The time limit of a `--command` until the baseline has shown how long it takes."""
_LEAST_RUN_S = 30.0
_FIRST_REQUEST_S = 30.0
"""The same for a `--url`."""
_SLOWER_RUNS = 5
"""How many times as long as in the baseline a later request or run may take."""


class DrillRun(FaultRun):
    """One run of `fault drill`. Its result is filled in as the rows are printed.

    Args:
        stops, timeout_s: The values of `--stop` and `--timeout`.
    """

    def __init__(
        self, rounds: Rounds, console: Console, flags: RunFlags, *, stops: bool, timeout_s: float
    ) -> None:
        super().__init__(rounds, console, flags)
        self._stops = stops
        self._timeout_s = timeout_s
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
        edits = edit_lines(self.edited_code, self.rounds.system)
        return Report(
            result.passes,
            [*summary_lines(result), *edits],
            report.drill_json(result),
            report.junit_xml(result),
            report.opening_html(result, self.console.hint),
            is_left_broken=bool(result.final_problem) and not isinstance(result.final_problem, RateLimit),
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
            watch = in_background(lambda: stack.enter_context(watch_calls(self.rounds.lab)))
            try:
                judge.require_working()
            finally:
                wait([watch])
            meter = Meter(watch.result())
            stack.enter_context(meter.running())
            watcher = BaselineRun(self.rounds, judge, sender, self.status.show)
            baseline = watcher.watch_at_best_pace(meter, probe) if self._finds_pace else watcher.watch(meter)
            self.settle_baseline()
            self._learn_limit(baseline, sender)
            targets = self._choose_targets(baseline.graph)
            self._result.always_erring = baseline.errors.always_erring
            self._has_begun = True
            if not targets:
                return
            repairer = Repairer(self.rounds, judge, baseline.graph, self.status.show)
            search = CulpritSearch(self.rounds, judge, sender, baseline.graph, repairer, self._may_restart)
            watched = baseline.without(self._result.spared)
            rig = Rig(self.rounds, judge, sender, meter, watched, search, self._note, self._timeout_s)
            self._run_targets(rig, targets)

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

    def _run_targets(self, rig: Rig, targets: Sequence[Target]) -> None:
        result = self._result
        interrupted = ("the drill was interrupted",)
        result.rows = [TargetResult(target, Outcome.NOT_JUDGED, notes=interrupted) for target in targets]
        result.repeat_commands = {one.label: self._command_for([one]) for one in targets}
        if not self._stops:
            skipped = [f"--skip={name}" for name in self.flags.skipped]
            result.command_for_stops = self._command(self.flags.only, [*skipped, "--stop"])
        stopped = [
            one for one in targets if self._stops and not result.graph.why_no_restart(one.part.service)
        ]
        table = report.Table(targets, self.console.out)
        self.show(*opening_lines(result, stopped, self.flags.timing.hold_s), "", table.heading())
        drill = Drill(
            rig, stopped, self.status.show, self._show_finding, restarts_quiet_workers=self.flags.may_restart
        )
        done = 0
        for row in drill.results(targets):
            result.rows[done] = row
            done += 1
            self.show(*table.lines(row))
        left = result.rows[done - 1].left
        is_rate_limited = isinstance(left.problem, RateLimit)
        untried = ("requests hit a rate limit" if is_rate_limited else "the system stayed broken",)
        for index, target in enumerate(targets[done:], done):
            result.rows[index] = TargetResult(target, Outcome.NOT_JUDGED, notes=untried)
            self.show(next(table.lines(result.rows[index])))
        result.final_problem = left.problem
        result.repair_command = self._restart_command(left.unrepaired) if left.unrepaired else ""
        result.command_for_rest = self._command_for(targets[done:]) if targets[done:] else ""
        result.may_need_restart = left.lacks_permission

    def _show_finding(self, row: TargetResult) -> None:
        """Print a finding while its target's drill goes on, and keep it in case of an interrupt."""
        rows = self._result.rows
        rows[[one.target for one in rows].index(row.target)] = row
        for line in finding_lines(row, self._result):
            self._note(line)

    def _note(self, text: str) -> None:
        self.status.close()
        self.console.note(printable(text))

    def _command_for(self, targets: Sequence[Target]) -> str:
        return self._command([target.label for target in targets], ["--stop"] if self._stops else [])

    def _command(self, names: Sequence[str], more: Sequence[str]) -> str:
        skipped = [f"--skip={pair}" for pair in self.flags.skipped_pairs]
        return self.command_line("drill", names, [*self.flags.repeated, *skipped, *more])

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
