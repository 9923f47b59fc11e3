"""Format a sweep as a table, as JSON and as JUnit XML. No I/O."""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from typing import Any

from forge import api
from forge.render.style import Style
from forge.sweep.outcomes import Outcome, Row, sweep_passes
from forge.sweep.selection import Experiment

_RESULTS = {
    Outcome.UNAFFECTED: "unaffected",
    Outcome.DOWN: "down until restored",
    Outcome.BROKEN: "still broken after the restore",
    Outcome.SKIPPED: "skipped",
    Outcome.NOT_JUDGED: "not judged",
}
_EXPECTED = "down until restored, expected"
_CARRIED = "older data"
_RESULT_WIDTH = max(map(len, _RESULTS.values()))


class Table:
    """Formats rows one at a time, as they arrive."""

    def __init__(self, experiments: Sequence[Experiment], style: Style) -> None:
        self._width = max((len(str(experiment)) for experiment in experiments), default=0)
        self._style = style
        self._last_notes: tuple[str, ...] = ()

    def heading(self) -> str:
        return self._line("FAULT", "RESULT".ljust(_RESULT_WIDTH), "FAILED", "MEDIAN", "SLOWEST")

    def lines(self, row: Row) -> Iterator[str]:
        """A row that was not even tried does not repeat the reason of the row above it."""
        result = self._style.paint(result_text(row).ljust(_RESULT_WIDTH), _colour(row))
        figures = (failed_text(row), latency_text(row.median_s), latency_text(row.slowest_s))
        line = self._line(str(row.experiment), result, *figures)
        yield f"{line}  ({_CARRIED})" if row.carried_data else line
        is_repeat = row.outcome is Outcome.NOT_JUDGED and not row.requests and row.notes == self._last_notes
        self._last_notes = row.notes
        for note in () if is_repeat else row.notes:
            yield self._style.paint(f"  {_printable(note)}", "dim")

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
    return list(dict.fromkeys(row.experiment.label for row in rows if row.outcome is Outcome.DOWN))


def findings(rows: Sequence[Row], hold_s: float) -> Iterator[str]:
    judged = [row for row in rows if row.outcome not in (Outcome.SKIPPED, Outcome.NOT_JUDGED)]
    points = single_points_of_failure(rows)
    if points:
        yield f"Single points of failure (no failover within {hold_s:g} s): {', '.join(points)}"
    for row in rows:
        if row.outcome is Outcome.BROKEN:
            yield f"The lab never recovered from {row.experiment}."
    if len(judged) < len(rows) or not rows:
        yield f"{len(judged)} of {len(rows)} faults were judged."
    if any(row.outcome is Outcome.NOT_JUDGED for row in rows):
        return  # nothing can be said of all faults
    if judged and all(row.outcome is Outcome.UNAFFECTED for row in judged):
        yield "No fault failed a request. Check that the request depends on these targets."
    elif judged and all(row.has_survived for row in judged):
        yield "No fault caused an outage."


def summary_lines(rows: Sequence[Row], hold_s: float) -> Iterator[str]:
    yield from findings(rows, hold_s)
    carried: dict[str, None] = {}
    for row in rows:
        carried.update(dict.fromkeys(row.carried_data))
    if carried:
        places = "; ".join(carried)
        yield f"A row marked ({_CARRIED}) may reflect an earlier round's failover, kept in: {places}"
    new = single_points_of_failure([row for row in rows if not row.passes])
    if new:
        yield "To accept these outages, add: " + " ".join(f"--expect {label}" for label in new)


def sweep_json(rows: Sequence[Row]) -> dict[str, Any]:
    return {
        "passed": sweep_passes(rows),
        "singlePointsOfFailure": single_points_of_failure(rows),
        "faults": [_row_json(row) for row in rows],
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
    }


def junit_xml(rows: Sequence[Row]) -> str:
    return api.junit_xml("fault sweep", [api.JUnitSuite("fault sweep", [_junit_case(row) for row in rows])])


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


def _printable(text: str) -> str:
    """A command's output may have control characters, which a terminal obeys."""
    return "".join(character if character.isprintable() else " " for character in text)
