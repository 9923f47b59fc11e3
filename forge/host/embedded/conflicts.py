"""Find the other labs and programs that use a loopback subnet or a host port."""

import contextlib
from collections.abc import Collection, Mapping
from ipaddress import IPv4Address, IPv4Network
from pathlib import Path

from forge import borrowed_ports
from forge.embedded.process.client import SupervisorClient
from forge.embedded.process.faults import sessions
from forge.embedded.process.network.reservation import reserved_subnets
from forge.embedded.process.spec import ProcessStatus
from forge.errors import ForgeError, OperationFailed
from forge.host.embedded import processes, subnet_claims, subnet_notices
from forge.host.system import host_network
from forge.plan.interfaces.host import PortHolder
from forge.plan.resources import ServiceResource
from forge.plan.values import Observed
from forge.probes.result import ProbeResult


def unclaimed_subnets_in_use(
    claims: Collection[subnet_claims.SubnetClaim], own_addresses: Collection[str | None]
) -> Mapping[str, str]:
    """Return the loopback /16 subnets that are in use without being in *claims*, each with its user.

    The user is a lab of another Unix user or state home, or a program that listens in the subnet.
    """
    claimed = [IPv4Network(c.subnet) for c in claims]
    elsewhere = {*reserved_subnets(), *subnet_notices.posted_subnets()} - {c.subnet for c in claims}
    found = dict.fromkeys(sorted(elsewhere), "a lab of another user or state home")
    for text in host_network.loopback_listeners():
        address = IPv4Address(text)
        if text in own_addresses:
            continue
        block = IPv4Network((int(address) & 0xFFFF0000, 16))
        if block != IPv4Network("127.0.0.0/16") and not any(address in c for c in claimed):
            found[str(block)] = f"a program that listens on {text}"
    return found


def find_port_holder(bind: str, port: int, state_dirs: Collection[str]) -> PortHolder | None:
    """Return the process that holds a port on any address of *bind*, or None if the port is free.

    If it belongs to a lab in *state_dirs*, the result identifies the service and its lab.
    """
    for address in host_network.expand(bind):
        if address in (processes.HOST_ADDRESS, "::1") and borrowed_ports.is_borrowed(port):
            continue
        found = host_network.port_holder(address, port)
        if found is not None:
            status = _find_publisher(address, port, state_dirs)
            return (
                PortHolder(bind, port, found.holder)
                if status is None
                else _service_holder(bind, port, status)
            )
    return None


def _service_holder(bind: str, port: int, status: ProcessStatus) -> PortHolder:
    service = processes.observe_service(status)
    environment = service.owner.environment if service.owner else "?"
    return PortHolder(bind, port, f"{service.key} of environment {environment}", service.owner, service.key)


def _find_publisher(address: str, port: int, state_dirs: Collection[str]) -> ProcessStatus | None:
    """Find the service whose relay listens on the address."""
    for state_dir in state_dirs:
        with contextlib.suppress(ForgeError):  # skip supervisors that do not respond
            for status in SupervisorClient(Path(state_dir) / "runtime" / ".supervisor").statuses():
                if (address, port) in status.ports:
                    return status
    return None


def with_port_holder(
    error: OperationFailed, service: ServiceResource, state_dirs: Collection[str]
) -> OperationFailed:
    """Add the program that holds the port to a port conflict error (FG0504).

    Other errors are returned unchanged.
    """
    if error.code != "FG0504":
        return error
    found = (find_port_holder(port.bind, port.host, state_dirs) for port in service.tcp_ports)
    holder = next((h for h in found if h is not None), None)
    if holder is None:
        return error
    why = f"{holder.bind}:{holder.port} is held by {holder.holder}"
    return OperationFailed(error.code, error.what, why=why, hint=error.hint, changed=False)


def reject_foreign_answer(result: ProbeResult, service: Observed, address: str, port: int) -> ProbeResult:
    """Turn a passed health check into a failure if another program, and not the service, answered it.

    The false pass would hide that the service cannot listen. A service on the host network is exempt: it may
    check any port of this machine, as it may on Docker.
    """
    if not result.ok or service.pid is None or address == processes.HOST_ADDRESS:
        return result
    if sessions.is_served_by_another(service.pid, (address, port)):
        return ProbeResult(ok=False, detail=f"another program answered, which listens on 0.0.0.0:{port}")
    return result
