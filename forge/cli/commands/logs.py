"""The `logs` command."""

import sys
import time
from collections.abc import Sequence
from itertools import chain
from typing import Annotated

import typer
from typer import Argument, Option

from forge.cli.completion import names_of
from forge.cli.options import LAB, GlobalFlags, global_flags, tail_option
from forge.cli.session import session

app = typer.Typer()


@app.command()
@global_flags(*LAB, "output", read_only=True)
def logs(
    flags: GlobalFlags,
    *,
    names: Annotated[
        list[str] | None,
        Argument(
            metavar="NAME",
            help="Services, clusters, namespaces, workloads or pods, such as web, east/web or 'api-*'. "
            "Default: all but the pods of Kubernetes itself.",
            autocompletion=names_of("service", "cluster", only_created=True),
        ),
    ] = None,
    follow: Annotated[
        bool, Option("-f", "--follow", help="Stream new lines, across restarts and new pods.")
    ] = False,
    tail: Annotated[int | None, tail_option("Show the last N lines of each container, or `all`.")] = None,
    since: Annotated[
        str | None, Option(metavar="WHEN", help="Show lines newer than 10s, 5m, 2h or 2026-01-31T12:00:00Z.")
    ] = None,
    timestamps: Annotated[bool, Option("-t", "--timestamps", help="Show the time of each line.")] = False,
    no_prefix: Annotated[bool, Option("--no-prefix", help="Omit the name of the service or pod.")] = False,
) -> None:
    """Show the logs of services and pods, merged by time.

    With --output json, prints one object per line.
    """
    print_logs(flags, names or (), tail, since, follow=follow, timestamps=timestamps, prefix=not no_prefix)


def print_logs(
    flags: GlobalFlags,
    names: Sequence[str],
    tail: int | None,
    since: str | None,
    *,
    follow: bool,
    timestamps: bool,
    prefix: bool,
    only_services: bool = False,
) -> None:
    from forge.app.logs.follow import LabLogs, LogRequest
    from forge.cli import streams
    from forge.cli.signals import cancel_on_signal
    from forge.render.logs import LogFormatter, LogStyle, log_json, parse_since

    search = names if only_services else ()
    with session(flags, search=search) as (lab, console), cancel_on_signal(lambda _: None) as stopped:
        instant = None if since is None else parse_since(since, time.time())
        lab_logs = LabLogs(lab, LogRequest(tuple(names), tail, instant, follow, only_services), console.note)
        stored = lab_logs.stream()
        width = max(map(len, lab_logs.labels), default=0)
        printer = LogFormatter(LogStyle(width, timestamps=timestamps, prefix=prefix), console.out)
        as_text = log_json if console.is_json else printer.line
        if follow:
            streams.on_reader_closed(sys.stdout, stopped.set)
            lab_logs.report_exits(console.progress, stopped)  # on stderr, so that stdout has only the logs
        new = lab_logs.follow(stopped) if follow else ()
        for text in chain(streams.in_blocks(map(as_text, stored)), map(as_text, new)):
            if stopped.is_set() or not streams.write_result(sys.stdout, text):
                break
    if stopped.signal_number:
        raise typer.Exit(128 + stopped.signal_number)
