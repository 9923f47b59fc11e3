"""Format a sweep as a table, as JSON and as JUnit XML. No I/O."""

import shlex
from collections.abc import Iterator, Sequence
from typing import Any

from forge import api
from forge.fault_run.outcome import Outcome
from forge.fault_run.reset import LabSurvey, ResetMethod
from forge.fault_run.wording import edit_lines, printable
from forge.plan.readiness.lifetimes import command_to_run
from forge.render.style import Style
from forge.sweep.outcomes import Row, SweepResult
from forge.sweep.selection import Experiment

_RESULTS = {
    Outcome.UNAFFECTED: "unaffected",
    Outcome.DOWN: "down until restored",
    Outcome.BROKEN: "still broken after the restore",
    Outcome.SKIPPED: "skipped",
    Outcome.NOT_JUDGED: "not judged",
}
_EXPECTED = "down until restored, expected"
_RESULT_WIDTH = max(map(len, _RESULTS.values()))


class Table:
    """Formats the sweep's results table for the terminal, one row at a time as the rounds finish."""

    def __init__(self, experiments: Sequence[Experiment], style: Style) -> None:
        self._width = max((len(str(experiment)) for experiment in experiments), default=0)
        self._style = style
        self._last_notes: tuple[str, ...] = ()

    def heading(self) -> str:
        return self._line("FAULT", "RESULT".ljust(_RESULT_WIDTH), "FAILED", "MEDIAN", "SLOWEST")

    def lines(self, row: Row) -> Iterator[str]:
        """Yield a row's line of the table, and then its notes.

        A row that was not even tried does not repeat the reason of the row above it.
        """
        result = self._style.paint(result_text(row).ljust(_RESULT_WIDTH), _colour(row))
        figures = (failed_text(row), latency_text(row.median_s), latency_text(row.slowest_s))
        yield self._line(str(row.experiment), result, *figures)
        is_untried = row.outcome is Outcome.NOT_JUDGED or row.experiment.opt_in is not None
        is_repeat = is_untried and not row.requests and row.notes == self._last_notes
        self._last_notes = row.notes
        for note in () if is_repeat else row.notes:
            yield self._style.paint(f"  {printable(note)}", "dim")

    def _line(self, fault: str, result: str, failed: str, median: str, slowest: str) -> str:
        return f"{fault:<{self._width}}  {result}  {failed:>7}  {median:>7}  {slowest:>7}"


def result_text(row: Row) -> str:
    if row.outcome is Outcome.RECOVERED:
        return f"recovered after {row.recovered_after_s:.1f} s"
    if row.outcome is Outcome.DOWN and row.passes:
        return _EXPECTED
    return _RESULTS[row.outcome]


def failed_text(row: Row) -> str:
    return f"{row.failed}/{row.requests}" if row.requests else "-"


def single_points_of_failure(rows: Sequence[Row]) -> list[str]:
    """Return the labels of the targets whose fault caused an outage, whether or not the restore ended it.

    Outages that `--expect` accepts are included.
    """
    return list(dict.fromkeys(row.experiment.label for row in rows if _is_outage(row)))


def _is_outage(row: Row) -> bool:
    # A row can be broken without a failed request, if a replica does not come back.
    has_failures = row.outcome is Outcome.DOWN or (row.outcome is Outcome.BROKEN and row.failed > 0)
    # If requests fail only once the target is back, the lab can do without it.
    return has_failures and row.failed_share != 0


def _with_shares(rows: Sequence[Row]) -> Iterator[str]:
    """Yield each single point of failure, with its worst share of failed requests if many still succeeded."""
    for label in single_points_of_failure(rows):
        outages = [row for row in rows if row.experiment.label == label and _is_outage(row)]
        worst = max(outages, key=lambda row: row.failed_share or 0.0)
        yield f"{label} ({worst.failed_share:.0%} of requests)" if worst.is_partial else label


def reset_line(survey: LabSurvey) -> str:
    """Return the sentence of a sweep's report that says how the lab is reset between rounds, or why not."""
    start = "The sweep injects and restores each fault, and"
    if survey.reset_method is ResetMethod.DISCARD:
        return f"{start} between rounds replaces the services, pods and volumes that it has made."
    if survey.reset_method is ResetMethod.RESTART:
        return f"{start} between rounds restarts the running services, except any with data in a tmpfs."
    if survey.repairs:
        return f"{start} restarts only what a fault has left broken."
    return f"{start} restarts nothing between rounds, because {survey.reason}."


def findings(result: SweepResult, hold_s: float) -> Iterator[str]:
    """Yield the sentences of the sweep's summary. What a user is least likely to know comes first."""
    rows = result.rows
    judged = [row for row in rows if row.outcome not in (Outcome.SKIPPED, Outcome.NOT_JUDGED)]
    yield from _failures(rows, hold_s)
    # A fault that runs only on request is not missing.
    wanted = [row for row in rows if not row.experiment.is_unrequested]
    if len(judged) < len(wanted) or not wanted:
        yield f"{len(judged)} of {len(wanted)} faults were judged."
    if result.final_problem:
        yield f"The lab worked before the sweep, and does not work now: {printable(result.final_problem)}"
    if result.repair_command:
        yield f"To fix it, run {result.repair_command}."
    yield from _left_untested(result)
    yield from _differences_from_a_fresh_lab(result)
    if result.possible_jobs:
        yield (
            f"These were still running, with no port seen: {', '.join(result.possible_jobs)}. "
            "In forge.yaml, give a set-up job `job: true` to have it awaited, and others `job: false`."
        )
    for late in result.late_failures:
        yield f"{late.failed} of {late.requests} requests failed {late.name}, without a fault; raise --rest."
    if result.final_problem or result.late_failures or any(row.outcome is Outcome.NOT_JUDGED for row in rows):
        return  # nothing can be said of all faults
    if judged and all(row.outcome is Outcome.UNAFFECTED for row in judged):
        yield "No fault failed a request. Check that the request depends on these targets."
    elif judged and all(row.has_survived for row in judged):
        slowest = max(judged, key=lambda row: row.recovered_after_s or 0.0)
        gap = f"{slowest.recovered_after_s or 0.0:.1f} s, with {slowest.experiment}"
        yield f"All faults were survived, but requests failed. The longest gap was {gap}."


def _failures(rows: Sequence[Row], hold_s: float) -> Iterator[str]:
    for row in rows:
        if row.outcome is Outcome.BROKEN:
            cure = f" Restarting {row.culprit} cured it." if row.culprit else ""
            yield f"The lab never recovered from {row.experiment}.{cure}"
    yield from _exits(rows)
    if points := list(_with_shares(rows)):
        yield f"Single points of failure (no failover within {hold_s:g} s): {', '.join(points)}"
    for row in rows:
        if row.outcome is Outcome.DOWN and not _is_outage(row):
            yield f"Requests failed only after the restore of {row.experiment}."


def _left_untested(result: SweepResult) -> Iterator[str]:
    if result.command_for_rest:
        yield f"Then sweep the remaining faults: {result.command_for_rest}"
    if result.pods_left_out:
        yield (
            f"Pods of operators and DaemonSets were left out: {', '.join(result.pods_left_out)}. "
            f"To sweep them, add: {shlex.join(result.pod_arguments)}"
        )
    if result.drill_command:
        yield f"Without kills, reconnection was not tested. To test it: {result.drill_command}"


def _exits(rows: Sequence[Row]) -> Iterator[str]:
    """Yield a sentence for each way in which a service exited, with the faults that caused it."""
    faults_by_exit: dict[str, list[str]] = {}
    for row in rows:
        for text in row.exits:
            faults_by_exit.setdefault(text, []).append(str(row.experiment))
    for text, faults in faults_by_exit.items():
        yield f"{text} because of {', '.join(faults)}."


def _differences_from_a_fresh_lab(result: SweepResult) -> Iterator[str]:
    if result.presumed_jobs:
        yield (
            f"These had exited with 0, and were left alone as jobs: {', '.join(result.presumed_jobs)}. "
            "If one is a stopped server, start it, and then detach and attach again."
        )
    if result.not_started:
        yield (
            f"These had exited, and did not run again: {', '.join(result.not_started)}. "
            f"If the lab lacks their work, run {command_to_run(result.not_started)}."
        )
    yield from edit_lines(result.edited_code, result.system)


def summary_lines(result: SweepResult, hold_s: float) -> Iterator[str]:
    """Yield the lines that the terminal shows below the table: the findings, and suggested commands."""
    yield from findings(result, hold_s)
    unexpected = [row for row in result.rows if row.outcome is Outcome.DOWN and not row.passes]
    if unexpected:
        flags = dict.fromkeys(f"--expect {row.experiment.label}" for row in unexpected)
        yield f"To accept these outages, add: {' '.join(flags)}"
    if unrequested := [str(row.experiment) for row in result.rows if row.experiment.is_unrequested]:
        yield f"Not tried, because they can lose your data: {', '.join(unrequested)}."
    if result.command_for_more:
        yield f"Some faults run only on request. To include them: {result.command_for_more}"


def sweep_json(result: SweepResult) -> dict[str, Any]:
    """Return the content of `sweep.json`."""
    return {
        "passed": result.passes,
        "singlePointsOfFailure": single_points_of_failure(result.rows),
        "faults": [_row_json(row) for row in result.rows],
        "betweenRounds": {"action": result.survey.reset_method.value, "reason": reset_line(result.survey)},
        "intervals": [
            {"name": one.name, "requests": one.requests, "failed": one.failed} for one in result.intervals
        ],
        "problemAfterSweep": result.final_problem or None,
        "possibleJobs": list(result.possible_jobs),
        "podsLeftOut": list(result.pods_left_out),
    }


def _row_json(row: Row) -> dict[str, Any]:
    return {
        "name": str(row.experiment),
        "fault": row.experiment.fault,
        "target": row.experiment.target,
        "outcome": row.outcome.value,
        "passed": row.passes,
        "requests": row.requests,
        "failed": row.failed,
        "errors": row.errors,
        "recoveredAfterSeconds": row.recovered_after_s,
        "medianSeconds": row.median_s,
        "slowestSeconds": row.slowest_s,
        "notes": list(row.all_notes),
        "pod": row.experiment.pod or None,
        "olderData": list(row.carried_data),
        "failedShare": row.failed_share,
        "exits": list(row.exits),
        "culprit": row.culprit or None,
    }


def junit_xml(result: SweepResult) -> str:
    """Return a sweep's JUnit XML: a test case for each row, and a failed one if it left the lab broken."""
    cases = [_junit_case(row) for row in result.rows]
    if result.final_problem:
        cases.append(api.JUnitCase("the lab works after the sweep", failure=result.final_problem))
    return api.junit_xml("fault sweep", [api.JUnitSuite("fault sweep", cases)])


def _junit_case(row: Row) -> api.JUnitCase:
    name = str(row.experiment)
    message = "; ".join(filter(None, (result_text(row), *row.all_notes, row.errors)))
    if row.outcome is Outcome.SKIPPED:
        return api.JUnitCase(name, skipped=message)
    if row.outcome is Outcome.NOT_JUDGED:
        return api.JUnitCase(name, error=message)
    return api.JUnitCase(name, output=message) if row.passes else api.JUnitCase(name, failure=message)


def _colour(row: Row) -> str:
    if row.outcome is Outcome.UNAFFECTED:
        return "green"
    return "yellow" if row.passes else "red"


def latency_text(seconds: float | None) -> str:
    return "-" if seconds is None else f"{seconds * 1000:.0f} ms"
