"""Print a run's progress and summary."""

from collections import Counter
from collections.abc import Sequence
from pathlib import Path

from rich.console import Console
from rich.markup import escape

from e2e.report.json_junit import STAGE_LABELS, RunReport, format_percentiles, stage_percentiles
from e2e.runner.recorder import ScenarioRecord
from e2e.runner.scenario import Scenario, Step, StepResult


def print_step(
    console: Console, scenario: Scenario, step: Step, done: StepResult | None, *, verbose: bool
) -> None:
    """Print a step's result, or the scenario's heading when its first step starts."""
    if done is None:
        if step is scenario.steps[0]:
            console.print(f"\n[bold]{scenario.name}[/]  [dim]{scenario.intent}[/]")
        return
    sign = "[yellow]-[/]" if done.skipped else "[green]✓[/]" if done.ok else "[red]✗[/]"
    took = f"  [dim]{done.ended_at - done.at:.2f} s[/]" if done.ended_at > done.at else ""
    console.print(f"  {sign} {escape(done.title)}{took}")
    for evidence in done.evidence if verbose or done.fault else ():
        console.print(f"      {evidence.claim}: {evidence.seen}", style="dim", markup=False)
    if done.skipped:
        console.print(f"      skipped: {done.skipped}", style="yellow", markup=False)
    if done.fault:
        console.print(f"      {done.fault}", style="red", markup=False)


def print_summary(console: Console, result: RunReport, out: Path) -> None:
    passed = sum(r.outcome.ok and not r.outcome.skipped for r in result.records)
    color = "green" if result.ok else "red"
    console.print(f"\n[{color}]{passed} of {len(result.records)} scenarios passed[/]")
    skipped = {r.outcome.scenario.name: r.outcome.skipped for r in result.records if r.outcome.skipped}
    for name, reason in skipped.items():
        console.print(f"  skipped {name}: {reason}", style="yellow", markup=False)
    if result.unproved:
        console.print(f"  failed: {result.unproved}", style="red", markup=False)
    for drift in result.repaired:
        console.print(f"  repaired before the run: {drift}", style="yellow", markup=False)
    if fleet := [record for record in result.records if record.outcome.scenario.on_fleet]:
        _print_fleet_totals(console, fleet)
    for title in dict.fromkeys(
        step.title for r in result.records for step in r.outcome.steps if step.skipped
    ):
        console.print(f"  skipped: {title}", style="yellow", markup=False)
    for stage, percentiles in stage_percentiles(result.failovers).items():
        if percentiles is not None:
            console.print(f"  {STAGE_LABELS[stage]}: {format_percentiles(percentiles, stage)}")
    console.print(f"report: {escape(str((out / 'report.html').absolute()))}")


def _print_fleet_totals(console: Console, records: Sequence[ScenarioRecord]) -> None:
    failures = [failure for record in records for failure in record.failed_requests]
    sent, unexplained = sum(len(r.requests) for r in records), sum(not f.is_explained for f in failures)
    console.print(f"  {sent} background requests, {len(failures)} failed, {unexplained} unexplained")
    for cause, count in Counter(failure.cause for failure in failures).most_common():
        console.print(f"    {count} x {cause}", markup=False)
    for record in records:
        if record.outcome.scenario.name == "memory":
            for evidence in record.outcome.steps[-1].evidence:
                console.print(f"  {evidence.claim}: {evidence.seen}", markup=False)
