"""The `evidence` commands."""

from dataclasses import asdict
from typing import Annotated

import typer
from typer import Argument

from forge.cli.options import LAB, GlobalFlags, global_flags
from forge.cli.session import session

app = typer.Typer(help="Check whether services restarted since a saved mark.")
MarkName = Annotated[str, Argument(metavar="NAME", help="Name of the mark.")]


@app.command()
@global_flags(*LAB, "output")
def mark(flags: GlobalFlags, *, name: MarkName = "mark") -> None:
    """Save each service's id, PID, start time and restart count."""
    from forge.app import evidence

    with session(flags) as (lab, console):
        taken = evidence.mark(lab, name)
        lines = [f"marked {len(taken.services)} services as {name!r}"]
        console.result(lines, {"name": name, **asdict(taken)})


@app.command()
@global_flags(*LAB, "output", read_only=True)
def diff(flags: GlobalFlags, *, name: MarkName = "mark") -> None:
    """Compare the services with what `evidence mark` saved.

    Exits with 3 if any of them changed.
    """
    from forge.app import evidence

    with session(flags, search=()) as (lab, console):
        before, differences = evidence.diff(lab, name)
        lines = [f"{d.service}: {d.field} was {d.before}, is {d.after}" for d in differences]
        same = f"nothing changed: {len(before.services)} services have the same id, PID, start and restarts"
        console.result(lines or [same], {"name": name, "differences": [asdict(d) for d in differences]})
    if differences:
        raise typer.Exit(3)
