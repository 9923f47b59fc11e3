"""Format the opening of a sweep's HTML report: the findings and the table. No I/O."""

import re
from collections.abc import Callable
from html import escape

from forge.fault_run.outcome import Outcome
from forge.sweep.outcomes import Row, SweepResult
from forge.sweep.report import failed_text, findings, latency_text, reset_line, result_text

_HEADING = "<tr><th>Fault<th>Result<th>Failed<th>Median<th>Slowest<th>Notes</tr>"


def opening_html(result: SweepResult, hold_s: float, complete: Callable[[str], str]) -> str:
    """Return the HTML of the findings and the table, which the report shows above its timeline.

    *complete* adds the flags that select the lab to the commands in a text.
    """
    parts = [f"<p><b>{_html(complete(line))}</b></p>" for line in findings(result, hold_s)]
    parts.append(f"<table class=rows>{_HEADING}{''.join(_row(row, complete) for row in result.rows)}</table>")
    parts.append(f"<p>{_html(complete(reset_line(result.survey)))}</p>")
    parts.append("<details><summary>Requests outside the rows</summary><table><tr><th>When<th>Failed</tr>")
    for one in result.intervals:
        parts.append(f'<tr><td>{escape(one.name)}<td class="n">{one.failed}/{one.requests}</tr>')
    parts.append("</table></details><h2>Timeline</h2>")
    return "".join(parts)


def _row(row: Row, complete: Callable[[str], str]) -> str:
    style = "bad"
    if row.passes:
        style = "dim" if row.outcome is Outcome.SKIPPED else "ok"
    cells = [
        f'<td class="whole">{escape(str(row.experiment))}',
        f'<td class="{style} whole">{escape(result_text(row))}',
    ]
    for figure in (failed_text(row), latency_text(row.median_s), latency_text(row.slowest_s)):
        cells.append(f'<td class="n">{figure}')
    notes = filter(None, (*map(complete, row.notes), row.errors))
    cells.append(f'<td class="dim">{"<br>".join(map(_html, notes))}')
    return f"<tr>{''.join(cells)}</tr>"


def _html(text: str) -> str:
    """Escape a message, and show the commands that it has in backticks as code."""
    return re.sub(r"`([^`]+)`", r"<code>\1</code>", escape(text))
