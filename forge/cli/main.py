"""The root of the `praxis-forge` command tree. forge/cli/command_table.py lists its commands."""

import errno
import functools
from collections.abc import Callable, Sequence
from typing import Annotated, Final

import typer

from forge.cli.help import CommandsByTask
from forge.cli.options import GLOBAL_FLAGS, GlobalFlags, global_flags
from praxis_version import VERSION

PROGRAM: Final = "praxis-forge"
_EXIT_CODES: Final = (
    "Exit codes: 0 success, 1 failure (progress is saved), 2 usage or configuration error, "
    "3 changes found (plan --detailed-exitcode, evidence diff), 4 doctor found errors, 5 lock held, "
    "6 timed out or unhealthy, 7 engine or tool missing, 8 resource not owned by this lab, "
    "129/130/143 stopped by a signal after saving the state."
)
_STDOUT_ERRORS: Final = (errno.EPIPE, errno.ENOSPC, errno.EDQUOT, errno.EIO)
"""The errno values with which an uncaught OSError is taken to be a failed write to stdout.

Code that writes anything else converts its OSError to a ForgeError.
"""

app = typer.Typer(
    cls=CommandsByTask,
    context_settings={"help_option_names": ["-h", "--help"], "max_content_width": 100},
    epilog=_EXIT_CODES,
    rich_markup_mode=None,
    pretty_exceptions_enable=False,
)


def _print_version(context: typer.Context, requested: bool) -> None:
    if requested and not context.resilient_parsing:
        typer.echo(f"{PROGRAM} {VERSION}")
        raise typer.Exit


@app.callback()
@global_flags(*GLOBAL_FLAGS, read_only=True)
def root(
    _flags: GlobalFlags,
    _version: Annotated[
        bool,
        typer.Option("--version", callback=_print_version, is_eager=True, help="Show the version and exit."),
    ] = False,
) -> None:
    """Bring up a lab of Kubernetes clusters and services from forge.yaml, and test it under faults."""


@functools.cache
def parser() -> Callable[..., object]:
    """Return the function that parses and runs a command line."""
    return typer.main.get_command(app).main


def run(arguments: Sequence[str]) -> int:
    """Run the command line and return its exit code."""
    try:
        parser()(args=list(arguments) or ["--help"], prog_name=PROGRAM)
    except SystemExit as stop:
        # typer exits with 1 on a closed pipe, but `--help | head` is not a failure.
        return 0 if isinstance(stop.__context__, BrokenPipeError) else int(stop.code or 0)
    except OSError as error:
        from forge.cli.streams import report_write_error

        if error.errno not in _STDOUT_ERRORS:
            raise
        return report_write_error(error)
    return 0
