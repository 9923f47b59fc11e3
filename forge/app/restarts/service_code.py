"""Read from a service's settings whether its code must be guessed, and which files its command names."""

import os
from pathlib import Path

from forge.plan.restarts.command_files import FileRole, command_files
from forge.spec.procfile import is_application, runs_a_server
from forge.spec.services import Service


def needs_a_guess(service: Service, root: Path) -> bool:
    """Return True if Forge must guess a service's source files.

    That is so for a service without an image that is not a job, and has no `restartOnChange`. It is also so
    if that list has a pattern such as `*.py`, or any other path that does not exist and so shows no edit.
    """
    if service.image or service.job:
        return False
    if service.restart_on_change is None:
        return True
    return not all(os.path.lexists(root / source) for source in service.restart_on_change)


def is_known_server(service: Service) -> bool:
    """Return True if a service runs a program such as `redis-server`, and none of the user's code."""
    return not service.image and runs_a_server(service.shell_line) and not is_application(service.name)


def folder_of(service: Service, root: Path) -> Path:
    return (root / (service.working_dir or "")).resolve()


def named_files(service: Service, root: Path) -> dict[Path, FileRole]:
    """Return the paths that the words of a service's command would name."""
    return command_files(" ".join((*service.command, *service.args)), folder_of(service, root))


def named_inputs(service: Service, root: Path) -> list[Path]:
    """Return the files in a service's command that may be its source code or its settings."""
    roles = named_files(service, root)
    return [path for path, role in roles.items() if role in (FileRole.CODE, FileRole.SETTINGS_OR_DATA)]
