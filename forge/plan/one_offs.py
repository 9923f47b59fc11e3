"""Derive the one-off of `run` from its service, as `docker compose run` does. No I/O."""

from __future__ import annotations

from dataclasses import dataclass, replace
from typing import Final

from forge.plan.interfaces.host import AS_SERVICE, CommandSettings
from forge.plan.resources import RestartPolicy, ServiceResource

KIND: Final = "run"
_LONGEST_STEM = 48
"""With its suffix, the name must still be a host name."""


@dataclass(frozen=True, slots=True)
class OneOff:
    """The arguments of `run`.

    Attributes:
        command: Empty for the service's own.
        entrypoint: None for the service's own. Another one also drops the service's command.
        with_ports: Publish the service's ports.
        keep: Leave the container until `down`.
    """

    service: str
    command: tuple[str, ...] = ()
    entrypoint: tuple[str, ...] | None = None
    settings: CommandSettings = AS_SERVICE
    with_ports: bool = False
    tty: bool = False
    keep: bool = False


def one_off_of(service: ServiceResource, request: OneOff, unique: str) -> ServiceResource:
    """It has neither the service's names nor its address, so it gets none of the service's traffic."""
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
        hostname=None,
        aliases=(),
        restart=RestartPolicy.NO,
        max_restarts=None,
        health=None,
    )
