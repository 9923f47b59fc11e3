"""The `attach` and `detach` commands."""

from typing import TYPE_CHECKING, Annotated, Any

import typer
from typer import Argument, Option

from forge.cli.options import TIMEOUT_S, GlobalFlags, Timeout, global_flags
from forge.cli.session import session

if TYPE_CHECKING:
    from forge.plan.attachment import Attachment

app = typer.Typer()


@app.command()
@global_flags("config", "runtime", "output", "lock_timeout")
def attach(
    flags: GlobalFlags,
    *,
    project: Annotated[
        str | None,
        Argument(metavar="PROJECT", help="A Compose project. Default: the one started from this folder."),
    ] = None,
    kind: Annotated[
        str | None, Option(metavar="NAME", help="Attach to this cluster of `kind get clusters` instead.")
    ] = None,
) -> None:
    """Attach to a running Compose project or kind cluster.

    `fault`, `status`, `logs`, `ui`, `test` and pytest then work on it from this folder, without a forge.yaml.
    Forge only injects faults and ends them. They hit your real data.

    \b
    Examples:
      praxis-forge attach
      praxis-forge attach --kind dev
    """
    if project is not None and kind is not None:
        raise typer.BadParameter("name a Compose project or a kind cluster, not both")
    from forge.app.attach.commands import attach as use_case

    with session(flags) as (nearest, console):
        name = project if kind is None else kind
        console.lab = use_case(nearest, name, console.note, is_cluster=kind is not None)
        attachment = console.lab.required_attachment()
        console.result(map(console.hint, _attached_lines(attachment)), _as_json(attachment))


def _attached_lines(attachment: Attachment) -> list[str]:
    servers = [one.name for one in attachment.containers if not one.is_job]
    jobs = [one.name for one in attachment.containers if one.is_job]
    lines = [f"Attached to {attachment}."]
    if servers:
        lines.append(f"Services: {', '.join(servers)}")
    if jobs:
        lines.append(f"Jobs, which a sweep leaves alone: {', '.join(jobs)}")
    if attachment.workloads:
        lines.append(f"Workloads: {', '.join(_workload_names(attachment))}")
    lines.append("Faults hit your real data. `praxis-forge detach` ends them all.")
    return lines


def _workload_names(attachment: Attachment) -> list[str]:
    return [
        f"{attachment.name}/{ref.namespace}/{ref.kind.lower()}/{ref.name}" for ref in attachment.workloads
    ]


def _as_json(attachment: Attachment) -> dict[str, Any]:
    services = [
        {"name": one.name, "service": one.service, "container": one.container_name, "job": one.is_job}
        for one in attachment.containers
    ]
    return {
        "name": attachment.name,
        "type": "kind" if attachment.is_cluster else "compose",
        "runtime": attachment.runtime,
        "services": services,
        "workloads": _workload_names(attachment),
    }


@app.command()
@global_flags("config", "runtime", "output", "lock_timeout")
def detach(flags: GlobalFlags, *, timeout: Timeout = TIMEOUT_S) -> None:
    """Undo `attach`, after ending all faults.

    The project or cluster keeps running. If a fault cannot be ended, the folder stays attached.
    """
    from forge.app.attach import commands
    from forge.app.faults import inject
    from forge.app.run_options import RunOptions
    from forge.cli.progress import Detail
    from forge.cli.runner import run_plan

    with session(flags) as (lab, console):
        attachment = lab.attachment
        if attachment is None:
            console.result(["This folder is not attached."], {"detached": None})
            return
        request = RunOptions(timeout_s=timeout)
        if lab.state().faults:
            run_plan(
                "restore",
                console,
                lambda listener, cancel: inject.restore(lab, (), listener, cancel, request=request),
                detail=Detail.BEFORE_COMMAND,
            )
        commands.detach(lab, console.note)
        console.result([f"Detached from {attachment}."], {"detached": attachment.name})
