"""Render a test's timeline as one HTML page that loads nothing else."""

import math
import re
import time
from collections.abc import Iterator, Sequence
from dataclasses import replace
from html import escape

from forge.api import verdicts
from forge.api.observations import FAULT, RESTORE, FaultSpan, Request, TimelineEvent
from forge.api.report.drawing import PAGE_STYLE
from forge.api.report.latency_plot import PLOT_STYLE, Series, draw_plot
from forge.api.timeline import Timeline

_GROUPS_SHOWN = 30
_FAILURE_LINES = 45
_VARYING = re.compile(r"[0-9a-f-]{8,}|\d+")
"""Matches the parts that vary between repeats of one error: ports, counts, addresses and ids."""

type _Cell = str | int | float


def render_page(
    timeline: Timeline, title: str, failure: str, files: Sequence[str], mask: verdicts.Mask
) -> str:
    """Return the HTML report of a timeline.

    All text but `timeline.opening` is escaped, and secrets in errors and notes are masked. *files* are paths
    to link, relative to the page.
    """
    spans = [replace(span, text=timeline.fault_name(span.at) or span.text) for span in timeline.faults()]
    series = [
        Series(
            traffic.name,
            _as_shown(verdicts.with_held_as_failed(traffic.requests, spans)),
            dict(traffic._marks),
        )
        for traffic in timeline.traffic
    ]
    start = timeline.started
    events = [replace(event, text=_event_text(event, timeline, mask)) for event in timeline.events]
    events.sort(key=lambda event: event.at)
    markers = [event for event in events if event.lane not in (FAULT, RESTORE)]
    parts = [
        '<!doctype html><html lang="en"><meta charset="utf-8">',
        '<meta name="viewport" content="width=device-width, initial-scale=1">',
        f"<title>{escape(title)}</title>",
        f"<style>{PAGE_STYLE}{PLOT_STYLE}</style><h1>{escape(title)}</h1>",
        timeline.opening,
    ]
    if failure:
        parts.append(f'<pre class="bad">{escape(_failure_text(failure, mask))}</pre>')
    warning = timeline.undisturbed()
    if warning and not timeline.opening and not any(one.marks for one in series):
        parts.append(f"<p>Warning: {escape(warning)}.</p>")
    parts.append(draw_plot(f"timeline of {title}", start, time.time(), series, spans, markers))
    for one in series:
        parts += _failures(one, start, mask)
    parts += _table(
        "Faults", ("Began", "In effect for", "Fault", "Outcome"), [_fault(s, start) for s in spans]
    )
    parts += _table("Events", ("At", "Took", "Event"), [(e.at - start, e.took_s, e.text) for e in events])
    waits = [(wait.seconds, float(wait.bound_s), wait.name) for wait in timeline.measured]
    parts += _table("Waits", ("Took", "Bound", "For"), waits)
    if files:
        links = "".join(f'<li><a href="{escape(name)}">{escape(name)}</a>' for name in files)
        parts.append(f"<h2>Histories and logs</h2><ul>{links}</ul>")
    return "".join((*parts, "</html>"))


def _as_shown(requests: Sequence[Request]) -> Sequence[Request]:
    """Return a traffic's requests for the report, with `unknown` shown as `failed` if none has an input.

    The outcome `unknown` means that a write may have taken effect. A traffic without inputs records no
    writes, so its calls have simply failed.
    """
    if any(request.input is not None for request in requests):
        return requests
    return [replace(request, no_effect=True) for request in requests]


def _event_text(event: TimelineEvent, timeline: Timeline, mask: verdicts.Mask) -> str:
    if event.lane not in (FAULT, RESTORE):
        return mask(event.text)
    name = timeline.fault_name(event.at)
    if not name:
        return event.text
    return name if event.lane == FAULT else f"restore {name}"


def _failure_text(failure: str, mask: verdicts.Mask) -> str:
    """Return the first line of a failure and the operations of its counter-example, masked.

    The other lines are left out, because pytest's own lines may split a secret.
    """
    first, *others = mask(failure).strip().splitlines()[:_FAILURE_LINES] or [""]
    operations = [line for line in others if re.match(r"\s+[\d.]+ to [\d.]+ s  ", line)]
    return "\n".join(verdicts.summary(line, str) for line in (first, *operations))


def _fault(span: FaultSpan, start: float) -> Sequence[_Cell]:
    held_s = max(0.0, min(span.ending_at, time.time()) - span.in_effect_at)
    outcome = f"ended at {span.ended_at - start:.3f} s" if span.ended_at < math.inf else "still active"
    if span.lapse:
        outcome = f"lost its effect: {span.lapse}; {outcome}"
    return span.at - start, held_s, span.text, outcome


def _failures(series: Series, start: float, mask: verdicts.Mask) -> Iterator[str]:
    """Return the HTML table of a traffic's failures: a row for each kind, with its first message."""
    groups: dict[tuple[str, str, str], list[Request]] = {}
    for request in series.requests:
        if request.at in series.marks:
            groups.setdefault((series.marks[request.at], "", ""), []).append(request)
        elif not request.ok:
            shape = _VARYING.sub("#", request.detail.partition("\n")[0][:500])
            groups.setdefault((request.outcome, request.error, shape), []).append(request)
    rows = []
    for (outcome, error, _), same in sorted(groups.items(), key=lambda item: -len(item[1]))[:_GROUPS_SHOWN]:
        first = same[0]
        text = verdicts.cause(first, mask) if error else verdicts.summary(f"input {first.input!r}", mask)
        rows.append((len(same), first.at - start, same[-1].at - start, outcome, text))
    failed = sum(not request.ok for request in series.requests)
    title = f"{series.name}: {failed} of {len(series.requests)} requests failed"
    for mark in sorted(set(series.marks.values())):
        title += f", {list(series.marks.values()).count(mark)} {mark}"
    if len(groups) > _GROUPS_SHOWN:
        title += f"; these are the commonest {_GROUPS_SHOWN} of {len(groups)} causes"
    return _table(title, ("Count", "First", "Last", "Outcome", "First of them"), rows)


def _table(title: str, heads: Sequence[str], rows: Sequence[Sequence[_Cell]]) -> Iterator[str]:
    if rows:
        yield f"<h2>{escape(title)}</h2><table><tr><th>{'<th>'.join(heads)}</tr>"
        for row in rows:
            yield f"<tr>{''.join(map(_cell, row))}</tr>"
        yield "</table>"


def _cell(value: _Cell) -> str:
    """Return an HTML table cell. A float is shown as seconds."""
    if isinstance(value, str):
        return f"<td>{escape(value)}"
    return f'<td class="n">{value}' if isinstance(value, int) else f'<td class="n">{value:.3f} s'
