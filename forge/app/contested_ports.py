"""Refuse to start a service on a host port that another lab holds, as in two worktrees or under `--name`."""

import json

from forge.app.other_labs import other_labs
from forge.app.reconcile.held_ports import held_ports
from forge.app.reconcile.prepare import PreparedPlan
from forge.errors import OperationFailed
from forge.plan.network.host_ports import host_ports
from forge.plan.runtimes import traits_of
from forge.plan.values import Key, Verb
from forge.spec.services import PortMapping

_TAKES_PORTS = (Verb.CREATE, Verb.START, Verb.REPLACE, Verb.UPDATE)


def taken_port(prepared: PreparedPlan) -> OperationFailed | None:
    """Return an error if another lab holds a service's host port, before this one builds or migrates."""
    changes = (action.change for action in prepared.plan.actions)
    starting = [one.key for one in changes if one.key.kind == "service" and one.verb in _TAKES_PORTS]
    desired = prepared.desired_state
    ports = {(key, port.host) for key, port in host_ports(desired.spec, {}) if key in starting and port.host}
    if not ports or not any(other_labs(prepared.lab)):
        return None
    holders = held_ports(desired, starting, prepared.state, prepared.factories)
    held = {one.port: one for one in holders if one.owner is not None}
    blocked = [
        one
        for one in desired.spec.spec.services
        if any((Key("service", one.name), port) in ports for port in held)
    ]
    if not blocked:
        return None
    error = OperationFailed(
        "FG0504" if traits_of(prepared.plan.runtime).uses_loopback else "FG0312",
        f"{', '.join(service.name for service in blocked)} cannot start beside another lab",
        why="\n".join(f"port {port} is held by {one.holder}" for port, one in held.items()),
        hint="take that lab down, or let each lab choose its host port with the lines below. "
        "`praxis-forge service port NAME` then prints it. The service must listen on 0.0.0.0",
        changed=False,
    )
    lines = ["", "spec:", "  services:"]
    for service in blocked:
        published = json.dumps([_short_form(port, is_automatic=port.host in held) for port in service.ports])
        lines += [f"    - name: {service.name}", f"      ports: {published}"]
    error.snippet = tuple(lines)
    return error


def _short_form(port: PortMapping, *, is_automatic: bool) -> str:
    address = port.bind_address or "0.0.0.0"  # noqa: S104 - what the file already asks for
    host = "" if is_automatic or not port.host else port.host
    protocol = "" if port.protocol == "tcp" else f"/{port.protocol}"
    return f"{f'[{address}]' if ':' in address else address}:{host}:{port.container}{protocol}"
