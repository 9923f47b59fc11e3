"""Find the ports on which a running service listens. They tell a server from a job."""

from __future__ import annotations

from forge.host.system.container_ports import listening_ports
from forge.host.system.cpu_waits import is_in_container
from forge.plan.interfaces.host import Host
from forge.plan.values import Observed
from forge.spec.services import Service


def ports_of(service: Service, live: Observed, host: Host) -> set[int]:
    """Return its TCP ports, or none if the system does not tell."""
    listeners = host.listeners(live.key)
    if listeners is not None:
        return {listener.port for listener in listeners}
    if live.pid and service.network != "host" and is_in_container(live.pid, live.id):
        return listening_ports(live.pid)
    return set()
