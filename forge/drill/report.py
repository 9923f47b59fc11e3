"""Format a drill as text, JSON, JUnit XML and the opening of its HTML report. No I/O."""

from __future__ import annotations

from collections.abc import Iterator, Mapping, Sequence
from html import escape
from typing import Any

from forge import api
from forge.drill.outcomes import DrillResult, Finding, TargetResult
from forge.drill.targets import Target
from forge.fault_run.outcome import Outcome
from forge.fault_run.wording import printable
from forge.plan.faults.calls import HOST
from forge.render.style import Style

_RESULTS = {
    Outcome.RECOVERED: "recovered",
    Outcome.BROKEN: "still broken",
    Outcome.SKIPPED: "skipped",
    Outcome.NOT_JUDGED: "not judged",
}
_COLOURS = {Outcome.RECOVERED: "green", Outcome.SKIPPED: "yellow"}
_NOTICEABLE_S = 1.0


class Table:
    """Formats the drill's table for the terminal, one row at a time."""

    def __init__(self, targets: Sequence[Target], style: Style) -> None:
        self._target_width = max(len(text) for text in ("TARGET", *(one.label for one in targets)))
        self._callers_width = max(len(text) for text in ("CALLED BY", *map(_callers, targets)))
        self._style = style

    def heading(self) -> str:
        return self._line("TARGET", "CALLED BY", "RESULT")

    def lines(self, row: TargetResult) -> Iterator[str]:
        result = self._style.paint(_result(row), _COLOURS.get(row.outcome, "red"))
        yield self._line(row.target.label, _callers(row.target), result)
        for note in row.notes:
            yield self._style.paint(f"  {printable(note)}", "dim")

    def _line(self, target: str, callers: str, result: str) -> str:
        return f"{target:<{self._target_width}}  {callers:<{self._callers_width}}  {result}"


def _callers(target: Target) -> str:
    return ", ".join(_caller_names(target))


def _caller_names(target: Target) -> list[str]:
    return ["host" if caller == HOST else caller for caller in target.callers]


def _result(row: TargetResult) -> str:
    if row.outcome is Outcome.RECOVERED and row.recovered_after_s >= _NOTICEABLE_S:
        return f"recovered after {row.recovered_after_s:.0f} s"
    return _RESULTS[row.outcome]


def _headline(row: TargetResult, finding: Finding) -> str:
    again = " a second time" if row.refusals > 1 else ""
    subject = finding.service or "The system"
    line = f"{subject} never recovered after {row.target.label} refused connections{again}."
    return f"{line} Suspects: {', '.join(finding.suspects)}" if finding.suspects else line


def _finding_lines(row: TargetResult, finding: Finding) -> list[str]:
    details = (finding.symptom, *finding.errors, *finding.notes)
    return [_headline(row, finding), *(f"  {printable(detail)}" for detail in details)]


def summary_lines(result: DrillResult) -> Iterator[str]:
    """Yield the lines below the table: the findings, what was not tested, and the verdict."""
    for row in result.rows:
        for finding in row.findings:
            yield from _finding_lines(row, finding)
        if row.findings:
            yield f"  To repeat it: {result.repeat_commands[row.target.label]}"
            yield ""
    yield from _untested_lines(result.untested)
    yield _verdict(result)
    if result.final_problem:
        yield f"The system does not work now: {printable(result.final_problem)}"
    if result.repair_command:
        yield f"To fix it, run {result.repair_command}."
    if result.command_for_rest:
        yield f"Once it works, drill the remaining targets: {result.command_for_rest}"
    if result.may_need_restart:
        yield "With --restart, the drill restarts the suspects itself to find the culprit, and goes on."


def _untested_lines(untested: Mapping[str, str]) -> Iterator[str]:
    by_reason: dict[str, list[str]] = {}
    for service, reason in untested.items():
        by_reason.setdefault(reason, []).append(service)
    for reason, services in by_reason.items():
        yield f"Not tested: {', '.join(services)} ({printable(reason)})."


def _verdict(result: DrillResult) -> str:
    outcomes = [row.outcome for row in result.rows]
    judged = outcomes.count(Outcome.BROKEN) + outcomes.count(Outcome.RECOVERED)
    if not outcomes:
        return "There is no target, and so no verdict. The lines above say why each service was left out."
    if Outcome.BROKEN in outcomes:
        return f"{outcomes.count(Outcome.BROKEN)} of {judged} drilled targets left something broken."
    if not result.passes:
        return f"{judged} of {len(outcomes)} targets were judged, so there is no verdict."
    if any(note.startswith("warning: ") for row in result.rows for note in row.notes):
        return "Requests succeed again and all services run, but see the warnings above."
    return "Everything recovered by itself. Hangs, lost work and start-up order were not tested."


def drill_json(result: DrillResult) -> dict[str, Any]:
    """Return the content of `drill.json`."""
    return {
        "passed": result.passes,
        "targets": [_row_json(row) for row in result.rows],
        "notTested": [{"name": name, "reason": reason} for name, reason in result.untested.items()],
        "problemAfterDrill": result.final_problem or None,
    }


def _row_json(row: TargetResult) -> dict[str, Any]:
    findings = [
        {
            "service": one.service or None,
            "suspects": list(one.suspects),
            "symptom": one.symptom,
            "errors": list(one.errors),
            "notes": list(one.notes),
        }
        for one in row.findings
    ]
    return {
        "name": row.target.label,
        "target": row.target.part.target,
        "callers": _caller_names(row.target),
        "outcome": row.outcome.value,
        "passed": row.passes,
        "refusals": row.refusals,
        "recoveredAfterSeconds": row.recovered_after_s if row.outcome is Outcome.RECOVERED else None,
        "findings": findings,
        "notes": list(row.notes),
    }


def junit_xml(result: DrillResult) -> str:
    """Return a drill's JUnit XML: a test case for each target, and for each service that was not tested."""
    cases = [_junit_case(row) for row in result.rows]
    cases += [api.JUnitCase(f"refuse:{name}", skipped=reason) for name, reason in result.untested.items()]
    # CI must not show a green report for a drill that has failed.
    if not result.passes and all(row.passes for row in result.rows):
        cases.append(api.JUnitCase("the drill has a verdict", error=result.final_problem or _verdict(result)))
    return api.junit_xml("fault drill", [api.JUnitSuite("fault drill", cases)])


def _junit_case(row: TargetResult) -> api.JUnitCase:
    name = f"refuse:{row.target.label}"
    lines = []
    for finding in row.findings:
        lines += _finding_lines(row, finding)
    message = "\n".join([*(lines or [_result(row)]), *row.notes])
    if row.outcome is Outcome.SKIPPED:
        return api.JUnitCase(name, skipped=message)
    if row.outcome is Outcome.NOT_JUDGED:
        return api.JUnitCase(name, error=message)
    return api.JUnitCase(name, output=message) if row.passes else api.JUnitCase(name, failure=message)


def opening_html(result: DrillResult) -> str:
    """Return the HTML of the table and the findings, which the report shows above its timeline."""
    parts = ["<table><tr><th>Target<th>Called by<th>Result<th>Notes</tr>"]
    for row in result.rows:
        style = {Outcome.RECOVERED: "ok", Outcome.SKIPPED: "dim"}.get(row.outcome, "bad")
        parts.append(f"<tr><td>{escape(row.target.label)}<td>{escape(_callers(row.target))}")
        parts.append(f'<td class="{style}">{escape(_result(row))}')
        parts.append(f'<td class="dim">{"<br>".join(map(escape, row.notes))}</tr>')
    summary = escape("\n".join(summary_lines(result)))
    parts.append(f'</table><pre style="white-space:pre-wrap">{summary}</pre><h2>Timeline</h2>')
    return "".join(parts)
