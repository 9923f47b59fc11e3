"""The resource kind for the lab network, with an allocated or configured subnet.

Whether the network has IPv6 is left out of the hash that detects changes. Otherwise adding one IPv6 cluster
would replace the network, which would delete all the other clusters.
"""

from dataclasses import replace
from typing import Final

from forge import delete
from forge.plan.clusters.kind_config import needs_ipv6
from forge.plan.fingerprint import fingerprint
from forge.plan.interfaces.resource_kind import ApplyContext, PlanContext
from forge.plan.network.allocate import dynamic_range
from forge.plan.resources import NetworkResource
from forge.plan.values import Change, Desired, Key, Observed, Verb
from forge.spec.model import Environment

KIND: Final = "network"
LAB = Key(KIND, "lab")


def desire(spec: Environment, context: PlanContext) -> tuple[Desired, ...]:
    subnet = context.allocation.subnet
    if subnet is None:
        return ()
    name = f"{spec.metadata.name}-net"
    dynamic = None if context.traits.uses_loopback else dynamic_range(subnet)
    resource = NetworkResource(name, subnet, dynamic)
    ipv6 = any(needs_ipv6(c.kind_config) for c in spec.spec.clusters if c.driver != "existing")
    return (Desired(LAB, name, fingerprint(resource), replace(resource, ipv6=ipv6)),)


def apply(change: Change, desired: Desired, observed: Observed | None, context: ApplyContext) -> str:
    resource = desired.resource
    if not isinstance(resource, NetworkResource):
        raise TypeError(f"{desired.key} is not a network")
    if change.verb is Verb.REPLACE and observed is not None:
        delete.network(observed, context)
    return context.host.create_network(desired.key, resource, context.owner, desired.fingerprint)


def remove(observed: Observed, context: ApplyContext) -> None:
    delete.network(observed, context)
