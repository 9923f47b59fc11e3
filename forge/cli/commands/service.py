"""The `service` commands."""

import time
from collections.abc import Sequence
from dataclasses import asdict
from typing import Annotated

import typer
from typer import Argument, Option

from forge.cli.commands.logs import print_logs
from forge.cli.commands.running import exec_
from forge.cli.completion import names_of
from forge.cli.options import (
    LAB,
    PARALLEL,
    PASS_THROUGH,
    TIMEOUT_S,
    GlobalFlags,
    Parallel,
    Timeout,
    global_flags,
    seconds_option,
    tail_option,
)
from forge.cli.session import session

app = typer.Typer(help="List, start and stop services, read logs and run commands.")
ServiceNames = Annotated[
    list[str], Argument(metavar="NAME", help="Service names.", autocompletion=names_of("service"))
]
_created_services = names_of("service", only_created=True)
CreatedNames = Annotated[
    list[str], Argument(metavar="NAME", help="Service names.", autocompletion=_created_services)
]
Services = Annotated[
    list[str] | None,
    Argument(metavar="SERVICE", help="Only these services.", autocompletion=names_of("service")),
]


@app.command("list")
@global_flags(*LAB, "output", read_only=True)
def list_(flags: GlobalFlags) -> None:
    """List the lab's services and their state."""
    from forge.app.services import services
    from forge.render.status import services_json, services_lines

    with session(flags, search=()) as (lab, console):
        rows = [(line.name, line.live) for line in services(lab)]
        console.result(services_lines(rows, time.time(), console.out), services_json(rows))


@app.command()
@global_flags(*LAB, "output", "lock_timeout")
def start(
    flags: GlobalFlags, *, names: ServiceNames, parallel: Parallel = PARALLEL, timeout: Timeout = TIMEOUT_S
) -> None:
    """Start services and their dependencies, and wait until ready."""
    start_services(flags, names, parallel, timeout)


def start_services(flags: GlobalFlags, names: Sequence[str], parallel: int, timeout: float) -> None:
    from forge.app import services
    from forge.app.run_options import RunOptions
    from forge.cli.runner import run_plan

    with session(flags) as (lab, console):
        request = RunOptions(parallel=parallel, timeout_s=timeout)
        run_plan(
            "start", console, lambda listener, cancel: services.start(lab, names, listener, cancel, request)
        )


@app.command()
@global_flags(*LAB, "output", "lock_timeout")
def restart(
    flags: GlobalFlags, *, names: CreatedNames, parallel: Parallel = PARALLEL, timeout: Timeout = TIMEOUT_S
) -> None:
    """Restart services, leaving their dependencies running.

    To restart the whole lab, run `praxis-forge stop` and then `praxis-forge start`.
    """
    from forge.app import services
    from forge.app.run_options import RunOptions
    from forge.cli.runner import run_plan

    with session(flags) as (lab, console):
        request = RunOptions(parallel=parallel, timeout_s=timeout)
        run_plan(
            "restart",
            console,
            lambda listener, cancel: services.restart(lab, names, listener, cancel, request),
        )


@app.command()
@global_flags(*LAB, "output", "lock_timeout")
def stop(
    flags: GlobalFlags,
    *,
    names: CreatedNames,
    grace: Annotated[
        float | None, seconds_option("Time until SIGKILL. Default: its stopGracePeriod, or 10s.", least=0)
    ] = None,
) -> None:
    """Stop services until `up` or `service start`."""
    from forge.app import services
    from forge.app.run_options import RunListener

    with session(flags) as (lab, console):
        listener = RunListener(console.note, lambda _: None, lambda _: None)
        stopped = services.stop(lab, names, listener, grace_s=grace)
        lines = [f"stopped {name}" for name in stopped] or ["nothing was running"]
        console.result(lines, {"stopped": list(stopped)})


@app.command()
@global_flags(*LAB, "output", read_only=True)
def logs(
    flags: GlobalFlags,
    *,
    names: Annotated[
        list[str] | None,
        Argument(metavar="NAME", help="Services. Default: all.", autocompletion=_created_services),
    ] = None,
    follow: Annotated[bool, Option("-f", "--follow", help="Stream new lines, across restarts.")] = False,
    tail: Annotated[int | None, tail_option("Show the last N lines of each service, or `all`.")] = None,
    since: Annotated[
        str | None, Option(metavar="WHEN", help="Show lines newer than 10s, 5m, 2h or 2026-01-31T12:00:00Z.")
    ] = None,
    timestamps: Annotated[bool, Option("-t", "--timestamps", help="Show the time of each line.")] = False,
    no_prefix: Annotated[bool, Option("--no-prefix", help="Omit the service name.")] = False,
) -> None:
    """Show service logs.

    With --output json, prints one object per line.
    """
    print_logs(
        flags,
        names or (),
        tail,
        since,
        follow=follow,
        timestamps=timestamps,
        prefix=not no_prefix,
        only_services=True,
    )


@app.command()
@global_flags(*LAB, "output", read_only=True)
def port(
    flags: GlobalFlags,
    *,
    name: Annotated[str, Argument(metavar="NAME", help="Service name.", autocompletion=_created_services)],
    target: Annotated[
        str | None, Argument(metavar="PORT", help="Container port, such as 80 or 53/udp. Default: all.")
    ] = None,
) -> None:
    """Print the host address of a service's published ports."""
    from forge.app.service_ports import published_ports

    with session(flags, search=(name,)) as (lab, console):
        ports = published_ports(lab, name, target)
        console.result([p.endpoint for p in ports], {"ports": [asdict(p) for p in ports]})


app.command("exec", context_settings=PASS_THROUGH)(exec_)
