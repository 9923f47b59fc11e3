"""`grid-e2e`: plays scenarios on a lab, says how it went, and leaves a report.

Exit codes: 0 all passed, 1 something failed, 2 usage, 3 the lab is not there, half up or in use by another
run, 130 stopped.
"""

from __future__ import annotations

import io
import os
import platform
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
from e2e.lab.forge_cli import ForgeFailed
from e2e.lab.grid_lab import EAST, EU, US, Lab, LabMissing
from e2e.report.failover_times import Spread, accept_delays, failover
from e2e.report.files import keep_logs, read_report, write
from e2e.report.json_junit import Result
from e2e.report.terminal import print_step, print_summary
from e2e.runner.recorder import play_all
from e2e.runner.scenario import Scenario
from e2e.scenarios import (
    affinity,
    boundary,
    control_plane_outage,
    drain,
    last_good,
    location,
    loss,
    operator_restart,
)
from e2e.scenarios import failover as failover_scenario

PROOF: tuple[Scenario, ...] = (
    failover_scenario.SCENARIO,
    boundary.SCENARIO,
    last_good.SCENARIO,
    affinity.SCENARIO,
    location.SCENARIO,
    drain.SCENARIO,
    operator_restart.SCENARIO,
    control_plane_outage.SCENARIO,
)
"""What a run plays where nothing is named."""

SCENARIOS = (*PROOF, loss.SCENARIO)
_DEFAULT_CONFIG = Path("environments/grid-edge/forge.yaml")
_WITH_LOSS = ("failover", "loss")
FAILED, USAGE, NO_LAB = 1, 2, 3
_LIMITS = {
    "embedded": (
        "The embedded runtime isolates nothing: every program shares this machine's loopback network.",
        "NetworkPolicies are stored and not enforced.",
    ),
    "containers": ("NetworkPolicies are enforced only where the cluster's network plug-in does.",),
}


class _Stderr(io.TextIOBase):
    """Standard error while it takes anything: a run and its report do not end with their reader."""

    def write(self, text: str) -> int:
        with suppress(OSError, ValueError, AttributeError):  # full, closed, or never there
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
    """Show the scenarios and what each proves."""
    width = max(len(s.name) for s in SCENARIOS)
    for scenario in SCENARIOS:
        typer.echo(f"{scenario.name:<{width}}  {scenario.intent}")


def _bounds(values: Sequence[str]) -> dict[Bound, float]:
    try:
        return parse_bounds(values)
    except ValueError as error:
        raise typer.BadParameter(str(error), param_hint="'--bound'") from error


@main.command()
def run(
    *,
    config: Annotated[Path, typer.Option("-c", "--config", help="The lab's forge.yaml.")] = _DEFAULT_CONFIG,
    runtime: Annotated[
        Literal["auto", "docker", "podman", "embedded"] | None,
        typer.Option(help="Override spec.runtime.provider."),
    ] = None,
    only: Annotated[
        str | None, typer.Option(metavar="NAME,...", help="Run only these scenarios, in this order.")
    ] = None,
    repeat: Annotated[int, typer.Option(min=1, max=1000, metavar="N", help="Run the scenarios N times.")] = 1,
    keep: Annotated[bool, typer.Option("--keep", help="Leave the lab running afterwards.")] = False,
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
    chosen = _choose(only)
    _must_be_writable(out)
    lab = Lab(config.absolute(), runtime)
    # Typeshed's IO has more methods than rich asks of one.
    console = Console(file=cast("IO[str]", _Stderr()), highlight=False, soft_wrap=True)
    cancel = _cancel_on_signals()
    try:
        with lab.for_this_run_alone():
            code = _run(lab, chosen * repeat, console, cancel, keep=keep, out=out, bounds=bounds)
    except LabMissing as missing:
        console.print(f"[red]the lab is not there as it should be:[/] {escape(str(missing))}")
        code = NO_LAB
    finally:
        lab.close()
    sys.exit(128 + signal.SIGINT if cancel.is_set() else code)


def _run(
    lab: Lab,
    chosen: Sequence[Scenario],
    console: Console,
    cancel: threading.Event,
    *,
    keep: bool,
    out: Path,
    bounds: Mapping[Bound, float],
) -> int:
    """The exit code. What this command began to bring up it takes down again, however it ended."""
    refuse_others(lab)
    ours = not (lab.state / "state.json").is_file()
    try:
        _bring_up(lab, console)
        result = _play(lab, chosen, console, cancel, bounds)
        _keep(lab, result, out)
    except ForgeFailed as failed:
        console.print(f"[red]the lab is not there as it should be:[/] {escape(str(failed))}")
        return NO_LAB
    except OSError as fault:
        console.print(f"[red]the report cannot be written:[/] {escape(str(fault))}")
        return FAILED
    finally:
        if ours and not keep:
            _take_down(lab, console)
    print_summary(console, result, out)
    if keep or not ours:
        _how_to_look(lab, console)
    return 0 if result.ok else FAILED


def _must_be_writable(out: Path) -> None:
    """A run takes minutes: that its report has a place is known before it starts."""
    try:
        out.mkdir(parents=True, exist_ok=True)
    except OSError as fault:
        raise typer.BadParameter(f"no report can be written to {out}: {fault.strerror}") from fault
    if not os.access(out, os.W_OK | os.X_OK):
        raise typer.BadParameter(f"no report can be written to {out}: it is not yours to write")


def _keep(lab: Lab, result: Result, out: Path) -> None:
    write(result, out)
    if not result.ok:
        keep_logs(lab, out / "logs")


def _take_down(lab: Lab, console: Console) -> None:
    if not (lab.state / "state.json").is_file():
        return
    console.print("taking the lab down")
    try:
        lab.forge.shown("down")
    except ForgeFailed as failed:
        console.print(f"[red]the lab is still there, in part:[/] {escape(str(failed))}")
        console.print(f"take it away with:  {forge_words(lab)} down")


@main.command()
def report(folder: Annotated[Path, typer.Argument(exists=True)] = Path("e2e-report")) -> None:
    """Show what a run left in a folder."""
    found = read_report(folder)
    if found is None:
        raise typer.BadParameter(f"{folder} holds no report: there is no report.json of grid-e2e in it")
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


def _choose(only: str | None) -> tuple[Scenario, ...]:
    if only is None:
        return PROOF
    by_name = {s.name: s for s in SCENARIOS}
    names = [name.strip() for name in only.split(",") if name.strip()]
    unknown = [name for name in names if name not in by_name]
    if unknown or not names:
        said = f"no scenario called {', '.join(unknown)}" if unknown else "no scenario is named"
        raise typer.BadParameter(f"{said}; there are {', '.join(by_name)}")
    return tuple(by_name[name] for name in names)


def _cancel_on_signals() -> threading.Event:
    cancel = threading.Event()
    for number in (signal.SIGINT, signal.SIGTERM):
        signal.signal(number, lambda *_: cancel.set())
    return cancel


def refuse_others(lab: Lab) -> None:
    """Raises LabMissing for a file that is no lab of the grid, before anything is made."""
    missing = {f"grid-edge-{edge}" for edge in (US, EU)} - set(lab.ports)
    if missing:
        raise LabMissing(
            f"{lab.config} is another environment: it has no service {', '.join(sorted(missing))}"
        )


def _bring_up(lab: Lab, console: Console) -> None:
    """A lab that is up already is used as it is; one that is half up is completed. Raises ForgeFailed."""
    if (lab.state / "state.json").is_file() and lab.describe()["ok"]:
        console.print(f"the lab is up: {escape(str(lab.config))}")
        return
    console.print("bringing the lab up")
    lab.forge.shown("up")


def _play(
    lab: Lab,
    chosen: Sequence[Scenario],
    console: Console,
    cancel: threading.Event,
    bounds: Mapping[Bound, float],
) -> Result:
    begun = time.time()
    records = play_all(lab, chosen, partial(print_step, console), cancel, bounds)
    runtime = str(lab.describe()["runtime"])
    failovers = [f for r in records if r.played.scenario.name in _WITH_LOSS if (f := failover(r, EAST))]
    delays = [delay for record in records for delay in accept_delays(record)]
    return Result(
        environment=lab.config.parent.name,
        runtime=runtime,
        machine=", ".join(_machine()),
        at=begun,
        records=records,
        failovers=tuple(failovers),
        accept=Spread.of(delays),
        limits=_LIMITS["embedded" if runtime == "embedded" else "containers"],
    )


def _machine() -> tuple[str, ...]:
    system = f"{platform.system()} {platform.release()}"
    return f"{os.cpu_count()} cores", system, f"Python {platform.python_version()}"


def forge_words(lab: Lab) -> str:
    """How this terminal calls Forge for the lab: by its path where it is not on PATH, as in a checkout
    whose `.venv` is not active."""
    beside = Path(sys.executable).parent / "praxis-forge"
    found = shutil.which("praxis-forge")
    same = found is not None and Path(found).samefile(beside) if beside.exists() else found is not None
    return f"{'praxis-forge' if same else os.path.relpath(beside)} -c {os.path.relpath(lab.config)}"


def _how_to_look(lab: Lab, console: Console) -> None:
    """For a lab that is left running."""
    forge = forge_words(lab)
    root = os.path.relpath(lab.certificate("public-ca") / "ca.crt")
    key = os.path.relpath(lab.state / "secrets" / "demo-api-key" / "value")
    lines = (
        "the lab is running; to look at it:",
        f"  {forge} status",
        f"  {forge} service logs --follow",
        f"  {forge} cluster kubectl edge-control -- get gridnetworks,gridsites",
        f"  curl --cacert {root} --resolve api.grid.test:8443:127.0.0.1 \\",
        "       https://api.grid.test:8443/v1/models \\",
        f'       -H "Authorization: Bearer $(cat {key})"',
        f"to break it:  {forge} fault stop provider-east/grid-system/deployment/sim-a",
        f"to stop it:   {forge} down",
    )
    console.print("\n" + "\n".join(lines), markup=False)


if __name__ == "__main__":
    main()
