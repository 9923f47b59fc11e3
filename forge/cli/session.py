"""The setup that commands share: locate the lab, print errors and turn them into exit codes."""

from collections.abc import Collection, Iterator
from contextlib import contextmanager, suppress
from pathlib import Path
from typing import TYPE_CHECKING

import typer

from forge.cli.options import GlobalFlags
from forge.errors import ForgeError, Interrupted
from forge.notes import WarningNote

if TYPE_CHECKING:
    from forge.app.lab import LocatedLab
    from forge.cli.console import Console


def find_lab(flags: GlobalFlags) -> LocatedLab:
    from forge.app.lab import LabOptions, find
    from forge.spec.compose.project import ComposeRequest

    settings = (setting.partition("=") for setting in flags.inputs or ())
    inputs = tuple((name, value) if sign else (name[:-1], None) for name, sign, value in settings)
    compose = ComposeRequest(
        _absolute(flags.compose_files), tuple(flags.profiles or ()), _absolute(flags.env_files)
    )
    return find(
        LabOptions(
            flags.config, flags.state_dir, flags.runtime, flags.lock_timeout, flags.lab_name, inputs, compose
        )
    )


def _absolute(files: list[Path] | None) -> tuple[str, ...]:
    """Return the files as absolute paths, with symlinks resolved in their folders only.

    A file that is itself a symlink is not followed, so that it counts as being in the link's folder, as
    forge.yaml does.
    """
    return tuple(str(file.parent.resolve() / file.name) for file in map(Path, files or ()))


@contextmanager
def session(
    flags: GlobalFlags, *, search: Collection[str] | None = None
) -> Iterator[tuple[LocatedLab, Console]]:
    """Find the lab that the flags select, and yield it with the console for a command's body.

    A ForgeError in the block is printed and sets the exit code. A read-only command passes resource names as
    *search*: if the working directory has no lab, a running lab that has those resources is used.
    """
    from forge.app.compose_project import has_other_flags, require_same_project
    from forge.app.discovery import discover
    from forge.cli.attached import admit
    from forge.cli.console import Console

    console = Console(flags)
    try:
        selected = find_lab(flags)
        console.lab = selected if search is None else discover(selected, search)
        if console.lab is not selected:
            console.note(f"using the running lab {console.lab.config}")
        if console.lab.is_attached:
            admit(console.lab, flags.command)
        else:
            if has_other_flags(console.lab):
                require_same_project(console.lab)
            _check_project_variable(flags, console.lab, console)
        yield console.lab, console
    except ForgeError as error:
        console.error(error)
        raise typer.Exit(exit_code(error)) from error


def _check_project_variable(flags: GlobalFlags, lab: LocatedLab, console: Console) -> None:
    """Raise an error if COMPOSE_PROJECT_NAME names another Compose project than the lab's.

    A read-only command only gets a warning.
    """
    from forge.app.compose_project import reject_project_variable

    try:
        reject_project_variable(lab)
    except ForgeError as error:
        if not flags.is_read_only:
            raise
        console.note(WarningNote(f"{error.what}; {error.hint}"))


def read_ahead(flags: GlobalFlags) -> None:
    """Start `docker compose config` in the background, if the lab includes a Compose project.

    That is the slow part of loading forge.yaml. A command calls this first, so that Compose runs while Python
    imports the rest.
    """
    from forge.app.read_ahead import read_compose_ahead

    with suppress(ForgeError):  # `session` reports it
        lab = find_lab(flags)
        if not lab.is_attached:
            read_compose_ahead(lab)


def exit_code(error: ForgeError) -> int:
    return 128 + error.signal_number if isinstance(error, Interrupted) else error.exit_code
