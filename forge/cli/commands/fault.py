"""The `fault` commands."""

import time
from contextlib import suppress
from typing import TYPE_CHECKING, Annotated, Any, Literal

import typer
from typer import Argument, Option
from typer.core import TyperGroup

from forge.cli.commands.sweep import drill, sweep
from forge.cli.completion import names_of
from forge.cli.options import (
    LAB,
    PARALLEL,
    TIMEOUT_S,
    GlobalFlags,
    Parallel,
    Timeout,
    global_flags,
    parse_duration,
    seconds_option,
)
from forge.cli.session import session
from forge.errors import UsageError

if TYPE_CHECKING:
    from forge.app.faults.network import TrafficOptions


class FaultCommands(TyperGroup):
    """The `fault` command group, which generates a subcommand for each fault kind that has none here.

    A generated subcommand takes only targets, `--for` and `--timeout`. It is built on demand, because the
    registry of fault kinds is slow to import.
    """

    def list_commands(self, ctx: Any) -> list[str]:
        from forge.plan.faults.records import FaultMode

        return list(dict.fromkeys((*super().list_commands(ctx), *(mode.value for mode in FaultMode))))

    def get_command(self, ctx: Any, cmd_name: str) -> Any:
        command = super().get_command(ctx, cmd_name)
        if command is None and cmd_name in self.list_commands(ctx):
            return _plain_command(cmd_name)
        return command


app = typer.Typer(
    cls=FaultCommands,
    help="Inject faults into services, workloads, nodes or clusters.\n\n"
    "NAME is a service, a cluster, CLUSTER/KIND/NAME or CLUSTER/NAMESPACE/KIND/NAME. `up` ends all faults.",
)
Targets = Annotated[
    list[str],
    Argument(
        metavar="NAME",
        help="A service, a cluster, or a workload, pod or node as CLUSTER[/NAMESPACE]/KIND/NAME.",
        autocompletion=names_of("service", "cluster", only_created=True),
    ),
]
Ends = Annotated[
    list[str],
    Argument(
        metavar="NAME",
        help="Clusters or services.",
        autocompletion=names_of("service", "cluster", only_created=True),
    ),
]
Services = Annotated[
    list[str],
    Argument(
        metavar="SERVICE",
        help="Services with a named volume.",
        autocompletion=names_of("service", only_created=True),
    ),
]
Peers = Annotated[
    list[str] | None,
    Option(
        "--peer",
        metavar="NAME",
        help="The other side, or `host` for this machine; repeatable. Defaults to all others in the lab.",
        autocompletion=names_of("service", "cluster", only_created=True),
    ),
]
Way = Annotated[
    Literal["both", "out", "in"],
    Option("--direction", help="Affect what NAME sends (out), what it receives (in), or both."),
]


def _percent(text: str) -> float:
    with suppress(ValueError):
        if 0.001 <= (percent := float(text.removesuffix("%"))) <= 100:
            return percent
    raise typer.BadParameter("write 0.001 to 100, such as 5 or 5%")


def _pod_name(text: str) -> str:
    # `--pod "$POD"` gives an empty name if the variable is unset. That must not widen the fault to all pods
    # of the workload.
    if not text:
        raise typer.BadParameter("write the name of a pod, or `any`")
    return text


Pod = Annotated[
    str | None,
    Option(
        "--pod",
        parser=_pod_name,
        metavar="NAME",
        help="Hit only this pod of a workload, or `any` one of them.",
    ),
]
Duration = Annotated[
    float | None,
    Option(
        "--for",
        parser=parse_duration,
        metavar="DURATION",
        help="End the fault after this time, such as 30s. The command does not wait for that.",
    ),
]


@app.command()
@global_flags(*LAB, "output", "lock_timeout")
def stop(
    flags: GlobalFlags,
    *,
    names: Targets,
    grace: Annotated[
        float | None,
        seconds_option("Time between a service's SIGTERM and SIGKILL. Default: its own.", least=0.1),
    ] = None,
    pod: Pod = None,
    duration: Duration = None,
    timeout: Timeout = TIMEOUT_S,
) -> None:
    """Stop targets gracefully until `fault restore`.

    \b
    Examples:
      praxis-forge fault stop web
      praxis-forge fault stop east/shop/deployment/api --for 30s
    """
    _inject(flags, names, "stop", timeout, duration, grace=grace, pod=pod)


@app.command()
@global_flags(*LAB, "output", "lock_timeout")
def kill(
    flags: GlobalFlags,
    *,
    names: Targets,
    pod: Pod = None,
    duration: Duration = None,
    timeout: Timeout = TIMEOUT_S,
) -> None:
    """SIGKILL services, workloads or nodes until `fault restore`.

    Returns when the processes have exited. In a lab's `existing` cluster, pods get SIGTERM first.
    With --pod, the workload's controller replaces that pod at once.

    \b
    Examples:
      praxis-forge fault kill primary
      praxis-forge fault kill east/statefulset/db --pod db-0
      praxis-forge fault kill dev/node/dev-worker2
    """
    _inject(flags, names, "kill", timeout, duration, pod=pod)


@app.command()
@global_flags(*LAB, "output", "lock_timeout")
def pause(
    flags: GlobalFlags,
    *,
    names: Targets,
    pod: Pod = None,
    duration: Duration = None,
    timeout: Timeout = TIMEOUT_S,
) -> None:
    """Freeze services, workloads or nodes until `fault restore`.

    They keep their memory and connections, and answer nothing. In an `existing` cluster, the nodes must be
    kind's containers on this machine's engine.

    \b
    Examples:
      praxis-forge fault pause web --for 10s
    """
    _inject(flags, names, "pause", timeout, duration, pod=pod)


@app.command()
@global_flags(*LAB, "output", "lock_timeout")
def partition(
    flags: GlobalFlags,
    *,
    names: Targets,
    peers: Peers = None,
    direction: Way = "both",
    pod: Pod = None,
    duration: Duration = None,
    timeout: Timeout = TIMEOUT_S,
) -> None:
    """Cut targets off from the network until `fault restore`.

    With --peer, they are cut off only from those peers. They keep running, and this machine still reaches
    their ports and API, unless a service has the peer `host`.
    Of an embedded cluster, only traffic to load-balancer addresses and node ports is cut.
    Workloads and pods need a kind cluster. Their peers are others in that cluster, or CLUSTER/api.

    \b
    Examples:
      praxis-forge fault partition east
      praxis-forge fault partition web --peer db --direction out
      praxis-forge fault partition db --peer host
      praxis-forge fault partition dev/statefulset/etcd --pod etcd-0
      praxis-forge fault partition dev/deployment/operator --peer dev/api
      praxis-forge fault partition dev/node/dev-worker --for 2m
    """
    _inject(flags, names, "partition", timeout, duration, traffic=_traffic(peers, direction), pod=pod)


@app.command()
@global_flags(*LAB, "output", "lock_timeout")
def delay(
    flags: GlobalFlags,
    *,
    names: Ends,
    by: Annotated[
        float,
        Option(parser=parse_duration, metavar="DURATION", help="Delay in each direction, such as 200ms."),
    ],
    jitter: Annotated[
        float | None,
        Option(parser=parse_duration, metavar="DURATION", help="Vary the delay by up to this much."),
    ] = None,
    peers: Peers = None,
    direction: Way = "both",
    duration: Duration = None,
    timeout: Timeout = TIMEOUT_S,
) -> None:
    """Delay traffic until `fault restore`.

    The delay applies to each direction, and adds to any delay in `network.links`.

    \b
    Examples:
      praxis-forge fault delay east --by 200ms --jitter 20ms
      praxis-forge fault delay web --peer db --by 1s --for 1m
    """
    traffic = _traffic(peers, direction, delay_s=by, jitter_s=jitter or 0.0)
    _inject(flags, names, "delay", timeout, duration, traffic=traffic)


@app.command()
@global_flags(*LAB, "output", "lock_timeout")
def loss(
    flags: GlobalFlags,
    *,
    names: Targets,
    percent: Annotated[
        float,
        Option(parser=_percent, metavar="N", help="Share of packets to drop in each direction: 5 or 5%."),
    ],
    peers: Peers = None,
    direction: Way = "both",
    pod: Pod = None,
    duration: Duration = None,
    timeout: Timeout = TIMEOUT_S,
) -> None:
    """Drop packets at random until `fault restore`.

    On the embedded runtime a TCP stream loses nothing, and stalls as for a retransmission instead.

    \b
    Examples:
      praxis-forge fault loss east --percent 5
      praxis-forge fault loss dev/pod/db-1 --percent 30
    """
    traffic = _traffic(peers, direction, loss=percent / 100)
    _inject(flags, names, "loss", timeout, duration, traffic=traffic, pod=pod)


@app.command()
@global_flags(*LAB, "output", "lock_timeout")
def refuse(
    flags: GlobalFlags,
    *,
    names: Targets,
    peers: Peers = None,
    pod: Pod = None,
    duration: Duration = None,
    timeout: Timeout = TIMEOUT_S,
) -> None:
    """Reset and refuse TCP connections until `fault restore`.

    To its callers, the target seems to restart. It keeps running, with its data, its health checks and the
    connections that it has opened itself. A service refuses this machine only with `--peer host`.
    Workloads and pods need a kind cluster, and still accept `kubectl port-forward`.

    \b
    Examples:
      praxis-forge fault refuse db --for 5s
      praxis-forge fault refuse db --peer web --peer host
      praxis-forge fault refuse dev/statefulset/db --peer dev/deployment/web
    """
    _inject(flags, names, "refuse", timeout, duration, traffic=_traffic(peers, "both"), pod=pod)


@app.command("power-loss")
@global_flags(*LAB, "output", "lock_timeout")
def power_loss(
    flags: GlobalFlags,
    *,
    names: Services,
    whole_disk: Annotated[
        bool, Option("--whole-disk", help="Refuse a volume that is only a folder, and so loses less.")
    ] = False,
    duration: Duration = None,
    timeout: Timeout = TIMEOUT_S,
) -> None:
    """Kill services, and discard their unsynced disk writes.

    They stay down until `fault restore`. Only named volumes lose data, and no restore brings it back.
    On Docker, each volume needs a `size`.

    \b
    Examples:
      praxis-forge fault power-loss db
      praxis-forge fault power-loss n1 n2 n3 --for 5s
    """
    _inject(flags, names, "power-loss", timeout, duration, whole_disk=whole_disk)


@app.command("disk-full")
@global_flags(*LAB, "output", "lock_timeout")
def disk_full(
    flags: GlobalFlags, *, names: Services, duration: Duration = None, timeout: Timeout = TIMEOUT_S
) -> None:
    """Fill the volumes of services until `fault restore`.

    Only named volumes with a `size` are filled. Writes that need a new block fail with ENOSPC.

    \b
    Examples:
      praxis-forge fault disk-full db --for 30s
    """
    _inject(flags, names, "disk-full", timeout, duration)


def _plain_command(name: str) -> Any:
    """Make the command of a fault that takes only targets and a duration.

    The help text is the docstring of the fault's class.
    """
    from forge.app.faults.kinds import KINDS
    from forge.plan.faults.records import FaultMode

    def command(
        flags: GlobalFlags, *, names: Targets, duration: Duration = None, timeout: Timeout = TIMEOUT_S
    ) -> None:
        _inject(flags, names, name, timeout, duration)

    single = typer.Typer(add_completion=False, rich_markup_mode=None)
    register = single.command(name, help=KINDS[FaultMode(name)].__doc__)
    register(global_flags(*LAB, "output", "lock_timeout")(command))
    return typer.main.get_command(single)


def _traffic(peers: list[str] | None, direction: str, **values: float) -> TrafficOptions:
    from forge.app.faults.network import TrafficOptions
    from forge.plan.faults.records import Direction

    return TrafficOptions(tuple(peers or ()), Direction(direction), **values)


def _inject(
    flags: GlobalFlags,
    names: list[str],
    how: str,
    timeout: float,
    duration: float | None,
    *,
    grace: float | None = None,
    traffic: TrafficOptions | None = None,
    pod: str | None = None,
    whole_disk: bool = False,
) -> None:
    from forge.app.faults import inject as use_case
    from forge.app.faults.network import ALL_TRAFFIC
    from forge.app.run_options import RunListener
    from forge.cli.signals import cancel_on_signal
    from forge.plan.faults.records import FaultMode
    from forge.render.faults import faults_json, injected_lines

    with session(flags) as (lab, console), cancel_on_signal(console.note_from_signal) as cancel:
        listener = RunListener(console.note, lambda _: None, lambda _: None)
        held = use_case.inject(
            lab,
            names,
            FaultMode(how),
            listener,
            cancel,
            grace_s=grace,
            timeout_s=timeout,
            duration_s=duration,
            traffic=traffic or ALL_TRAFFIC,
            pod=pod or "",
            whole_disk=whole_disk,
        )
        console.result(injected_lines(held, time.time()), faults_json(held))


app.command()(drill)
app.command()(sweep)


@app.command()
@global_flags(*LAB, "runtime", "output", "lock_timeout")
def restore(
    flags: GlobalFlags,
    *,
    names: Annotated[
        list[str] | None,
        Argument(
            metavar="NAME",
            help="Faults to end, or targets whose faults all end.",
            autocompletion=names_of("fault", only_created=True),
        ),
    ] = None,
    everything: Annotated[bool, Option("--all", help="End every active fault.")] = False,
    parallel: Parallel = PARALLEL,
    timeout: Timeout = TIMEOUT_S,
) -> None:
    """End faults and wait until their targets are ready.

    \b
    Examples:
      praxis-forge fault restore web
      praxis-forge fault restore --all
    """
    from forge.app.faults import inject as use_case
    from forge.app.run_options import RunOptions
    from forge.cli.runner import run_plan

    with session(flags) as (lab, console):
        if bool(names) == everything:
            raise UsageError("FG0780", "pass either fault names or --all", changed=False)
        request = RunOptions(parallel=parallel, timeout_s=timeout)
        run_plan(
            "restore",
            console,
            lambda listener, cancel: use_case.restore(lab, names or (), listener, cancel, request=request),
            if_nothing="No active faults.",
        )


@app.command("list")
@global_flags(*LAB, "output", read_only=True)
def list_(flags: GlobalFlags) -> None:
    """List the active faults.

    \b
    Examples:
      praxis-forge fault list --output json
    """
    from forge.app.faults.inject import active_faults
    from forge.app.systems import system_of
    from forge.render.faults import faults_json, faults_lines

    with session(flags, search=()) as (lab, console):
        held = active_faults(lab)
        lines = faults_lines(held, time.time(), console.out, ends_faults=system_of(lab).wording.ends_faults)
        console.result(map(console.hint, lines), faults_json(held))
