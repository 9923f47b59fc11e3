"""Run a command that changes a lab: handle signals, show progress and print the summary."""

from __future__ import annotations

import time
from collections.abc import Callable, Sequence
from contextlib import nullcontext
from dataclasses import replace

from typer import Exit

from forge.app.run_options import RunListener
from forge.cli.console import Console
from forge.cli.progress import ProgressDisplay
from forge.cli.session import exit_code
from forge.cli.signals import SignalCancel, cancel_on_signal
from forge.errors import LockHeld
from forge.plan.reports.object_diff import ObjectDiff
from forge.plan.reports.run import RunOutcome
from forge.plan.resources import ForwardResource, ServiceResource
from forge.plan.values import Desired, Plan
from forge.render.object_diff import diff_json, diff_lines
from forge.render.plan import loss_lines, plan_json, plan_lines
from forge.render.run import not_ready_line, outcome_json, summary_lines

RunCall = Callable[[RunListener, SignalCancel], tuple[Plan, RunOutcome] | None]


def run_plan(
    verb: str,
    console: Console,
    call: RunCall,
    *,
    if_nothing: str = "Nothing to do.",
    cancel: SignalCancel | None = None,
    dry_run: bool = False,
    brief: bool = False,
) -> None:
    """Run *call* and print its outcome, or *if_nothing* if it returns None. Raises Exit on failure.

    brief: print only what happens to data, and the result.
    """
    started = time.monotonic()
    progress = ProgressDisplay(console, brief=brief)
    with nullcontext(cancel) if cancel else cancel_on_signal(console.note_from_signal) as stop:
        listener = RunListener(console.note, lambda plan: _print_plan(plan, console, brief=brief), progress)
        try:
            ended = call(listener, stop)
        except LockHeld as error:
            if not stop.signal_number:
                raise
            console.error(error)
            raise Exit(128 + stop.signal_number) from error
        finally:
            progress.close()
    if ended is None:
        console.result((console.hint(if_nothing),), {"plan": None})
        return
    plan, outcome = ended
    if dry_run or (plan.is_empty and outcome.is_complete and not outcome.not_ready):
        console.result((), {"plan": plan_json(plan)})
        return
    is_outdated = cancel is not None and outcome.cancelled and not cancel.is_set()
    if is_outdated and not outcome.failed and not console.is_json:
        console.note("stopped waiting, because a file was saved")
        return
    if brief and not console.is_json:
        outcome = replace(outcome, timings={})
    _print_outcome(verb, plan, outcome, time.monotonic() - started, console, stop.signal_number)


def show_plan(plan: Plan, console: Console, diffs: Sequence[ObjectDiff] | None = None) -> None:
    """Print a plan as the result of a command."""
    lines = (*plan_lines(plan, console.out), *diff_lines(diffs or (), console.out))
    console.result(lines, plan_json(plan) | ({} if diffs is None else {"diff": diff_json(diffs)}))


def _print_plan(plan: Plan, console: Console, *, brief: bool) -> None:
    is_cut = brief and not plan.is_empty
    for line in loss_lines(plan, console.out) if is_cut else plan_lines(plan, console.out, with_kept=False):
        console.line(line)


def _print_outcome(
    verb: str, plan: Plan, outcome: RunOutcome, took: float, console: Console, signal_number: int = 0
) -> None:
    """Print the summary and any errors. Raises Exit if the run is incomplete."""
    data = {"plan": plan_json(plan), "outcome": outcome_json(outcome, took)}
    if outcome.is_complete:
        lines = [
            *summary_lines(verb, outcome, took, console.out),
            *map(console.hint, _endpoints(verb, plan, outcome)),
        ]
        if outcome.not_ready:
            lines.append(not_ready_line(outcome, console.out))
        console.result(lines, data)
        return
    for line in summary_lines(verb, outcome, took, console.err):
        console.progress(line)
    if console.is_json:
        console.failure(data)
    else:
        for error in outcome.failed.values():
            if error.changed is False and (outcome.done or len(outcome.failed) > 1):
                error.changed = None  # true of the action, but it would read as true of the run
            console.text_error(error)
        console.progress(console.hint(_resume_hint(verb, outcome)))
    raise Exit(_exit_code(outcome, signal_number))


def _exit_code(outcome: RunOutcome, signal_number: int) -> int:
    if signal_number:
        return 128 + signal_number
    codes = [exit_code(error) for error in outcome.failed.values()]
    return max(codes, key=lambda code: (codes.count(code), -code)) if codes else 1


def _resume_hint(verb: str, outcome: RunOutcome) -> str:
    kept = f"{len(outcome.done)} of {len(outcome.done) + len(outcome.failed) + len(outcome.skipped)}"
    if verb == "delete":
        return f"{kept} removed; rerun the command to resume"
    if verb == "down":
        return f"{kept} removed; run `praxis-forge down` again to resume"
    return f"{kept} applied; run `praxis-forge up` to resume, or `praxis-forge down` to clean up"


def _endpoints(verb: str, plan: Plan, outcome: RunOutcome) -> list[str]:
    """List the addresses of the started services and the forwards, and the commands to run next."""
    if verb in ("down", "delete") or plan.is_empty:
        return []
    lines = [line for desired in plan.desired.values() for line in _port_lines(desired, outcome)]
    return [*lines, "inspect: praxis-forge status", "stop: praxis-forge stop", "remove: praxis-forge down"]


def _port_lines(desired: Desired, outcome: RunOutcome) -> list[str]:
    resource = desired.resource
    if isinstance(resource, ForwardResource):
        return [f"  {resource.name}  {resource.endpoint} -> {resource.target}"]
    if not desired.start or not isinstance(resource, ServiceResource):
        return []
    return [
        f"  {resource.name}  {p.endpoint} -> {p.target}"
        for p in outcome.ports.get(desired.key, resource.ports)
    ]
