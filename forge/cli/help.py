"""The layout of `--help`."""

from __future__ import annotations

from typing import Any

from typer.core import TyperGroup

from forge.cli.command_table import CommandTable

SECTIONS = {
    "Set up a lab": ("config", "doctor", "plan", "up", "apply", "down"),
    "Look at it": ("status", "logs", "ui", "graph", "export"),
    "Test it": ("fault", "evidence"),
    "Halt it for a while": ("stop", "start", "suspend", "resume"),
    "Work on one part": ("service", "cluster", "stack"),
    "Manage this machine": ("ls", "gc", "cache"),
    "Get help": ("explain", "completion"),
}


class CommandsByTask(TyperGroup):
    """The root command. typer groups commands only in its boxed layout, which is slow to import."""

    def __init__(self, **settings: Any) -> None:
        super().__init__(**settings)
        self.commands = CommandTable()  # type: ignore[assignment]  # typer only reads it

    def resolve_command(self, ctx: Any, args: list[str]) -> Any:
        """Suggest `service restart` for `restart`, rather than a command that is only spelt alike."""
        name = args[0]
        if name in self.commands or ctx.resilient_parsing:
            return super().resolve_command(ctx, args)
        groups = [
            group for group, command in self.commands.items() if name in getattr(command, "commands", ())
        ]
        if groups:
            meant = " or ".join(f"'{group} {name}'" for group in groups)
            ctx.fail(f"No such command {name!r}. Did you mean {meant}?")
        return super().resolve_command(ctx, args)

    def format_commands(self, ctx: Any, formatter: Any) -> None:  # noqa: ARG002 - typer's signature
        width = max(map(len, self.commands))
        for title, names in SECTIONS.items():
            rows = []
            for name in names:
                summary = self.commands[name].get_short_help_str(formatter.width - width - 4)
                rows.append((name.ljust(width), summary))
            with formatter.section(title):
                formatter.write_dl(rows)
