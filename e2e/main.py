"""The `grid-e2e` command: run scenarios, print the results and write a report.

Exit codes: 0 passed, 1 failed, 2 usage error, 3 the lab is unavailable or in use, 130 interrupted.
"""

import math
import sys
import threading
import time
from collections.abc import Callable, Iterable, Mapping, Sequence
from dataclasses import dataclass, replace
from functools import partial
from pathlib import Path
from typing import Annotated, Literal

import typer
from rich.console import Console
from rich.markup import escape

from e2e.bench.workloads import WORKLOADS
from e2e.bounds import Bound
from e2e.catalog import DEFAULT_SCENARIOS, FLEET_SCENARIOS, SCENARIOS
from e2e.lab.fleet import is_fleet
from e2e.lab.forge_cli import ForgeCommandFailed
from e2e.lab.grid_lab import EAST, EU, US, GridLab, LabUnavailable
from e2e.lifecycle import FAILED, NO_LAB, bring_up, execute, machine, take_down
from e2e.lifecycle import USAGE as USAGE  # noqa: PLC0414 - one of the exit codes
from e2e.report.failover_times import Percentiles, accept_delays, measure_failover
from e2e.report.files import read_report, save_logs, write
from e2e.report.json_junit import RunReport
from e2e.report.next_steps import print_next_steps
from e2e.report.terminal import print_step, print_summary
from e2e.runner.fleet_traffic import FLEET_RATE
from e2e.runner.recorder import StepCallback, run_scenarios
from e2e.runner.scenario import Scenario
from e2e.soak import rounds
from forge.api import parse_bounds
from forge.durations import duration_in
from forge.errors import ForgeError
from praxis_version import VERSION

_DEFAULT_CONFIG = Path("environments/grid-edge/forge.yaml")
_FLEET_CONFIG = Path("environments/grid-fleet/forge.yaml")
_BENCH_CONFIG = Path("environments/grid-bench/forge.yaml")
_FAILOVER_SCENARIOS = ("failover", "loss")
_LIMITS = {
    "embedded": (
        "The embedded runtime has no network isolation: all processes share the host's loopback network.",
        "NetworkPolicies are stored but not enforced.",
    ),
    "containers": ("NetworkPolicies are enforced only if the cluster's CNI plugin supports them.",),
}


main = typer.Typer(
    context_settings={"help_option_names": ["-h", "--help"]},
    no_args_is_help=True,
    rich_markup_mode=None,
    pretty_exceptions_enable=False,
)


def _print_version(requested: bool) -> None:
    if requested:
        typer.echo(f"grid-e2e {VERSION}")
        raise typer.Exit


@main.callback()
def root(
    _version: Annotated[
        bool,
        typer.Option("--version", callback=_print_version, is_eager=True, help="Show the version and exit."),
    ] = False,
) -> None:
    """Run end-to-end scenarios against a grid-edge or grid-fleet lab, or benchmark routing under load."""


@main.command("list")
def list_() -> None:
    """List the scenarios and what each one checks."""
    width = max(len(s.name) for s in SCENARIOS)
    for scenario in (*SCENARIOS, *FLEET_SCENARIOS):
        mark = ""
        if scenario.on_fleet:
            mark = "(grid-fleet) "
        elif scenario not in DEFAULT_SCENARIOS:
            mark = "(needs --only) "
        typer.echo(f"{scenario.name:<{width}}  {mark}{scenario.intent}")


def _minutes(given: str | float) -> float:
    try:
        minutes = duration_in("m", given)
    except ValueError as error:
        raise typer.BadParameter(str(error)) from None
    if not 0.5 <= minutes <= 720:
        raise typer.BadParameter("write a time from 30s to 12h")
    return minutes


def _lab_file(given: Path | None, in_checkout: Path) -> Path:
    """Return the lab that --config names, or else this folder's forge.yaml, or else the checkout's lab."""
    here = Path("forge.yaml")
    return (given or (here if here.exists() else in_checkout)).absolute()


def _bounds(values: Sequence[str]) -> dict[Bound, float]:
    try:
        return {Bound(name): seconds for name, seconds in parse_bounds(values, tuple(Bound)).items()}
    except ValueError as error:
        raise typer.BadParameter(str(error), param_hint="'--bound'") from error


Config = Annotated[
    Path | None,
    typer.Option(
        "-c", "--config", help="The lab's forge.yaml. Default: this folder's, or else the checkout's lab."
    ),
]
Runtime = Annotated[
    Literal["auto", "docker", "podman", "embedded"] | None,
    typer.Option(help="Override spec.runtime.provider."),
]
Name = Annotated[
    str | None, typer.Option(envvar="FORGE_NAME", help="Use a separate copy of the lab with this name.")
]
Inputs = Annotated[
    list[str] | None, typer.Option("--set", metavar="INPUT=VALUE", help="Set one of spec.inputs.")
]
Keep = Annotated[bool, typer.Option("--keep", help="Leave the lab running afterwards.")]
DeleteData = Annotated[
    bool, typer.Option("--delete-data", help="Also apply edits that delete data of a lab that is up.")
]
Verbose = Annotated[
    bool, typer.Option("-v", "--verbose", help="Print Forge's steps, and the evidence of passed steps.")
]
Out = Annotated[Path, typer.Option(help="Directory for the report.")]
Bounds = Annotated[
    list[str] | None,
    typer.Option(
        metavar="NAME=DURATION",
        envvar="GRID_E2E_BOUNDS",
        help=f"Fail if a measured time exceeds this. Repeatable. Names: {', '.join(Bound)}.",
    ),
]


@dataclass(frozen=True, slots=True)
class _Job:
    """The scenarios and options of one `grid-e2e run` or `grid-e2e soak`.

    Attributes:
        scenarios: Returns the scenarios to run, given whether the lab is a grid-fleet lab.
        required: The names of the scenarios that must not be skipped.
    """

    scenarios: Callable[[bool], Iterable[Scenario]]
    keep: bool
    verbose: bool
    out: Path
    bounds: Mapping[Bound, float]
    fleet_rate: float = FLEET_RATE
    needs_fleet: bool = False
    required: tuple[str, ...] = ()


@main.command()
def run(  # noqa: PLR0913 - one for each flag
    *,
    config: Config = None,
    runtime: Runtime = None,
    name: Name = None,
    inputs: Inputs = None,
    only: Annotated[
        list[str] | None,
        typer.Option(metavar="NAME,...", help="Run only these scenarios, in this order. Repeatable."),
    ] = None,
    repeat: Annotated[int, typer.Option(min=1, max=1000, metavar="N", help="Run the scenarios N times.")] = 1,
    keep: Keep = False,
    delete_data: DeleteData = False,
    verbose: Verbose = False,
    out: Out = Path("e2e-report"),
    bound: Bounds = None,
) -> None:
    """Run scenarios and write a report.

    A lab that is not up is created first, and removed afterwards unless --keep is given.
    """
    bounds = _bounds(bound or ())
    chosen = _select_scenarios(",".join(only)) if only else ()

    def scenarios(on_fleet: bool) -> Iterable[Scenario]:
        return (chosen or (FLEET_SCENARIOS if on_fleet else DEFAULT_SCENARIOS)) * repeat

    needs_fleet = any(scenario.on_fleet for scenario in chosen)
    required = tuple(scenario.name for scenario in chosen)
    job = _Job(scenarios, keep, verbose, out, bounds, needs_fleet=needs_fleet, required=required)
    _execute(
        GridLab(_lab_file(config, _DEFAULT_CONFIG), runtime, name, tuple(inputs or ()), delete_data), job
    )


@main.command()
def soak(  # noqa: PLR0913 - one for each flag
    *,
    seed: Annotated[int, typer.Option(min=0, metavar="N", help="The same seed gives the same faults.")] = 1,
    minutes: Annotated[
        float, typer.Option(parser=_minutes, metavar="DURATION", help="Start no new fault after this time.")
    ] = 30,
    rate: Annotated[int, typer.Option(min=1, max=200, metavar="N", help="Requests per second.")] = 50,
    config: Config = None,
    runtime: Runtime = None,
    name: Name = None,
    inputs: Inputs = None,
    keep: Keep = False,
    delete_data: DeleteData = False,
    verbose: Verbose = False,
    out: Out = Path("e2e-report"),
    bound: Bounds = None,
) -> None:
    """Inject random faults into a grid-fleet lab under load.

    Fails if a fault does not explain a failed request, a time exceeds its bound, or an edge's memory grows.
    """
    if math.isnan(minutes):
        raise typer.BadParameter("it must be a number from 0.5 to 720", param_hint="'--minutes'")
    bounds = _bounds(bound or ())
    job = _Job(lambda _: rounds.soak(seed, minutes), keep, verbose, out, bounds, rate, needs_fleet=True)
    _execute(GridLab(_lab_file(config, _FLEET_CONFIG), runtime, name, tuple(inputs or ()), delete_data), job)


@main.command()
def bench(  # noqa: PLR0913 - one for each flag
    *,
    only: Annotated[
        list[str] | None,
        typer.Option(metavar="NAME,...", help=f"Run only these of: {', '.join(w.name for w in WORKLOADS)}."),
    ] = None,
    seeds: Annotated[str, typer.Option(metavar="N,...", help="Up to five seeds, run at once.")] = "1,2,3",
    trace: Annotated[
        Path | None, typer.Option(help="Mooncake JSONL or Azure CSV, for the workload `trace`.")
    ] = None,
    router: Annotated[
        str | None,
        typer.Option(
            metavar="COMMAND",
            help="Also measure the router that this starts, with {port}, {urls} and {spare_port} filled in.",
        ),
    ] = None,
    config: Config = None,
    runtime: Runtime = None,
    name: Name = None,
    inputs: Inputs = None,
    keep: Keep = False,
    delete_data: DeleteData = False,
    verbose: Annotated[bool, typer.Option("-v", "--verbose", help="Print Forge's steps.")] = False,
    out: Out = Path("e2e-report"),
) -> None:
    """Send the same load through the grid and through HAProxy, and compare them.

    A lab that is not up is created first, and removed afterwards unless --keep is given.
    """
    from e2e.bench import command

    lab = GridLab(_lab_file(config, _BENCH_CONFIG), runtime, name, tuple(inputs or ()), delete_data)
    router_command = command.read_router(router)
    names = ",".join(only) if only else None
    batches = command.choose(names, seeds, trace, has_router=bool(router_command))
    job = partial(command.run, lab, batches, out, keep=keep, verbose=verbose, router_command=router_command)
    execute(lab, out, job)


def _execute(lab: GridLab, job: _Job) -> None:
    execute(lab, job.out, partial(_run, lab, job))


def _run(lab: GridLab, job: _Job, console: Console, cancel: threading.Event) -> int:
    """Bring the lab up, run the scenarios, write the report, and return the exit code.

    A lab created here is removed even after a failure, unless `keep` is set.
    """
    _check_is_grid_lab(lab)
    if job.needs_fleet and not is_fleet(lab):
        raise LabUnavailable(f"{lab.config} has no traffic manager; pass -c {_FLEET_CONFIG}")
    created_here = not lab.api.is_up
    quiet = not (job.verbose or console.is_terminal)  # on a terminal, Forge shows live progress
    try:
        repaired = bring_up(lab, console, cancel, quiet=quiet)
        result = _run_scenarios(lab, job, partial(print_step, console, verbose=job.verbose), cancel)
        result = replace(result, required=job.required, repaired=repaired)
        _save_report(lab, result, job.out)
    except (ForgeCommandFailed, ForgeError) as failed:
        console.print(f"[red]cannot use the lab:[/] {escape(str(failed))}")
        return NO_LAB
    except OSError as error:
        console.print(f"[red]cannot write the report:[/] {escape(str(error))}")
        return FAILED
    finally:
        if created_here and not job.keep:
            take_down(lab, console, quiet=quiet)
    print_summary(console, result, job.out)
    if job.keep or not created_here:
        print_next_steps(lab, console)
    return 0 if result.ok else FAILED


def _save_report(lab: GridLab, result: RunReport, out: Path) -> None:
    write(result, out)
    if not result.ok:
        save_logs(lab, out / "logs")


@main.command()
def report(
    folder: Annotated[Path, typer.Argument(exists=True, help="The report directory.")] = Path("e2e-report"),
) -> None:
    """Show the results in a report directory."""
    found = read_report(folder)
    if found is None:
        raise typer.BadParameter(f"{folder} contains no valid grid-e2e report.json")
    for scenario in found["scenarios"]:
        passed = sum(step["ok"] and not step.get("skipped") for step in scenario["steps"])
        state = "skipped" if scenario["skipped"] else "passed" if scenario["ok"] else "FAILED"
        typer.echo(f"{scenario['name']:<22} {state:<8} {passed} of {len(scenario['steps'])} steps")
        if scenario["skipped"]:
            typer.echo(f"    {scenario['skipped']}")
        for step in (*scenario["steps"], *scenario.get("verdicts", ())):
            if step.get("skipped"):
                typer.echo(f"    {step['title']}\n        skipped: {step['skipped']}")
            if not step["ok"]:
                typer.echo(f"    {step['title']}\n        {step['fault']}")
    if found.get("unproved"):
        typer.echo(f"failed: {found['unproved']}")
    for drift in found.get("repaired", ()):
        typer.echo(f"repaired before the run: {drift}")
    typer.echo(f"see {folder / 'report.html'}")
    sys.exit(0 if found["ok"] else FAILED)


def _select_scenarios(only: str) -> tuple[Scenario, ...]:
    by_name = {s.name: s for s in (*SCENARIOS, *FLEET_SCENARIOS)}
    names = [name.strip() for name in only.split(",") if name.strip()]
    unknown = [name for name in names if name not in by_name]
    if unknown or not names:
        problem = f"unknown scenario {', '.join(unknown)}" if unknown else "--only names no scenario"
        raise typer.BadParameter(f"{problem}; choose from {', '.join(by_name)}")
    return tuple(by_name[name] for name in names)


def _check_is_grid_lab(lab: GridLab) -> None:
    """Raise LabUnavailable unless forge.yaml has both edge services of a grid-edge or grid-fleet lab."""
    missing = {f"grid-edge-{edge}" for edge in (US, EU)} - lab.publishers
    if missing:
        raise LabUnavailable(
            f"{lab.config} is not a grid-edge lab: it has no service {', '.join(sorted(missing))}"
        )


def _run_scenarios(lab: GridLab, job: _Job, on_step: StepCallback, cancel: threading.Event) -> RunReport:
    started = time.time()
    records = run_scenarios(lab, job.scenarios(is_fleet(lab)), on_step, cancel, job.bounds, job.fleet_rate)
    runtime = lab.api.runtime
    failovers = [
        f
        for r in records
        if r.outcome.scenario.name in _FAILOVER_SCENARIOS
        if (f := measure_failover(r, EAST))
    ]
    delays = [delay for record in records for delay in accept_delays(record)]
    return RunReport(
        environment=lab.api.environment,
        runtime=runtime,
        machine=", ".join(machine()),
        at=started,
        records=records,
        failovers=tuple(failovers),
        accept=Percentiles.of(delays),
        limits=_LIMITS["embedded" if runtime == "embedded" else "containers"],
        is_interrupted=cancel.is_set(),
    )


if __name__ == "__main__":
    main()
