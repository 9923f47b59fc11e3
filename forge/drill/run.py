"""Take each target of a drill through its outages."""

import time
from collections.abc import Callable, Collection, Iterator, Sequence
from dataclasses import replace

from forge.drill import verdict
from forge.drill.outage import HOST_IS_OUT_OF_REACH, Observation, OutageRun
from forge.drill.outcomes import Breakage, Outage, TargetResult
from forge.drill.rig import Rig
from forge.drill.targets import Target
from forge.errors import ForgeError, ToolMissing, UsageError
from forge.fault_run.outcome import DOES_NOT_APPLY, Outcome
from forge.fault_run.waits import failure_text


class Drill:
    """Runs the outages of a drill.

    Args:
        stopped: The targets whose second outage is a stop.
        restarts_quiet_workers: Restart a worker whose traffic has stopped, so that the drill can go on.
        on_finding: Is called with a finding before the drill looks for a second one at the same target.
    """

    def __init__(
        self,
        rig: Rig,
        stopped: Collection[Target],
        progress: Callable[[str], None],
        on_finding: Callable[[TargetResult], None],
        *,
        restarts_quiet_workers: bool,
    ) -> None:
        self._rig = rig
        self._stopped = stopped
        self._progress = progress
        self._on_finding = on_finding
        self._restarts_quiet_workers = restarts_quiet_workers

    def results(self, targets: Sequence[Target]) -> Iterator[TargetResult]:
        """Drill the targets in turn, until the system stays broken, and yield the result of each."""
        judge = self._rig.judge
        for number, target in enumerate(targets, 1):
            result = TargetResult(target, Outcome.SKIPPED)
            try:
                for latest in self._steps(result, f"{number} of {len(targets)}: {target.label}"):
                    result = latest
            except ForgeError as error:
                result = result.without_verdict(failure_text(error, judge.mask))
                result = replace(result, left=Breakage(judge.after_error()))
            yield result
            if result.left.problem:
                return

    def _steps(self, result: TargetResult, title: str) -> Iterator[TargetResult]:
        """Yield a target's result after each step, so that an error keeps what is known by then."""
        second = Outage.STOP if result.target in self._stopped else Outage.SECOND_REFUSAL
        for count, outage in enumerate((Outage.REFUSAL, second), 1):
            action = "stops and starts again" if outage is Outage.STOP else "refuses its callers"
            self._progress(f"{title} {action} ({count} of 2)")
            result, observed = self._make(result, outage)
            yield result
            if observed is None:
                break
            if observed.culprit_to_confirm and result.findings and not result.left.problem:
                self._on_finding(result)
                self._progress(f"{title} has one more outage, because the restarts may have hidden a bug")
                result, _ = self._make(result, outage, observed.culprit_to_confirm)
                yield result
            if not verdict.needs_another_outage(observed.seen):
                break
        if self._restarts_quiet_workers:
            yield self._with_quiet_workers_restarted(result)

    def _make(
        self, so_far: TargetResult, outage: Outage, known_culprit: str = ""
    ) -> tuple[TargetResult, Observation | None]:
        """Make one outage. Return the target's result, and the observation unless the fault was rejected."""
        run = OutageRun(self._rig, so_far, outage, known_culprit)
        try:
            injection = run.inject()
        except (UsageError, ToolMissing) as error:
            self._rig.sender.pause()
            note = failure_text(error, self._rig.judge.mask)
            if error.code in (DOES_NOT_APPLY, HOST_IS_OUT_OF_REACH) and not so_far.refusals:
                return so_far.with_notes(note), None
            return so_far.without_verdict(note), None
        observed = run.observe(injection)
        result = verdict.judge(so_far.with_outage(outage), observed.seen)
        return replace(result, left=observed.left).with_notes(*run.notes), observed

    def _with_quiet_workers_restarted(self, result: TargetResult) -> TargetResult:
        """Restart the workers whose traffic has stopped. Their pairs get no verdict."""
        quiet = [pair.caller for pair in result.doubts if pair.is_quiet and not pair.was_restarted]
        for service in dict.fromkeys(quiet):
            if result.left.problem or self._rig.baseline.graph.why_no_restart(service):
                continue
            left = self._rig.search.restart(service)
            if not left.problem:
                left = Breakage(self._watch_again(service))
            result = replace(result.with_restarted(service), left=left)
        return result

    def _watch_again(self, service: str) -> str:
        """Wait for a restarted worker's steady traffic, so that later outages can check it.

        Returns why the system does not work after that, or an empty string.
        """
        rig = self._rig
        flows = {flow: rate for flow, rate in rig.baseline.flows.items() if flow.caller == service}
        began = time.time()
        problem = rig.send_until(lambda: not rig.quiet_flows(flows, began))
        quiet = rig.quiet_flows(flows, began)
        rig.flows |= {flow: rate for flow, rate in flows.items() if flow not in quiet}
        return problem
