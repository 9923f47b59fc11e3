"""Plot runs over time as SVG. Each plot is a complete document, readable on a light or dark page."""

import math
from collections.abc import Callable, Iterator, Mapping, Sequence
from html import escape

from e2e.bench.stats import Outcome, Run, cache_hits, percentile, waits

ARM_LABELS = {"grid": "grid", "haproxy": "HAProxy leastconn", "router": "--router"}
_WIDTH, _HEIGHT, _LEFT, _RIGHT, _TOP, _BOTTOM = 540, 250, 48, 524, 56, 222
_COLORS = ("#2563eb", "#d97706", "#15803d", "#7c3aed")
_STEP_S = 5

type Measure = Callable[[Sequence[Outcome]], float | None]
type Lines = Mapping[str, Sequence[float | None]]


def first_token(runs: Sequence[Run]) -> str:
    title = f"{runs[0].workload.name}: p95 time to first token, seconds"
    return _by_arm(title, runs, lambda outcomes: percentile(waits(outcomes), 0.95))


def all_plots(runs: Sequence[Run]) -> Iterator[str]:
    """Yield the plots of one workload, with its seeds pooled."""
    yield first_token(runs)
    yield _by_arm("Failed requests, %", runs, _percent(lambda outcome: bool(outcome.error)))
    for arm in dict.fromkeys(run.arm for run in runs):
        own = [run for run in runs if run.arm == arm]
        lines = {server.name: _series(own, _served_by(server.name)) for server in runs[0].schedule.servers}
        yield _plot(f"Each provider's share, %: {ARM_LABELS[arm]}", lines, runs[0], least=100)
    yield _by_arm("Prompt tokens found in a cache, %", runs, lambda o: 100 * (cache_hits(o) or 0))


def _served_by(server: str) -> Measure:
    return _percent(lambda outcome: outcome.server == server)


def _percent(counts: Callable[[Outcome], bool]) -> Measure:
    return lambda outcomes: 100 * sum(map(counts, outcomes)) / len(outcomes)


def _by_arm(title: str, runs: Sequence[Run], measure: Measure) -> str:
    arms = dict.fromkeys(run.arm for run in runs)
    lines = {ARM_LABELS[arm]: _series([run for run in runs if run.arm == arm], measure) for arm in arms}
    return _plot(title, lines, runs[0], least=1)


def _series(runs: Sequence[Run], measure: Measure) -> list[float | None]:
    """Apply *measure* to the requests sent in each 5-second step. A step without requests gives None."""
    steps: list[list[Outcome]] = [[] for _ in range(math.ceil(runs[0].workload.seconds / _STEP_S))]
    for run in runs:
        for outcome in run.outcomes:
            steps[min(int(outcome.at / _STEP_S), len(steps) - 1)].append(outcome)
    return [measure(step) if step else None for step in steps]


def _plot(title: str, lines: Lines, run: Run, least: float) -> str:
    highest = max([least, *(value or 0 for line in lines.values() for value in line)])
    tick: float = next(m * 10**e for e in range(-1, 9) for m in (1, 2, 2.5, 5) if 4 * m * 10**e >= highest)
    workload = run.workload

    def x(seconds: float) -> float:
        return round(_LEFT + min(1, seconds / workload.seconds) * (_RIGHT - _LEFT), 1)

    def y(value: float) -> float:
        return round(_BOTTOM - value / (4.0 * tick) * (_BOTTOM - _TOP), 1)

    parts = [
        f'<svg xmlns="http://www.w3.org/2000/svg" viewBox="0 0 {_WIDTH} {_HEIGHT}" role="img" ',
        f'font-family="system-ui,sans-serif" font-size="11"><title>{escape(title)}</title>',
        '<rect width="100%" height="100%" fill="#fff"/>',
        f'<text x="12" y="20" font-weight="600">{escape(title)}</text>',
    ]
    start, end = map(x, workload.burst)
    if end > start:
        label = f"{workload.loses} lost" if workload.loses else "burst"
        parts.append(f'<path d="M{start} {_TOP}H{end}V{_BOTTOM}H{start}z" fill="#f3f4f6"/>')
        parts.append(f'<text x="{start + 4}" y="{_TOP + 12}">{label}</text>')
    for value in (tick * step for step in range(5)):
        parts.append(f'<path d="M{_LEFT} {y(value)}H{_RIGHT}" stroke="#d1d5db"/>')
        parts.append(f'<text x="{_LEFT - 6}" y="{y(value) + 4}" text-anchor="end">{value:g}</text>')
    seconds = range(0, int(workload.seconds) + 1, 15)
    parts += (f'<text x="{x(at)}" y="{_BOTTOM + 17}" text-anchor="middle">{at} s</text>' for at in seconds)
    left = _LEFT
    for number, (name, line) in enumerate(lines.items()):
        points = " ".join(f"{x((n + 0.5) * _STEP_S)},{y(v)}" for n, v in enumerate(line) if v is not None)
        dashes = ' stroke-dasharray="5 3"' * (number % 2)  # so that equal lines do not hide each other
        pen = f'fill="none" stroke="{_COLORS[number]}" stroke-width="2"{dashes}'
        parts.append(f'<polyline points="{points}" {pen}/><path d="M{left} 38h18" {pen}/>')
        parts.append(f'<text x="{left + 23}" y="42">{escape(name)}</text>')
        left += max(90, 36 + 6 * len(name))
    return "".join((*parts, "</svg>"))
