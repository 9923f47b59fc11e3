"""Create and remove lab networks.

Docker before 25 allows two networks with one name. So the name is checked again after creation, and the
new network is removed if another appeared.
"""

import time
from collections.abc import Iterable, Mapping
from contextlib import suppress
from ipaddress import ip_network

from forge.errors import ForgeError, OperationFailed, UsageError
from forge.host.engine import errors
from forge.host.engine.client import Engine
from forge.host.engine.create_args import network_args
from forge.host.engine.errors import EngineError
from forge.host.engine.labels import SPEC_HASH, belongs_to, owner_of, resource_labels
from forge.host.engine.models import NetworkInfo
from forge.host.system import host_network
from forge.plan.clusters.kind_config import needs_ipv6
from forge.plan.resources import ClusterResource, NetworkResource
from forge.plan.values import Key, Observed, Owner

_REMOVE_S = 10.0
"""How many seconds the removal of a network waits for its last containers to detach.

Engines detach them only after they have exited.
"""

_POLL_S = 0.1


def create(engine: Engine, key: Key, network: NetworkResource, owner: Owner, fingerprint: str) -> str:
    """Create a lab's container network and return its id.

    A network that this lab already has under that name is reused if its fingerprint matches, and is otherwise
    replaced. Raises NotOurs if another network has the name, and OperationFailed FG0305 if the subnet is
    taken.
    """
    before = engine.networks()
    others = [one for one in before if one.name != network.name]
    for existing in (one for one in before if one.name == network.name):
        if not belongs_to(existing.labels, key, owner):
            raise _name_conflict(engine, existing)
        if existing.labels.get(SPEC_HASH) == fingerprint:
            return existing.id
        _remove(engine, existing, network.name, owner)
    # Docker does not check host routes, and shadowing one (a VPN's) cuts this machine off from it.
    routes = {cidr: holder for cidr, holder in _subnets_with(others).items() if ", br-" not in holder}
    if conflict := _find_overlap(routes, network.subnet):
        raise _subnet_taken(network, conflict)
    bridges = (one for one in others if one.name == "bridge")
    bridge = None if engine.is_podman else next(bridges, NetworkInfo("", ""))
    args = network_args(network, resource_labels(key, owner, fingerprint), bridge)
    try:
        # Docker prints the id, Podman the name.
        created = engine.run("network", "create", *args)
    except EngineError as error:
        raise _cannot_create(engine, network, error) from error
    named = _find_by_name(engine, network.name)
    if other := next((n for n in named if created not in (n.id, n.name)), None):
        with suppress(EngineError):
            engine.call(lambda docker: docker.network.remove(created))
        raise _name_conflict(engine, other)
    return named[0].id if named else created


def remove(engine: Engine, observed: Observed) -> None:
    """Remove a lab's container network, and any duplicate that has the same ownership labels.

    The lab's own containers are disconnected if necessary. Raises OperationFailed FG0306 if the network stays
    in use, as by someone else's container.
    """
    key, owner = observed.key, observed.owner
    for network in engine.networks():
        if network.id == observed.id or (owner and belongs_to(network.labels, key, owner)):
            _remove(engine, network, str(key), owner)


def missing_ipv6_error(engine: Engine, resource: object) -> UsageError | None:
    """Return an error if a cluster needs IPv6 but its network already exists without it.

    kind would otherwise use the network as it is.
    """
    if not (isinstance(resource, ClusterResource) and resource.network and needs_ipv6(resource.kind_config)):
        return None
    if all(any(":" in cidr for cidr in n.subnets) for n in _find_by_name(engine, resource.network)):
        return None
    return UsageError(
        "FG0315",
        f"cluster {resource.name!r} needs IPv6 for its kindConfig.networking.ipFamily",
        why=f"network {resource.network!r} was created without IPv6, and the engine cannot add it",
        hint="run `praxis-forge down`, which deletes the lab's data, and then `up`",
        changed=False,
    )


def used_subnets(engine: Engine) -> dict[str, str]:
    """Return the CIDRs that this machine's routes and the engine's networks use, each with a description.

    The description names the interface or the network, for use in a conflict message.
    """
    return _subnets_with(engine.networks())


def _subnets_with(networks: list[NetworkInfo]) -> dict[str, str]:
    # A full-tunnel VPN overrides the default route with two /1 routes, which contain every subnet.
    used = {
        cidr: holder for cidr, holder in host_network.host_routes().items() if ip_network(cidr).prefixlen > 1
    }
    for network in networks:
        owner = owner_of(network.labels)
        suffix = f" of environment {owner.environment!r}" if owner else ""
        used |= dict.fromkeys(network.subnets, f"network {network.name!r}{suffix}")
    return used


def _find_by_name(engine: Engine, name: str) -> list[NetworkInfo]:
    return [network for network in engine.networks() if network.name == name]


def _find_overlap(used: Mapping[str, str], subnet: str) -> str:
    for cidr, holder in used.items():
        if ip_network(cidr, strict=False).overlaps(ip_network(subnet)):
            return f"{cidr} belongs to {holder}"
    return ""


def _name_conflict(engine: Engine, network: NetworkInfo) -> ForgeError:
    return errors.name_conflict(engine.runtime, "network", network.name, network.labels)


def _cannot_create(engine: Engine, network: NetworkResource, error: EngineError) -> ForgeError:
    if "overlap" in error.message or "already used on the host" in error.message:
        return _subnet_taken(network, _find_overlap(used_subnets(engine), network.subnet) or error.reason)
    failed = errors.operation_failed(f"cannot create network {network.name!r}", error)
    if "already exists" in error.message:
        if others := _find_by_name(engine, network.name):
            return _name_conflict(engine, others[0])
        failed.is_transient = True  # the holder of the name is gone again
    return failed


def _subnet_taken(network: NetworkResource, why: str) -> OperationFailed:
    return OperationFailed(
        "FG0305",
        f"subnet {network.subnet} of network {network.name!r} is taken",
        why=why,
        hint="set spec.network.subnet to a free subnet, or free this one",
        changed=False,
    )


def _remove(engine: Engine, network: NetworkInfo, name: str, owner: Owner | None) -> None:
    deadline = time.monotonic() + _REMOVE_S
    reference = network.name if engine.is_podman else network.id
    while True:
        try:
            engine.remove_network(reference)
            return
        except EngineError as error:
            if error.not_found:
                return
            attached = engine.containers(("network", reference), names=network.endpoints)
            foreign = {c.id: c.name for c in attached if owner is None or owner_of(c.labels) != owner}
            if time.monotonic() >= deadline:
                raise _in_use(engine, name, foreign.values(), error) from error
        # This includes stale endpoints, whose containers are gone.
        for container_id in {*network.endpoints, *(c.id for c in attached)} - foreign.keys():
            _disconnect(engine, reference, container_id)
        time.sleep(_POLL_S)


def _disconnect(engine: Engine, network: str, container_id: str) -> None:
    with suppress(EngineError):
        engine.run("network", "disconnect", "--force", network, container_id)


def _in_use(engine: Engine, name: str, foreign: Iterable[str], error: EngineError) -> OperationFailed:
    names = ", ".join(sorted(foreign))
    failed = OperationFailed(
        "FG0306",
        f"cannot remove {name}",
        why=f"containers from outside this environment are attached: {names}" if names else error.reason,
        hint=f"detach them (`{engine.runtime} network disconnect`), then run the command again",
    )
    failed.is_transient = not names
    return failed
