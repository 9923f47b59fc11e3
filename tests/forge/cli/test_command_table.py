"""A command that a module defines, but the table lacks, could not be run."""

import pkgutil
from importlib import import_module

import typer

from forge.cli import commands
from forge.cli.command_table import CommandTable


def test_every_command_of_every_module_is_in_the_table():
    table = CommandTable()
    for module in pkgutil.iter_modules(commands.__path__):
        app = getattr(import_module(f"{commands.__name__}.{module.name}"), "app", None)
        if app is not None:
            listed = getattr(table.get(module.name), "commands", table)
            assert set(typer.main.get_group(app).commands) <= set(listed), module.name
