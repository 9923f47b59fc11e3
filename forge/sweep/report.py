"""Format a sweep as a table, as JSON and as JUnit XML. No I/O."""

from __future__ import annotations

from collections import Counter
from collections.abc import Iterator, Sequence
from typing import Any
from xml.etree import ElementTree as ET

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
_RESULT_WIDTH = max(map(len, _RESULTS.values()))


class Table:
    """Formats rows one at a time, as they arrive."""

    def __init__(self, experiments: Sequence[Experiment], style: Style) -> None:
        self._width = max((len(str(experiment)) for experiment in experiments), default=0)
        self._style = style

    def heading(self) -> str:
        return self._line("FAULT", "RESULT".ljust(_RESULT_WIDTH), "FAILED", "MEDIAN", "SLOWEST")

    def lines(self, row: Row) -> Iterator[str]:
        result = self._style.paint(result_text(row).ljust(_RESULT_WIDTH), _colour(row))
        failed = f"{row.failed}/{row.requests}" if row.requests else "-"
        yield self._line(str(row.experiment), result, failed, _latency(row.median_s), _latency(row.slowest_s))
        for note in row.notes:
            yield self._style.paint(f"  {_printable(note)}", "dim")

    def _line(self, fault: str, result: str, failed: str, median: str, slowest: str) -> str:
        return f"{fault:<{self._width}}  {result}  {failed:>7}  {median:>7}  {slowest:>7}"


def result_text(row: Row) -> str:
    if row.outcome is Outcome.RECOVERED:
        return f"recovered after {row.recovered_after_s:.1f} s"
    if row.outcome is Outcome.DOWN and row.passes:
        return _EXPECTED
    return _RESULTS[row.outcome]


def single_points_of_failure(rows: Sequence[Row]) -> list[str]:
    return list(dict.fromkeys(row.experiment.label for row in rows if row.outcome is Outcome.DOWN))


def summary_lines(rows: Sequence[Row], hold_s: float) -> Iterator[str]:
    judged = [row for row in rows if row.outcome not in (Outcome.SKIPPED, Outcome.NOT_JUDGED)]
    points = single_points_of_failure(rows)
    if points:
        yield f"Single points of failure (no failover within {hold_s:g} s): {', '.join(points)}"
    for row in rows:
        if row.outcome is Outcome.BROKEN:
            yield f"The lab never recovered from {row.experiment}."
    if len(judged) < len(rows) or not rows:
        yield f"{len(judged)} of {len(rows)} faults were judged."
    if judged and all(row.outcome is Outcome.UNAFFECTED for row in judged):
        yield "No fault failed a request. Check that the request depends on these targets."
    elif judged and all(row.has_survived for row in judged):
        yield "No fault caused an outage."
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
        "notes": list(row.notes),
    }


def junit_xml(rows: Sequence[Row]) -> str:
    root = ET.Element("testsuites")
    suite = ET.SubElement(root, "testsuite", name="fault sweep", tests=str(len(rows)))
    for row in rows:
        case = ET.SubElement(suite, "testcase", classname="fault sweep", name=str(row.experiment))
        message = _printable("; ".join(filter(None, (result_text(row), *row.notes, row.errors))))
        if row.outcome is Outcome.SKIPPED:
            ET.SubElement(case, "skipped", message=message)
        elif row.outcome is Outcome.NOT_JUDGED:
            ET.SubElement(case, "error", message=message)
        elif not row.passes:
            ET.SubElement(case, "failure", message=message)
        else:
            ET.SubElement(case, "system-out").text = message
    tags = Counter(element.tag for element in suite.iter())
    suite.attrib.update(
        failures=str(tags["failure"]), errors=str(tags["error"]), skipped=str(tags["skipped"])
    )
    return ET.tostring(root, encoding="unicode", xml_declaration=True)


def _colour(row: Row) -> str:
    if row.outcome is Outcome.UNAFFECTED:
        return "green"
    return "yellow" if row.passes else "red"


def _latency(seconds: float | None) -> str:
    return "-" if seconds is None else f"{seconds * 1000:.0f} ms"


def _printable(text: str) -> str:
    """A command's output may have control characters, which XML forbids and a terminal obeys."""
    return "".join(character if character.isprintable() else " " for character in text)
