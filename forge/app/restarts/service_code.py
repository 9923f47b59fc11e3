"""Read from a service's settings whether its code must be guessed, and which files its command names."""

from __future__ import annotations

import os
import re
from pathlib import Path

from forge.spec.procfile import is_application, runs_a_server
from forge.spec.services import Service

_WORD_SEPARATOR = re.compile(r"""[\s;&|()<>='"]+""")
_OWN_FOLDER = re.compile(r"""(?:\$PWD|\$\{PWD\}|\$\(pwd\))"?/""")


def needs_a_guess(service: Service, root: Path) -> bool:
    """Return True if Forge must guess a service's source files from git.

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


def named_files(service: Service, root: Path) -> set[Path]:
    """Return the paths that the words of a service's command would name."""
    folder = folder_of(service, root)
    line = _OWN_FOLDER.sub("", " ".join((*service.command, *service.args)))
    return {Path(os.path.normpath(folder / word)) for word in _WORD_SEPARATOR.split(line)}
