"""The layout of `--help`."""

from collections.abc import Iterator
from contextlib import contextmanager
from typing import Any

from typer.core import TyperGroup

from forge.cli.command_table import CommandTable

SECTIONS = {
    "Set up a lab": ("config", "doctor", "plan", "build", "pull", "up", "down"),
    "Or use what already runs": ("attach", "detach"),
    "Look at it": ("status", "output", "logs", "ui", "graph", "export"),
    "Test it": ("test", "run", "exec", "fault", "evidence"),
    "Halt it for a while": ("stop", "start", "restart", "suspend", "resume"),
    "Work on one part": ("service", "cluster", "stack"),
    "Manage this machine": ("ls", "gc", "cache"),
    "Get help": ("explain",),
}
ALIASES = {"up": "apply", "status": "ps"}
"""The commands that the help lists beside the one that they duplicate."""
_WITH_DOCKER = "Use `docker {verb}`; a service's container is called LAB-SERVICE."
_WITH_ATTACH = "To keep using Compose, start the project with it and run `praxis-forge attach`."
_FOR_COMPOSE = {
    "create": "Use `praxis-forge build` and `praxis-forge pull` to prepare, or `praxis-forge up`.",
    "events": "Use `praxis-forge status --watch`.",
    "images": "Use `praxis-forge status --wide`.",
    "volumes": "Use `praxis-forge status --wide`.",
    "kill": "Use `praxis-forge service stop --grace 0 SERVICE`, or `praxis-forge down -t 0` to remove all.",
    "pause": "Use `praxis-forge fault pause SERVICE`, or `praxis-forge suspend`.",
    "unpause": "Use `praxis-forge fault restore SERVICE`, or `praxis-forge resume`.",
    "port": "Use `praxis-forge service port SERVICE PORT`.",
    "rm": "Use `praxis-forge down SERVICE`, or `praxis-forge down` for all.",
    "scale": "Write `scale: ${WEB:-1}` in the Compose file, and run `praxis-forge up --set WEB=3`.",
    "version": "Use `praxis-forge --version`.",
    "wait": "Use `praxis-forge test --service SERVICE`, which exits with that service's code.",
    "watch": "Use `praxis-forge up --watch`.",
    "convert": "Use `praxis-forge config show`.",
    "push": "Use `docker push IMAGE`.",
    **{verb: f"Use `docker compose {verb}`, which needs no lab." for verb in ("bridge", "publish")},
    **{verb: _WITH_DOCKER.format(verb=verb) for verb in ("commit", "cp", "stats", "top")},
}
"""Advice on what to type instead, for each Compose command that Forge does not have."""
_FOR_COMPOSE_FLAGS = {
    "-f": "Use --compose-file FILE.",
    "--file": "Use --compose-file FILE.",
    "-p": "For another project name, use --name NAME.",
    "--project-name": "Use --name NAME.",
    "--exit-code-from": "Use `praxis-forge test --service SERVICE`.",
    "--abort-on-container-exit": "Use `praxis-forge test --service SERVICE`.",
    "--force-recreate": "Use --replace service/NAME.",
    "--build-arg": "Write ${NAME} under the build's `args`, and export NAME.",
    "--scale": f"{_FOR_COMPOSE['scale']} {_WITH_ATTACH}",
    "--attach": "Use `praxis-forge logs -f SERVICE` after `up`.",
    "--services": "Use `praxis-forge service list`.",
    **dict.fromkeys(("--quiet-pull", "--progress"), "Leave it out, or use --quiet."),
    **dict.fromkeys(("--cap-add", "--cap-drop", "--label", "--privileged", "--use-aliases"), _WITH_ATTACH),
    "--pull": "Run `praxis-forge pull` first.",
    "--force-rm": "Leave it out.",
    "--rmi": "Use `docker image rm` after `down`.",
    "--project-directory": "A lab resolves paths and .env from the folder of its first Compose file. "
    + _WITH_ATTACH,
    "--env-from-file": "Give the service that `env_file`, or pass each variable with -e NAME=VALUE.",
    "--index": "Name the replica, as in `web-2`.",
    "--with-dependencies": "Name those services too, or name none to get all.",
    "--no-log-prefix": "Use --no-prefix.",
    "--no-color": "Set NO_COLOR=1.",
    "--wait-timeout": "Use --timeout.",
}
_FOR_FLAGS_OF = {
    "stop": dict.fromkeys(("-t", "--timeout"), "Use `praxis-forge service stop --grace SECONDS SERVICE`."),
    "run": {
        **dict.fromkeys(
            ("-d", "--detach"), f"Use `praxis-forge up SERVICE`, or your shell's `&`. {_WITH_ATTACH}"
        ),
        **dict.fromkeys(
            ("-p", "--publish"), f"Give the service that port, and use --service-ports. {_WITH_ATTACH}"
        ),
        **dict.fromkeys(
            ("-v", "--volume", "--volumes"),
            f"Give the service that mount, in a further --compose-file. {_WITH_ATTACH}",
        ),
    },
    "restart": {"-t": "Use `praxis-forge service stop --grace SECONDS SERVICE`, and then `start`."},
    "ps": dict.fromkeys(("--format", "--filter", "--status"), "Use --output json."),
    "up": {
        **dict.fromkeys(("--no-recreate", "--no-start", "--always-recreate-deps"), _WITH_ATTACH),
        **dict.fromkeys(("--renew-anon-volumes", "-V"), "Use `praxis-forge down SERVICE`, and then `up`."),
    },
}
"""Advice about Compose flags whose meaning depends on the command, by command and flag."""


@contextmanager
def _with_advice(ctx: Any) -> Iterator[None]:
    """Catch the error for a Compose flag that Forge lacks, and add advice on what to type instead.

    It catches every exception, because typer does not export its NoSuchOption. Other errors are raised
    unchanged.
    """
    try:
        yield
    except Exception as error:
        flag = getattr(error, "option_name", "")
        advice = _FOR_FLAGS_OF.get(ctx.invoked_subcommand, {}).get(flag) or _FOR_COMPOSE_FLAGS.get(flag)
        if advice:
            ctx.fail(f"No such option: {flag}. {advice}")
        raise


class CommandsByTask(TyperGroup):
    """The root command group, whose help lists the commands by task.

    typer itself groups commands only in its boxed layout, which is slow to import.
    """

    def __init__(self, **settings: Any) -> None:
        super().__init__(**settings)
        self.commands = CommandTable()  # type: ignore[assignment]  # typer only reads it

    def parse_args(self, ctx: Any, args: list[str]) -> list[str]:
        with _with_advice(ctx):
            return super().parse_args(ctx, args)

    def invoke(self, ctx: Any) -> Any:
        with _with_advice(ctx):
            return super().invoke(ctx)

    def resolve_command(self, ctx: Any, args: list[str]) -> Any:
        """Find a command, with advice for a Compose command or a subcommand without its group.

        For `init` it suggests `config init`, rather than a command that is only spelt alike.
        """
        name = args[0]
        if name in self.commands or ctx.resilient_parsing:
            return super().resolve_command(ctx, args)
        if name in _FOR_COMPOSE:
            ctx.fail(f"No such command {name!r}. {_FOR_COMPOSE[name]}")
        groups = [
            group for group, command in self.commands.items() if name in getattr(command, "commands", ())
        ]
        if groups:
            meant = " or ".join(f"'{group} {name}'" for group in groups)
            ctx.fail(f"No such command {name!r}. Did you mean {meant}?")
        return super().resolve_command(ctx, args)

    def format_options(self, ctx: Any, formatter: Any) -> None:
        for option in self.params:
            if option.name == "show_completion":
                vars(option)["help"] = "Print this shell's completion script. Alias: `completion SHELL`."
        super().format_options(ctx, formatter)

    def format_commands(self, ctx: Any, formatter: Any) -> None:  # noqa: ARG002 - typer's signature
        labels = {name: f"{name}, {alias}" for name, alias in ALIASES.items()}
        width = max(map(len, [*self.commands, *labels.values()]))
        for title, names in SECTIONS.items():
            rows = []
            for name in names:
                summary = self.commands[name].get_short_help_str(formatter.width - width - 4)
                rows.append((labels.get(name, name).ljust(width), summary))
            with formatter.section(title):
                formatter.write_dl(rows)
