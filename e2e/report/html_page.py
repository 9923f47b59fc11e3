"""Render a run as an HTML page with failover times, timelines and the evidence of every step."""

import json
from collections.abc import Iterator
from datetime import UTC, datetime
from html import escape

from e2e.report.failover_times import Percentiles
from e2e.report.json_junit import STAGE_LABELS, RunReport, format_percentiles, stage_percentiles
from e2e.report.timeline import timeline
from e2e.runner.recorder import ScenarioRecord
from e2e.runner.scenario import StepResult
from forge.api import PAGE_STYLE


def render_page(result: RunReport) -> str:
    """Return the report of a `grid-e2e` run as one HTML page, which loads no external resources."""
    when = datetime.fromtimestamp(result.at, UTC).isoformat(timespec="seconds").replace("+00:00", "Z")
    steps = [step for record in result.records for step in record.outcome.results]
    passed, skipped = sum(s.ok and not s.skipped for s in steps), sum(bool(s.skipped) for s in steps)
    verdict = "passed" if result.ok else "failed"
    return "".join(
        (
            '<!doctype html><html lang="en"><meta charset="utf-8">',
            '<meta name="viewport" content="width=device-width, initial-scale=1">',
            f"<title>{escape(result.environment)}: {verdict}</title>",
            f"<style>{PAGE_STYLE}</style><h1>{escape(result.environment)}: ",
            f'<span class="{"ok" if result.ok else "bad"}">{verdict}</span></h1>',
            f'<p class="dim">{when} on {escape(result.runtime)}, {escape(result.machine)}. ',
            f"{len(result.records)} scenario{'' if len(result.records) == 1 else 's'}, ",
            f"{passed} of {len(steps)} checks passed, {skipped} skipped.</p>",
            *_caveats(result),
            *_limits(result),
            *_failover_table(result),
            *(part for record in result.records for part in _scenario(record)),
            "</html>",
        )
    )


def _caveats(result: RunReport) -> Iterator[str]:
    if result.unproved:
        yield f'<p class="bad">{escape(result.unproved)}</p>'
    for drift in result.repaired:
        yield f"<p>Repaired before the run: {escape(drift)}</p>"


def _limits(result: RunReport) -> Iterator[str]:
    if result.limits:
        yield "<p>Limitations of this runtime:</p><ul>"
        yield from (f"<li>{escape(limit)}</li>" for limit in result.limits)
        yield "</ul>"


def _failover_table(result: RunReport) -> Iterator[str]:
    if not result.failovers:
        return
    found = stage_percentiles(result.failovers)
    yield f"<h2>Failover</h2><p>{_times(len(result.failovers))}. "
    failed = sum(f.failed for f in result.failovers)
    elsewhere = sum(f.failed_elsewhere for f in result.failovers)
    yield f"Failed requests: {failed} in flight at a killed process, {elsewhere} other.</p>"
    yield "<table><tr><th>Stage<th>Time</tr>"
    yield from (_row(label, found[stage], stage) for stage, label in STAGE_LABELS.items())
    yield _row("Render to gateway reload, all revisions", result.accept)
    yield "</table>"


def _times(count: int) -> str:
    return "Measured once" if count == 1 else f"Measured {count} times"


def _row(label: str, percentiles: Percentiles | None, stage: str = "") -> str:
    value = "not measured" if percentiles is None else format_percentiles(percentiles, stage)
    return f'<tr><td>{escape(label)}<td class="n">{value}</tr>'


def _failed_requests(record: ScenarioRecord) -> Iterator[str]:
    if failures := record.failed_requests:
        yield f"<details><summary>Failed requests ({len(failures)})</summary>"
        yield "<table><tr><th>Sent at<th>Request ID<th>Cause</tr>"
        for failure in failures:
            request, color = failure.request, "dim" if failure.is_explained else "bad"
            yield f'<tr><td class="n">{request.at - record.at:.3f} s<td>{escape(request.request_id)}'
            yield f'<td class="{color}">{escape(failure.cause)}</tr>'
        yield "</table></details>"


def _scenario(record: ScenarioRecord) -> Iterator[str]:
    outcome = record.outcome
    state = "skipped" if outcome.skipped else "passed" if outcome.ok else "failed"
    color = "dim" if outcome.skipped else "ok" if outcome.ok else "bad"
    yield f'<h2>{escape(outcome.scenario.name)} <span class="{color}">{state}</span></h2>'
    yield f"<p>{escape(outcome.scenario.intent)}</p>"
    if outcome.skipped:
        yield f'<p class="dim">{escape(outcome.skipped)}</p>'
        return
    failed = sum(not s.ok for s in record.requests)
    yield f'<p class="dim">{len(record.requests)} background requests, {failed} failed.</p>'
    yield timeline(record)
    yield from _failed_requests(record)
    for step in outcome.results:
        yield from _step(step)
    for left in outcome.not_run:
        yield f'<details><summary class="dim">not run: {escape(left.title)}</summary></details>'


def _step(step: StepResult) -> Iterator[str]:
    sign, color = ("skipped:", "dim") if step.skipped else ("✓", "ok") if step.ok else ("✗", "bad")
    took = f"{step.ended_at - step.at:.2f} s"
    opened = " open" if step.fault or step.skipped else ""
    yield f'<details{opened}><summary><span class="{color}">{sign}</span> {escape(step.title)} '
    yield f'<span class="dim">{took}</span></summary>'
    if step.skipped:
        yield f'<pre class="dim">{escape(step.skipped)}</pre>'
    if step.fault:
        yield f'<pre class="bad">{escape(step.fault)}</pre>'
    for evidence in step.evidence:
        facts = json.dumps(dict(evidence.facts), ensure_ascii=False, default=str) if evidence.facts else ""
        yield f"<pre>{escape(evidence.claim)}: {escape(evidence.seen)} ({evidence.within_s:.2f} s)\n"
        yield f'<span class="dim">{escape(facts)}</span></pre>'
    yield "</details>"
