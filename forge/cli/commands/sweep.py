"""The `fault sweep` and `fault drill` commands and their flags. forge/cli/fault_run.py runs them."""

from dataclasses import replace
from pathlib import Path
from typing import TYPE_CHECKING, Annotated, Any

from typer import Argument, Option

from forge.cli.completion import names_of
from forge.cli.options import LAB, TIMEOUT_S, GlobalFlags, Timeout, global_flags, seconds_option
from forge.cli.session import session

if TYPE_CHECKING:
    from forge.app.lab import LocatedLab
    from forge.cli.fault_run import RunFlags
    from forge.fault_run.rounds import Rounds
    from forge.fault_run.waits import Timing

_DAY_S = 86_400
_HOLD_S = 5.0
_REST_S = 2.0
_RECOVERY_S = 30.0
_REQUEST_TIMEOUT_S = 2.0


def _time_option(text: str) -> Any:
    return seconds_option(text, least=0.001, most=_DAY_S)


Url = Annotated[
    str | None, Option("--url", metavar="URL", help="Request this URL. The final status must be 2xx.")
]
Headers = Annotated[
    list[str] | None,
    Option("--header", "-H", metavar="LINE", help="Send 'Name: value', or the lines of @FILE. Repeatable."),
]
Data = Annotated[
    list[str] | None, Option("--data", "-d", metavar="DATA", help="POST this body, or @FILE, as curl does.")
]
BinaryData = Annotated[
    list[str] | None, Option(metavar="DATA", help="Like --data, but keep the line ends of @FILE.")
]
Method = Annotated[
    str | None, Option("--request", "-X", metavar="METHOD", help="Use this method. Default: GET or POST.")
]
Insecure = Annotated[bool, Option("--insecure", "-k", help="Do not verify the server's certificate.")]
Command = Annotated[
    str | None, Option(metavar="LINE", help="Run this shell command instead. It must exit with 0.")
]
Rest = Annotated[float, _time_option("Seconds without a failed request around each fault.")]
Rate = Annotated[
    float | None,
    Option(min=0.5, max=100, metavar="N", help="Requests a second. Default: 10, or 4 with --command."),
]
ReportFolder = Annotated[
    Path | None,
    Option(metavar="DIR", help="Where the timeline, JSON and JUnit go. Default: a temporary directory."),
]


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
    url: Url = None,
    header: Headers = None,
    data: Data = None,
    data_binary: BinaryData = None,
    method: Method = None,
    insecure: Insecure = False,
    command: Command = None,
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
        Option(
            "--ignore-edits", help="Sweep a lab with edited code or migrations as it is, without a restart."
        ),
    ] = False,
    hold: Annotated[
        float | None,
        _time_option("Seconds for which each fault lasts. Default: 5, or as a readiness probe needs."),
    ] = None,
    rest: Rest = _REST_S,
    recovery: Annotated[
        float, _time_option("Seconds for a recovery, and for a proxy's cooldown.")
    ] = _RECOVERY_S,
    request_timeout: Annotated[
        float, _time_option("Seconds after which a request has failed.")
    ] = _REQUEST_TIMEOUT_S,
    rate: Rate = None,
    report: ReportFolder = None,
    timeout: Timeout = TIMEOUT_S,
) -> None:
    """Find single points of failure, without writing a test.

    Pauses, partitions and kills each service, workload and cluster in turn while it sends requests. Unless
    the sweep created the lab, it resets nothing between faults, and kills only if an argument or --expect
    names that fault, as 'kill:*' does. After `attach`, --restart restarts only what a fault has left broken.
    Exits with 6 after an outage that is not expected, or if the lab does not recover.

    \b
    Examples:
      praxis-forge fault sweep --url http://127.0.0.1:8080/
      praxis-forge fault sweep '*' 'kill:*' --url http://127.0.0.1:8080/
      praxis-forge fault sweep --url https://web/cart -k -H @headers.txt -d item=1
      praxis-forge fault sweep --command ./check.sh --hold 30s --expect proxy
    """
    from forge.cli.fault_run import RunFlags
    from forge.cli.sweep import SweepRun
    from forge.fault_run.curl_flags import request_shape

    with session(flags) as (located, console):
        run_flags = RunFlags(
            url=url,
            command=command,
            shape=request_shape(method, header or (), data or (), data_binary or (), insecure=insecure),
            only=names or (),
            skipped=skip or (),
            expected=expect or (),
            timing=_timing(hold, rest, recovery, rate, command),
            request_timeout_s=request_timeout if request_timeout != _REQUEST_TIMEOUT_S else None,
            report=report,
            ignores_edits=ignore_edits,
            may_restart=restart,
        )
        rounds = _rounds(located, timeout, "sweep", may_restart=restart)
        with rounds.lab:
            SweepRun(rounds, console, _with_repeated(run_flags)).run()


@global_flags(*LAB, "runtime", "output", "lock_timeout")
def drill(
    flags: GlobalFlags,
    *,
    names: Annotated[
        list[str] | None,
        Argument(
            metavar="NAME",
            help="Only these targets, such as db or 'cache*'. A member of a replicated store must be named.",
            autocompletion=names_of("service"),
        ),
    ] = None,
    url: Url = None,
    header: Headers = None,
    data: Data = None,
    data_binary: BinaryData = None,
    method: Method = None,
    insecure: Insecure = False,
    command: Annotated[
        str | None,
        Option(metavar="LINE", help="Run this smoke test instead, one at a time. It must exit with 0."),
    ] = None,
    skip: Annotated[
        list[str] | None,
        Option(metavar="[CALLER@]NAME", help="Leave out a target, or one of its callers. Repeatable."),
    ] = None,
    stop: Annotated[
        bool,
        Option("--stop", help="Make the second outage a real restart. Data held only in memory is lost."),
    ] = False,
    restart: Annotated[
        bool,
        Option("--restart", help="Restart edited processes first, and the suspects after a finding."),
    ] = False,
    ignore_edits: Annotated[
        bool,
        Option("--ignore-edits", help="Drill even if the lab runs code or migrations from before an edit."),
    ] = False,
    hold: Annotated[float, _time_option("Seconds for which each outage lasts.")] = _HOLD_S,
    rest: Rest = _REST_S,
    recovery: Annotated[
        float, _time_option("Seconds within which everything must work again.")
    ] = _RECOVERY_S,
    request_timeout: Annotated[
        float | None,
        _time_option("Seconds after which a request has failed. Default: learned from the first requests."),
    ] = None,
    rate: Rate = None,
    report: ReportFolder = None,
    timeout: Timeout = TIMEOUT_S,
) -> None:
    """Check that each caller recovers from a dependency's outage.

    Watches which services call which. Each called service then resets its connections and refuses new
    ones, twice, which aborts open transactions. With --stop, it is stopped and started again the second
    time. Exits with 6 if a service does not recover, or if there is no verdict, as when a caller does not
    reconnect. Use a request that needs every dependency.

    \b
    Examples:
      praxis-forge fault drill --stop --command 'make smoke'
      praxis-forge fault drill db --url http://127.0.0.1:8080/orders --skip reports@db
    """
    from forge.cli.drill import DrillRun
    from forge.cli.fault_run import RunFlags
    from forge.fault_run.curl_flags import request_shape

    with session(flags) as (located, console):
        timing = _timing(hold if hold != _HOLD_S else None, rest, recovery, rate, command)
        run_flags = RunFlags(
            url=url,
            command=command,
            shape=request_shape(method, header or (), data or (), data_binary or (), insecure=insecure),
            only=names or (),
            skipped=[one for one in skip or () if "@" not in one],
            skipped_pairs=[one for one in skip or () if "@" in one],
            expected=(),
            timing=replace(timing, is_serial=bool(command)),
            request_timeout_s=request_timeout,
            report=report,
            ignores_edits=ignore_edits,
            may_restart=restart,
        )
        # A drill never resets a lab, so its `--restart` means nothing to the rounds.
        rounds = _rounds(located, timeout, "drill", may_restart=False)
        with rounds.lab:
            DrillRun(rounds, console, _with_repeated(run_flags), stops=stop, timeout_s=timeout).run()


def _timing(
    hold: float | None, rest: float, recovery: float, rate: float | None, command: str | None
) -> Timing:
    from forge.fault_run.waits import Timing

    default_rate = 4 if command else 10
    timing = Timing(hold or _HOLD_S, rest, recovery, rate or default_rate)
    return replace(timing, is_hold_chosen=hold is not None, is_rate_chosen=rate is not None)


def _with_repeated(flags: RunFlags) -> RunFlags:
    """Add the flags that differ from their defaults, for the commands that a run suggests."""
    timing = flags.timing
    is_given = {
        f"--hold={timing.hold_s:g}s": timing.is_hold_chosen,
        f"--request-timeout={flags.request_timeout_s or 0:g}s": flags.request_timeout_s is not None,
        f"--rest={timing.rest_s:g}s": timing.rest_s != _REST_S,
        f"--recovery={timing.recovery_s:g}s": timing.recovery_s != _RECOVERY_S,
        f"--rate={timing.rate:g}": timing.is_rate_chosen,
        "--restart": flags.may_restart,
        "--ignore-edits": flags.ignores_edits,
    }
    return replace(flags, repeated=[word for word in is_given if is_given[word]])


def _rounds(located: LocatedLab, timeout_s: float, command: str, *, may_restart: bool) -> Rounds:
    from forge.app.run_options import RunOptions
    from forge.fault_run.attached_rounds import AttachedRounds
    from forge.fault_run.rounds import Rounds

    rounds_type = AttachedRounds if located.is_attached else Rounds
    return rounds_type(located, RunOptions(timeout_s=timeout_s), may_restart=may_restart, command=command)
