"""The `bench` command: check its options, then measure batch after batch."""

import re
import threading
from collections.abc import Sequence
from pathlib import Path

import typer
from rich.console import Console
from rich.markup import escape

from e2e.bench import haproxy, report, router, traces
from e2e.bench.batches import Batch, Interrupted, plan
from e2e.bench.stats import Arm, Run
from e2e.bench.workloads import LONG_PROMPTS, TRACE, WORKLOADS
from e2e.lab.forge_cli import ForgeCommandFailed
from e2e.lab.grid_lab import GridLab, LabUnavailable
from e2e.lab.kube import KubeRequestFailed
from e2e.lifecycle import FAILED, bring_up, machine, take_down
from e2e.report.next_steps import forge_command
from forge.errors import ForgeError


def choose(only: str | None, seeds: str, trace: Path | None, *, has_router: bool = False) -> list[list[Run]]:
    """Return the batches of benchmark runs that `--only`, `--seeds` and `--trace` ask for.

    Raises typer.BadParameter for an invalid option.
    """
    known = [workload.name for workload in WORKLOADS]
    usual = [workload.name for workload in WORKLOADS if has_router or workload not in LONG_PROMPTS]
    default = [name for name in usual if trace or name != TRACE.name]
    names = default if only is None else [name.strip() for name in only.split(",")]
    if unknown := [name for name in names if name not in known]:
        raise typer.BadParameter(f"unknown workload {unknown[0]!r}; choose from {', '.join(known)}")
    if (TRACE.name in names) != (trace is not None):
        raise typer.BadParameter("the workload `trace` and --trace PATH need each other")
    if not re.fullmatch(r"\d{1,6}(, ?\d{1,6}){0,4}", seeds):
        raise typer.BadParameter(
            "give up to five numbers below a million, such as 1,2,3", param_hint="'--seeds'"
        )
    arms: list[Arm] = ["grid"]
    if haproxy.find():
        arms.append("haproxy")
    if has_router:
        arms.append("router")
    return plan(
        [workload for workload in WORKLOADS if workload.name in names],
        sorted({int(seed) for seed in seeds.split(",")}),
        arms,
        read_trace(trace) if trace else (),
    )


def read_router(command: str | None) -> tuple[str, ...]:
    """Split the `--router` command into words; empty if it is unset. Raises typer.BadParameter."""
    try:
        return () if command is None else router.parse(command)
    except router.BadCommand as error:
        raise typer.BadParameter(str(error), param_hint="'--router'") from None


def read_trace(path: Path) -> list[traces.Entry]:
    try:
        with path.open(encoding="utf-8-sig") as lines:
            return traces.read(lines)
    except UnicodeDecodeError:
        why = "it is not UTF-8 text; unpack it, or save it as UTF-8"
    except OSError as error:
        why = error.strerror or str(error)
    except traces.BadTrace as error:
        why = str(error)
    raise typer.BadParameter(f"{path}: {why}", param_hint="'--trace'")


def run(
    lab: GridLab,
    batches: Sequence[Sequence[Run]],
    out: Path,
    console: Console,
    cancel: threading.Event,
    *,
    keep: bool,
    verbose: bool,
    router_command: Sequence[str] = (),
) -> int:
    """Bring the lab up, measure each batch, and return the exit code.

    The report is written after each batch. Raises LabUnavailable.
    """
    edges = {edge for batch in batches for each in batch for edge in each.workload.edges}
    if missing := edges - {service.name for service in lab.api.spec().services}:
        raise LabUnavailable(f"{lab.config} is not a grid-bench lab: it has no service {min(missing)}")
    if not haproxy.find():
        console.print("haproxy is not installed, so that arm is left out", style="yellow")
    remove, quiet = not (keep or lab.api.is_up), not (verbose or console.is_terminal)
    done: list[Run] = []
    try:
        bring_up(lab, console, cancel, quiet=quiet)
        setting = ", ".join((f"{lab.api.runtime} runtime", *machine()))
        for batch in batches:
            names = ", ".join(dict.fromkeys(each.workload.name for each in batch))
            console.print(
                f"\nrunning {names} for {batch[0].workload.seconds:.0f} s, once the servers are ready"
            )
            Batch(lab, batch, cancel, router_command).measure()
            done += batch
            report.print_tables(console, batch)
            report.write(done, setting, out)
    except Interrupted:
        console.print("interrupted")
    except (ForgeCommandFailed, ForgeError, KubeRequestFailed) as failed:
        if not cancel.is_set():  # Ctrl-C reaches Forge too
            raise LabUnavailable(str(failed)) from failed
    except OSError as error:
        console.print(f"[red]cannot go on:[/] {escape(str(error))}")
        return FAILED
    finally:
        if remove:
            take_down(lab, console, quiet=quiet)
    if done:
        console.print(f"\nreport: {escape(str((out / 'bench.html').absolute()))}")
    if not remove:
        console.print(f"to remove the lab:  {forge_command(lab)} down", markup=False)
    return 0
