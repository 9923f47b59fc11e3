"""Build the one-off container or process of `praxis-forge run`, as `docker compose run` does. No I/O.

The module also finds the active network faults that such a container would bypass.
"""

from collections.abc import Iterable
from dataclasses import replace
from typing import Final

from forge.errors import UsageError
from forge.plan.faults.records import Fault
from forge.plan.interfaces.host import AS_SERVICE, CommandSettings
from forge.plan.resources import RestartPolicy, ServiceResource
from forge.plan.values import Key
from praxis_frozen import Frozen

KIND: Final = "run"
_LONGEST_STEM = 48
"""How many characters of a service's name go into the name of its `praxis-forge run` container.

The limit keeps that name a valid host name.
"""


class OneOff(Frozen):
    """The arguments of `praxis-forge run`, which runs one command in a new container of a service.

    Attributes:
        command: The command to run, or empty for the service's own command.
        entrypoint: The entrypoint, or None for the service's own. Setting it also drops the service's
            command.
        with_ports: If True, publish the service's ports.
        keep: If True, the container stays until `down`.
    """

    service: str
    command: tuple[str, ...] = ()
    entrypoint: tuple[str, ...] | None = None
    settings: CommandSettings = AS_SERVICE
    with_ports: bool = False
    tty: bool = False
    keep: bool = False


def one_off_of(service: ServiceResource, request: OneOff, unique: str) -> ServiceResource:
    """Return a copy of a service's definition for `praxis-forge run`, with the request's overrides applied.

    The copy has neither the service's aliases nor its IP address, so the lab's traffic to the service does
    not reach it. It has no restart policy and no health check, and publishes ports only on request.
    """
    args = request.command
    entrypoint = request.entrypoint
    if entrypoint is None:
        entrypoint = service.entrypoint
        args = args or service.args
    return replace(
        service,
        name=f"{service.name[:_LONGEST_STEM]}-run-{unique}",
        container=f"{service.container}-run-{unique}",
        entrypoint=entrypoint,
        args=args,
        env={**service.env, **request.settings.env},
        user=request.settings.user or service.user,
        working_dir=request.settings.working_dir or service.working_dir,
        ports=service.ports if request.with_ports else (),
        address=None,
        hostname=service.hostname if service.compose_defaults else None,
        aliases=(),
        restart=RestartPolicy.NO,
        max_restarts=None,
        health=None,
    )


def escaped_faults(faults: Iterable[Fault], service: Key) -> list[Fault]:
    """Return the active network faults that a `run` of this service would wrongly bypass.

    A network fault is a set of rules for the addresses that the lab had when the fault began, and a one-off
    gets a new address. A fault between two other services leaves this service's traffic alone anyway.
    """
    escaped = []
    for fault in faults:
        if fault.traffic is not None and (service in fault.traffic.ends or not fault.has_named_peers):
            escaped.append(fault)
    return escaped


def escape_rejection(service: Key, faults: Iterable[Fault]) -> UsageError:
    """Return the error FG0960 for a `run` of a service that would bypass these network faults."""
    return UsageError(
        "FG0960",
        f"cannot run {service.name} once during {', '.join(map(str, faults))}",
        why="it would get a new address, which the fault does not affect, so a test could pass wrongly",
        hint="run the command in a running service with `praxis-forge exec SERVICE COMMAND`, "
        "or end the fault with `praxis-forge fault restore --all`",
        changed=False,
    )
