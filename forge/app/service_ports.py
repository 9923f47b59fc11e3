"""Find where this machine reaches a service, for `service port`, `Lab.address` and the sweep."""

import time
from collections.abc import Sequence

from forge.app.lab import LocatedLab, now, open_host
from forge.errors import UsageError
from forge.plan.images.registries import with_registry_services
from forge.plan.network.host_ports import port_bindings
from forge.plan.network.listeners import reachable_ports
from forge.plan.readiness.patience import PATIENCE_S
from forge.plan.resources import PortBinding
from forge.plan.values import Key, Phase

_POLL_S = 0.2


def published_ports(
    lab: LocatedLab, name: str, target: str | None = None, if_unknown: str = ""
) -> tuple[PortBinding, ...]:
    """Return a service's published ports, or only those for the container port *target*.

    For a service without an image, the result also has the ports on which its process listens. Raises
    UsageError FG0408 if there are none. For an unknown service, *if_unknown* is added to the hint.
    """
    state = lab.state()
    declared = with_registry_services(lab.load().environment, state.runtime).spec.services
    by_service: dict[str, list[PortBinding]] = {}
    for service in declared:
        ports = []
        if service.network != "host":
            ports = [port for port in port_bindings(service, state.allocation.ports) if port.host]
        if service.name == name and not service.image:
            ports = _ports_of_process(lab, name, ports, target)
        by_service[service.name] = ports
    found = _matching(by_service.get(name, ()), target)
    if found:
        return found

    known = []
    for owner, ports in by_service.items():
        known += [f"{owner} {port.target}" for port in ports]
    what = f"service {name!r} publishes no port {target or ''}".rstrip()
    hint = f"published ports: {', '.join(known) or 'none'}"
    if name not in by_service:
        what = f"this lab has no service called {name!r}"
        hint = "; ".join(filter(None, (if_unknown, hint)))
    raise UsageError("FG0408", what, hint=hint, changed=False)


def _matching(ports: Sequence[PortBinding], target: str | None) -> tuple[PortBinding, ...]:
    return tuple(port for port in ports if target in (None, port.target, f"{port.target}/tcp"))


def _ports_of_process(
    lab: LocatedLab, name: str, published: list[PortBinding], target: str | None
) -> list[PortBinding]:
    """Return the *published* ports of a service without an image, plus those on which it really listens.

    For a service that has ended, these are the ports on which it last listened. If it has just started, this
    waits for it to listen.
    """
    host = open_host(lab.state().runtime, lab.state_dir)
    key = Key("service", name)
    if target is None and published:
        target = published[0].target
    while True:
        listeners = host.last_listeners(key)
        live = host.inspect_service(key, name)
        if listeners is None or live is None:
            return published
        ports = list(reachable_ports(published, live.address, listeners, has_image=False))
        is_new = (
            live.phase is Phase.RUNNING and not live.restarts and now() - (live.started_at or 0) < PATIENCE_S
        )
        may_open_later = bool(listeners and _matching(published, target))
        if _matching(ports, target) or may_open_later or not is_new:
            break
        time.sleep(_POLL_S)
    if unpublished := [(port.bind, port.host) for port in ports if port not in published]:
        host.export_addresses(key, unpublished)
    in_use = {port.target for port in ports}
    kept = [port for port in published if port in ports or port.target not in in_use]
    return kept + [port for port in ports if port not in kept]
