"""Draw each request's latency on a log scale, with faults as bands, as SVG. All text is escaped."""

import math
from collections.abc import Iterator, Mapping, Sequence
from html import escape

from forge.api.observations import CRASH, FAILED_WAIT, FaultSpan, Request, TimelineEvent
from praxis_frozen import Frozen

PLOT_STYLE = """
.plot{--fine:#2563eb;--unsure:#b45309;--band:#7c3aed}
@media (prefers-color-scheme:dark){.plot{--fine:#60a5fa;--unsure:#fbbf24;--band:#a78bfa}}
.plot text{font-size:12px}.plot .name{font-weight:600}.plot path{fill:none;stroke-linecap:round}
.plot .band{fill:var(--band);opacity:.09}.plot .held{fill:var(--band)}
.plot .changing{fill:var(--band);opacity:.3}
.plot .lapsed{fill:var(--bad)}.plot .is-ok{stroke:var(--fine);stroke-width:4}
.plot .is-failed{stroke:var(--bad);stroke-width:1.3}.plot .is-unknown{stroke:var(--unsure);stroke-width:1.3}
.plot .is-wrong{stroke:var(--bad);stroke-width:1.6}
"""

_WIDTH, _LEFT, _RIGHT = 1100, 64, 20
_PANEL, _HEAD, _ROW, _AXIS = 190, 34, 20, 28
_CHARACTER = 7  # a generous average width
_FASTEST_S = 1e-5
_WRONG_SHAPE = "m-3 -3l6 6m0 -6l-6 6"
_SHAPES = {"ok": "h0", "failed": "m-2.5 -2.5h5v5h-5z", "unknown": "m0 -3.5l3.5 6h-7z"}
"""The SVG path of each outcome's marker.

The shapes differ, so that reading the plot does not depend on colour.
"""


class Series(Frozen):
    """The requests of one traffic, as plotted.

    *marks* maps the start time of a request that a checker found wrong to a label such as `lost` or `stale`.
    """

    name: str
    requests: Sequence[Request]
    marks: Mapping[float, str]


class _Scale(Frozen):
    """Maps Unix times to the plot's x coordinates. A time outside the range is drawn at the border."""

    start: float
    end: float

    def x(self, at: float) -> float:
        share = (min(max(at, self.start), self.end) - self.start) / (self.end - self.start)
        return _LEFT + share * (_WIDTH - _LEFT - _RIGHT)


def draw_plot(
    title: str,
    start: float,
    end: float,
    series: Sequence[Series],
    spans: Sequence[FaultSpan],
    events: Sequence[TimelineEvent],
) -> str:
    """Return an `<svg>` with a row for each fault, a panel for each series and a row for each event."""
    scale = _Scale(start, max(end, start + 0.001))
    names = list(dict.fromkeys(span.text for span in spans))
    panels_top = 8 + len(names) * _ROW
    axis_y = panels_top + len(series) * (_HEAD + _PANEL)
    height = axis_y + _AXIS + len(events) * _ROW + 4
    drawn = [f'<svg class="plot" viewBox="0 0 {_WIDTH} {height}" role="img" aria-label="{escape(title)}">']
    for row, name in enumerate(names):
        drawn += _fault_row([span for span in spans if span.text == name], 8 + row * _ROW, axis_y, scale)
    for row, one in enumerate(series):
        drawn += _panel(one, panels_top + row * (_HEAD + _PANEL), scale)
    drawn += _time_axis(axis_y, scale)
    for row, event in enumerate(events):
        x = scale.x(event.at)
        y = axis_y + _AXIS + row * _ROW + 12
        style = FAILED_WAIT if event.lane == CRASH else escape(event.lane)
        drawn.append(_line(x, panels_top + _HEAD * bool(series), x, axis_y, style))
        drawn.append(_line(x, y - 11, x, y + 3, style))
        drawn.append(_label(event.text, x, x, y, style))
    return "".join((*drawn, "</svg>"))


def _line(x1: float, y1: float, x2: float, y2: float, style: str) -> str:
    return f'<line x1="{x1:.1f}" y1="{y1:.1f}" x2="{x2:.1f}" y2="{y2:.1f}" class="{style}"/>'


def _label(text: str, left: float, right: float, y: float, style: str) -> str:
    """Return an SVG label beside the range from *left* to *right*, on the side that has room."""
    width = len(text) * _CHARACTER
    if width < left or left > _WIDTH - right:
        return f'<text x="{left - 5:.1f}" y="{y}" text-anchor="end" class="{style}">{escape(text)}</text>'
    return f'<text x="{right + 5:.1f}" y="{y}" class="{style}">{escape(text)}</text>'


def _fault_row(spans: Sequence[FaultSpan], top: int, bottom: int, scale: _Scale) -> Iterator[str]:
    """Yield the SVG of one fault's row in the plot, with a horizontal bar for each time it was injected.

    The bar is pale while the fault is being injected or restored. While the fault is in effect, the bar is
    solid, and a shaded band extends from it across the latency panels. The row is labelled with the fault.
    """

    def box(start: float, end: float, height: float, style: str) -> str:
        x = scale.x(start)
        width = max(1.0, scale.x(end) - x)
        return f'<rect x="{x:.1f}" y="{top + 3}" width="{width:.1f}" height="{height}" class="{style}"/>'

    for span in spans:
        yield box(span.at, span.ended_at, 10, "changing")
        if span.in_effect_at < span.ending_at:
            yield box(span.in_effect_at, span.ending_at, bottom - top - 3, "band")
            yield box(span.in_effect_at, span.ending_at, 10, "lapsed" if span.lapse else "held")
    first = spans[0]
    left, right = scale.x(first.at), scale.x(first.ended_at)
    if len(first.text) * _CHARACTER > max(left, _WIDTH - right):
        yield f'<text x="{left + 5:.1f}" y="{top + 26}" class="name">{escape(first.text)}</text>'
    else:
        yield _label(first.text, left, right, top + 12, "name")


def _panel(series: Series, top: int, scale: _Scale) -> Iterator[str]:
    """Yield the SVG of one traffic's latency panel, with its log scale and legend.

    The points of each kind are one path, because thousands of elements render slowly.
    """
    sent = [request for request in series.requests if request.was_sent]
    powers = [math.log10(max(request.took_s, _FASTEST_S)) for request in sent]
    low = math.floor(min(powers, default=-3))
    high = max(math.ceil(max(powers, default=0)), low + 2)

    def y(power: float) -> float:
        return top + _HEAD + (_PANEL - 10) * (high - power) / (high - low)

    for power in range(low, high + 1):
        text = f"{10**power:g} s" if power >= 0 else f"{10 ** (power + 3):g} ms"
        yield _line(_LEFT, y(power), _WIDTH - _RIGHT, y(power), "base")
        yield f'<text x="{_LEFT - 8}" y="{y(power) + 4:.1f}" text-anchor="end" class="time">{text}</text>'
    points: dict[str, list[str]] = {kind: [] for kind in _SHAPES}
    for request, exact in zip(sent, powers, strict=True):
        kind = series.marks.get(request.at, request.outcome)
        points.setdefault(kind, []).append(f"M{scale.x(request.at):.1f} {y(exact):.1f}")
    yield f'<text x="{_LEFT}" y="{top + 22}" class="name">latency of {escape(series.name)}</text>'
    legend_x = _WIDTH - _RIGHT - 110 * sum(map(bool, points.values()))
    for kind, places in points.items():
        if not places:
            continue
        shape = _SHAPES.get(kind, _WRONG_SHAPE)
        path = shape.join((*dict.fromkeys(places), f"M{legend_x + 10} {top + 18}", ""))
        yield f'<path d="{path}" class="is-{kind if kind in _SHAPES else "wrong"}"/>'
        yield f'<text x="{legend_x + 20}" y="{top + 22}">{len(places)} {escape(kind)}</text>'
        legend_x += 110


def _time_axis(y: int, scale: _Scale) -> Iterator[str]:
    length_s = scale.end - scale.start
    steps = (0.01, 0.1, 0.5, 1, 2, 5, 10, 30, 60, 300, 1800)
    step = next((one for one in steps if length_s / one <= 15), math.ceil(length_s / 54_000) * 3600)
    for number in range(int(length_s / step) + 1):
        x = scale.x(scale.start + number * step)
        yield f'<text x="{x:.1f}" y="{y + 14}" text-anchor="middle" class="time">{number * step:g} s</text>'
