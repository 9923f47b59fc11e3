"""Wait for the lab's processes to listen before `praxis-forge test` runs its command, and find their ports.

`up` waits only for published ports, and a Procfile's line gets one only if it spells out `$PORT`. But `npm
start` and `gunicorn app:app` read that variable themselves, and a database has a port of its own.
"""

import time
from collections.abc import Callable, Iterator

from forge.app.lab import LocatedLab, open_host
from forge.app.logs.crashes import service_log
from forge.app.outsiders import reject_held_ports
from forge.errors import Unhealthy
from forge.notes import WarningNote
from forge.plan.interfaces.host import Host
from forge.plan.interfaces.progress import Cancel
from forge.plan.network.listeners import unpublished
from forge.plan.readiness.patience import PATIENCE_S
from forge.plan.resources import PortBinding
from forge.plan.values import Key, Observed, Phase
from forge.spec.procfile import runs_a_server
from forge.spec.services import Service

_POLL_S = 0.2
_SERVER_PATIENCE_S = 15.0
"""Seconds after its start that a known server, such as Redis, gets to open a TCP port.

This is shorter than for the `web` process, because such a server may listen only on a Unix socket.
"""


def await_listening(lab: LocatedLab, note: Callable[[str], None], cancel: Cancel) -> None:
    """Wait until the lab's local processes listen, before `praxis-forge test` runs its command.

    The `web` service must listen on its PORT, and a known server such as Redis on any port. If `web` does
    not, a warning is printed. Raises Unhealthy FG0402 if such a process exits meanwhile.
    """
    for service, host in _processes(lab):
        # `up` has already waited for a service that has a published port or a health check, and for a job.
        if service.ports or service.health_check or service.job:
            continue
        if service.name == "web" and service.env.get("PORT"):
            port = service.env["PORT"]
            if not _await_port(service.name, port, PATIENCE_S, host, lab, note, cancel):
                note(
                    WarningNote(
                        f"web does not listen on its PORT, {port}, a minute after its start. "
                        "If it uses another port, set PORT to that in its `env`"
                    )
                )
        elif runs_a_server(service.shell_line):
            _await_port(service.name, "", _SERVER_PATIENCE_S, host, lab, note, cancel)


def process_ports(lab: LocatedLab) -> Iterator[tuple[Service, list[PortBinding]]]:
    """Yield each service without an image, and where this machine reaches the ports that it has opened."""
    for service, host in _processes(lab):
        key = Key("service", service.name)
        ports = unpublished((), host.last_listeners(key) or ())
        if ports and not service.ports:
            host.export_addresses(key, [(port.bind, port.host) for port in ports])
        yield service, ports


def _processes(lab: LocatedLab) -> Iterator[tuple[Service, Host]]:
    state = lab.state()
    for service in lab.load().environment.spec.services:
        if not service.image and Key("service", service.name) in state.resources:
            yield service, open_host(state.runtime, lab.state_dir)


def _await_port(
    name: str,
    port: str,
    patience_s: float,
    host: Host,
    lab: LocatedLab,
    note: Callable[[str], None],
    cancel: Cancel,
) -> bool:
    """Wait until a running service listens on *port*, or on any port if that is "".

    Returns False only if it still does not listen *patience_s* seconds after its start. It returns True
    without waiting if the service is not running or its ports cannot be read, and also when cancelled. Raises
    Unhealthy FG0402 if the service exits meanwhile.
    """
    key = Key("service", name)
    first = host.inspect_service(key, name)
    # A fault may keep the service stopped on purpose, so waiting for it would be useless.
    if first is None or first.phase is not Phase.RUNNING:
        return True
    deadline = (first.started_at or 0.0) + patience_s
    is_announced = False
    while True:
        listeners = host.listeners(key)
        if listeners is None or any(port in ("", str(listener.port)) for listener in listeners):
            return True
        # Some development servers move to the next port when theirs is taken. The test would then reach the
        # other program that holds the port.
        if listeners:
            reject_held_ports(lab)
        live = host.inspect_service(key, name)
        if live is not None and live.phase in (Phase.FAILED, Phase.COMPLETED):
            raise _exited_early(live, lab)
        if time.time() >= deadline:
            return False
        if not is_announced:
            note(f"waiting for {name} to listen" + (f" on port {port}" if port else ""))
            is_announced = True
        if cancel.wait(_POLL_S):
            return True


def _exited_early(live: Observed, lab: LocatedLab) -> Unhealthy:
    return Unhealthy(
        "FG0402",
        f"{live.key} did not come up",
        why=f"it exited with {live.exit_code} before it listened",
        hint=f"read its full log with: praxis-forge service logs {live.key.name}",
        detail=tuple(service_log(lab, live.key.name)),
    )
