"""The top-level commands of `praxis-forge`, each built when it is first looked up.

typer inspects every flag of every command that it is given. A command line runs only one of them, so only
that one is imported and handed to typer.
"""

from collections.abc import Iterator, Mapping
from functools import cache
from importlib import import_module
from typing import Any

import typer
from typer.core import TyperArgument

_MODULES = {
    "plan": "forge.cli.commands.environment",
    "up": "forge.cli.commands.environment",
    "apply": "forge.cli.commands.environment",
    "attach": "forge.cli.commands.attach",
    "detach": "forge.cli.commands.attach",
    "stop": "forge.cli.commands.halting",
    "start": "forge.cli.commands.halting",
    "suspend": "forge.cli.commands.halting",
    "resume": "forge.cli.commands.halting",
    "down": "forge.cli.commands.environment",
    "status": "forge.cli.commands.environment",
    "output": "forge.cli.commands.output",
    "doctor": "forge.cli.commands.environment",
    "graph": "forge.cli.commands.environment",
    "ps": "forge.cli.commands.environment",
    "restart": "forge.cli.commands.halting",
    "test": "forge.cli.commands.running",
    "run": "forge.cli.commands.running",
    "exec": "forge.cli.commands.running",
    "build": "forge.cli.commands.images",
    "pull": "forge.cli.commands.images",
    "logs": "forge.cli.commands.logs",
    "service": "forge.cli.commands.service",
    "cluster": "forge.cli.commands.cluster",
    "stack": "forge.cli.commands.stack",
    "config": "forge.cli.commands.config",
    "fault": "forge.cli.commands.fault",
    "evidence": "forge.cli.commands.evidence",
    "export": "forge.cli.commands.export",
    "cache": "forge.cli.commands.cache",
    "ui": "forge.cli.commands.ui",
    "ls": "forge.cli.commands.host",
    "gc": "forge.cli.commands.host",
    "explain": "forge.cli.commands.explain",
    "completion": "forge.cli.completion",
}
"""A mapping from each top-level command to the module whose typer `app` defines it."""
_GROUPS = ("service", "cluster", "stack", "config", "fault", "evidence", "export", "cache")
"""The top-level commands that have subcommands. For these, the module's typer `app` is the group itself."""


class CommandTable(Mapping[str, Any]):
    """A mapping from name to top-level typer command, which builds each on its first lookup."""

    def __init__(self) -> None:
        self._build = cache(_build)

    def __getitem__(self, name: str) -> Any:
        return self._build(name)

    def __iter__(self) -> Iterator[str]:
        return iter(_MODULES)

    def __len__(self) -> int:
        return len(_MODULES)


def _build(name: str) -> Any:
    """Build one command, with its subcommands."""
    app = import_module(_MODULES[name]).app
    parent = typer.Typer(rich_markup_mode=None)
    if name in _GROUPS:
        parent.add_typer(app, name=name, no_args_is_help=True)
    else:
        by_name = {info.name or info.callback.__name__: info for info in app.registered_commands}
        parent.registered_commands.append(by_name[name])
    command = typer.main.get_group(parent).commands[name]
    _hide_argument_types(command)
    return command


def _hide_argument_types(command: Any) -> None:
    """Hide the Python types of a command's arguments, such as `<list[str]>`, from its help.

    typer prints them, and has no setting for that.
    """
    for parameter in command.params:
        if isinstance(parameter, TyperArgument) and parameter.metavar:
            vars(parameter)["display_type_rich"] = lambda **_: None
    for child in getattr(command, "commands", {}).values():
        _hide_argument_types(child)
