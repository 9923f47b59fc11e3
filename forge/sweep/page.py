"""Format the opening of a sweep's HTML report: the findings and the table. No I/O."""

from __future__ import annotations

from collections.abc import Sequence
from html import escape

from forge.sweep.outcomes import Outcome, Row
from forge.sweep.report import failed_text, findings, latency_text, result_text

_HEADING = "<tr><th>Fault<th>Result<th>Failed<th>Median<th>Slowest<th>Notes</tr>"


def opening_html(rows: Sequence[Row], hold_s: float) -> str:
    summary = "".join(f"<p><b>{escape(line)}</b></p>" for line in findings(rows, hold_s))
    return f"{summary}<table>{_HEADING}{''.join(map(_row, rows))}</table><h2>Timeline</h2>"


def _row(row: Row) -> str:
    style = "bad"
    if row.passes:
        style = "dim" if row.outcome is Outcome.SKIPPED else "ok"
    cells = [
        f'<td style="white-space:nowrap">{escape(str(row.experiment))}',
        f'<td class="{style}" style="white-space:nowrap">{escape(result_text(row))}',
    ]
    for figure in (failed_text(row), latency_text(row.median_s), latency_text(row.slowest_s)):
        cells.append(f'<td class="n">{figure}')
    notes = filter(None, (*row.all_notes, row.errors))
    cells.append(f'<td class="dim">{"<br>".join(map(escape, notes))}')
    return f"<tr>{''.join(cells)}</tr>"
