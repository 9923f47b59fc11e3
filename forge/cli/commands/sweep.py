"""The `fault sweep` command and its flags. forge/cli/sweep.py runs the sweep."""

from __future__ import annotations

from pathlib import Path
from typing import Annotated, Any

from typer import Argument, Option

from forge.cli.completion import names_of
from forge.cli.options import LAB, TIMEOUT_S, GlobalFlags, Timeout, global_flags, seconds_option
from forge.cli.session import session

_DAY_S = 86_400


def _time_option(text: str) -> Any:
    return seconds_option(text, least=0.001, most=_DAY_S)


@global_flags(*LAB, "runtime", "output", "lock_timeout")
def sweep(
    flags: GlobalFlags,
    *,
    names: Annotated[
        list[str] | None,
        Argument(
            metavar="[FAULT:]NAME",
            help="Only these targets or faults, such as db, kill:db or 'app*'.",
            autocompletion=names_of("service", "cluster"),
        ),
    ] = None,
    url: Annotated[
        str | None, Option("--url", metavar="URL", help="Request this URL. The final status must be 2xx.")
    ] = None,
    header: Annotated[
        list[str] | None,
        Option(
            "--header", "-H", metavar="LINE", help="Send 'Name: value', or the lines of @FILE. Repeatable."
        ),
    ] = None,
    data: Annotated[
        list[str] | None,
        Option("--data", "-d", metavar="DATA", help="POST this body, or @FILE, as curl does."),
    ] = None,
    data_binary: Annotated[
        list[str] | None, Option(metavar="DATA", help="Like --data, but keep the line ends of @FILE.")
    ] = None,
    method: Annotated[
        str | None, Option("--request", "-X", metavar="METHOD", help="Use this method. Default: GET or POST.")
    ] = None,
    insecure: Annotated[
        bool, Option("--insecure", "-k", help="Do not verify the server's certificate.")
    ] = False,
    command: Annotated[
        str | None, Option(metavar="LINE", help="Run this shell command instead. It must exit with 0.")
    ] = None,
    expect: Annotated[
        list[str] | None, Option(metavar="[FAULT:]NAME", help="Accept this outage. Repeatable.")
    ] = None,
    skip: Annotated[
        list[str] | None, Option(metavar="[FAULT:]NAME", help="Leave these faults out. Repeatable.")
    ] = None,
    restart: Annotated[
        bool, Option("--restart", help="Restart the running services between faults, on an older lab too.")
    ] = False,
    ignore_edits: Annotated[
        bool,
        Option("--ignore-edits", help="Sweep a process whose code was edited as it is, without a restart."),
    ] = False,
    hold: Annotated[float, _time_option("Seconds for which each fault lasts.")] = 5.0,
    rest: Annotated[float, _time_option("Seconds without a failed request around each fault.")] = 2.0,
    recovery: Annotated[float, _time_option("Seconds for a recovery, and for a proxy's cooldown.")] = 30.0,
    request_timeout: Annotated[float, _time_option("Seconds after which a request has failed.")] = 2.0,
    rate: Annotated[
        float | None,
        Option(min=0.5, max=100, metavar="N", help="Requests a second. Default: 10, or 4 with --command."),
    ] = None,
    report: Annotated[
        Path | None,
        Option(metavar="DIR", help="Where the timeline, JSON and JUnit go. Default: a temporary directory."),
    ] = None,
    timeout: Timeout = TIMEOUT_S,
) -> None:
    """Find single points of failure, without writing a test.

    Pauses, partitions and kills each service, workload and cluster in turn while it sends requests. A
    killed service runs its entrypoint again. Without --restart, only a lab that the sweep made itself is
    reset between faults. After `attach`, it kills only if an argument such as 'kill:*' asks for that. Exits
    with 6 after an outage that is not expected, or if the lab does not recover.

    \b
    Examples:
      praxis-forge fault sweep --url http://127.0.0.1:8080/
      praxis-forge fault sweep --url https://web/cart -k -H @headers.txt -d item=1
      praxis-forge fault sweep --command ./check.sh --hold 30s --expect proxy
    """
    from forge.app.run_options import RunOptions
    from forge.cli import sweep as use_case
    from forge.sweep.attached_rounds import AttachedRounds
    from forge.sweep.curl_flags import request_shape
    from forge.sweep.rounds import Rounds
    from forge.sweep.run import Timing

    with session(flags) as (located, console):
        options = use_case.SweepOptions(
            url=url,
            command=command,
            shape=request_shape(method, header or (), data or (), data_binary or (), insecure=insecure),
            only=names or (),
            skipped=skip or (),
            expected=expect or (),
            timing=Timing(hold, rest, recovery, rate or (4 if command else 10)),
            request_timeout_s=request_timeout,
            report=report,
            ignores_edits=ignore_edits,
        )
        if restart:
            located.refuse_attachment("restart services between faults")
        rounds_type = AttachedRounds if located.is_attached else Rounds
        rounds = rounds_type(located, RunOptions(timeout_s=timeout), may_restart=restart)
        with rounds.lab:
            use_case.sweep(rounds, console, options)
