"""Run a command that changes a lab: handle signals, show progress and print the summary."""

import time
from collections.abc import Callable, Sequence
from contextlib import nullcontext

from typer import Exit

from forge.app.run_options import RunListener
from forge.app.systems import system_of
from forge.cli.console import Console
from forge.cli.progress import Detail, ProgressDisplay
from forge.cli.session import exit_code
from forge.cli.signals import SignalCancel, cancel_on_signal
from forge.errors import LockHeld
from forge.plan.reports.object_diff import ObjectDiff
from forge.plan.reports.run import RunOutcome
from forge.plan.values import Plan
from forge.render.object_diff import diff_json, diff_lines
from forge.render.plan import changed_lines, loss_lines, plan_json, plan_lines
from forge.render.run import address_lines, not_ready_line, outcome_json, summary_lines

type RunCall = Callable[[RunListener, SignalCancel], tuple[Plan, RunOutcome] | None]


def run_plan(
    verb: str,
    console: Console,
    call: RunCall,
    *,
    if_nothing: str = "Nothing to do.",
    cancel: SignalCancel | None = None,
    dry_run: bool = False,
    detail: Detail = Detail.NORMAL,
    is_temporary: bool = False,
) -> None:
    """Call a function that plans and applies changes, such as `up`, and print its progress and outcome.

    *if_nothing* is printed if *call* returns None. *is_temporary* says that the caller will remove the lab.
    Raises Exit if an action failed or a signal interrupted the run.
    """
    started = time.monotonic()
    progress = ProgressDisplay(console, detail)
    with nullcontext(cancel) if cancel else cancel_on_signal(console.note_from_signal) as stop:
        listener = RunListener(console.note, lambda plan: _print_plan(plan, console, detail), progress)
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
        console.result(() if console.is_quiet else (console.hint(if_nothing),), {"plan": None})
        return
    plan, outcome = ended
    if detail is Detail.BEFORE_COMMAND and outcome.is_complete:
        if outcome.not_ready:
            console.progress(not_ready_line(outcome, console.err))
        return
    if dry_run or (plan.is_empty and outcome.is_complete and not outcome.not_ready):
        addresses = () if dry_run or console.is_quiet else address_lines(plan, outcome)
        console.result(addresses, {"plan": plan_json(plan)})
        return
    # Under `up --watch`, a saved file cancels the waits of the current run without a signal. The next run
    # takes over, so this is not a failure.
    is_outdated = cancel is not None and outcome.cancelled and not cancel.is_set()
    if is_outdated and not outcome.failed and not console.is_json:
        console.note("stopped waiting, because a file was saved")
        return
    took = time.monotonic() - started
    _print_outcome(verb, plan, outcome, took, console, detail, stop.signal_number, is_temporary=is_temporary)


def show_plan(
    plan: Plan, console: Console, diffs: Sequence[ObjectDiff] | None = None, *, verbose: bool = False
) -> None:
    """Print a plan as the result of a command."""
    lines = (*plan_lines(plan, console.out, with_kept=verbose), *diff_lines(diffs or (), console.out))
    console.result(lines, plan_json(plan) | ({} if diffs is None else {"diff": diff_json(diffs)}))


def _print_plan(plan: Plan, console: Console, detail: Detail) -> None:
    """Print a plan at the given level of detail. A loss of data is printed at every level."""
    if detail is Detail.BEFORE_COMMAND:
        for line in () if plan.is_empty else changed_lines(plan, console.err):
            console.progress(line)
        return
    if detail is Detail.VERBOSE:
        lines = plan_lines(plan, console.out)
    elif detail is Detail.BRIEF and plan.is_empty and not console.is_quiet:
        lines = ("Nothing to do.",)
    elif console.is_quiet or detail is Detail.BRIEF:
        lines = loss_lines(plan, console.out)
    else:
        lines = changed_lines(plan, console.out)
    for line in lines:
        console.line(line)


def _print_outcome(
    verb: str,
    plan: Plan,
    outcome: RunOutcome,
    took: float,
    console: Console,
    detail: Detail,
    signal_number: int,
    *,
    is_temporary: bool,
) -> None:
    """Print the summary and any errors. Raises Exit if the run is incomplete."""
    data = {"plan": plan_json(plan), "outcome": outcome_json(outcome, took)}
    verbose = detail is Detail.VERBOSE
    if outcome.is_complete:
        lines: list[str] = []
        if not console.is_quiet:
            lines += summary_lines(verb, outcome, took, console.out, verbose=verbose)
            lines += address_lines(plan, outcome)
        if outcome.not_ready:
            lines.append(not_ready_line(outcome, console.out))
        console.result(lines, data)
        return
    for line in summary_lines(verb, outcome, took, console.err, verbose=verbose):
        console.progress(line)
    if console.is_json:
        console.failure(data)
    else:
        for error in outcome.failed.values():
            if error.changed or outcome.done or len(outcome.failed) > 1:
                error.changed = None  # the last line says what the run as a whole has changed
            console.text_error(error)
        advice = system_of(console.lab).wording.after_failed_run if console.lab else ""
        if not is_temporary:
            console.progress(console.hint(advice or _resume_hint(verb, outcome)))
    raise Exit(_exit_code(outcome, signal_number))


def _exit_code(outcome: RunOutcome, signal_number: int) -> int:
    """Return the exit code of a run that failed or was interrupted.

    It is 128 plus the signal's number after a signal. Otherwise it is the most frequent exit code among the
    failed actions, or 1 if none failed.
    """
    if signal_number:
        return 128 + signal_number
    codes = [exit_code(error) for error in outcome.failed.values()]
    return max(codes, key=lambda code: (codes.count(code), -code)) if codes else 1


def _resume_hint(verb: str, outcome: RunOutcome) -> str:
    kept = f"{len(outcome.done)} of {len(outcome.done) + len(outcome.failed) + len(outcome.skipped)}"
    if verb in ("delete", "down"):
        return f"{kept} removed; rerun the command to resume"
    return f"{kept} applied; run `praxis-forge up` to resume, or `praxis-forge down` to clean up"
