"""Format a drill as a table, JSON, JUnit XML and the opening of its HTML report. No I/O."""

from collections.abc import Callable, Iterator, Sequence
from html import escape
from typing import Any

from forge import api
from forge.drill.outcomes import DrillResult, PairOutcome, PairResult, TargetResult
from forge.drill.summary import (
    doubt_lines,
    doubt_text,
    finding_lines,
    separate_doubts,
    summary_lines,
    verdict_line,
)
from forge.drill.targets import Target, shown_name
from forge.drill.unseen import unseen_recoveries
from forge.fault_run.outcome import Outcome
from forge.fault_run.wording import printable
from forge.render.style import Style

_RESULTS = {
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
        for note in _notes(row):
            yield self._style.paint(f"  {printable(note)}", "dim")

    def _line(self, target: str, callers: str, result: str) -> str:
        return f"{target:<{self._target_width}}  {callers:<{self._callers_width}}  {result}"


def _callers(target: Target) -> str:
    return ", ".join(map(shown_name, target.callers))


def _result(row: TargetResult) -> str:
    if row.outcome is Outcome.RECOVERED:
        return _how_callers_came_back(row)
    if row.outcome is Outcome.NOT_JUDGED and row.doubts:
        doubts = [f"{shown_name(pair.caller)} {doubt_text(pair)}" for pair in row.doubts]
        return ", ".join(dict.fromkeys(doubts))
    return _RESULTS[row.outcome]


def _how_callers_came_back(row: TargetResult) -> str:
    back = [pair for pair in row.pairs if pair.outcome is PairOutcome.RECOVERED]
    delay = f" after {row.recovered_after_s:.0f} s" if row.recovered_after_s >= _NOTICEABLE_S else ""
    if all(pair.had_failures for pair in back):
        return f"recovered{delay}"
    if not any(pair.had_failures for pair in back):
        return f"reconnected, and requests succeeded{delay}" if delay else "reconnected"
    return ", ".join(
        f"{shown_name(pair.caller)} {pair.verb}{delay if pair.had_failures else ''}" for pair in back
    )


def _notes(row: TargetResult) -> list[str]:
    """Return a row's notes, and one for each caller for which its result does not speak in full."""
    notes = list(row.notes)
    for pair in row.pairs:
        caller = shown_name(pair.caller)
        if pair.outcome is PairOutcome.NOT_TESTED:
            notes.append(f"{caller} was not tested: {pair.detail}")
        elif pair.outcome is PairOutcome.RECOVERED and pair.has_connections < pair.had_connections:
            count = f"{pair.has_connections} of its {pair.had_connections} connections"
            notes.append(f"{caller} holds {count}; a pool may have shrunk, or a subscription may be lost")
    return notes


def drill_json(result: DrillResult) -> dict[str, Any]:
    """Return the content of `drill.json`."""
    return {
        "passed": result.passes,
        "targets": [_row_json(row) for row in result.rows],
        "notTested": [{"name": name, "reason": reason} for name, reason in result.untested.items()],
        "problemAfterDrill": result.final_problem or None,
        "pairs": [_pair_json(pair) for pair in result.pairs],
        "notSeenToRecover": unseen_recoveries(result),
    }


def _pair_json(pair: PairResult) -> dict[str, Any]:
    return {
        "caller": shown_name(pair.caller),
        "dependency": pair.dependency,
        "outcome": pair.outcome.value,
        "detail": pair.detail or None,
        "errors": list(pair.errors),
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
        "callers": [shown_name(caller) for caller in row.target.callers],
        "outcome": row.outcome.value,
        "passed": row.passes,
        "refusals": row.refusals,
        "stops": row.stops,
        "cameBackEmpty": bool(row.stops and row.target.part.why_emptied),
        "recoveredAfterSeconds": row.recovered_after_s if row.outcome is Outcome.RECOVERED else None,
        "findings": findings,
        "notes": _notes(row),
    }


def junit_xml(result: DrillResult) -> str:
    """Return a drill's JUnit XML: a test case for each target, and for each service that was not tested."""
    cases = [_junit_case(row, result) for row in result.rows]
    cases += [api.JUnitCase(f"refuse:{name}", skipped=reason) for name, reason in result.untested.items()]
    # CI must not show a green report for a drill that has failed.
    if not result.passes and all(row.passes for row in result.rows):
        cases.append(
            api.JUnitCase("the drill has a verdict", error=result.final_problem or verdict_line(result))
        )
    return api.junit_xml("fault drill", [api.JUnitSuite("fault drill", cases)])


def _junit_case(row: TargetResult, result: DrillResult) -> api.JUnitCase:
    name = f"refuse:{row.target.label}"
    lines = finding_lines(row, result)
    for pair in separate_doubts(row):
        lines += doubt_lines(row, pair, result)
    message = "\n".join([*(lines or [_result(row)]), *_notes(row)])
    if row.outcome is Outcome.SKIPPED:
        return api.JUnitCase(name, skipped=message)
    if row.outcome is Outcome.NOT_JUDGED:
        return api.JUnitCase(name, error=message)
    return api.JUnitCase(name, output=message) if row.passes else api.JUnitCase(name, failure=message)


def opening_html(result: DrillResult, complete: Callable[[str], str]) -> str:
    """Return the HTML of the table and the findings, which the report shows above its timeline.

    *complete* adds the flags that select the lab to the commands in a text.
    """
    parts = ["<table><tr><th>Target<th>Called by<th>Result<th>Notes</tr>"]
    for row in result.rows:
        style = {Outcome.RECOVERED: "ok", Outcome.SKIPPED: "dim"}.get(row.outcome, "bad")
        parts.append(f"<tr><td>{escape(row.target.label)}<td>{escape(_callers(row.target))}")
        parts.append(f'<td class="{style}">{escape(_result(row))}')
        parts.append(f'<td class="dim">{"<br>".join(escape(complete(note)) for note in _notes(row))}</tr>')
    summary = escape("\n".join(map(complete, summary_lines(result))))
    parts.append(f'</table><pre style="white-space:pre-wrap">{summary}</pre><h2>Timeline</h2>')
    return "".join(parts)
