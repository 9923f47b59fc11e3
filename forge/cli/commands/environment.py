"""Commands for a whole lab: plan, up, apply, down, status, ps, doctor and graph."""

from collections.abc import Sequence
from dataclasses import replace
from functools import partial
from typing import TYPE_CHECKING, Annotated, Literal

import typer
from typer import Option

from forge.cli.commands.service import Services
from forge.cli.commands.stack import ClusterFilter, StackFilter, apply_stacks
from forge.cli.completion import replaceable_keys
from forge.cli.options import (
    COMPOSE,
    LAB,
    PARALLEL,
    TIMEOUT_S,
    Force,
    GlobalFlags,
    NoBuild,
    NoDeps,
    Parallel,
    Quiet,
    Timeout,
    always_so,
    global_flags,
    seconds_option,
)
from forge.cli.session import read_ahead, session

if TYPE_CHECKING:
    from forge.app.run_options import RunOptions

app = typer.Typer()

Replace = Annotated[
    list[str] | None,
    Option(
        "--replace",
        metavar="KEY",
        help="Recreate a service, a cluster or a step's objects. Repeatable.",
        autocompletion=replaceable_keys,
    ),
]
DeleteData = Annotated[
    bool, Option("--delete-data", help="Also apply edits that delete data, such as a cluster or a claim.")
]
Rebuild = Annotated[
    bool, Option("--rebuild", help="Build every image in full, also where a live update would do.")
]


@app.command()
@global_flags(*LAB, *COMPOSE, "runtime", "output", read_only=True)
def plan(
    flags: GlobalFlags,
    *,
    detailed_exitcode: Annotated[
        bool, Option("--detailed-exitcode", help="Exit with 3 if there are changes.")
    ] = False,
    diff: Annotated[
        bool, Option("--diff", help="Also show the changed fields of Kubernetes objects.")
    ] = False,
    verbose: Annotated[bool, Option("-v", "--verbose", help="Also list the unchanged resources.")] = False,
    replacements: Replace = None,
    rebuild: Rebuild = False,
) -> None:
    """Show what `up` would change, and why."""
    read_ahead(flags)
    from forge.app.run_options import RunOptions

    request = RunOptions(replace=tuple(replacements or ()), rebuild=rebuild)
    if _show_plan(flags, request, diff=diff, verbose=verbose) and detailed_exitcode:
        raise typer.Exit(3)


def _show_plan(
    flags: GlobalFlags,
    request: RunOptions,
    names: Sequence[str] = (),
    *,
    diff: bool = False,
    verbose: bool = False,
) -> bool:
    """Print the plan and return whether it has changes."""
    from forge.app import up as use_case
    from forge.app.plan_diff import plan_diff
    from forge.app.services import only
    from forge.cli.runner import show_plan
    from forge.plan.data_safety.deletion_policy import UP_SERVICES

    with session(flags) as (lab, console):
        if names:
            named = replace(lab, named=tuple(names))
            prepared = use_case.plan(named, console.note, only(named, request, names), UP_SERVICES)
        else:
            prepared = use_case.plan(lab, console.note, request)
        show_plan(prepared.plan, console, plan_diff(prepared) if diff else None, verbose=verbose)
    return not prepared.plan.is_empty


@app.command()
@global_flags(*LAB, *COMPOSE, "runtime", "output", "lock_timeout", "dry_run")
def up(
    flags: GlobalFlags,
    *,
    names: Services = None,
    no_deps: NoDeps = False,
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
        bool, Option("-v", "--verbose", help="Also show the plan, every step of progress and the timings.")
    ] = False,
    quiet: Quiet = False,
    replacements: Replace = None,
    delete_data: DeleteData = False,
    take_over: Annotated[
        bool,
        Option("--take-over", help="Mount a volume that another folder has kept, or whose secret is gone."),
    ] = False,
    for_tests: Annotated[
        bool,
        Option("--for-tests", hidden=True, help="Start the lab with volumes of its own, as `test` does."),
    ] = False,
    rebuild: Rebuild = False,
    no_build: NoBuild = False,
    build: Annotated[bool, always_so("--build")] = False,
    _always: Annotated[bool, always_so("-d", "--detach", "--remove-orphans")] = False,
) -> None:
    """Create or update the lab described in forge.yaml.

    Safe to interrupt and to repeat: it refuses an edit that deletes data. Given services, it brings up those
    and what they need, and removes nothing but their surplus replicas. The lab always runs in the background
    and changed images are always built, so -d and --build change nothing.
    """
    if names and watch:
        raise typer.BadParameter("--watch follows the whole lab; leave out the services")
    if quiet and (verbose or watch):
        raise typer.BadParameter("--quiet cannot be combined with --verbose or --watch")
    if watch and (flags.dry_run or replacements):
        raise typer.BadParameter("--watch cannot be combined with --dry-run or --replace")
    if watch and rebuild:
        raise typer.BadParameter("--watch cannot be combined with --rebuild; run `up --rebuild` first")
    if no_build and (build or rebuild or watch):
        raise typer.BadParameter("--no-build cannot be combined with --build, --rebuild or --watch")
    read_ahead(flags)
    from forge.app.run_options import RunOptions
    from forge.plan.selection import Reach

    if watch:
        from forge.cli.watch import watch_up

        with session(flags) as (lab, console):
            first_run = RunOptions(
                parallel, timeout, wait=wait, deletes_data=delete_data, takes_over=take_over
            )
            watch_up(lab, console, first_run, logs=not no_logs, verbose=verbose)
    request = RunOptions(
        parallel,
        timeout,
        replace=tuple(replacements or ()),
        rebuild=rebuild,
        wait=wait,
        reach=Reach(with_dependencies=not no_deps, with_unscaled=False),
        builds=not no_build,
        deletes_data=delete_data,
        takes_over=take_over,
        is_test=for_tests,
    )
    _up(flags, request, names or (), verbose=verbose, quiet=quiet)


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
        from forge.app.run_options import RunOptions

        _up(flags, RunOptions(parallel, timeout))
    else:
        apply_stacks(flags, cluster, stack, parallel, timeout)


def _up(
    flags: GlobalFlags,
    request: RunOptions,
    names: Sequence[str] = (),
    *,
    verbose: bool = False,
    quiet: bool = False,
) -> None:
    from forge.app import services
    from forge.app import up as use_case
    from forge.cli.lab_output import LabOutput
    from forge.cli.progress import Detail
    from forge.cli.runner import run_plan
    from forge.plan.data_safety.deletion_policy import UP_SERVICES

    if flags.dry_run:
        _show_plan(flags, request, names, verbose=verbose)
        return
    with session(flags) as (lab, console), LabOutput(lab, console) as output:
        console.is_quiet = quiet
        bring_up = partial(use_case.up, lab)
        if names:
            bring_up = partial(services.start, lab, names, command=UP_SERVICES)
        run_plan(
            "up",
            console,
            lambda listener, cancel: bring_up(output.listening(listener), cancel, request),
            detail=Detail.VERBOSE if verbose else Detail.NORMAL,
        )


@app.command()
@global_flags(*LAB, *COMPOSE, "output", "lock_timeout", "dry_run")
def down(
    flags: GlobalFlags,
    *,
    names: Services = None,
    parallel: Parallel = PARALLEL,
    timeout: Annotated[
        float | None,
        seconds_option("Time until SIGKILL. Default: each service's own.", "-t", "--timeout", least=0),
    ] = None,
    _force: Force = False,
    volumes: Annotated[
        bool,
        Option(
            "-v",
            "--volumes",
            help="Also delete the named volumes, even after a plain `down`.",
        ),
    ] = False,
    take_over: Annotated[
        bool, Option("--take-over", help="With -v, also those that another folder has kept under this name.")
    ] = False,
    for_tests: Annotated[
        bool, Option("--for-tests", hidden=True, help="Delete the volumes that `up --for-tests` has made.")
    ] = False,
    _always: Annotated[bool, always_so("--remove-orphans")] = False,
    verbose: Annotated[bool, Option("--verbose", help="Also show the plan, progress and timings.")] = False,
    quiet: Quiet = False,
) -> None:
    """Remove the lab, but keep its named volumes.

    It deletes a volume with `keep: false`, and those that tests made beside kept data. Works without a valid
    forge.yaml. With services, it removes only those, and their anonymous volumes. `down -v SERVICE` resets a
    database: it also deletes the service's named volumes, and the next `up` repeats the jobs that need it.

    With -v, it also deletes the named volumes. It keeps mounted folders, an image's VOLUME inside such a
    folder, a volume with `keep: true` in forge.yaml, and one that another lab uses or has kept. Of the
    Compose files, by default those of the last `up`, it also keeps a volume:

    \b
    - that is `external`;
    - that the chosen files and profiles do not use;
    - that no lab of this folder, or of one that is gone, is known to have created;
    - that also holds data from a run in which Compose named it differently;
    - whose name your shell and an earlier --set disagree on;
    - that sets `name` in the Compose file, if its earlier names are unknown.
    """
    if take_over and not volumes:
        raise typer.BadParameter("--take-over needs --volumes")
    if quiet and verbose:
        raise typer.BadParameter("--quiet cannot be combined with --verbose")
    from forge.app import down as use_case
    from forge.app.retention import Retention
    from forge.cli.progress import Detail
    from forge.cli.runner import run_plan

    retention = Retention(deletes_declared=volumes, takes_over=take_over, ends_tests=for_tests)
    with session(flags) as (lab, console):
        console.is_quiet = quiet and not flags.dry_run
        nothing = f"The lab is not up: there is no state in {lab.state_dir}. See `praxis-forge ls`."
        if volumes:
            nothing = "The lab is not up, and no `down` has recorded a kept volume here. Nothing was deleted."
        remove = partial(use_case.down, lab, retention=retention)
        if names:
            remove = partial(use_case.remove_services, lab, names, retention=retention)
        run_plan(
            "down",
            console,
            partial(remove, parallel=parallel, dry_run=flags.dry_run, grace_s=timeout),
            if_nothing=nothing,
            dry_run=flags.dry_run,
            detail=Detail.VERBOSE if verbose or flags.dry_run else Detail.BRIEF,
        )
        if not flags.dry_run:
            use_case.remove_empty_state_dir(lab)


@app.command()
@global_flags(*LAB, "runtime", "output", read_only=True)
def status(
    flags: GlobalFlags,
    *,
    as_json: Annotated[bool, Option("--json", help="Same as --output json.")] = False,
    watch: Annotated[bool, Option("-w", "--watch", help="Refresh until interrupted.")] = False,
    wide: Annotated[
        bool, Option("--wide", help="List every resource, with its desired, recorded and live state.")
    ] = False,
) -> None:
    """Show the clusters, workloads, services and forwards.

    Exits with 6 if a resource is unhealthy or has drifted or a fault is overdue or has lost its effect, and
    with 2 if forge.yaml is invalid.
    """
    read_ahead(flags)
    from forge.app.status import masked
    from forge.app.status import status as use_case
    from forge.cli.status import print_status

    with session(replace(flags, output="json") if as_json else flags, search=()) as (lab, console):
        if watch:
            from forge.cli.watch import watch_status

            watch_status(lab, console, wide=wide)
        found = masked(lab, use_case(lab, console.note), withholds=console.may_be_logged)
        print_status(found, console, wide=wide)
    if found.config_error is not None:
        raise typer.Exit(found.config_error.exit_code)
    if found.is_up and not found.ok:
        raise typer.Exit(6)


@app.command()
@global_flags(*LAB, "runtime", "output", read_only=True)
def ps(
    flags: GlobalFlags,
    *,
    names: Services = None,
    quiet: Annotated[bool, Option("-q", "--quiet", help="Print only the ids of running containers.")] = False,
    with_exited: Annotated[
        bool, Option("-a", "--all", help="With -q, also print those that exited.")
    ] = False,
) -> None:
    """Same as `status`, but exits with 0 for an unhealthy lab."""
    if quiet:
        from forge.app.services import container_ids

        with session(flags, search=()) as (lab, console):
            ids = container_ids(lab, names or (), with_exited=with_exited)
            console.result(ids, {"ids": ids})
        return
    read_ahead(flags)
    from forge.app.status import masked, only_services
    from forge.app.status import status as use_case
    from forge.cli.status import print_status

    with session(flags, search=()) as (lab, console):
        named = replace(lab, named=tuple(names or ()))
        found = masked(named, use_case(named, console.note), withholds=console.may_be_logged)
        print_status(only_services(found, names) if names else found, console)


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
