"""Find the addresses at which this machine reaches a lab."""

from collections.abc import Callable, Iterator
from contextlib import suppress
from typing import NamedTuple

from forge.app.lab import LocatedLab, open_host
from forge.app.service_ports import published_ports
from forge.app.systems import system_of
from forge.errors import UsageError
from forge.plan.network.host_ports import ALL_ADDRESSES, forward_binding, port_bindings
from forge.plan.network.listeners import main_port
from forge.plan.resources import PortBinding
from forge.plan.values import Key
from forge.spec.services import Service

_LOOPBACK = {ALL_ADDRESSES: "127.0.0.1", "::": "::1"}


class Address(NamedTuple):
    """A host and a port. It is a socket address, and prints as HOST:PORT for use in a URL."""

    host: str
    port: int

    def __str__(self) -> str:
        return f"[{self.host}]:{self.port}" if ":" in self.host else f"{self.host}:{self.port}"


def address_of(port: PortBinding) -> Address:
    return Address(_LOOPBACK.get(port.bind, port.bind), port.host)


class Addresses:
    """Looks up the addresses at which this machine reaches a lab's services and forwards.

    If a process's address is asked for without a port, and it has only one open port, that choice is
    remembered. `changed_meanings` can then warn if the process opens more ports.
    """

    def __init__(self, lab: LocatedLab, warn: Callable[[str], None]) -> None:
        self._lab = lab
        self._warn = warn
        self._only_ports: set[tuple[str, int]] = set()
        self.services: set[str] = set()
        """The services whose address was asked for."""

    def find(self, name: str, port: int | str | None) -> Address:
        """Return the host address of a service's port or of a forward.

        A service with ports wins over a forward of the same name. Raises UsageError FG0408.
        """
        lab = self._lab
        system_of(lab).refresh()  # in an attachment, an automatic host port changes with each start
        spec = lab.load().environment.spec
        service = next((service for service in spec.services if service.name == name), None)
        forward = next((forward for forward in spec.forwards if forward.name == name), None)
        if forward is not None and not (service and service.ports):
            found = forward_binding(forward, lab.state().allocation.ports)
            if not found.host:
                raise UsageError(
                    "FG0408", f"forward {name!r} has no port yet", hint="run `up`", changed=False
                )
        elif port is None and service is not None:
            found = self._of_bare_name(service)
        else:
            hint = f"for a Service in a cluster, call lab.forward(CLUSTER, {name!r})"
            found = published_ports(lab, name, None if port is None else str(port), if_unknown=hint)[0]
        if service is not None and (forward is None or service.ports):
            self.services.add(name)
        return address_of(found)

    def _of_bare_name(self, service: Service) -> PortBinding:
        name = service.name
        found = _main_port(self._lab, service, published_ports(self._lab, name))
        assigned = service.env.get("PORT", "")
        if service.image or service.ports or found.target == assigned:
            return found
        # Every line of a Procfile gets a PORT, but only `web` is expected to listen on it.
        if name == "web" and assigned:
            self._warn(
                f"web listens on {found.target}, and gets a minute from its start to open its PORT. "
                f"If {found.target} is its port, set PORT to that in its `env`"
            )
            with suppress(UsageError):
                return published_ports(self._lab, name, assigned)[0]
        self._only_ports.add((name, found.container))
        return found

    def changed_meanings(self) -> Iterator[str]:
        """Yield a warning for each service whose address was asked for without a port, and is now ambiguous.

        Such a service listened on only one port then, and has opened more since. The caller may have meant
        one of the new ports.
        """
        state = self._lab.store.read() if self._only_ports else None
        if state is None or state.suspension:
            return
        host = open_host(state.runtime, self._lab.state_dir)
        for name, port in sorted(self._only_ports):
            ports = {listener.port for listener in host.listeners(Key("service", name)) or ()}
            if ports > {port}:
                listed = ", ".join(map(str, sorted(ports)))
                what = f"{name} meant port {port}, and now listens on several ports: {listed}"
                yield f"{what} ({_say_which(name)})"


def _say_which(name: str) -> str:
    return f"say which one, as in lab.address({name!r}, PORT) or --url http://{name}:PORT/"


def _main_port(lab: LocatedLab, service: Service, ports: tuple[PortBinding, ...]) -> PortBinding:
    published = [port.target for port in port_bindings(service, lab.state().allocation.ports)]
    # If their order is unknown, none of several ports counts as the first.
    if not system_of(lab).traits.has_ordered_ports:
        published = published if len(set(published)) == 1 else []
    found = main_port(ports, [*published, service.env.get("PORT", "")])
    if found is None:
        name = service.name
        raise UsageError(
            "FG0408",
            f"service {name!r} listens on several ports: {', '.join(port.target for port in ports)}",
            hint=_say_which(name),
            changed=False,
        )
    return found
