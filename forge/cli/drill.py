"""Run `fault drill`, print its table and findings, and ask before it restarts anything."""

from __future__ import annotations

import sys
from collections.abc import Collection, Sequence
from contextlib import ExitStack

from forge.api.traffic import sender_of
from forge.cli.console import Console
from forge.cli.fault_run import FaultRun, Report, RunFlags
from forge.drill import report
from forge.drill.outcomes import DrillResult, TargetResult
from forge.drill.run import Drill
from forge.drill.targets import Target, choose_targets
from forge.fault_run import probes
from forge.fault_run.outcome import Outcome
from forge.fault_run.rounds import Rounds
from forge.fault_run.wording import edit_lines

_FIRST_RUN_S = 600.0
"""The time limit of a `--command` until the baseline has shown how long it takes."""
_LEAST_RUN_S = 30.0
_SLOWER_RUNS = 5
"""How many times as long as in the baseline a later run of a `--command` may take."""


class DrillRun(FaultRun):
    """One run of `fault drill`. Its result is filled in as the rows are printed."""

    def __init__(self, rounds: Rounds, console: Console, flags: RunFlags) -> None:
        super().__init__(rounds, console, flags)
        self._result = DrillResult()
        self._has_begun = False
        self._learns_limit = bool(flags.command) and flags.request_timeout_s is None
        if self._learns_limit:
            self.request_timeout_s = _FIRST_RUN_S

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
            [*report.summary_lines(result), *edits],
            report.drill_json(result),
            report.junit_xml(result),
            report.opening_html(result),
            is_left_broken=bool(result.final_problem),
        )

    def inject_faults(self, probe: probes.Probe) -> None:
        timing = self.flags.timing
        # A command ends its own runs at their limit. The traffic must not start the next one before that.
        timeout_s = self.request_timeout_s * (_SLOWER_RUNS + 1 if timing.is_serial else 1)
        traffic = self.rounds.lab.traffic(probe, rate=timing.rate, timeout=timeout_s, name="requests")
        sender_of(traffic).is_serial = timing.is_serial
        drill = Drill(self.rounds, traffic, timing, self.status.show, self._may_restart)
        with traffic, ExitStack() as watch:
            baseline = drill.watch_baseline(watch)
            self.settle_baseline()
            if self._learns_limit:
                slowest_s = max((request.took_s for request in baseline), default=0.0)
                self.request_timeout_s = max(_LEAST_RUN_S, _SLOWER_RUNS * slowest_s)
            targets, self._result.untested = choose_targets(drill.graph, self.flags.only, self.flags.skipped)
            self._has_begun = True
            if targets:
                self._run_targets(drill, targets)

    def _run_targets(self, drill: Drill, targets: Sequence[Target]) -> None:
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
        for row in drill.results(targets):
            result.rows[done] = row
            done += 1
            self.show(*table.lines(row))
        for index, target in enumerate(targets[done:], done):
            result.rows[index] = TargetResult(target, Outcome.NOT_JUDGED, notes=("the system stayed broken",))
            self.show(next(table.lines(result.rows[index])))
        result.final_problem = drill.problem
        if drill.problem:
            repairable = drill.graph.replicas(drill.unrepaired)
            result.repair_command = self.rounds.restart_command(repairable) if repairable else ""
            result.command_for_rest = self._command_for(targets[done:]) if targets[done:] else ""
            result.may_need_restart = drill.lacks_permission

    def _command_for(self, targets: Sequence[Target]) -> str:
        return self.command_line("drill", [target.label for target in targets], self.flags.repeated)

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
