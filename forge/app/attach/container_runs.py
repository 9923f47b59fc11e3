"""Notice that Compose has ended a fault in an attached project early.

A fault records the container that it hit, and that container's start time. A restore then never touches the
container's successor.
"""

from collections.abc import Mapping
from dataclasses import replace

from forge.host.engine.models import ContainerInfo
from forge.plan.faults.records import ContainerRun, Fault, FaultMode
from forge.plan.values import Key


def with_container(fault: Fault, containers: Mapping[Key, ContainerInfo]) -> Fault:
    """Return the fault with the id and start time of its target's container, if that exists."""
    container = containers.get(target_key(fault))
    return fault if container is None else replace(fault, container=_run_of(container))


def _run_of(container: ContainerInfo) -> ContainerRun:
    return ContainerRun(container.id, container.started_at or 0.0)


def target_key(fault: Fault) -> Key:
    return Key("service", fault.target.name)


def lapse(fault: Fault, containers: Mapping[Key, ContainerInfo]) -> str:
    """Return how a change outside Forge has ended a fault early, or "" if the fault still holds.

    For example, the user's `docker compose up` may have replaced or restarted the target's container.
    """
    hit = fault.container
    if hit is None:
        return ""
    key = target_key(fault)
    container = containers.get(key)
    if container is None:
        return f"the container of {key} was removed"
    if container.id != hit.id:
        return f"the container of {key} was replaced"
    if _run_of(container) != hit and not _was_about_to_restart(fault, container):
        # A start by hand sets the engine's count of restarts back to 0.
        by_whom = "by its restart policy" if container.restarts else "outside Forge"
        return f"{key} was started again {by_whom}"
    if fault.mode is FaultMode.PAUSE and not container.is_up:
        return f"{key} was stopped outside Forge"
    needs_rules_in_peers = fault.traffic and fault.traffic.paths and not fault.traffic.is_held_at_target
    if fault.traffic and needs_rules_in_peers and not fault.has_named_peers:
        for other_key, other in containers.items():
            shares_a_network = not other.networks.keys().isdisjoint(container.networks)
            if other.is_up and shares_a_network and other_key not in fault.traffic.ends:
                return f"{other_key} was started after the fault began"
    return ""


def _was_about_to_restart(fault: Fault, container: ContainerInfo) -> bool:
    """Whether a container's new start time is probably due to its restart policy, and not to the user.

    The policy may start a crashing container once more just before a fault stops it. This is assumed if the
    container is down and has restarted before, and the fault is not a network fault.
    """
    return fault.traffic is None and not container.is_up and container.restarts > 0
