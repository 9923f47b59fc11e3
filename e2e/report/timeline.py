"""Draw a scenario's requests, overlay revisions and faults as an SVG timeline."""

from __future__ import annotations

import math
from collections.abc import Iterable, Iterator, Sequence
from dataclasses import dataclass
from html import escape
from itertools import pairwise

from e2e.runner.observations import ACCEPTED, RENDERED, SYNCED
from e2e.runner.recorder import ScenarioRecord

_WIDTH, _LEFT, _RIGHT = 1100, 210, 20
_ROW = 26
_LINE = 14
_CHARACTER = 6  # a generous average width
_COLORS = ("#2563eb", "#0891b2", "#d97706", "#7c3aed", "#15803d")
_STAGES = (RENDERED, SYNCED, ACCEPTED)


@dataclass(frozen=True, slots=True)
class _TimeAxis:
    """Convert Unix times to x coordinates."""

    started: float
    span: float

    def x(self, at: float) -> float:
        return _LEFT + (at - self.started) / self.span * (_WIDTH - _LEFT - _RIGHT)


def timeline(record: ScenarioRecord) -> str:
    """Return an <svg> with rows for each provider, failed requests, each revision stage and faults."""
    scale = _TimeAxis(record.at, max(0.001, record.ended_at - record.at))
    clusters = sorted({s.cluster for s in record.requests if s.ok and s.cluster})
    rows = (*clusters, "failed requests", *(f"revision {p}" for p in _STAGES), "faults")
    height = _ROW * len(rows) + 36 + len(record.marks) * _LINE
    label = escape(f"timeline of {record.outcome.scenario.name}", quote=True)
    drawn = [f'<svg viewBox="0 0 {_WIDTH} {height}" role="img" aria-label="{label}">']
    drawn += _grid(rows, height, scale)
    for number, cluster in enumerate(clusters):
        times = (s.at for s in record.requests if s.ok and s.cluster == cluster)
        drawn += _ticks(times, number, _COLORS[number % len(_COLORS)], scale)
    drawn += _ticks((s.at for s in record.requests if not s.ok), len(clusters), "#dc2626", scale)
    for offset, stage in enumerate(_STAGES, 1):
        drawn += _revisions(record, stage, len(clusters) + offset, scale)
    drawn += _faults(record, len(rows) - 1, scale)
    return "".join((*drawn, "</svg>"))


def _y(row: int) -> int:
    return _ROW * (row + 1)


def _grid(rows: Sequence[str], height: int, scale: _TimeAxis) -> Iterator[str]:
    for number, name in enumerate(rows):
        y = _y(number)
        yield f'<text x="{_LEFT - 10}" y="{y + 4}" text-anchor="end" class="row">{escape(name)}</text>'
        yield f'<line x1="{_LEFT}" x2="{_WIDTH - _RIGHT}" y1="{y}" y2="{y}" class="base"/>'
    step = next((s for s in (1, 2, 5, 10, 30, 60, 300) if scale.span / s <= 15), 3600)
    for second in range(0, int(scale.span) + 1, step):
        at = scale.x(scale.started + second)
        yield f'<text x="{at:.1f}" y="{height - 8}" text-anchor="middle" class="time">{second} s</text>'


def _ticks(times: Iterable[float], row: int, color: str, scale: _TimeAxis) -> Iterator[str]:
    """Draw a row as one path, because thousands of elements would render slowly."""
    y = _y(row)
    path = "".join(f"M{scale.x(at):.1f} {y - 7}v14" for at in times)
    if path:
        yield f'<path d="{path}" stroke="{color}" stroke-width="1.5" fill="none"/>'


def _revisions(record: ScenarioRecord, stage: str, row: int, scale: _TimeAxis) -> Iterator[str]:
    """Number only the revisions that have room before the next one; a tooltip names each."""
    y = _y(row)
    marks = sorted(
        (scale.x(e.at), e.revision) for e in record.revisions if e.stage == stage and e.at >= record.at
    )
    for (x, revision), (following, _) in pairwise((*marks, (math.inf, 0))):
        yield f'<circle cx="{x:.1f}" cy="{y}" r="3.5" class="revision"><title>{revision}</title></circle>'
        if following - x > (len(str(revision)) + 1) * _CHARACTER:
            yield f'<text x="{x + 5:.1f}" y="{y - 4}" class="time">{revision}</text>'


def _faults(record: ScenarioRecord, row: int, scale: _TimeAxis) -> Iterator[str]:
    """Give each label a line of its own, left of its marker, where no other marker crosses it."""
    for number, mark in enumerate(sorted(record.marks, key=lambda mark: mark.at), 1):
        x, y = scale.x(mark.at), _y(row) + number * _LINE
        anchor, at = ("end", x - 3) if len(mark.text) * _CHARACTER < x else ("start", x + 3)
        yield f'<line x1="{x:.1f}" x2="{x:.1f}" y1="8" y2="{y + 4}" class="fault"/>'
        yield f'<text x="{at:.1f}" y="{y + 4}" text-anchor="{anchor}" class="fault">'
        yield f"{escape(mark.text)}</text>"
