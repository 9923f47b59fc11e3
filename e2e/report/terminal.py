"""Print a run's progress and summary."""

from __future__ import annotations

from pathlib import Path

from rich.console import Console
from rich.markup import escape

from e2e.report.json_junit import STAGE_LABELS, Result, format_spread, spreads
from e2e.runner.scenario import Done, Scenario, Step


def print_step(console: Console, scenario: Scenario, step: Step, done: Done | None) -> None:
    """Print a step's result, or the scenario's heading when its first step starts."""
    if done is None:
        if step is scenario.steps[0]:
            console.print(f"\n[bold]{scenario.name}[/]  [dim]{scenario.intent}[/]")
        return
    sign = "[yellow]-[/]" if done.skipped else "[green]✓[/]" if done.ok else "[red]✗[/]"
    took = f"  [dim]{done.ended_at - done.at:.2f} s[/]" if done.ended_at > done.at else ""
    console.print(f"  {sign} {escape(done.title)}{took}")
    for evidence in done.evidence:
        console.print(f"      {evidence.claim}: {evidence.seen}", style="dim", markup=False)
    if done.skipped:
        console.print(f"      skipped: {done.skipped}", style="yellow", markup=False)
    if done.fault:
        console.print(f"      {done.fault}", style="red", markup=False)


def print_summary(console: Console, result: Result, out: Path) -> None:
    passed = sum(r.played.ok and not r.played.skipped for r in result.records)
    shade = "green" if result.ok else "red"
    console.print(f"\n[{shade}]{passed} of {len(result.records)} scenarios passed[/]")
    for title in dict.fromkeys(step.title for r in result.records for step in r.played.steps if step.skipped):
        console.print(f"  skipped: {title}", style="yellow", markup=False)
    for stage, spread in spreads(result.failovers).items():
        if spread is not None:
            console.print(f"  {STAGE_LABELS[stage]}: {format_spread(spread, stage)}")
    console.print(f"report: {escape(str((out / 'report.html').absolute()))}")
