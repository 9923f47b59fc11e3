"""Draw requests, values and faults as an SVG timeline. All text is escaped."""

import math
from collections.abc import Callable, Iterator, Sequence
from html import escape
from itertools import pairwise

from forge.api.observations import FAILED_WAIT, NOTE, WAIT, TimelineEvent
from praxis_frozen import Frozen

PAGE_STYLE = """
:root{color-scheme:light dark;--ok:#15803d;--bad:#dc2626;--dim:#6b7280;--line:#d1d5db;--card:#f9fafb}
@media (prefers-color-scheme:dark){
:root{--ok:#4ade80;--bad:#f87171;--dim:#9ca3af;--line:#374151;--card:#111827}}
body{font:15px/1.5 system-ui,sans-serif;max-width:1140px;margin:2rem auto;padding:0 1rem}
h1{margin:0}h2{margin:2.5rem 0 .2rem}.dim{color:var(--dim)}.ok{color:var(--ok)}.bad{color:var(--bad)}
table{border-collapse:collapse;margin:.8rem 0}
td,th{padding:.25rem .8rem;text-align:left;border-bottom:1px solid var(--line)}
td.n{text-align:right;font-variant-numeric:tabular-nums;white-space:nowrap}
td.whole{white-space:nowrap}
@media (max-width:600px){td,th{padding-inline:.3rem}td.n,td.whole{white-space:normal}
.rows tbody{display:block}.rows tr{display:grid;grid-template-columns:repeat(3,minmax(0,1fr))}
.rows tr>*{border:0;text-align:left;overflow-wrap:anywhere}.rows tr>:first-child{grid-column:1/3}
.rows tr>:last-child{grid-column:1/4;border-bottom:1px solid var(--line)}
table{display:block;overflow-x:auto}}
svg{width:100%;background:var(--card);border:1px solid var(--line);border-radius:6px;margin:.6rem 0}
svg text{font:11px system-ui,sans-serif;fill:currentColor}svg .time{fill:var(--dim);font-size:10px}
svg .base{stroke:var(--line)}svg .revision{fill:#7c3aed}svg line.fault{stroke:var(--bad);stroke-dasharray:3 3}
svg text.fault{fill:var(--bad)}svg line.note{stroke:var(--dim)}
svg line.wait{stroke:var(--ok)}svg text.wait{fill:var(--ok)}
svg line.failed-wait{stroke:var(--bad);stroke-width:2}svg text.failed-wait{fill:var(--bad);font-weight:700}
details{border-bottom:1px solid var(--line);padding:.25rem 0}summary{cursor:pointer}
pre{white-space:pre-wrap;font-size:12px;margin:.3rem 0 .3rem 1.4rem}
"""
"""The CSS that a page needs for `draw_timeline`, in light and dark."""

_WIDTH, _LEFT, _RIGHT = 1100, 210, 20
_ROW = 26
_LINE = 14
_CHARACTER = 6  # a generous average width
_COLORS = ("#2563eb", "#0891b2", "#d97706", "#7c3aed", "#15803d")
_FAILED = "#dc2626"

type _Axis = Callable[[float], float]


class TimelineRow(Frozen):
    """One labelled row of the timeline that `draw_timeline` draws.

    Attributes:
        ticks: The Unix times at which to draw a tick, such as one for each request.
        points: Pairs of a Unix time and a short label, drawn as dots.
        failed: If True, the ticks are drawn in red.
    """

    name: str
    ticks: Sequence[float] = ()
    points: Sequence[tuple[float, str]] = ()
    failed: bool = False


def draw_timeline(
    title: str, start: float, end: float, lanes: Sequence[TimelineRow], events: Sequence[TimelineEvent]
) -> str:
    """Return an `<svg>` of the rows in *lanes* between two Unix times, with a line for each event."""
    span = max(0.001, end - start)

    def x(at: float) -> float:
        return _LEFT + (at - start) / span * (_WIDTH - _LEFT - _RIGHT)

    height = _y(len(lanes)) + 36 + len(events) * _LINE
    drawn = [f'<svg viewBox="0 0 {_WIDTH} {height}" role="img" aria-label="{escape(title)}">']
    for index, row in enumerate((*lanes, TimelineRow("faults"))):
        drawn += _row(row, _y(index), _FAILED if row.failed else _COLORS[index % len(_COLORS)], x)
    step = next((s for s in (1, 2, 5, 10, 30, 60, 300) if span / s <= 15), 3600)
    for second in range(0, int(span) + 1, step):
        at = x(start + second)
        drawn.append(
            f'<text x="{at:.1f}" y="{height - 8}" text-anchor="middle" class="time">{second} s</text>'
        )
    drawn += _events(events, _y(len(lanes)), x)
    return "".join((*drawn, "</svg>"))


def _y(row: int) -> int:
    return _ROW * (row + 1)


def _row(row: TimelineRow, y: int, color: str, x: _Axis) -> Iterator[str]:
    """Yield the SVG of one timeline row: its name, ticks and labelled points.

    The ticks are one path, because thousands of elements render slowly. A label without room is left out.
    """
    yield f'<text x="{_LEFT - 10}" y="{y + 4}" text-anchor="end" class="row">{escape(row.name)}</text>'
    yield f'<line x1="{_LEFT}" x2="{_WIDTH - _RIGHT}" y1="{y}" y2="{y}" class="base"/>'
    if path := "".join(f"M{x(at):.1f} {y - 7}v14" for at in row.ticks):
        yield f'<path d="{path}" stroke="{color}" stroke-width="1.5" fill="none"/>'
    points = sorted((x(at), label) for at, label in row.points)
    for (at, label), (following, _) in pairwise((*points, (math.inf, ""))):
        yield f'<circle cx="{at:.1f}" cy="{y}" r="3.5" class="revision">'
        yield f"<title>{escape(label)}</title></circle>"
        if following - at > (len(label) + 1) * _CHARACTER:
            yield f'<text x="{at + 5:.1f}" y="{y - 4}" class="time">{escape(label)}</text>'


def _events(events: Sequence[TimelineEvent], top: int, x: _Axis) -> Iterator[str]:
    """Yield the SVG of each event: a vertical marker, and a label on a line of its own.

    The label is left of its marker if it fits, where no other marker crosses it.
    """
    for number, event in enumerate(sorted(events, key=lambda event: event.at), 1):
        at, y = x(event.at), top + number * _LINE
        anchor, left = ("end", at - 3) if len(event.text) * _CHARACTER < at else ("start", at + 3)
        style = event.lane if event.lane in (NOTE, WAIT, FAILED_WAIT) else "fault"
        yield f'<line x1="{at:.1f}" x2="{at:.1f}" y1="8" y2="{y + 4}" class="{style}"/>'
        yield f'<text x="{left:.1f}" y="{y + 4}" text-anchor="{anchor}" class="{style}">'
        yield f"{escape(event.text)}</text>"
