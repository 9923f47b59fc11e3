"""List a lab's host ports, and pick the automatic ones, which the state then records for reuse."""

import zlib
from collections.abc import Callable, Iterator, Mapping
from dataclasses import replace
from itertools import chain

from forge.errors import OperationFailed
from forge.plan.resources import PortBinding
from forge.plan.values import Key
from forge.spec.forwards import Forward
from forge.spec.model import Environment
from forge.spec.services import PortMapping, Service

AUTOMATIC = range(20_000, 30_000)
"""The range of automatic host ports.

It lies below NodePorts and the kernel's ephemeral range, where an outgoing connection could take a port.
"""
ALL_ADDRESSES = "0.0.0.0"  # noqa: S104 - the documented default


def port_bindings(service: Service, allocated: Mapping[str, int]) -> tuple[PortBinding, ...]:
    """Return the service's published ports. An automatic one is 0 until it is allocated."""
    declared = map(_binding, service.ports)
    return tuple(replace(port, host=port.host or allocated.get(_key(service, port), 0)) for port in declared)


def forward_binding(forward: Forward, allocated: Mapping[str, int]) -> PortBinding:
    """Return the local address and port of a port forward. An automatic port is 0 until it is allocated."""
    return PortBinding(forward.bind_address, forward.local_port or allocated.get(_forward_key(forward), 0), 0)


def host_ports(spec: Environment, allocated: Mapping[str, int]) -> Iterator[tuple[Key, PortBinding]]:
    """Yield the host port of each service's or cluster's `ports` and of each forward, with its owner's key.

    Ports that only a cluster's `kindConfig` maps are not included.
    """
    for service in spec.spec.services:
        for binding in port_bindings(service, allocated):
            yield Key("service", service.name), binding
    for cluster in spec.spec.clusters:
        for port in cluster.ports:
            yield Key("cluster", cluster.name), _binding(port)
    for forward in spec.spec.forwards:
        yield Key("forward", forward.name), forward_binding(forward, allocated)


def allocate_ports(
    spec: Environment, recorded: Mapping[str, int], is_free: Callable[[PortBinding], bool]
) -> dict[str, int]:
    """Choose a host port for each published port or forward that sets none, keeping recorded choices.

    The search starts at a hash of the lab's name, so labs that start together try different ports. Raises
    OperationFailed FG0504 if no port is free.
    """
    wanted = {
        _key(s, port): port for s in spec.spec.services for port in port_bindings(s, {}) if not port.host
    }
    wanted |= {_forward_key(f): forward_binding(f, {}) for f in spec.spec.forwards if not f.local_port}
    taken = {port.host for _, port in host_ports(spec, {})}
    allocated = {key: port for key, port in recorded.items() if key in wanted and port not in taken}
    taken |= set(recorded.values())
    start = zlib.crc32(spec.metadata.name.encode()) % len(AUTOMATIC)
    candidates = (port for port in chain(AUTOMATIC[start:], AUTOMATIC[:start]) if port not in taken)
    for key in sorted(wanted.keys() - allocated.keys()):
        allocated[key] = next((port for port in candidates if is_free(replace(wanted[key], host=port))), 0)
        if not allocated[key]:
            raise OperationFailed(
                "FG0504",
                f"no host port from {AUTOMATIC[0]} to {AUTOMATIC[-1]} is free for {key}",
                hint="set the host port in forge.yaml",
                changed=False,
            )
    return allocated


def _binding(port: PortMapping) -> PortBinding:
    return PortBinding(port.bind_address or ALL_ADDRESSES, port.host, port.container, port.protocol)


def _forward_key(forward: Forward) -> str:
    return f"forward/{forward.name} {forward.bind_address}"


def _key(service: Service, port: PortBinding) -> str:
    return f"{service.name} {port.bind} {port.target}"
