"""Find the addresses at which this machine reaches a lab."""

from __future__ import annotations

from typing import NamedTuple

from forge.app.lab import Lab
from forge.app.service_ports import published_ports
from forge.errors import UsageError
from forge.plan.host_ports import ALL_ADDRESSES, forward_binding, port_bindings
from forge.plan.listeners import main_port
from forge.plan.resources import PortBinding
from forge.spec.services import Service

_LOOPBACK = {ALL_ADDRESSES: "127.0.0.1", "::": "::1"}


class Address(NamedTuple):
    """A host and a port. It is a socket address, and prints as HOST:PORT for use in a URL."""

    host: str
    port: int

    def __str__(self) -> str:
        return f"[{self.host}]:{self.port}" if ":" in self.host else f"{self.host}:{self.port}"


def find_address(lab: Lab, name: str, port: int | str | None) -> Address:
    """A service wins over a forward of the same name. Raises UsageError FG0408."""
    spec = lab.load().environment.spec
    forward = next((forward for forward in spec.forwards if forward.name == name), None)
    if forward is not None and not any(s.name == name and s.ports for s in spec.services):
        found = forward_binding(forward, lab.state().allocation.ports)
        if not found.host:
            raise UsageError("FG0408", f"forward {name!r} has no port yet", hint="run `up`", changed=False)
    else:
        hint = f"for a Service in a cluster, call lab.forward(CLUSTER, {name!r})"
        ports = published_ports(lab, name, None if port is None else str(port), if_unknown=hint)
        service = next((service for service in spec.services if service.name == name), None)
        found = ports[0]
        if port is None and service is not None:
            found = _main_port(lab, service, ports)
    return Address(_LOOPBACK.get(found.bind, found.bind), found.host)


def _main_port(lab: Lab, service: Service, ports: tuple[PortBinding, ...]) -> PortBinding:
    published = [port.target for port in port_bindings(service, lab.state().allocation.ports)]
    found = main_port(ports, [*published, service.env.get("PORT", "")])
    if found is None:
        name = service.name
        raise UsageError(
            "FG0408",
            f"service {name!r} listens on several ports: {', '.join(port.target for port in ports)}",
            hint=f"say which one, as in lab.address({name!r}, PORT) or --url http://{name}:PORT/",
            changed=False,
        )
    return found
