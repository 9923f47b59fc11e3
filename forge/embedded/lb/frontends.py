"""Compute on which addresses the proxy must listen for each Service, and to which endpoints it forwards.

This module does no I/O.
"""

from collections.abc import Mapping, Sequence
from typing import NamedTuple

from forge.embedded.api.machinery.values import Json, dig
from forge.embedded.lb import pools
from forge.embedded.lb.pools import AddressPool

SERVICE = "kubernetes.io/service-name"
type Address = tuple[str, int]


class Frontend(NamedTuple):
    """A TCP or UDP listening address."""

    protocol: str
    address: str
    port: int


def frontends(
    services: Sequence[Json], slices: Sequence[Json], known: Sequence[AddressPool], node: str
) -> Mapping[Frontend, tuple[tuple[Address, ...], Json]]:
    """Map each address on which a Service must listen to its ready endpoints and the Service object.

    *node* is the address for node ports. A load-balancer address counts only if a pool in *known* advertises
    it.
    """
    ends = _endpoints(slices)
    wanted: dict[Frontend, tuple[tuple[Address, ...], Json]] = {}
    for service in services:
        service_key = (service["metadata"].get("namespace", ""), service["metadata"]["name"])
        for port in service["spec"].get("ports") or []:
            protocol = port.get("protocol") or "TCP"
            backends = ends.get((*service_key, protocol, port.get("name") or ""), ())
            for address, number in _listeners(service, port, known, node):
                wanted.setdefault(Frontend(protocol, address, number), (backends, service))
    return wanted


def _listeners(service: Json, port: Json, known: Sequence[AddressPool], node: str) -> list[Address]:
    spec = service["spec"]
    found: list[Address] = []
    if spec.get("clusterIP") not in (None, "", "None"):
        found.append((spec["clusterIP"], port["port"]))
    if port.get("nodePort"):
        found.append((node, port["nodePort"]))
    outer = (*advertised_addresses(service, known), *(spec.get("externalIPs") or []))
    return found + [(address, port["port"]) for address in outer]


def advertised_addresses(service: Json, known: Sequence[AddressPool]) -> list[str]:
    """List the Service's load-balancer addresses that belong to an advertised pool."""
    return [a for a in pools.current(service) if any(p.advertised and p.holds(a) for p in known)]


def _endpoints(slices: Sequence[Json]) -> dict[tuple[str, str, str, str], tuple[Address, ...]]:
    """Index ready endpoints by (namespace, Service, protocol, port name)."""
    found: dict[tuple[str, str, str, str], list[Address]] = {}
    for one in slices:
        service = (one["metadata"].get("labels") or {}).get(SERVICE)
        if not service:
            continue
        for port in one.get("ports") or []:
            key = (
                one["metadata"].get("namespace", ""),
                service,
                port.get("protocol") or "TCP",
                port.get("name") or "",
            )
            current = found.setdefault(key, [])
            current += [
                (str(address), int(port["port"]))
                for endpoint in one.get("endpoints") or []
                if dig(endpoint, "conditions", "ready") is not False
                for address in endpoint["addresses"]
                if port.get("port")
            ]
    return {key: tuple(dict.fromkeys(ends)) for key, ends in found.items()}
