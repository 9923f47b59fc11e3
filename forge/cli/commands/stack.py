"""The `stack` commands."""

from typing import Annotated

import typer
from typer import Argument, Option

from forge.cli.completion import names_of
from forge.cli.options import LAB, PARALLEL, TIMEOUT_S, GlobalFlags, Parallel, Timeout, global_flags
from forge.cli.session import session

app = typer.Typer(help="Plan, apply and inspect the stacks of each cluster.")
ClusterFilter = Annotated[
    str | None, Argument(metavar="CLUSTER", help="Only this cluster.", autocompletion=names_of("cluster"))
]
StackFilter = Annotated[
    str | None, Argument(metavar="STACK", help="Only this stack.", autocompletion=names_of("stack"))
]


@app.command("list")
@global_flags("config", "output", read_only=True)
def list_(flags: GlobalFlags) -> None:
    """List the stacks in forge.yaml and the clusters that use them."""
    from forge.app.stacks import stacks
    from forge.render.status import table

    with session(flags) as (lab, console):
        found = stacks(lab)
        rows = [(s.name, str(s.steps), ", ".join(s.clusters) or "-", s.description) for s in found]
        lines = (
            table([("STACK", "STEPS", "CLUSTERS", "DESCRIPTION"), *rows], console.out)
            if rows
            else ("No stacks.",)
        )
        data = [
            {"name": s.name, "steps": s.steps, "clusters": list(s.clusters), "description": s.description}
            for s in found
        ]
        console.result(lines, {"stacks": data})


@app.command()
@global_flags(*LAB, "runtime", "output", read_only=True)
def plan(flags: GlobalFlags, *, cluster: ClusterFilter = None, stack: StackFilter = None) -> None:
    """Show what `stack apply` would change, and why."""
    _plan(flags, cluster, stack)


def _plan(flags: GlobalFlags, cluster: str | None, stack: str | None) -> None:
    from forge.app import stacks as use_case
    from forge.cli.runner import show_plan

    with session(flags) as (lab, console):
        prepared = use_case.plan(lab, cluster, stack, console.note)
        show_plan(prepared.plan, console)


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
    """Apply stacks and create the resources they depend on."""
    apply_stacks(flags, cluster, stack, parallel, timeout)


def apply_stacks(
    flags: GlobalFlags,
    cluster: str | None,
    stack: str | None,
    parallel: int,
    timeout: float,
) -> None:
    from forge.app import stacks as use_case
    from forge.app.run_options import RunOptions
    from forge.cli.runner import run_plan

    if flags.dry_run:
        _plan(flags, cluster, stack)
        return
    with session(flags) as (lab, console):
        request = RunOptions(parallel=parallel, timeout_s=timeout)
        run_plan(
            "apply",
            console,
            lambda listener, cancel: use_case.apply(lab, cluster, stack, listener, cancel, request),
        )


@app.command()
@global_flags(*LAB, "output", read_only=True)
def status(
    flags: GlobalFlags,
    *,
    cluster_flag: Annotated[
        str | None, Option("--cluster", metavar="NAME", help="Same as the CLUSTER argument.")
    ] = None,
    cluster: ClusterFilter = None,
    stack: StackFilter = None,
) -> None:
    """Show the readiness of each object that the stacks applied.

    Exits with 6 if an object is not ready.
    """
    from forge.app import stacks as use_case
    from forge.render.stacks import objects_json, objects_lines

    cluster = cluster or cluster_flag
    with session(flags, search=[cluster] if cluster else []) as (lab, console):
        lines = use_case.status(lab, cluster, stack, withholds=console.may_be_logged)
        console.result(objects_lines(lines, console.out), objects_json(lines))
    if not all(line.readiness.is_ok for line in lines):
        raise typer.Exit(6)
