"""Run `fault sweep`, and print its table and summary."""

from collections.abc import Collection, Sequence

from forge.cli.console import Console
from forge.cli.fault_run import FaultRun, Report, RunFlags
from forge.fault_run import probes
from forge.fault_run.outcome import Outcome
from forge.fault_run.rejections import RateLimit
from forge.fault_run.reset import ResetMethod
from forge.fault_run.rounds import Rounds
from forge.fault_run.wording import ENTRYPOINTS
from forge.notes import WarningNote
from forge.plan.faults.records import FaultMode
from forge.spec.lifetime import Lifetime
from forge.sweep import report
from forge.sweep.estimate import estimate_line, replica_advice
from forge.sweep.outcomes import Row, SweepResult
from forge.sweep.page import opening_html
from forge.sweep.run import Sweep
from forge.sweep.selection import Experiment, pods_left_out, requests_for_more, select, with_kills_opt_in
from forge.sweep.targets import entrance_of, list_experiments, writable_folders

_CLOSE_CONNECTIONS = (FaultMode.KILL, FaultMode.STOP, FaultMode.REFUSE)


class SweepRun(FaultRun):
    """One run of `fault sweep`. Its result is filled in as the rows are printed."""

    def __init__(self, rounds: Rounds, console: Console, flags: RunFlags) -> None:
        super().__init__(rounds, console, flags)
        self._result = SweepResult(presumed_jobs=rounds.presumed_jobs(), system=rounds.system)

    def restartable(self, services: Collection[str]) -> set[str]:
        flags = self.flags
        chosen = select(self._possible_experiments(), flags.only, flags.skipped, flags.expected)
        targets = {one.target for one in chosen if one.fault == FaultMode.KILL and not one.skip_reason}
        return {name for name in services if f"service/{name}" in targets}

    def has_begun(self) -> bool:
        return bool(self._result.rows)

    def note_failure(self, problem: str) -> None:
        self._result.final_problem = self._result.final_problem or problem

    def report(self) -> Report:
        result = self._result
        result.edited_code = self.edited_code
        hold_s = self.flags.timing.hold_s
        return Report(
            result.passes,
            list(report.summary_lines(result, hold_s)),
            report.sweep_json(result),
            report.junit_xml(result),
            opening_html(result, hold_s, self.console.hint),
            is_left_broken=bool(result.final_problem),
        )

    def inject_faults(self, probe: probes.Probe) -> None:
        rounds = self.rounds
        timing = self.flags.timing
        traffic = rounds.lab.traffic(probe, rate=timing.rate, timeout=self.request_timeout_s, name="requests")
        url = probes.parse_url(self.flags.url) if self.flags.url else None
        entrance = entrance_of(rounds.facts.services, url.host, url.port) if url else ""
        sweep = Sweep(rounds, traffic, timing, self.status.show, entrance)
        try:
            with traffic:
                sweep.check_baseline()
                self.settle_baseline()
                self._run_rounds(sweep)
        finally:
            self._result.survey = rounds.survey
            self._result.intervals = sweep.intervals()

    def _run_rounds(self, sweep: Sweep) -> None:
        rounds = self.rounds
        result = self._result
        ports = rounds.ports()
        undeclared = [name for name, one in rounds.lab.spec().lifetimes.items() if one is Lifetime.UNKNOWN]
        result.possible_jobs = [name for name in undeclared if ports.get(name) == set()]
        experiments = self._choose_experiments()
        result.rows = [Row(one, Outcome.NOT_JUDGED, ("the sweep was interrupted",)) for one in experiments]
        announced = rounds.survey
        self._announce(experiments, sweep.estimated_s(experiments, ports))
        table = report.Table(experiments, self.console.out)
        self.show("", table.heading())
        for index, row in enumerate(sweep.rows(experiments, ports)):
            result.rows[index] = row
            self.show(*table.lines(row))
        result.final_problem = sweep.finish()
        if sweep.untried:
            untried = [str(experiment) for experiment in sweep.untried]
            result.command_for_rest = self.command_line("sweep", untried, self._repeated_flags())
        if rounds.survey.reset_method is not ResetMethod.DISCARD:
            rounds.note_late_jobs()
            result.not_started = rounds.unstarted()
        if result.final_problem and not isinstance(result.final_problem, RateLimit):
            result.repair_command = rounds.repair_command()
        if rounds.survey.reset_method is not announced.reset_method:
            self.show(f"A mounted path was written during the sweep. {report.reset_line(rounds.survey)}")

    def _announce(self, experiments: Sequence[Experiment], estimated_s: float) -> None:
        survey = self.rounds.survey
        self.show(report.reset_line(survey))
        has_kills = any(one.fault == FaultMode.KILL and not one.skip_reason for one in experiments)
        if has_kills or survey.repairs or survey.reset_method is not ResetMethod.NONE:
            self.show(ENTRYPOINTS)
        self.show(estimate_line(estimated_s), *replica_advice(experiments, self.rounds.replica_names()))

    def _possible_experiments(self) -> list[Experiment]:
        rounds = self.rounds
        possible = list_experiments(rounds.lab, rounds.has_nodes, rounds.system.traits, rounds.facts.tmpfs)
        return possible if rounds.has_made_lab else with_kills_opt_in(possible, self.flags.expected)

    def _choose_experiments(self) -> list[Experiment]:
        rounds = self.rounds
        flags = self.flags
        result = self._result
        possible = self._possible_experiments()
        experiments = select(possible, flags.only, flags.skipped, flags.expected)
        chosen = [one for one in experiments if not one.skip_reason]
        # A reset would replace these pods, perhaps under other names.
        named_pods = [one.target for one in chosen if one.kind_to_name == "pod"]
        rounds.facts.obstacles += [f"the pod {target} is swept by name" for target in named_pods[:1]]

        selected = flags.only or ["*"]
        if requests := requests_for_more(possible, flags.only, flags.skipped):
            result.command_for_more = self.command_line(
                "sweep", [*selected, *requests], self._repeated_flags()
            )
        result.pods_left_out = pods_left_out(possible, flags.only, flags.skipped)
        if result.pods_left_out:
            result.pod_arguments = [*(() if flags.only else selected), "*/pod/*"]
        if not rounds.has_made_lab and not any(one.fault in _CLOSE_CONNECTIONS for one in chosen):
            result.drill_command = self.command_line("drill", ())

        with_kills = [one for one in experiments if one.ends_processes]
        for folder, targets in writable_folders(rounds.lab, with_kills).items():
            warning = f"{', '.join(targets)} can write {folder}, so a kill may lose a write there"
            self.console.note(WarningNote(warning))
        return experiments

    def _repeated_flags(self) -> list[str]:
        words = []
        for flag, patterns in (("--skip", self.flags.skipped), ("--expect", self.flags.expected)):
            for pattern in patterns:
                words += [flag, pattern]
        return [*words, *self.flags.repeated]
