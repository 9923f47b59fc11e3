"""Flags shared by several commands."""

import inspect
import math
import re
from collections.abc import Callable
from contextlib import suppress
from dataclasses import replace
from pathlib import Path
from typing import Annotated, Any, Literal, get_type_hints

import typer
from typer import Option

from forge.durations import duration_in, seconds
from praxis_frozen import Frozen

Command = Callable[..., None]
_HAS_NO_EFFECT = "Changes nothing; accepted for the scripts of praxis-proxy."


def parse_duration(text: str) -> float:
    """Parse a flag's duration into seconds. It needs a unit, because `--by 200` is ambiguous."""
    try:
        return seconds(text)
    except ValueError as error:
        raise typer.BadParameter(str(error)) from None


def seconds_option(
    text: str, *flags: str, least: float, most: float = math.inf, envvar: str | None = None
) -> Any:
    """Declare a flag that takes a duration, or a bare number of seconds."""

    def parse(given: str | float) -> float:
        try:
            value = duration_in("s", given)
        except ValueError as error:
            raise typer.BadParameter(str(error)) from None
        if value < least:
            raise typer.BadParameter(f"write at least {least:g}s")
        if value > most:
            raise typer.BadParameter(f"write at most {most:g}s")
        return value

    return Option(*flags, parser=parse, metavar="DURATION", envvar=envvar, help=text)


def tail_option(text: str) -> Any:
    """Declare `--tail`, which takes a number or `all`, as in Compose."""

    def parse(given: str) -> int | None:
        if given == "all":
            return None
        with suppress(ValueError):
            if int(given) >= 0:
                return int(given)
        raise typer.BadParameter("write a number of lines, or all")

    return Option("-n", "--tail", parser=parse, metavar="N", help=text)


def _check_name(name: str | None) -> str | None:
    if name is not None and not re.fullmatch(r"[a-z0-9]([a-z0-9-]{0,61}[a-z0-9])?", name):
        raise typer.BadParameter("use up to 63 lowercase letters, digits and inner hyphens")
    return name


def _check_inputs(settings: list[str] | None) -> list[str] | None:
    if not all(re.fullmatch(r"\w+(-|=[^\ud800-\udfff]*)", setting) for setting in settings or ()):
        raise typer.BadParameter("write INPUT=VALUE in UTF-8, with a name from spec.inputs")
    return settings


class GlobalFlags(Frozen):
    """Flags that are accepted both before and after the command name."""

    config: Annotated[
        Path | None,
        Option(
            "-c",
            "--config",
            envvar="FORGE_CONFIG",
            help="Lab file. Default: the nearest forge.yaml in this directory or a parent.",
        ),
    ] = None
    state_dir: Annotated[
        Path | None,
        Option(envvar="FORGE_STATE_DIR", help="State directory. Default: .forge beside the lab file."),
    ] = None
    lab_name: Annotated[
        str | None,
        Option(
            "--name",
            envvar="FORGE_NAME",
            metavar="NAME",
            callback=_check_name,
            help="Use a separate copy of the lab with this name.",
        ),
    ] = None
    inputs: Annotated[
        list[str] | None,
        Option(
            "--set",
            metavar="INPUT=VALUE",
            callback=_check_inputs,
            help="Set one of spec.inputs until `down`; INPUT- unsets it. Repeatable.",
        ),
    ] = None
    compose_files: Annotated[
        list[Path] | None,
        Option(
            "--compose-file",
            metavar="FILE",
            exists=True,
            dir_okay=False,
            help="Compose's -f, in place of the included file. Repeatable.",
        ),
    ] = None
    profiles: Annotated[
        list[str] | None, Option("--profile", metavar="NAME", help="Compose's --profile. Repeatable.")
    ] = None
    env_files: Annotated[
        list[Path] | None,
        Option(
            "--env-file",
            metavar="FILE",
            exists=True,
            dir_okay=False,
            help="Compose's --env-file, in place of .env. Repeatable.",
        ),
    ] = None
    runtime: Annotated[
        Literal["auto", "docker", "podman", "embedded"] | None,
        Option(envvar="FORGE_RUNTIME", help="Override spec.runtime.provider."),
    ] = None
    output: Annotated[
        Literal["text", "json"],
        Option("-o", "--output", envvar="FORGE_OUTPUT", help="Format of the result on stdout."),
    ] = "text"
    lock_timeout: Annotated[
        float,
        seconds_option(
            "How long to wait for another command to release the lab's lock.",
            least=0,
            envvar="FORGE_LOCK_TIMEOUT",
        ),
    ] = 300.0
    dry_run: Annotated[bool, Option("--dry-run", help="Make no changes; preview them if there are any.")] = (
        False
    )
    non_interactive: Annotated[bool, Option("--non-interactive", hidden=True, help=_HAS_NO_EFFECT)] = False
    is_read_only: bool = False
    """Whether the command changes nothing. The command declares this, and it is not a flag."""
    command: str = ""
    """The name of the command being run, such as `fault kill`. It is not a flag."""


GLOBAL_FLAGS = get_type_hints(GlobalFlags, include_extras=True)
del GLOBAL_FLAGS["command"], GLOBAL_FLAGS["is_read_only"]
LAB = ("config", "state_dir", "lab_name", "inputs")
"""The names of the global flags that select a lab: --config, --state-dir, --name and --set."""
COMPOSE = ("compose_files", "profiles", "env_files")
"""The flags that choose a lab's Compose project. `up` remembers them until `down`."""

Parallel = Annotated[
    int,
    Option(
        "-p",
        "--parallel",
        min=1,
        max=256,
        envvar="FORGE_PARALLEL",
        metavar="N",
        help="Maximum number of concurrent actions.",
    ),
]
Timeout = Annotated[
    float,
    seconds_option(
        "Time limit for each action, and for each service to become ready.", least=0.1, envvar="FORGE_TIMEOUT"
    ),
]
Force = Annotated[bool, Option("--force", help=_HAS_NO_EFFECT)]
NoDeps = Annotated[bool, Option("--no-deps", help="Do not start the services that it depends on.")]
NoBuild = Annotated[
    bool, Option("--no-build", help="Build no image; use the existing ones, even if their files changed.")
]
Quiet = Annotated[bool, Option("-q", "--quiet", help="Print only problems.")]


def always_so(*flags: str) -> Any:
    """Declare hidden flags that are accepted for compatibility with Compose and change nothing."""
    return Option(*flags, hidden=True, help="Accepted for Compose's sake; Forge always does this.")


PARALLEL = 8
TIMEOUT_S = 600.0
PASS_THROUGH = {"ignore_unknown_options": True, "allow_interspersed_args": False}
"""typer context settings for a command that passes its trailing arguments on to another program."""


def global_flags(*names: str, read_only: bool = False) -> Callable[[Command], Command]:
    """Return a decorator that adds the named global flags, such as `config`, to a command.

    The command receives them as a `GlobalFlags` in its first parameter. It refuses --dry-run unless *names*
    includes `dry_run` or it is *read_only*.
    """
    names = tuple(dict.fromkeys([*names, *(["dry_run"] if read_only else []), "non_interactive"]))

    def decorate(function: Command) -> Command:
        def command(context: typer.Context, **values: Any) -> None:
            flags = replace(read_flags(context), is_read_only=read_only)
            if flags.dry_run and "dry_run" not in names:
                context.fail("This command does not support --dry-run. Nothing was changed.")
            function(flags, **{k: v for k, v in values.items() if k not in names})

        keyword, defaults = inspect.Parameter.KEYWORD_ONLY, GlobalFlags()
        _, *own = inspect.signature(function, eval_str=True).parameters.values()
        shared = [
            inspect.Parameter(name, keyword, default=getattr(defaults, name), annotation=GLOBAL_FLAGS[name])
            for name in names
        ]
        context = inspect.Parameter("context", keyword, annotation=typer.Context)
        command.__name__, command.__doc__ = function.__name__, function.__doc__
        vars(command)["__signature__"] = inspect.Signature([*own, *shared, context])
        return command

    return decorate


def read_flags(context: typer.Context) -> GlobalFlags:
    """Collect the global flags of a command line.

    A flag after the command name wins over one before it, and both win over FORGE_* variables. Repeatable
    flags, such as `--set`, are combined from both places.
    """
    flags = GlobalFlags(**{k: v for k, v in context.find_root().params.items() if k in GLOBAL_FLAGS})
    for name in GLOBAL_FLAGS:
        source = context.get_parameter_source(name)
        if source is not None and source.name == "COMMANDLINE":
            value = context.params[name]
            if name in ("inputs", *COMPOSE):
                value = [*(getattr(flags, name) or ()), *value]
            flags = replace(flags, **{name: value})
    # Older versions of typer leave paths as text in the context.
    config = None if flags.config is None else Path(flags.config)
    state_dir = None if flags.state_dir is None else Path(flags.state_dir)
    words: list[str] = []
    while context.parent is not None:
        words.insert(0, context.info_name or "")
        context = context.parent  # type: ignore[assignment]  # typer's base class
    return replace(flags, config=config, state_dir=state_dir, command=" ".join(words))
