"""The `grid-e2e` command: run scenarios, print the results and write a report.

Exit codes: 0 passed, 1 failed, 2 usage error, 3 the lab is unavailable or in use, 130 interrupted.
"""

from __future__ import annotations

import io
import json
import os
import platform
import shlex
import shutil
import signal
import sys
import threading
import time
from collections.abc import Mapping, Sequence
from contextlib import suppress
from functools import partial
from importlib.metadata import version
from pathlib import Path
from typing import IO, Annotated, Literal, cast

import typer
from rich.console import Console
from rich.markup import escape

from e2e.bounds import Bound, parse_bounds
from e2e.lab.forge_cli import ForgeCommandFailed
from e2e.lab.grid_lab import EAST, EU, MODEL, PUBLIC_NAME, US, GridLab, LabUnavailable
from e2e.report.failover_times import Percentiles, accept_delays, measure_failover
from e2e.report.files import read_report, save_logs, write
from e2e.report.json_junit import RunReport
from e2e.report.terminal import print_step, print_summary
from e2e.runner.recorder import StepCallback, run_scenarios
from e2e.runner.scenario import Scenario
from e2e.scenarios import (
    affinity,
    api_fallback,
    boundary,
    control_plane_outage,
    drain,
    last_good,
    location,
    loss,
    operator_restart,
    site_join,
    workload_ingress,
)
from e2e.scenarios import failover as failover_scenario

DEFAULT_SCENARIOS: tuple[Scenario, ...] = (
    failover_scenario.SCENARIO,
    boundary.SCENARIO,
    last_good.SCENARIO,
    affinity.SCENARIO,
    location.SCENARIO,
    drain.SCENARIO,
    site_join.SCENARIO,
    workload_ingress.SCENARIO,
    api_fallback.SCENARIO,
    operator_restart.SCENARIO,
    control_plane_outage.SCENARIO,
)

SCENARIOS = (*DEFAULT_SCENARIOS, loss.SCENARIO)
_DEFAULT_CONFIG = Path("environments/grid-edge/forge.yaml")
_FAILOVER_SCENARIOS = ("failover", "loss")
FAILED, USAGE, NO_LAB = 1, 2, 3
_LIMITS = {
    "embedded": (
        "The embedded runtime has no network isolation: all processes share the host's loopback network.",
        "NetworkPolicies are stored but not enforced.",
    ),
    "containers": ("NetworkPolicies are enforced only if the cluster's CNI plugin supports them.",),
}


class _BestEffortStderr(io.TextIOBase):
    """Ignore write errors, so that a closed pipe does not abort a run and lose its report."""

    def write(self, text: str) -> int:
        with suppress(OSError, ValueError, AttributeError):  # full, closed or None
            sys.stderr.write(text)
            sys.stderr.flush()
        return len(text)

    def isatty(self) -> bool:
        return sys.stderr is not None and sys.stderr.isatty()

    def fileno(self) -> int:
        return sys.stderr.fileno()

    @property
    def encoding(self) -> str:  # type: ignore[override]
        return getattr(sys.stderr, "encoding", "utf-8")


main = typer.Typer(
    context_settings={"help_option_names": ["-h", "--help"]},
    no_args_is_help=True,
    rich_markup_mode=None,
    pretty_exceptions_enable=False,
)


def _print_version(requested: bool) -> None:
    if requested:
        typer.echo(f"grid-e2e {version('praxis-grid')}")
        raise typer.Exit


@main.callback()
def root(
    _version: Annotated[
        bool,
        typer.Option("--version", callback=_print_version, is_eager=True, help="Show the version and exit."),
    ] = False,
) -> None:
    """Run end-to-end scenarios against a grid-edge lab."""


@main.command("list")
def list_() -> None:
    """List the scenarios and what each one checks."""
    width = max(len(s.name) for s in SCENARIOS)
    for scenario in SCENARIOS:
        typer.echo(f"{scenario.name:<{width}}  {scenario.intent}")


def _bounds(values: Sequence[str]) -> dict[Bound, float]:
    try:
        return parse_bounds(values)
    except ValueError as error:
        raise typer.BadParameter(str(error), param_hint="'--bound'") from error


@main.command()
def run(  # noqa: PLR0913 - one for each flag
    *,
    config: Annotated[Path, typer.Option("-c", "--config", help="The lab's forge.yaml.")] = _DEFAULT_CONFIG,
    runtime: Annotated[
        Literal["auto", "docker", "podman", "embedded"] | None,
        typer.Option(help="Override spec.runtime.provider."),
    ] = None,
    name: Annotated[
        str | None, typer.Option(envvar="FORGE_NAME", help="Use a separate copy of the lab with this name.")
    ] = None,
    inputs: Annotated[
        list[str] | None, typer.Option("--set", metavar="INPUT=VALUE", help="Set one of spec.inputs.")
    ] = None,
    only: Annotated[
        str | None, typer.Option(metavar="NAME,...", help="Run only these scenarios, in this order.")
    ] = None,
    repeat: Annotated[int, typer.Option(min=1, max=1000, metavar="N", help="Run the scenarios N times.")] = 1,
    keep: Annotated[bool, typer.Option("--keep", help="Leave the lab running afterwards.")] = False,
    verbose: Annotated[
        bool, typer.Option("-v", "--verbose", help="Print the evidence of passed steps too.")
    ] = False,
    out: Annotated[Path, typer.Option(help="Directory for the report.")] = Path("e2e-report"),
    bound: Annotated[
        list[str] | None,
        typer.Option(
            metavar="NAME=SECONDS",
            envvar="GRID_E2E_BOUNDS",
            help=f"Fail if a measured time exceeds this. Repeatable. Names: {', '.join(Bound)}.",
        ),
    ] = None,
) -> None:
    """Run scenarios and write a report.

    A lab that is not up is created first and removed afterwards.
    """
    bounds = _bounds(bound or ())
    chosen = _select_scenarios(only)
    _check_writable(out)
    lab = GridLab(config.absolute(), runtime, name, tuple(inputs or ()))
    # Typeshed's IO has more methods than rich needs.
    console = Console(file=cast("IO[str]", _BestEffortStderr()), highlight=False, soft_wrap=True)
    cancel = _cancel_on_signals()
    try:
        with lab.lock():
            code = _run(
                lab, chosen * repeat, console, cancel, keep=keep, out=out, bounds=bounds, verbose=verbose
            )
    except LabUnavailable as missing:
        console.print(f"[red]cannot use the lab:[/] {escape(str(missing))}")
        code = NO_LAB
    finally:
        lab.close()
    sys.exit(128 + signal.SIGINT if cancel.is_set() else code)


def _run(
    lab: GridLab,
    chosen: Sequence[Scenario],
    console: Console,
    cancel: threading.Event,
    *,
    keep: bool,
    out: Path,
    bounds: Mapping[Bound, float],
    verbose: bool,
) -> int:
    """Return the exit code. A lab created here is removed even after a failure, unless *keep* is set."""
    _check_is_grid_lab(lab)
    created_here = not (lab.state / "state.json").is_file()
    try:
        _bring_up(lab, console)
        result = _run_scenarios(lab, chosen, partial(print_step, console, verbose=verbose), cancel, bounds)
        _save_report(lab, result, out)
    except ForgeCommandFailed as failed:
        console.print(f"[red]cannot use the lab:[/] {escape(str(failed))}")
        return NO_LAB
    except OSError as error:
        console.print(f"[red]cannot write the report:[/] {escape(str(error))}")
        return FAILED
    finally:
        if created_here and not keep:
            _take_down(lab, console)
    print_summary(console, result, out)
    if keep or not created_here:
        _print_next_steps(lab, console)
    return 0 if result.ok else FAILED


def _check_writable(out: Path) -> None:
    """Check the report directory now, not after a run of several minutes."""
    try:
        out.mkdir(parents=True, exist_ok=True)
    except OSError as error:
        raise typer.BadParameter(f"cannot write the report to {out}: {error.strerror}") from error
    if not os.access(out, os.W_OK | os.X_OK):
        raise typer.BadParameter(f"cannot write the report to {out}: Permission denied")


def _save_report(lab: GridLab, result: RunReport, out: Path) -> None:
    write(result, out)
    if not result.ok:
        save_logs(lab, out / "logs")


def _take_down(lab: GridLab, console: Console) -> None:
    if not (lab.state / "state.json").is_file():
        return
    console.print("taking the lab down")
    try:
        lab.forge.run_attached("down")
    except ForgeCommandFailed as failed:
        console.print(f"[red]cannot remove the lab completely:[/] {escape(str(failed))}")
        console.print(f"to try again:  {_forge_command(lab)} down")


@main.command()
def report(folder: Annotated[Path, typer.Argument(exists=True)] = Path("e2e-report")) -> None:
    """Show the results in a report directory."""
    found = read_report(folder)
    if found is None:
        raise typer.BadParameter(f"{folder} contains no valid grid-e2e report.json")
    for scenario in found["scenarios"]:
        passed = sum(step["ok"] and not step.get("skipped") for step in scenario["steps"])
        state = "skipped" if scenario["skipped"] else "passed" if scenario["ok"] else "FAILED"
        typer.echo(f"{scenario['name']:<22} {state:<8} {passed} of {len(scenario['steps'])} steps")
        for step in (*scenario["steps"], *scenario.get("verdicts", ())):
            if step.get("skipped"):
                typer.echo(f"    {step['title']}\n        skipped: {step['skipped']}")
            if not step["ok"]:
                typer.echo(f"    {step['title']}\n        {step['fault']}")
    typer.echo(f"see {folder / 'report.html'}")
    sys.exit(0 if found["ok"] else FAILED)


def _select_scenarios(only: str | None) -> tuple[Scenario, ...]:
    if only is None:
        return DEFAULT_SCENARIOS
    by_name = {s.name: s for s in SCENARIOS}
    names = [name.strip() for name in only.split(",") if name.strip()]
    unknown = [name for name in names if name not in by_name]
    if unknown or not names:
        problem = f"unknown scenario {', '.join(unknown)}" if unknown else "--only names no scenario"
        raise typer.BadParameter(f"{problem}; choose from {', '.join(by_name)}")
    return tuple(by_name[name] for name in names)


def _cancel_on_signals() -> threading.Event:
    cancel = threading.Event()
    for number in (signal.SIGINT, signal.SIGTERM):
        signal.signal(number, lambda *_: cancel.set())
    return cancel


def _check_is_grid_lab(lab: GridLab) -> None:
    """Reject another environment before anything is created. Raises LabUnavailable."""
    missing = {f"grid-edge-{edge}" for edge in (US, EU)} - lab.publishers
    if missing:
        raise LabUnavailable(
            f"{lab.config} is not a grid-edge lab: it has no service {', '.join(sorted(missing))}"
        )


def _bring_up(lab: GridLab, console: Console) -> None:
    """Run `praxis-forge up` unless the lab is already healthy. Raises ForgeCommandFailed."""
    if (lab.state / "state.json").is_file() and lab.describe()["ok"]:
        console.print(f"the lab is up: {escape(str(lab.config))}")
        return
    console.print("bringing the lab up")
    lab.forge.run_attached("up")


def _run_scenarios(
    lab: GridLab,
    chosen: Sequence[Scenario],
    on_step: StepCallback,
    cancel: threading.Event,
    bounds: Mapping[Bound, float],
) -> RunReport:
    started = time.time()
    records = run_scenarios(lab, chosen, on_step, cancel, bounds)
    runtime = str(lab.describe()["runtime"])
    failovers = [
        f
        for r in records
        if r.outcome.scenario.name in _FAILOVER_SCENARIOS
        if (f := measure_failover(r, EAST))
    ]
    delays = [delay for record in records for delay in accept_delays(record)]
    return RunReport(
        environment=lab.name or lab.config.parent.name,
        runtime=runtime,
        machine=", ".join(_machine()),
        at=started,
        records=records,
        failovers=tuple(failovers),
        accept=Percentiles.of(delays),
        limits=_LIMITS["embedded" if runtime == "embedded" else "containers"],
    )


def _machine() -> tuple[str, ...]:
    system = f"{platform.system()} {platform.release()}"
    return f"{os.cpu_count()} cores", system, f"Python {platform.python_version()}"


def _forge_command(lab: GridLab) -> str:
    """Return a Forge command line for the user, with a path if this virtualenv is not active."""
    sibling = Path(sys.executable).parent / "praxis-forge"
    found = shutil.which("praxis-forge")
    same = found is not None and Path(found).samefile(sibling) if sibling.exists() else found is not None
    program = "praxis-forge" if same else os.path.relpath(sibling)
    return shlex.join(
        [program, "-c", os.path.relpath(lab.config), *(["--name", lab.name] if lab.name else [])]
    )


def _print_next_steps(lab: GridLab, console: Console) -> None:
    forge = _forge_command(lab)
    root = os.path.relpath(lab.certificate("public-ca") / "ca.crt")
    key = os.path.relpath(lab.state / "secrets" / "demo-api-key" / "value")
    host = f"{PUBLIC_NAME}:{lab.public().port}"
    body = json.dumps({"model": MODEL, "messages": [{"role": "user", "content": "hello"}]})
    lines = (
        "the lab is running; send it a chat request:",
        f"  curl https://{host}/v1/chat/completions --resolve {host}:127.0.0.1 --noproxy '*' \\",
        f"    --cacert {shlex.quote(root)} \\",
        f'    -H "Authorization: Bearer $(cat {shlex.quote(key)})" \\',
        f"    -H 'Content-Type: application/json' -d '{body}'",
        f"to inspect it:      {forge} status",
        f"to inject a fault:  {forge} fault stop provider-east/grid-system/deployment/sim-a",
        f"to remove it:       {forge} down",
    )
    console.print("\n" + "\n".join(lines), markup=False)


if __name__ == "__main__":
    main()
