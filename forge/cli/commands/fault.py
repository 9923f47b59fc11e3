"""The `fault` commands."""

from __future__ import annotations

import time
from typing import Annotated

import typer
from typer import Argument, Option

from forge.cli.completion import names_of
from forge.cli.options import LAB, PARALLEL, TIMEOUT_S, GlobalFlags, Parallel, Timeout, global_flags
from forge.cli.session import session
from forge.errors import UsageError

app = typer.Typer(
    help="Inject faults into services, workloads or clusters.\n\n"
    "NAME is a service, a cluster, CLUSTER/KIND/NAME or CLUSTER/NAMESPACE/KIND/NAME. `up` ends all faults."
)
Targets = Annotated[
    list[str],
    Argument(
        metavar="NAME",
        help="A service, a cluster, or a workload as CLUSTER[/NAMESPACE]/KIND/NAME.",
        autocompletion=names_of("service", "cluster"),
    ),
]


@app.command()
@global_flags(*LAB, "output", "lock_timeout")
def stop(
    flags: GlobalFlags,
    *,
    names: Targets,
    grace: Annotated[
        float, Option(min=0.1, metavar="SECONDS", help="Time between a service's SIGTERM and SIGKILL.")
    ] = 10.0,
    timeout: Timeout = TIMEOUT_S,
) -> None:
    """Stop targets gracefully until `fault restore`."""
    _inject(flags, names, "stop", timeout, grace)


@app.command()
@global_flags(*LAB, "output", "lock_timeout")
def kill(flags: GlobalFlags, *, names: Targets, timeout: Timeout = TIMEOUT_S) -> None:
    """SIGKILL services or workloads until `fault restore`.

    Returns when the processes have exited. In an `existing` cluster, pods get SIGTERM first.
    """
    _inject(flags, names, "kill", timeout)


@app.command()
@global_flags(*LAB, "output", "lock_timeout")
def pause(flags: GlobalFlags, *, names: Targets, timeout: Timeout = TIMEOUT_S) -> None:
    """Freeze services or workloads until `fault restore`.

    They keep their memory and connections, and answer nothing. Not for workloads of an `existing` cluster.
    """
    _inject(flags, names, "pause", timeout)


@app.command()
@global_flags(*LAB, "output", "lock_timeout")
def partition(
    flags: GlobalFlags,
    *,
    names: Annotated[
        list[str],
        Argument(metavar="CLUSTER", help="Clusters to isolate.", autocompletion=names_of("cluster")),
    ],
    timeout: Timeout = TIMEOUT_S,
) -> None:
    """Cut clusters off from the lab network until `fault restore`.

    Their pods keep running, and this machine still reaches their API. The embedded runtime cuts only traffic
    to load-balancer addresses and node ports.
    """
    _inject(flags, names, "partition", timeout)


def _inject(flags: GlobalFlags, names: list[str], how: str, timeout: float, grace: float = 10.0) -> None:
    from forge.app import fault as use_case
    from forge.app.up import RunListener
    from forge.cli.signals import cancel_on_signal
    from forge.plan.faults import FaultMode
    from forge.render.faults import faults_json

    with session(flags) as (lab, console), cancel_on_signal(console.note_from_signal) as cancel:
        listener = RunListener(console.note, lambda _: None, lambda _: None)
        held = use_case.inject(lab, names, FaultMode(how), listener, cancel, grace_s=grace, timeout_s=timeout)
        console.result([f"{fault.mode} {fault.name}" for fault in held], faults_json(held))


@app.command()
@global_flags(*LAB, "runtime", "output", "lock_timeout")
def restore(
    flags: GlobalFlags,
    *,
    names: Annotated[
        list[str] | None, Argument(metavar="NAME", help="Faults to end.", autocompletion=names_of("fault"))
    ] = None,
    everything: Annotated[bool, Option("--all", help="End every active fault.")] = False,
    parallel: Parallel = PARALLEL,
    timeout: Timeout = TIMEOUT_S,
) -> None:
    """End faults and wait until their targets are ready."""
    from forge.app import fault as use_case
    from forge.app.up import RunOptions
    from forge.cli.runner import run_plan

    with session(flags) as (lab, console):
        if bool(names) == everything:
            raise UsageError("FG0780", "pass either fault names or --all", changed=False)
        request = RunOptions(parallel=parallel, timeout_s=timeout)
        run_plan(
            "restore",
            console,
            lambda listener, cancel: use_case.restore(lab, names or (), listener, cancel, request=request),
            if_nothing="No active faults.",
        )


@app.command("list")
@global_flags(*LAB, "output", read_only=True)
def list_(flags: GlobalFlags) -> None:
    """List the active faults."""
    from forge.app.fault import active_faults
    from forge.render.faults import faults_json, faults_lines

    with session(flags, search=()) as (lab, console):
        held = active_faults(lab)
        console.result(map(console.hint, faults_lines(held, time.time(), console.out)), faults_json(held))
