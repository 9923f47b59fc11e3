"""Describe a Compose project or a kind cluster that Forge is attached to. No I/O.

An attachment is the user's own running system. Forge injects faults into it and ends them, and never creates
or removes a part of it. Compose may replace any container between two commands, so each command looks the
containers up again and merges what it finds into the record.
"""

import shlex
from collections import Counter
from collections.abc import Collection, Iterable, Mapping, Sequence
from dataclasses import field, replace

from forge.errors import UsageError
from forge.plan.objects import ObjectRef
from forge.plan.resources import PortBinding
from forge.plan.values import Key, Owner
from forge.spec.compose.project import lab_name
from praxis_frozen import Frozen

PROJECT_VARIABLE = "COMPOSE_PROJECT_NAME"


class BindMount(Frozen):
    """A file or folder of this machine that a container mounts."""

    source: str
    target: str
    is_read_only: bool


class ProjectContainer(Frozen):
    """One container of a Compose project, as Forge last saw it. It holds no environment variable.

    Attributes:
        name: Forge's name for the container, as in a lab: `my-db` for `my_db`, and `web-2` for a replica.
        service, number: The Compose service, and the number of this replica.
        networks: The container's IPv4 address on each of its networks. An address is empty until Forge has
            seen the container run.
        network_mode: The engine's setting, such as `host` or `container:ID`.
        ports: The published TCP ports. An automatic host port is 0 until Forge has seen the container run.
        tmpfs: The paths whose files are in memory, and so are lost when the container ends.
        depends_on: The condition for each Compose service that this one waits for.
        is_job: The container is meant to end. Any other container has failed if it exits, even with 0.
    """

    name: str
    service: str
    number: int
    id: str
    container_name: str
    image: str
    networks: Mapping[str, str] = field(default_factory=dict)
    network_mode: str = ""
    ports: tuple[PortBinding, ...] = ()
    binds: tuple[BindMount, ...] = ()
    tmpfs: tuple[str, ...] = ()
    depends_on: Mapping[str, str] = field(default_factory=dict)
    has_health_check: bool = False
    is_job: bool = False

    @property
    def identity(self) -> tuple[str, int]:
        """The service and replica number, which stay the same when Compose replaces the container."""
        return self.service, self.number

    @property
    def network_owner(self) -> str:
        """The id of the container whose network this one uses, as a sidecar does, or an empty string."""
        kind, _, owner = self.network_mode.partition(":")
        return owner if kind == "container" else ""

    @property
    def own_networks(self) -> Mapping[str, str]:
        """The networks on which the container has an interface of its own."""
        has_interfaces = not self.network_owner and self.network_mode not in ("host", "none")
        return self.networks if has_interfaces else {}

    @property
    def address(self) -> str:
        return next(filter(None, self.own_networks.values()), "")


class Attachment(Frozen):
    """The stored description of a user's Compose project or kind cluster that Forge is attached to.

    Attributes:
        name: The name of the Compose project or of the kind cluster.
        id: A random id, which takes the place of a lab's.
        folder: The folder in which commands find the attachment.
        runtime, endpoint: The container engine, and the address at which it was reached.
        is_cluster: The attachment is a kind cluster, and not a Compose project.
        workloads: The cluster's workloads, apart from those of Kubernetes itself.
        overruled_project: The value of COMPOSE_PROJECT_NAME when `attach PROJECT` named the project.
    """

    name: str
    id: str
    folder: str
    runtime: str
    endpoint: str
    is_cluster: bool = False
    containers: tuple[ProjectContainer, ...] = ()
    workloads: tuple[ObjectRef, ...] = ()
    overruled_project: str = ""

    def __str__(self) -> str:
        return f"the kind cluster {self.name}" if self.is_cluster else f"the Compose project {self.name}"

    @property
    def owner(self) -> Owner:
        return Owner(self.name, self.id)

    def container(self, name: str) -> ProjectContainer | None:
        return next((one for one in self.containers if one.name == name), None)

    @property
    def network_owners(self) -> dict[str, str]:
        """For each sidecar, the name of the container whose network it uses, or its id if that is gone."""
        names = {one.id: one.name for one in self.containers}
        sidecars = [one for one in self.containers if one.network_owner]
        return {one.name: names.get(one.network_owner, one.network_owner) for one in sidecars}

    @property
    def presumed_jobs(self) -> list[str]:
        """The containers that count as jobs only because they had exited with 0 when Forge first saw them.

        The engine reports the same of a worker that the user has stopped.
        """
        awaited = _awaited_services(self.containers, "completed")
        return [one.name for one in self.containers if one.is_job and one.service not in awaited]

    def compose_command(self, verb: str, names: Iterable[str] = ()) -> str:
        """Return a command such as `docker compose -p shop start web`, in backticks for use in a message.

        *names* are Forge's names of the containers. With `-p`, most Compose commands need no Compose file.
        """
        wanted = set(names)
        services = sorted({one.service for one in self.containers if one.name in wanted})
        return f"`{shlex.join([self.runtime, 'compose', '-p', self.name, *verb.split(), *services])}`"

    def require_project(self, selected: str) -> None:
        """Raise UsageError FG0972 if COMPOSE_PROJECT_NAME, whose value is *selected*, names another project.

        The user's own `docker compose` then means a copy, and a fault would hit the wrong data.
        """
        if selected not in ("", self.name, self.overruled_project):
            raise UsageError(
                "FG0972",
                f"this folder is attached to {self}, but {PROJECT_VARIABLE} is {selected!r}",
                hint=f"unset the variable, or run `praxis-forge detach` and attach to {selected!r}",
                changed=False,
            )

    def rejection(self, what: str, instead: str = "") -> UsageError:
        """Return the error FG0971 for an action that would create or remove a part of an attached system."""
        own_tool = "`kind` and `kubectl`" if self.is_cluster else f"`{self.runtime} compose`"
        return UsageError(
            "FG0971",
            f"cannot {what} while this folder is attached to {self}",
            why="when attached, Forge only injects faults and ends them",
            hint=f"use {instead or own_tool}, or first run `praxis-forge detach`",
            changed=False,
        )


def merged_containers(
    known: Sequence[ProjectContainer], found: Sequence[ProjectContainer], with_faults: Collection[str]
) -> tuple[ProjectContainer, ...]:
    """Merge a Compose project's current containers with Forge's record of them, and return the result.

    Each container gets its Forge name and its `is_job` flag. A stopped one keeps its last known addresses.

    Args:
        known: The containers in the record.
        found: The containers that the engine lists now. Their `is_job` is True if they have exited like a
            job.
        with_faults: The names that active faults refer to. Scaling `web` from one replica to two would
            otherwise rename it to `web-1`, and its fault would have no target.
    """
    earlier = {one.identity: one for one in known}
    was_job = {one.service: one.is_job for one in known}
    replicas = Counter(one.service for one in found)
    jobs = _awaited_services(found, "completed")
    servers = _awaited_services(found, "healthy")

    taken = set(with_faults)
    merged = []
    for one in sorted(found, key=lambda container: container.identity):
        before = earlier.get(one.identity)
        if before is not None and before.name in with_faults:
            name = before.name
        else:
            name = _free_name(one, taken, is_replicated=replicas[one.service] > 1)
        taken.add(name)
        # The first look at a service decides. A server that later exits with 0 must not become a job.
        looks_like_a_job = was_job.get(one.service, one.is_job)
        is_job = one.service in jobs or (looks_like_a_job and one.service not in servers)
        merged.append(_with_last_addresses(replace(one, name=name, is_job=is_job), before))
    return tuple(merged)


def _awaited_services(containers: Iterable[ProjectContainer], condition: str) -> set[str]:
    """Return the Compose services that another service's `depends_on` waits for with this condition."""
    awaited: set[str] = set()
    for container in containers:
        awaited.update(name for name, wanted in container.depends_on.items() if wanted == condition)
    return awaited


def _free_name(container: ProjectContainer, taken: Collection[str], *, is_replicated: bool) -> str:
    """Return a name that no other container has. `my_db` and `my-db` would otherwise share one."""
    name = lab_name(container.service) or "service"
    if is_replicated:
        name += f"-{container.number}"
    while name in taken:
        name += f"-{container.number}"
    return name


def _with_last_addresses(now: ProjectContainer, before: ProjectContainer | None) -> ProjectContainer:
    """Fill in a stopped container's IP addresses and automatic host ports from its earlier record.

    The engine does not report them for a stopped container. A container that was replaced inherits nothing.
    """
    if before is None or before.id != now.id:
        return now
    networks = {name: address or before.networks.get(name, "") for name, address in now.networks.items()}
    has_all_ports = all(port.host for port in now.ports)
    return replace(now, networks=networks, ports=now.ports if has_all_ports else before.ports)


def address_changes(before: ProjectContainer, after: ProjectContainer) -> list[str]:
    """Return a message for each IP address or host port that a container's restart has changed.

    The container's clients may still use the old ones.
    """
    changes = []
    for network, address in after.own_networks.items():
        old_address = before.networks.get(network)
        if address and old_address and address != old_address:
            changes.append(f"{after.name} came back at {address} instead of {old_address}")
    # One port of a container may be published several times, so those that have stayed are left out first.
    old_ports = {(port.bind, port.container): port.host for port in before.ports if port not in after.ports}
    for port in after.ports:
        old_port = None if port in before.ports else old_ports.get((port.bind, port.container))
        if port.host and old_port and port.host != old_port:
            changes.append(f"{after.name} came back on the host port {port.host} instead of {old_port}")
    return changes


def why_no_own_network(container: ProjectContainer, others: Iterable[ProjectContainer]) -> str:
    """Return why a network fault cannot single out this container, or an empty string."""
    if container.network_owner:
        owner = next((one.name for one in others if one.id == container.network_owner), "another container")
        return f"{container.name} uses the network of {owner}, and shares its network faults"
    if not container.own_networks:
        return f"{container.name} has no network of its own (`network_mode: {container.network_mode}`)"
    return ""


def share_a_network(first: ProjectContainer, second: ProjectContainer) -> bool:
    return not first.own_networks.keys().isdisjoint(second.own_networks)


def why_no_network_fault(attachment: Attachment, target: Key, peers: Sequence[Key]) -> str:
    """Return why a network fault cannot act between these attached containers, or an empty string.

    The target and each peer need a network stack of their own, and each peer must share a network with the
    target. An attached kind cluster is always refused as a target.
    """
    if attachment.is_cluster:
        return f"{target} is a whole cluster, which Forge did not create"
    containers = {one.name: one for one in attachment.containers}
    for end in (target, *peers):
        if why := why_no_own_network(containers[end.name], attachment.containers):
            return why
    for peer in peers:
        if not share_a_network(containers[target.name], containers[peer.name]):
            return f"{target.name} and {peer.name} share no network"
    return ""
