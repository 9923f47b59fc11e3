"""Runs what changes an environment: progress while it goes, signals, and the end of it."""

from __future__ import annotations

import time
from collections.abc import Callable

from typer import Exit

from forge.app.up import Listener
from forge.cli.console import Console
from forge.cli.progress import Progress
from forge.cli.session import exit_code
from forge.cli.signals import Stop, stopping
from forge.errors import LockHeld
from forge.plan.reports.run import RunOutcome
from forge.plan.resources import ServiceResource
from forge.plan.values import Desired, Plan
from forge.render.plan import plan_json, plan_lines
from forge.render.run import outcome_json, summary_lines

Call = Callable[[Listener, Stop], tuple[Plan, RunOutcome] | None]


def run_plan(verb: str, console: Console, call: Call, *, if_nothing: str = "Nothing to do.") -> None:
    """Makes the call and prints how it ended. Raises Exit where it was not all done.

    A call that gives None found nothing to do at all, and nothing says so.
    """
    begun, progress = time.monotonic(), Progress(console)
    with stopping(console.note_from_signal) as stop:
        listener = Listener(console.note, lambda plan: _print_plan(plan, console), progress)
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
        console.result((if_nothing,), {"plan": None})
        return
    plan, outcome = ended
    if plan.is_empty and outcome.is_complete:
        console.result((), {"plan": plan_json(plan)})
        return
    _print_outcome(verb, plan, outcome, time.monotonic() - begun, console, stop.signal_number)


def _print_plan(plan: Plan, console: Console) -> None:
    """The plan before a run: what it will change and, where there is nothing, that."""
    for line in plan_lines(plan, console.out, with_kept=False):
        console.line(line)


def _print_outcome(
    verb: str, plan: Plan, outcome: RunOutcome, took: float, console: Console, signal_number: int = 0
) -> None:
    """Prints how it ended; raises Exit with the code where it was not all done."""
    data = {"plan": plan_json(plan), "outcome": outcome_json(outcome, took)}
    if outcome.is_complete:
        lines = [*summary_lines(verb, outcome, took, console.out), *_endpoints(verb, plan)]
        console.result(lines, data)
        return
    for line in summary_lines(verb, outcome, took, console.err):
        console.progress(line)
    if console.is_json:
        console.failure(data)
    else:
        for error in outcome.failed.values():
            console.text_error(error)
        console.progress(_next(verb, outcome))
    raise Exit(_code(outcome, signal_number))


def _code(outcome: RunOutcome, signal_number: int) -> int:
    if signal_number:
        return 128 + signal_number
    codes = [exit_code(error) for error in outcome.failed.values()]
    return max(codes, key=lambda code: (codes.count(code), -code)) if codes else 1


def _next(verb: str, outcome: RunOutcome) -> str:
    kept = f"{len(outcome.done)} of {len(outcome.done) + len(outcome.failed) + len(outcome.skipped)}"
    if verb == "down":
        return f"{kept} removed; run `praxis-forge down` again to go on, nothing is lost"
    return f"{kept} in place; run `praxis-forge up` again to go on, `praxis-forge down` to clean up"


def _endpoints(verb: str, plan: Plan) -> list[str]:
    """Where published services answer, after a run that brought them up."""
    if verb == "down" or plan.is_empty:
        return []
    lines = [line for desired in plan.desired.values() for line in _published(desired)]
    return [*lines, "look: praxis-forge status    stop: praxis-forge down"] if lines else []


def _published(desired: Desired) -> list[str]:
    resource = desired.resource
    if not desired.start or not isinstance(resource, ServiceResource):
        return []
    return [f"  {resource.name}  {_address(p.bind)}:{p.host} -> {p.container}" for p in resource.ports]


def _address(bind: str) -> str:
    return f"[{bind}]" if ":" in bind else bind
