"""Run a sweep: the baseline, one round for each fault, and a last check that the lab still works.

A round begins once the lab works, after any reset. It injects the fault, holds it, restores it, and waits
until the lab works again.
"""

import time
from collections.abc import Callable, Iterator, Mapping, Sequence
from dataclasses import replace

from forge.api import Traffic
from forge.api.call_watch import watch_calls
from forge.api.observations import NOTE
from forge.api.traffic import recording_since, sender_of
from forge.app.faults.kinds import KINDS
from forge.errors import ForgeError, ToolMissing, UsageError
from forge.fault_run.callers import CallGraph, call_graph
from forge.fault_run.error_lines import erring_services, error_lines
from forge.fault_run.outcome import DOES_NOT_APPLY, Outcome
from forge.fault_run.rejections import credentials_note
from forge.fault_run.repair import Repairer
from forge.fault_run.reset import ResetMethod
from forge.fault_run.rounds import Rounds
from forge.fault_run.waits import Aftermath, Judge, Timing, await_listening, failure_text, hold
from forge.plan.faults.records import FaultMode
from forge.plan.values import Phase
from forge.sweep.carryover import (
    Layout,
    may_have_a_replica,
    remembered_round,
    round_to_wait_out,
    with_carryover_judged,
)
from forge.sweep.estimate import estimated_s
from forge.sweep.intervals import Interval, Period, count_intervals
from forge.sweep.outcomes import Row, judge, of_both_tries, with_remarks
from forge.sweep.selection import Experiment


class _LabDoesNotWork(Exception):
    """Raised if the lab is broken before a round's fault, so that no further fault can be judged."""


class Sweep:
    """Runs the baseline and the rounds of a sweep, on a lab that is up and receives its requests.

    Attributes:
        untried: The experiments that did not run because the lab stayed broken.
    """

    def __init__(
        self, rounds: Rounds, traffic: Traffic, timing: Timing, progress: Callable[[str], None], entrance: str
    ) -> None:
        self._lab = rounds.lab
        self._rounds = rounds
        self._traffic = traffic
        self._sender = sender_of(traffic)
        self._timing = timing
        self._progress = progress
        self._judge = Judge(rounds, traffic, timing)
        facts = rounds.facts
        services = {one.name: one for one in facts.services}
        self._layout = Layout(
            services, {}, entrance, facts.network_owners, facts.mentioned_names, facts.commands
        )
        self._graph = CallGraph()
        self._periods = [Period("the baseline", 0.0)]
        self._tries: list[Period] = []  # those of the row that is being made
        self._ended_at: dict[Experiment, float] = {}
        self._is_first_fault = True
        self._damage: str | None = None  # what the last wait found, unless an error ended it
        self._least_quiet_s = 0.0  # raised for good once a new lab has failed on requests that came too early
        self.untried: list[Experiment] = []

    @property
    def _may_reset(self) -> bool:
        return self._rounds.survey.reset_method is not ResetMethod.NONE

    def intervals(self) -> list[Interval]:
        """Count the requests that belong to no row: the baseline's, and those between and after rounds."""
        return count_intervals(self._periods, self._traffic.requests)

    def check_baseline(self) -> None:
        """Check that the lab is healthy and that every request succeeds. Raises Unhealthy FG0940."""
        self._progress("checking the baseline")
        self._judge.require_working()
        if not self._rounds.survey.repairs:
            self._judge.check_baseline(self._timing.baseline_s)
            return
        # A repair must know who calls whom, and which services are members of a replicated store.
        with watch_calls(self._lab) as watch:
            first = watch.read()
            self._judge.check_baseline(self._timing.baseline_s)
            self._graph = call_graph(self._rounds.parts(), first, watch.read())

    def estimated_s(self, experiments: Sequence[Experiment], ports: Mapping[str, set[int] | None]) -> float:
        """Return roughly how long the rounds will take."""
        layout = replace(self._layout, ports=ports)
        return estimated_s(experiments, self._timing, layout, may_reset=self._may_reset)

    def rows(self, experiments: Sequence[Experiment], ports: Mapping[str, set[int] | None]) -> Iterator[Row]:
        """Run the experiments in turn, and yield a row of the results table for each.

        A skipped experiment is not run. If the lab does not work before a fault, that experiment and the
        remaining ones are reported as `not-judged`.
        """
        failure = ""
        confirmed: set[str] = set()
        earlier: list[Row] = []
        self._layout = replace(self._layout, ports=ports)
        for number, experiment in enumerate(experiments, 1):
            if experiment.skip_reason:
                yield Row(experiment, Outcome.SKIPPED, (experiment.skip_reason,))
                continue
            row = None
            if not failure:
                self._progress(f"{number} of {len(experiments)}: {experiment}")
                try:
                    row = self._try(experiment, earlier)
                    if experiment.label not in confirmed and self._deserves_second_try(row, experiments):
                        row = self._with_second_try(row)
                        if row.outcome is Outcome.DOWN:
                            confirmed.add(experiment.label)
                    earlier.append(row)
                    self._ended_at[experiment] = time.time()
                except _LabDoesNotWork as error:
                    failure = f"the lab did not work before {experiment}: {error}"
            if row is None:
                self.untried.append(experiment)
            while self._tries:
                self._tries.pop().is_in_a_row = True
            yield row or Row(experiment, Outcome.NOT_JUDGED, (failure,))

    def finish(self) -> str:
        """End a sweep: reset the lab if allowed, so that no failover stays behind, and check that it works.

        Returns a description of the problem, or an empty string.
        """
        self._progress("checking that the lab still works")
        return self._prepare("after the last round", 0.0)

    def _deserves_second_try(self, row: Row, experiments: Sequence[Experiment]) -> bool:
        """Whether a row is an unexpected outage, which a stall of this machine could also have caused."""
        if row.outcome is not Outcome.DOWN or row.experiment.is_outage_expected:
            return False
        # Without a reset, the first try may have caused a failover, so the second would hit the standby.
        return self._may_reset or not may_have_a_replica(row.experiment, experiments, self._layout)

    def _with_second_try(self, first: Row) -> Row:
        """Repeat a fault that caused an outage, and combine both results.

        A reset lab warms up for longer if the target has a twin, which may not have joined in the first try.
        """
        self._progress(f"confirming the outage under {first.experiment}")
        waits_for_twin = self._may_reset and first.experiment.has_twin
        head_start_s = self._timing.head_start_s if waits_for_twin else 0.0
        second = self._try(first.experiment, (), f"{first.experiment} again", head_start_s)
        return of_both_tries(first, second, head_start_s)

    def _try(
        self, experiment: Experiment, earlier: Sequence[Row], name: str = "", head_start_s: float = 0.0
    ) -> Row:
        """Prepare the lab, run one fault's round, and return its row. Raises _LabDoesNotWork.

        *head_start_s* is additional warm-up time, which a second try of a fault gets.
        """
        name = name or str(experiment)
        quiet_s = head_start_s + (self._timing.baseline_s if experiment.has_twin else 0.0)
        problem = self._prepare(f"before {name}", quiet_s)
        awaited = round_to_wait_out(experiment, earlier, self._layout)
        if awaited and not problem and not self._may_reset:
            problem = self._await_cooldown(awaited, f"before {name}")
        if problem:
            raise _LabDoesNotWork(problem)
        try:
            row = self._round(experiment, name)
        except ForgeError as error:
            self._sender.pause()
            self._judge.has_met_a_fault = True
            self._damage = None
            row = Row(experiment, Outcome.NOT_JUDGED, (failure_text(error, self._judge.mask),))
        remembered = remembered_round(experiment, earlier, self._rounds.survey, self._layout)
        row = with_carryover_judged(row, remembered, can_reset=self._rounds.system.traits.is_declared)
        if self._judge.has_met_a_fault:
            if not self._is_first_fault:
                row = replace(row, carried_data=self._rounds.survey.carried_data)
            self._is_first_fault = False
        return row

    def _await_cooldown(self, earlier: Experiment, interval: str) -> str:
        """Keep sending requests until `--recovery` seconds have passed since an earlier fault's round ended.

        That lets a proxy return to the server that the earlier fault hit. Returns why the lab does not work
        afterwards, or "".

        Skipping the wait and repeating the next fault after an outage would not do: by then, that fault may
        hit what has become the standby.
        """
        left_s = self._ended_at[earlier] + self._timing.recovery_s - time.time()
        if left_s <= 0:
            return ""
        self._progress(f"waiting {left_s:.0f} s (--recovery) for the lab to get over {earlier}")
        period = self._begin_period(interval)
        hold(left_s)
        return self._judge.retrying(lambda: self._judge.await_working(since=period.began))

    def _prepare(self, interval: str, quiet_s: float) -> str:
        """Reset the lab if that is allowed, and return why it does not work, or "".

        Without a reset, the wait at the end of the last round has just answered that.

        Args:
            interval: The name under which the report counts the requests that are sent during a wait.
            quiet_s: How long a reset lab runs before it gets requests. Otherwise a proxy may mark a server as
                failed only because it was still starting.
        """
        if not self._judge.has_met_a_fault:
            return ""
        if self._damage is None:
            self._begin_period(interval)
            self._damage = self._judge.after_error()
        if self._may_reset:
            self._damage = self._reset_until_working(interval, max(quiet_s, self._least_quiet_s))
        self._judge.has_met_a_fault = bool(self._damage)
        return self._damage

    def _reset_until_working(self, interval: str, quiet_s: float) -> str:
        try:
            problem = self._reset(interval, quiet_s)
            # The requests may have come too early, so that a proxy marked a starting server as failed. The
            # lab gets one more reset with a longer quiet time, which all later resets keep.
            if problem and self._may_reset and quiet_s < self._timing.head_start_s:
                self._least_quiet_s = self._timing.head_start_s
                problem = self._reset(f"{interval}, after another restart", self._least_quiet_s)
        except ForgeError as error:
            self._sender.pause()
            return failure_text(error, self._judge.mask)
        return problem

    def _reset(self, interval: str, quiet_s: float) -> str:
        self._rounds.reset()
        unfinished = self._rounds.await_jobs(self._timing.recovery_s + self._timing.head_start_s)
        if unfinished:
            return f"the job {min(unfinished)} has not completed again; raise --recovery"
        hold(quiet_s)
        self._begin_period(interval)
        return self._judge.await_working()

    def _begin_period(self, name: str) -> Period:
        self._periods.append(Period(name, self._sender.resume()))
        return self._periods[-1]

    def _round(self, experiment: Experiment, name: str) -> Row:
        """Inject one fault, hold it, restore it, wait for the lab to recover, and return the judged row."""
        period = self._begin_period(f"in the unfinished round of {experiment}")
        self._rounds.name_next_fault(str(experiment))
        settings = {"pod": experiment.pod} if experiment.pod else {}
        if experiment.peer:
            settings["peers"] = experiment.peer
        try:
            injection = self._lab.fault.inject(experiment.fault, experiment.target, duration=None, **settings)
        except (UsageError, ToolMissing) as rejection:
            self._sender.pause()
            return self._refused(experiment, rejection)
        hold_s = experiment.hold_s(self._timing.hold_s, is_chosen=self._timing.is_hold_chosen)
        restarts = KINDS[FaultMode(experiment.fault)].ends_processes
        after = self._judge.outlast(injection, lambda: hold(hold_s), restarts=restarts)
        self._damage = after.damage
        recording = recording_since(self._traffic, period.began)
        row = judge(experiment, recording, hold_s, after.damage, self._judge.mask)
        remarks = [one for one in recording.events if one.lane == NOTE and one.at >= period.began]
        if row.outcome is not Outcome.UNAFFECTED or after.lapse:
            self._rounds.keep_logs(name, experiment.target)
        # In an attachment, the damage after a lapse may be the work of `docker compose down`.
        if after.lapse and (not after.damage or not self._rounds.system.traits.is_declared):
            notes = (after.lapse, after.damage) if after.damage else (after.lapse,)
            row = replace(row, outcome=Outcome.NOT_JUDGED, notes=notes, recovered_after_s=None)
        elif row.outcome is Outcome.BROKEN:
            row = self._explained(with_remarks(row, remarks), period.began, after)
            if note := credentials_note(after.damage, is_cured=not self._damage):
                row = row.with_notes(note)
        else:
            row = with_remarks(row, remarks)
        self._tries.append(period)
        # A replica may have hidden that the target is still starting. The next fault could then crash it.
        service = experiment.target.removeprefix("service/")
        if restarts and not self._damage and not self._may_reset and self._layout.ports.get(service):
            await_listening(self._rounds, [service])
        return row

    def _explained(self, row: Row, began: float, after: Aftermath) -> Row:
        """Return a broken row with its error lines, after repairing the lab if `--restart` allows that."""
        target = row.experiment.target.removeprefix("service/")
        try:
            ailing = [one for one in self._judge.ailments() if one.name]
            exited = {one.name for one in ailing if one.has_exited or one.exit_code is not None}
            names = {one.name for one in ailing}
            logs = self._rounds.logs_since(began, after.restored_at, names)
            row = row.with_notes(*error_lines(logs, exited, names - exited, target))
            if not self._rounds.survey.repairs:
                return row
            repairer = Repairer(self._rounds, self._judge, self._graph, self._progress)
            found = repairer.diagnose(target, erring_services(logs), spares_target=False)
            found = repairer.repair(found, lambda: self._await_repair(row.experiment))
        # The finding stands, even if it cannot be explained or repaired.
        except ForgeError as error:
            self._sender.pause()
            return row.with_notes(failure_text(error, self._judge.mask))
        left_alone = [f"{name} was not restarted: {why}" for name, why in found.off_limits.items()]
        notes = [found.restart_note, *(() if found.is_cured else left_alone)]
        return replace(row, culprit=found.culprit).with_notes(*filter(None, notes))

    def _await_repair(self, experiment: Experiment) -> str:
        self._begin_period(f"during the repair after {experiment}").is_after_restart = True
        self._damage = self._judge.await_working(self._judge.min_uptime_s)
        return self._damage

    def _refused(self, experiment: Experiment, rejection: ForgeError) -> Row:
        """Return the row of a fault that could not be injected."""
        has_completed = experiment.target.removeprefix("service/") in self._rounds.services_in(
            Phase.COMPLETED
        )
        outcome = Outcome.SKIPPED if has_completed or rejection.code == DOES_NOT_APPLY else Outcome.NOT_JUDGED
        return Row(experiment, outcome, (self._judge.mask(rejection.why or rejection.what),))
