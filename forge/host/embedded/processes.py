"""Convert services to supervisor process specs, and process statuses to observed services. No I/O."""

import posixpath
import signal
from collections.abc import Callable, Iterable, Mapping
from dataclasses import field

from forge.embedded.process.spec import (
    BindMount,
    Conduct,
    PortForward,
    ProcessRestartPolicy,
    ProcessSpec,
    ProcessStatus,
)
from forge.errors import OperationFailed, UsageError
from forge.plan.details import reported
from forge.plan.network.no_proxy import exemptions
from forge.plan.resources import NetworkMode, PortBinding, ServiceResource
from forge.plan.values import EndedRun, Key, Observed, Owner, Phase
from praxis_frozen import Frozen

HOST_ADDRESS = "127.0.0.1"
GRACE_S = 10.0


class HostSettings(Frozen):
    """The facts about this machine and the lab that are needed to build a service's process spec.

    Attributes:
        environ: The environment variables that every service inherits.
        runtime: The lab's `runtime` directory, which holds each service's own directory.
        group: The gid of the state directory.
        expand: Returns the concrete addresses for a bind address such as 0.0.0.0.
    """

    environ: Mapping[str, str] = field(repr=False)
    runtime: str
    group: int
    expand: Callable[[str], tuple[str, ...]]


def process_spec(
    key: Key, service: ServiceResource, owner: Owner, fingerprint: str, settings: HostSettings
) -> ProcessSpec:
    """Build the spec from which the supervisor starts a service as a process.

    Raises OperationFailed FG0501 if spec.images maps no process to its image, and UsageError FG0501 for an
    unknown `stopSignal`.
    """
    if service.process is None:
        raise no_process_mapping(service.image)
    env = {name: value.reveal() for name, value in service.env.items()}
    env |= exemptions(env, service.peers)
    service_address = address(service)
    hostname = service.hostname or service.name
    conduct = _conduct(service)
    return ProcessSpec(
        name=key.name,
        argv=(*(service.process if service.entrypoint is None else service.entrypoint), *service.args),
        root=f"{settings.runtime}/{service.name}/root",
        env={**settings.environ, "POD_IP": service_address, **env},
        cwd=_working_dir(service),
        base={} if service_address == HOST_ADDRESS else {"HOSTNAME": hostname},
        address=service_address,
        mounts=tuple(BindMount(m.source, m.target, m.create) for m in service.mounts),
        publish=tuple(
            p
            for p in (_publish(port, service_address, settings.expand) for port in service.ports)
            if p.listen
        ),
        restart=ProcessRestartPolicy(service.restart.value),
        grace_s=conduct.grace_s,
        groups=(settings.group,) if service.inherit_host_group else (),
        labels={
            "kind": key.kind,
            "container": service.container,
            "hostname": hostname,
            "aliases": " ".join(service.aliases),
            "environment": owner.environment,
            "owner": owner.environment_id,
            "fingerprint": fingerprint,
            "published": _describe_ports(service.ports, service_address),
            **conduct.labels(),
        },
    )


def _conduct(service: ServiceResource) -> Conduct:
    # A watcher such as esbuild ends with its input, while a job that reads it would never end.
    keeps_stdin = not service.image and not service.is_job
    if service.flag("--interactive") is not None:
        keeps_stdin = service.flag("--interactive") == "true"
    return Conduct(
        keeps_stdin=keeps_stdin,
        max_restarts=service.max_restarts,
        stop_signal=stop_signal(service),
        grace_s=float(service.flag("--stop-timeout") or GRACE_S),
        signals_all=not service.image,
    )


def stop_signal(service: ServiceResource) -> int:
    """Return the number of a service's `stopSignal`, which may be written like SIGINT, int or 2.

    Raises UsageError FG0501 if it is no signal of this machine.
    """
    text = service.flag("--stop-signal") or "SIGTERM"
    name, _, offset = text.upper().removeprefix("SIG").partition("+")
    try:
        number = int(name) if name.isdecimal() else signal.Signals[f"SIG{name}"] + int(offset or 0)
    except KeyError, ValueError:
        number = 0
    if number not in signal.valid_signals():
        what = f"the stopSignal {text!r} of service {service.name!r} is no signal of this machine"
        raise UsageError("FG0501", what, hint="write a name such as SIGINT", changed=False)
    return number


def _working_dir(service: ServiceResource) -> str | None:
    if service.folder is None:
        return service.working_dir and posixpath.normpath(service.working_dir).lstrip("/")
    # With "/." in front, a lab in /data/shop is not taken for a path in a mount at /data.
    return posixpath.join(f"/.{service.folder}", service.working_dir or "")


def observe_service(status: ProcessStatus) -> Observed:
    labels = status.labels
    owner = labels.get("owner")
    ports = labels.get("published", "") if status.phase.value == Phase.RUNNING.value else ""
    return Observed(
        key=Key.of(labels.get("kind", "service"), status.name),
        owner=None if owner is None else Owner(labels.get("environment", ""), owner),
        fingerprint=labels.get("fingerprint"),
        phase=Phase(status.phase.value),
        id=status.id,
        pid=status.pid,
        started_at=status.started_at,
        ended_at=status.ended_at,
        restarts=status.restarts,
        exit_code=status.exit_code,
        address=status.address,
        detail=reported(status.detail or ports),
        ended_runs=tuple(EndedRun(*run) for run in status.ended_runs),
    )


def address(service: ServiceResource) -> str:
    """Return the service's listen address; 127.0.0.1 on the host network."""
    if service.network is NetworkMode.HOST or service.address is None:
        return HOST_ADDRESS
    return service.address


def no_process_mapping(reference: str) -> OperationFailed:
    return OperationFailed(
        "FG0501",
        f"image {reference!r} has no program on the embedded runtime",
        why="this runtime runs no containers, and spec.images maps no process to the image",
        hint=f"add {{name: {reference}, process: [program]}} to spec.images, or use --runtime docker",
        changed=False,
    )


def _publish(
    port: PortBinding, service_address: str, expand: Callable[[str], tuple[str, ...]]
) -> PortForward:
    """Return the settings of the relay that forwards a published host port to an embedded service.

    The relay listens on each address that the port's bind address expands to, except one on which the program
    itself listens at that port. For a wildcard, only loopback is required and the other addresses are
    optional, since an interface may disappear before a restart.
    """
    addresses = expand(port.bind)
    relayed = tuple(a for a in addresses if not (a == service_address and port.host == port.container))
    return PortForward(
        port.host, port.container, relayed, tuple(a for a in relayed if a != addresses[0]), port.protocol
    )


def _describe_ports(ports: Iterable[PortBinding], service_address: str) -> str:
    """Describe published ports: `publishes 127.0.0.1:8443 by relay`."""
    parts = []
    for port in ports:
        is_direct = port.bind == service_address and port.host == port.container
        parts.append(f"{port.endpoint} {'by binding it' if is_direct else 'by relay'}")
    return f"publishes {', '.join(parts)}" if parts else ""
