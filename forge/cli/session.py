"""The boundary of every command: locate the lab, print errors and turn them into exit codes."""

from __future__ import annotations

from collections.abc import Iterator
from contextlib import contextmanager
from typing import TYPE_CHECKING

import typer

from forge.cli.options import GlobalFlags
from forge.errors import ForgeError, Interrupted

if TYPE_CHECKING:
    from forge.app.lab import Lab
    from forge.cli.console import Console


def find_lab(flags: GlobalFlags) -> Lab:
    from forge.app.lab import LabOptions, find

    return find(LabOptions(flags.config, flags.state_dir, flags.runtime, flags.lock_timeout))


@contextmanager
def session(flags: GlobalFlags) -> Iterator[tuple[Lab, Console]]:
    """Yield the lab and console. A ForgeError in the block is printed and sets the exit code."""
    from forge.cli.console import Console

    console = Console(flags)
    try:
        yield find_lab(flags), console
    except ForgeError as error:
        console.error(error)
        raise typer.Exit(exit_code(error)) from error


def exit_code(error: ForgeError) -> int:
    return 128 + error.signal_number if isinstance(error, Interrupted) else error.exit_code
