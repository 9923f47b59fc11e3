"""The `export` commands."""

from pathlib import Path
from typing import Annotated

import typer
from typer import Argument, Option

from forge.cli.options import LAB, GlobalFlags, global_flags
from forge.cli.session import session
from forge.notes import WarningNote

app = typer.Typer(help="Save a lab's diagnostics to files.")


@app.command()
@global_flags(*LAB, "output")
def logs(
    flags: GlobalFlags,
    *,
    directory: Annotated[Path, Argument(metavar="DIR", help="A new or empty directory.")],
    tail: Annotated[
        int, Option("-n", "--tail", min=1, metavar="N", help="Lines to keep of each log.")
    ] = 10_000,
) -> None:
    """Save state, events and all logs, with secrets masked."""
    from forge.app.logs.bundle import export_logs

    with session(flags, search=()) as (lab, console):
        files, problems = export_logs(lab, directory, tail)
        for problem in problems:
            console.note(WarningNote(problem))
        data = {"directory": str(directory), "files": files, "problems": problems}
        console.result([f"wrote {len(files)} files to {directory}"], data)
