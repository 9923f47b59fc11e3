"""Add flags such as `--config` to the commands in printed hints, so that they reach the same lab."""

import re
import shlex
import shutil
import sys
from pathlib import Path

from forge.app.lab import LocatedLab

_PROGRAM = "praxis-forge"
# A command in parentheses names the holder of a lock and is not a hint.
_COMMAND = re.compile(
    rf"(?<![^\s`]){_PROGRAM}(?= (?:(?P<lab>up|down|stop|start|restart|suspend|resume|plan|apply|status"
    r"|output|doctor|graph|config|service|cluster|stack|fault|evidence|export|ui|logs|run|exec|test|build|pull|detach)"
    r"|explain|ls|gc)\b)"
)


def complete_commands(text: str, lab: LocatedLab | None) -> str:
    """Rewrite the `praxis-forge` commands in a message, so that the user can paste them as they are.

    Commands that act on a lab get the flags that selected *lab*, such as `--config`. If the program is not on
    PATH, its name is replaced by the path that it was started with.
    """
    if _PROGRAM not in text:
        return text
    off_path = Path(sys.argv[0]).name == _PROGRAM and shutil.which(_PROGRAM) is None
    program = sys.argv[0] if off_path else _PROGRAM
    flags: list[str] = []
    if lab is not None:
        flags += (
            lab.selecting_flags if lab.options.config or lab.options.state_dir or lab.options.name else ()
        )
        flags += ("--runtime", lab.options.runtime) if lab.options.runtime else ()
    return _COMMAND.sub(lambda match: shlex.join([program, *(flags if match["lab"] else ())]), text)
