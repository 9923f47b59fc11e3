"""The commands of a typer application by their full name, such as `service logs`."""

import typer

from forge.cli.main import app


def commands_of(application: typer.Typer) -> dict:
    def walk(command, path):
        yield " ".join(path), command
        for name, child in getattr(command, "commands", {}).items():
            yield from walk(child, (*path, name))

    return dict(walk(typer.main.get_command(application), ()))


COMMANDS = commands_of(app)
