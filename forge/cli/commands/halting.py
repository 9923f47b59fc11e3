"""Commands that halt a lab or its services and keep their data: stop, start, restart, suspend and resume."""

import os

import typer

from forge.cli.commands.service import Services, start_services
from forge.cli.options import LAB, PARALLEL, TIMEOUT_S, GlobalFlags, Parallel, Quiet, Timeout, global_flags
from forge.cli.session import session
from forge.notes import WarningNote

app = typer.Typer()


@app.command()
@global_flags(*LAB, "output", "lock_timeout")
def stop(flags: GlobalFlags, *, names: Services = None, quiet: Quiet = False) -> None:
    """Stop the lab or some services, and keep their data.

    Clusters with `driver: existing` keep running. Works without a valid forge.yaml.
    """
    from forge.app import stop as stopping
    from forge.cli.signals import cancel_on_signal

    if names:
        _stop_services(flags, names, quiet=quiet)
        return
    with session(flags) as (lab, console), cancel_on_signal(console.note_from_signal) as cancel:
        console.is_quiet = quiet
        stopped = list(map(str, stopping.stop(lab, console.note, cancel)))
        hint = console.hint("The lab is stopped; `praxis-forge start` resumes it.")
        lines = [*(f"stopped {key}" for key in stopped), hint]
        console.result(() if quiet else lines, {"stopped": stopped})


def _stop_services(flags: GlobalFlags, names: list[str], *, quiet: bool) -> None:
    from forge.app import services
    from forge.app.run_options import RunListener

    with session(flags) as (lab, console):
        console.is_quiet = quiet
        existing = services.existing(lab, names)
        listener = RunListener(console.note, lambda _: None, lambda _: None)
        stopped = services.stop(lab, existing, listener) if existing else ()
        keys = [f"service/{name}" for name in stopped]
        lines = [f"stopped {key}" for key in keys] or ["nothing was running"]
        console.result(() if quiet else lines, {"stopped": keys})


@app.command()
@global_flags(*LAB, "output", "lock_timeout")
def start(
    flags: GlobalFlags, *, names: Services = None, parallel: Parallel = PARALLEL, timeout: Timeout = TIMEOUT_S
) -> None:
    """Start a stopped lab or some services, and wait until they serve.

    Like `up`, it applies your edits of forge.yaml, but refuses those that may delete data.
    """
    from forge.app import stop as stopping
    from forge.app.run_options import RunOptions
    from forge.cli.runner import run_plan

    if names:
        start_services(flags, names, parallel, timeout)
        return
    with session(flags) as (lab, console):
        request = RunOptions(parallel=parallel, timeout_s=timeout)
        run_plan("start", console, lambda listener, cancel: stopping.start(lab, listener, cancel, request))


@app.command()
@global_flags(*LAB, "output", "lock_timeout")
def restart(
    flags: GlobalFlags, *, names: Services = None, parallel: Parallel = PARALLEL, timeout: Timeout = TIMEOUT_S
) -> None:
    """Restart some services, or all but completed jobs.

    Clusters keep running. To restart those too, run `stop` and then `start`.
    """
    from forge.app import services
    from forge.app.run_options import RunOptions
    from forge.cli.runner import run_plan
    from forge.plan.selection import Reach

    with session(flags) as (lab, console):
        selected = services.existing(lab, names) if names else services.unfinished(lab)
        if not selected:
            console.result(["There is no service to restart."], {"plan": None})
            return
        if timeout != TIMEOUT_S and "FORGE_TIMEOUT" not in os.environ and lab.load().compose_projects:
            console.note(
                WarningNote(
                    "--timeout limits the start, and not the stop as in Compose; "
                    "to limit the stop, use `praxis-forge service stop --grace SECONDS SERVICE`"
                )
            )
        request = RunOptions(parallel=parallel, timeout_s=timeout, reach=Reach(with_dependencies=False))
        run_plan(
            "restart",
            console,
            lambda listener, cancel: services.restart(lab, selected, listener, cancel, request),
        )


@app.command()
@global_flags(*LAB, "output", "lock_timeout")
def suspend(flags: GlobalFlags) -> None:
    """Freeze the whole lab in memory, so that it uses no CPU.

    Clusters with `driver: existing` keep running. Works without a valid forge.yaml.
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
