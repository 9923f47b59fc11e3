"""Commands for a whole lab: plan, up, apply, stop, start, suspend, resume, down, status, doctor and graph."""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import replace
from typing import Annotated, Literal

import typer
from typer import Option

from forge.cli.commands.stack import ClusterFilter, StackFilter, apply_stacks
from forge.cli.options import LAB, PARALLEL, TIMEOUT_S, Force, GlobalFlags, Parallel, Timeout, global_flags
from forge.cli.session import read_ahead, session

app = typer.Typer()

Replace = Annotated[
    list[str] | None,
    Option("--replace", metavar="KEY", help="Recreate a service, a cluster or a step's objects. Repeatable."),
]
Rebuild = Annotated[
    bool, Option("--rebuild", help="Build every image in full, also where a live update would do.")
]


@app.command()
@global_flags(*LAB, "runtime", "output", read_only=True)
def plan(
    flags: GlobalFlags,
    *,
    detailed_exitcode: Annotated[
        bool, Option("--detailed-exitcode", help="Exit with 3 if there are changes.")
    ] = False,
    diff: Annotated[
        bool, Option("--diff", help="Also show the changed fields of Kubernetes objects.")
    ] = False,
    replacements: Replace = None,
    rebuild: Rebuild = False,
) -> None:
    """Show what `up` would change, and why."""
    read_ahead(flags)
    if _show_plan(flags, replacements or (), diff=diff, rebuild=rebuild) and detailed_exitcode:
        raise typer.Exit(3)


def _show_plan(
    flags: GlobalFlags, replacements: Sequence[str], *, diff: bool = False, rebuild: bool = False
) -> bool:
    """Print the plan and return whether it has changes."""
    from forge.app import up as use_case
    from forge.app.plan_diff import plan_diff
    from forge.app.run_options import RunOptions
    from forge.cli.runner import show_plan

    with session(flags) as (lab, console):
        request = RunOptions(replace=tuple(replacements), rebuild=rebuild)
        prepared = use_case.plan(lab, console.note, request)
        show_plan(prepared.plan, console, plan_diff(prepared) if diff else None)
    return not prepared.plan.is_empty


@app.command()
@global_flags(*LAB, "runtime", "output", "lock_timeout", "dry_run")
def up(
    flags: GlobalFlags,
    *,
    parallel: Parallel = PARALLEL,
    timeout: Timeout = TIMEOUT_S,
    wait: Annotated[
        bool, Option("--wait", help="Fail unless everything becomes ready within the timeout.")
    ] = False,
    watch: Annotated[
        bool, Option("-w", "--watch", help="Apply again whenever an input file is saved.")
    ] = False,
    no_logs: Annotated[
        bool, Option("--no-logs", help="With --watch, show a log only after a crash.")
    ] = False,
    verbose: Annotated[
        bool, Option("-v", "--verbose", help="With --watch, show each save's plan and progress.")
    ] = False,
    replacements: Replace = None,
    rebuild: Rebuild = False,
) -> None:
    """Create or update the lab described in forge.yaml.

    Safe to interrupt and to repeat.
    """
    if watch and (flags.dry_run or replacements):
        raise typer.BadParameter("--watch cannot be combined with --dry-run or --replace")
    if watch and rebuild:
        raise typer.BadParameter("--watch cannot be combined with --rebuild; run `up --rebuild` first")
    if watch:
        from forge.app.run_options import RunOptions
        from forge.cli.watch import watch_up

        with session(flags) as (lab, console):
            watch_up(
                lab, console, RunOptions(parallel, timeout, wait=wait), logs=not no_logs, verbose=verbose
            )
    _up(flags, replacements or (), rebuild=rebuild, parallel=parallel, timeout=timeout, wait=wait)


@app.command()
@global_flags(*LAB, "runtime", "output", "lock_timeout", "dry_run")
def apply(
    flags: GlobalFlags,
    *,
    cluster: ClusterFilter = None,
    stack: StackFilter = None,
    parallel: Parallel = PARALLEL,
    timeout: Timeout = TIMEOUT_S,
) -> None:
    """Same as `up`, or as `stack apply` when given a cluster."""
    if cluster is None:
        _up(flags, parallel=parallel, timeout=timeout)
    else:
        apply_stacks(flags, cluster, stack, parallel, timeout)


def _up(
    flags: GlobalFlags,
    replacements: Sequence[str] = (),
    *,
    parallel: int,
    timeout: float,
    rebuild: bool = False,
    wait: bool = False,
) -> None:
    read_ahead(flags)
    from forge.app import up as use_case
    from forge.app.run_options import RunOptions
    from forge.cli.lab_output import LabOutput
    from forge.cli.runner import run_plan

    if flags.dry_run:
        _show_plan(flags, replacements, rebuild=rebuild)
        return
    with session(flags) as (lab, console):
        request = RunOptions(
            parallel=parallel, timeout_s=timeout, replace=tuple(replacements), rebuild=rebuild, wait=wait
        )
        with LabOutput(lab, console) as output:
            run_plan(
                "up",
                console,
                lambda listener, cancel: use_case.up(lab, output.listening(listener), cancel, request),
            )


@app.command()
@global_flags(*LAB, "output", "lock_timeout")
def stop(flags: GlobalFlags) -> None:
    """Stop the whole lab and keep its data.

    Existing clusters keep running. Works without a valid forge.yaml.
    """
    from forge.app import stop as stopping
    from forge.cli.signals import cancel_on_signal

    with session(flags) as (lab, console), cancel_on_signal(console.note_from_signal) as cancel:
        stopped = list(map(str, stopping.stop(lab, console.note, cancel)))
        hint = console.hint("The lab is stopped; `praxis-forge start` resumes it.")
        console.result([*(f"stopped {key}" for key in stopped), hint], {"stopped": stopped})


@app.command()
@global_flags(*LAB, "output", "lock_timeout")
def start(flags: GlobalFlags, *, parallel: Parallel = PARALLEL, timeout: Timeout = TIMEOUT_S) -> None:
    """Start a stopped lab and wait until it serves.

    Like `up`, it applies edits to forge.yaml, but refuses those that may delete data.
    """
    from forge.app import stop as stopping
    from forge.app.run_options import RunOptions
    from forge.cli.runner import run_plan

    with session(flags) as (lab, console):
        request = RunOptions(parallel=parallel, timeout_s=timeout)
        run_plan("start", console, lambda listener, cancel: stopping.start(lab, listener, cancel, request))


@app.command()
@global_flags(*LAB, "output", "lock_timeout")
def suspend(flags: GlobalFlags) -> None:
    """Freeze the whole lab in memory, so that it uses no CPU.

    Existing clusters keep running. Works without a valid forge.yaml.
    """
    from forge.app import suspend as use_case
    from forge.cli.signals import cancel_on_signal

    with session(flags) as (lab, console), cancel_on_signal(console.note_from_signal) as cancel:
        frozen = list(map(str, use_case.suspend(lab, console.note, cancel)))
        hint = console.hint("The lab is suspended; `praxis-forge resume` lets it run again.")
        console.result([*(f"suspended {key}" for key in frozen), hint], {"suspended": frozen})


@app.command()
@global_flags(*LAB, "output", "lock_timeout")
def resume(flags: GlobalFlags, *, timeout: Timeout = TIMEOUT_S) -> None:
    """Let a suspended lab run again, and wait until it serves.

    If its processes have ended meanwhile, as after a reboot, this runs `start`.
    """
    from forge.app import stop as stopping
    from forge.app import suspend as use_case
    from forge.app.run_options import RunOptions
    from forge.cli.runner import run_plan
    from forge.cli.signals import cancel_on_signal

    with session(flags) as (lab, console):
        request = RunOptions(timeout_s=timeout)
        with cancel_on_signal(console.note_from_signal) as cancel:
            resumed = use_case.resume(lab, console.note, cancel, request)
        if resumed.ended:
            console.note(f"{', '.join(map(str, resumed.ended))} ended during the break; starting the lab")
            run_plan(
                "resume", console, lambda listener, cancel: stopping.start(lab, listener, cancel, request)
            )
            return
        running = list(map(str, resumed.running))
        lines = [f"resumed {key}" for key in running] or ["The lab is not suspended."]
        console.result(lines, {"resumed": running})


@app.command()
@global_flags(*LAB, "output", "lock_timeout", "dry_run")
def down(
    flags: GlobalFlags,
    *,
    parallel: Parallel = PARALLEL,
    _force: Force = False,
    verbose: Annotated[  # not -v, with which `docker compose down` deletes volumes
        bool, Option("--verbose", help="Also show the plan, progress and timings.")
    ] = False,
) -> None:
    """Remove every resource that `up` created.

    Works without a valid forge.yaml.
    """
    from forge.app import down as use_case
    from forge.cli.runner import run_plan

    with session(flags) as (lab, console):
        run_plan(
            "down",
            console,
            lambda listener, cancel: use_case.down(
                lab, listener, cancel, parallel=parallel, dry_run=flags.dry_run
            ),
            if_nothing=f"The lab is not up: there is no state in {lab.state_dir}. See `praxis-forge ls`.",
            dry_run=flags.dry_run,
            brief=not verbose and not flags.dry_run,
        )
        if not flags.dry_run:
            use_case.sweep(lab)


@app.command()
@global_flags(*LAB, "runtime", "output", read_only=True)
def status(
    flags: GlobalFlags,
    *,
    as_json: Annotated[bool, Option("--json", help="Same as --output json.")] = False,
    watch: Annotated[bool, Option("-w", "--watch", help="Refresh until interrupted.")] = False,
) -> None:
    """Show the desired and actual state of each resource.

    Exits with 6 if a resource is unhealthy or has drifted or a fault is overdue or has lost its effect, and
    with 2 if forge.yaml is invalid.
    """
    read_ahead(flags)
    from forge.app.status import status as use_case
    from forge.cli.status import print_status

    with session(replace(flags, output="json") if as_json else flags, search=()) as (lab, console):
        if watch:
            from forge.cli.watch import watch_status

            watch_status(lab, console)
        found = use_case(lab, console.note)
        print_status(found, console)
    if found.config_error is not None:
        raise typer.Exit(found.config_error.exit_code)
    if found.is_up and not found.ok:
        raise typer.Exit(6)


@app.command()
@global_flags(*LAB, "runtime", "output", read_only=True)
def doctor(flags: GlobalFlags) -> None:
    """Check that this machine can run the lab.

    Exits with 4 if it cannot.
    """
    from forge.app.doctor import doctor as use_case
    from forge.render.doctor import findings_json, findings_lines

    with session(flags) as (lab, console):
        report = use_case(lab, console.note)
        if report.config_error is not None and not console.is_json:
            console.text_error(report.config_error)
        data = {"runtime": report.runtime, "findings": findings_json(report.findings)}
        console.result(findings_lines(report.findings, console.out), data)
    if report.has_errors:
        raise typer.Exit(4)


@app.command()
@global_flags(*LAB, "runtime", "output", read_only=True)
def graph(
    flags: GlobalFlags,
    *,
    style: Annotated[Literal["text", "mermaid", "dot"], Option("--format", help="Graph syntax.")] = "text",
) -> None:
    """Show the dependency graph as text, Mermaid or Graphviz."""
    from forge.app.graph import graph as use_case
    from forge.render.graph import graph_json, graph_lines

    with session(flags) as (lab, console):
        desired_state = use_case(lab, console.note)
        console.result(graph_lines(desired_state.resources, style), graph_json(desired_state.resources))
