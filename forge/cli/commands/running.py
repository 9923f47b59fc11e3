"""Commands that run the user's command in a lab: test, run and exec. Their stdout is that command's."""

import os
import re
import shlex
import sys
from contextlib import suppress
from dataclasses import replace
from pathlib import Path
from typing import TYPE_CHECKING, Annotated

import typer
from typer import Argument, Option

from forge.cli.completion import names_of
from forge.cli.options import (
    COMPOSE,
    LAB,
    PARALLEL,
    TIMEOUT_S,
    GlobalFlags,
    NoBuild,
    NoDeps,
    Parallel,
    Timeout,
    always_so,
    global_flags,
)
from forge.cli.session import read_ahead, session
from forge.errors import UsageError
from forge.notes import WarningNote

if TYPE_CHECKING:
    from forge.app.lab import LocatedLab
    from forge.plan.interfaces.host import CommandSettings

app = typer.Typer()

_FLAGS_FIRST = {"allow_interspersed_args": False}
Service = Annotated[
    str, Argument(metavar="SERVICE", help="Service name.", autocompletion=names_of("service"))
]
CreatedService = Annotated[
    str,
    Argument(metavar="SERVICE", help="Service name.", autocompletion=names_of("service", only_created=True)),
]
OptionalCommand = Annotated[
    list[str] | None, Argument(metavar="COMMAND", help="The command and its arguments.")
]
NoTty = Annotated[bool, Option("-T", "--no-tty", "--no-TTY", help="Give the command no terminal.")]
Variables = Annotated[
    list[str] | None,
    Option(
        "-e", "--env", metavar="NAME[=VALUE]", help="Set a variable, or pass on one of yours. Repeatable."
    ),
]
User = Annotated[str | None, Option("-u", "--user", metavar="USER", help="Run as this user or UID[:GID].")]
Workdir = Annotated[str | None, Option("-w", "--workdir", metavar="DIR", help="Run in this directory.")]


@app.command("test", context_settings=_FLAGS_FIRST)
@global_flags(*LAB, *COMPOSE, "runtime", "lock_timeout")
def run_test(
    flags: GlobalFlags,
    *,
    argv: OptionalCommand = None,
    service: Annotated[
        str | None,
        Option(
            "--service",
            metavar="NAME",
            help="Bring up only what this service needs, and run it once as the test.",
        ),
    ] = None,
    keep: Annotated[
        bool, Option("--keep", help="Leave the lab up, even if this command created it.")
    ] = False,
    logs: Annotated[
        Path, Option(metavar="DIR", file_okay=False, help="Save each failure's logs in a new folder here.")
    ] = Path("lab-logs"),
    ignore_edits: Annotated[
        bool,
        Option("--ignore-edits", help="Test even if the lab runs code or migrations from before an edit."),
    ] = False,
    accept_migrations: Annotated[
        bool,
        Option(
            "--accept-migrations", help="Record that the databases match the migrations, as after a reset."
        ),
    ] = False,
    parallel: Parallel = PARALLEL,
    timeout: Timeout = TIMEOUT_S,
    no_build: NoBuild = False,
) -> None:
    """Bring the lab up, run a test command, and clean up.

    Exits with the command's code, or with Forge's own if the lab did not come up. Only a lab that this
    command created is removed, with the volumes that it created. The command gets a KUBECONFIG with only
    the lab's clusters, and FORGE_<NAME>_ADDRESS, _HOST and _PORT for each published port and forward.
    """
    if not argv and not service:
        raise typer.BadParameter("give a command, as in `praxis-forge test -- go test ./...`, or --service")
    read_ahead(flags)
    from forge.app.run_options import RunOptions
    from forge.cli.lab_test import LabTest
    from forge.plan.services.one_offs import OneOff

    words = tuple(argv or ())
    command = OneOff(service, words, tty=_has_terminal()) if service else words
    options = RunOptions(parallel, timeout, builds=not no_build)
    with session(replace(flags, output="text")) as (lab, console):
        code = LabTest(lab, console, options, command, logs, keep, ignore_edits, accept_migrations).run()
    raise typer.Exit(code)


@app.command(context_settings=_FLAGS_FIRST)
@global_flags(*LAB, *COMPOSE, "runtime", "lock_timeout")
def run(
    flags: GlobalFlags,
    *,
    name: Service,
    argv: OptionalCommand = None,
    rm: Annotated[
        bool, Option("--rm", help="Remove its container afterwards, instead of at `down`.")
    ] = False,
    no_tty: NoTty = False,
    variables: Variables = None,
    user: User = None,
    workdir: Workdir = None,
    entrypoint: Annotated[str | None, Option(metavar="COMMAND", help="Replace the entrypoint.")] = None,
    no_deps: NoDeps = False,
    service_ports: Annotated[
        bool, Option("-P", "--service-ports", help="Publish the service's ports.")
    ] = False,
    timeout: Timeout = TIMEOUT_S,
    build: Annotated[
        bool, Option("--build", help="Also rebuild and replace running dependencies whose files changed.")
    ] = False,
    no_build: NoBuild = False,
    _always: Annotated[bool, always_so("-i", "--interactive", "-t", "--tty")] = False,
) -> None:
    """Run a service once, after starting what it needs.

    It gets a container or process of its own, with the service's settings. Exits with its exit code.
    """
    if build and no_build:
        raise typer.BadParameter("--no-build cannot be combined with --build")
    read_ahead(flags)
    from forge.app import one_offs
    from forge.app.run_options import RunOptions
    from forge.cli.progress import Detail
    from forge.cli.runner import run_plan
    from forge.plan.selection import Reach
    from forge.plan.services.one_offs import OneOff

    try:
        program = None if entrypoint is None else tuple(shlex.split(entrypoint))
    except ValueError as error:
        raise typer.BadParameter(str(error), param_hint="--entrypoint") from None
    one_off = OneOff(
        name,
        _without_separator(argv or []),
        program,
        _settings(variables, user, workdir),
        with_ports=service_ports,
        tty=_has_terminal() and not no_tty,
        keep=not rm,
    )
    request = RunOptions(timeout_s=timeout, reach=Reach(with_dependencies=not no_deps), builds=not no_build)
    with session(replace(flags, output="text")) as (lab, console):
        _require_exported(variables, lab)
        if flags.lab_name and flags.lab_name != os.environ.get("FORGE_NAME") and lab.store.read() is None:
            console.note(
                WarningNote(
                    f"--name starts a separate lab called {flags.lab_name}, with its own volumes; "
                    "unlike in Compose, it does not name the container"
                )
            )
        run_plan(
            "up",
            console,
            lambda listener, cancel: one_offs.start_needs(
                lab, name, listener, cancel, request, rebuilds_running=build
            ),
            detail=Detail.BEFORE_COMMAND,
        )
        code = one_offs.run(lab, one_off, request, console.note)
    raise typer.Exit(code)


@app.command("exec", context_settings=_FLAGS_FIRST)
@global_flags(*LAB)
def exec_(
    flags: GlobalFlags,
    *,
    name: CreatedService,
    argv: Annotated[list[str], Argument(metavar="COMMAND", help="The command and its arguments.")],
    no_tty: NoTty = False,
    variables: Variables = None,
    user: User = None,
    workdir: Workdir = None,
    _always: Annotated[bool, always_so("-i", "--interactive", "-t", "--tty")] = False,
) -> None:
    """Run a command in a running service.

    The command sees the service's files and environment. Forge exits with its exit code.
    A service without an image need not be running.
    """
    from forge.app import services

    command = _without_separator(argv)
    if not command:
        raise typer.BadParameter("give a command after --")
    settings = _settings(variables, user, workdir)
    with session(flags) as (lab, _):
        _require_exported(variables, lab)
        code = services.execute(lab, name, command, tty=_has_terminal() and not no_tty, settings=settings)
    raise typer.Exit(code)


def _without_separator(argv: list[str]) -> tuple[str, ...]:
    return tuple(argv[1:] if argv[:1] == ["--"] else argv)


def _has_terminal() -> bool:
    return sys.stdin.isatty() and sys.stdout.isatty()


def _require_exported(variables: list[str] | None, lab: LocatedLab) -> None:
    """Raise UsageError FG0881 if a `-e NAME` is set only in an env file, from which Compose would take it."""
    unset = [name for name in variables or () if "=" not in name and name not in os.environ]
    if not unset:
        return
    from dotenv.parser import parse_stream

    for file in lab.overrides().compose.env_files or (".env",):
        with suppress(OSError), (lab.root / file).open(encoding="utf-8-sig", errors="replace") as text:
            for name in (binding.key for binding in parse_stream(text) if binding.key in unset):
                raise UsageError(
                    "FG0881",
                    f"-e {name} has no value",
                    why=f"only {file} sets it, and your shell has not exported it",
                    hint=f"export it, or write -e {name}=VALUE",
                    changed=False,
                )


def _settings(variables: list[str] | None, user: str | None, workdir: str | None) -> CommandSettings:
    from forge.plan.interfaces.host import CommandSettings
    from forge.plan.resources import Secret

    env = {}
    for variable in variables or ():
        name, has_value, value = variable.partition("=")
        if not re.fullmatch(r"[^\s#]+", name):
            raise typer.BadParameter("write NAME=VALUE, or NAME to pass on your own value", param_hint="-e")
        if has_value:
            env[name] = Secret(value)
        elif name in os.environ:
            env[name] = Secret(os.environ[name])
    return CommandSettings(env, user, workdir)
