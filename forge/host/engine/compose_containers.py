"""Find the containers of Compose projects by Compose's labels. No Compose file is read."""

import re
from collections.abc import Collection, Iterable
from dataclasses import dataclass

from forge.host.engine.client import Engine
from forge.host.engine.labels import compose_project
from forge.host.engine.models import ContainerInfo
from forge.plan.attachment import BindMount, ProjectContainer
from forge.plan.resources import PortBinding
from praxis_frozen import Frozen

PROJECT = "com.docker.compose.project"
_FOLDER = "com.docker.compose.project.working_dir"
_SERVICE = "com.docker.compose.service"
_NUMBER = "com.docker.compose.container-number"
_ONE_OFF = "com.docker.compose.oneoff"
_DEPENDS_ON = "com.docker.compose.depends_on"
_PODMAN_COMPOSE = "io.podman.compose."
_CONDITIONS = {"service_completed_successfully": "completed", "service_healthy": "healthy"}


class FoundProject(Frozen):
    """A Compose project on the engine, with the folders from which its containers were started."""

    name: str
    folders: frozenset[str]
    is_running: bool


def list_projects(engine: Engine) -> list[FoundProject]:
    """List the Compose projects that have a service container on the engine, sorted by name."""
    by_name: dict[str, list[ContainerInfo]] = {}
    for container in filter(_is_service, engine.containers(("label", PROJECT))):
        by_name.setdefault(container.labels[PROJECT], []).append(container)
    projects = []
    for name, containers in sorted(by_name.items()):
        folders = frozenset(filter(None, (one.labels.get(_FOLDER, "") for one in containers)))
        projects.append(FoundProject(name, folders, any(one.is_up for one in containers)))
    return projects


def find_containers(
    engine: Engine, project: str, known_ids: Collection[str] = ()
) -> dict[tuple[str, int], ContainerInfo]:
    """Return a project's containers by service and replica number, without those of `compose run`.

    Args:
        known_ids: The containers that Forge's record of the project names. They keep their places.
    """
    return by_replica(engine.containers(("label", f"{PROJECT}={project}")), known_ids)


def by_replica(
    containers: Iterable[ContainerInfo], known_ids: Collection[str]
) -> dict[tuple[str, int], ContainerInfo]:
    """Choose one container for each service and replica number.

    Two may have the same labels while Compose replaces one, or after `podman-compose run --name`.
    """

    def preference(one: ContainerInfo) -> tuple[bool, bool, bool, float]:
        is_named_as_replica = _has_podman_name(one, one.labels[_NUMBER])
        return one.id in known_ids, is_named_as_replica, one.is_up, one.started_at or 0.0

    best_last = sorted(filter(_is_service, containers), key=preference)
    return {(one.labels[_SERVICE], int(one.labels[_NUMBER])): one for one in best_last}


def _has_podman_name(container: ContainerInfo, ending: str) -> bool:
    """Whether podman-compose has named a container after its service, followed by the pattern *ending*."""
    service = re.escape(container.labels.get(_SERVICE, ""))
    is_of_podman_compose = any(label.startswith(_PODMAN_COMPOSE) for label in container.labels)
    return is_of_podman_compose and bool(re.search(rf"[_-]{service}[_-]{ending}$", container.name))


def _is_service(container: ContainerInfo) -> bool:
    """Whether Compose made the container for a service.

    An image that Compose has built has the labels of the project and the service too, and a plain
    `docker run` of it inherits them. Only Compose's own containers have a number.
    """
    labels = container.labels
    has_number = labels.get(_NUMBER, "").isdecimal()
    # `podman-compose run` copies the labels of the service's first container, and only its name differs.
    is_one_off = labels.get(_ONE_OFF, "").lower() == "true" or _has_podman_name(container, r"tmp\d+")
    return bool(compose_project(labels)) and _SERVICE in labels and has_number and not is_one_off


def describe(container: ContainerInfo, volumes_in_memory: Collection[str]) -> ProjectContainer:
    """Convert an inspected Compose container to a ProjectContainer, whose `name` is left empty."""
    tmpfs = list(container.tmpfs)
    binds = []
    for target, source in sorted(container.mount_sources.items()):
        if target in container.volumes:
            if container.volumes[target] in volumes_in_memory:
                tmpfs.append(target)
        elif source:
            binds.append(BindMount(source, target, is_read_only=source not in container.writable_sources))
        else:
            tmpfs.append(target)
    form, *_ = container.health_check.get("Test") or ("NONE",)
    return ProjectContainer(
        name="",
        service=container.labels[_SERVICE],
        number=int(container.labels[_NUMBER]),
        id=container.id,
        container_name=container.name,
        image=container.image,
        networks={name: network.ip_address or "" for name, network in sorted(container.networks.items())},
        network_mode=container.network_mode,
        ports=_ports(container),
        binds=tuple(binds),
        tmpfs=tuple(dict.fromkeys(tmpfs)),
        depends_on=_depends_on(container.labels.get(_DEPENDS_ON, "")),
        has_health_check=form in ("CMD", "CMD-SHELL"),
        is_job=_has_exited_like_a_job(container),
    )


def _has_exited_like_a_job(container: ContainerInfo) -> bool:
    """Whether the container exited with 0, and has neither a port nor the restart policy of a server."""
    is_server = bool(container.declared_ports) or container.restart_policy in ("always", "unless-stopped")
    return container.status == "exited" and container.state.exit_code == 0 and not is_server


def _ports(container: ContainerInfo) -> tuple[PortBinding, ...]:
    """Return a container's published ports, or the configured ones if it is not running.

    Docker lists a port for both IPv4 and IPv6, so the `::` entry of such a port is left out.
    """
    published = container.ports if container.is_up else container.declared_ports
    with_ipv4 = {port.container for port in published if ":" not in port.bind}
    ports = [port for port in published if port.bind != "::" or port.container not in with_ipv4]
    ports.sort(key=lambda port: (port.container, port.bind))
    return tuple(PortBinding(port.bind, port.host, port.container) for port in ports)


def _depends_on(label: str) -> dict[str, str]:
    """Parse Compose's `depends_on` label, and return the condition to wait for, by service.

    The label looks like `db:service_healthy:false,seed:service_completed_successfully:false`. A condition is
    `healthy`, `completed` or `started`.
    """
    conditions = {}
    for entry in filter(None, label.split(",")):
        service, _, rest = entry.partition(":")
        conditions[service] = _CONDITIONS.get(rest.partition(":")[0], "started")
    return dict(sorted(conditions.items()))


def volumes_in_memory(engine: Engine, containers: Iterable[ContainerInfo]) -> set[str]:
    """Return those of the containers' volumes whose `driver_opts` make them a tmpfs."""
    names: set[str] = set()
    for container in containers:
        names.update(container.volumes.values())
    volumes = engine.inspect("volume", sorted(names))
    return {one["Name"] for one in volumes if (one.get("Options") or {}).get("type") in ("tmpfs", "ramfs")}


@dataclass(frozen=True, slots=True, repr=False)
class Variable:
    """An environment variable of a container. `is_from_image` is true if it has the image's own value."""

    name: str
    value: str
    is_from_image: bool


def read_settings(
    engine: Engine, container_ids: Collection[str]
) -> tuple[list[Variable], list[str], list[str]]:
    """Return the containers' variables, the words of their commands and health checks, and their secrets.

    The first two may hold secrets too. A secret is the path of the file that is mounted below /run/secrets.
    """
    containers = engine.inspect("container", sorted(container_ids))
    images = engine.inspect("image", sorted({container["Image"] for container in containers}))
    image_lines = {image["Id"]: (image.get("Config") or {}).get("Env") or () for image in images}
    variables = []
    words = []
    secret_files = []
    for container in containers:
        for mount in container.get("Mounts") or ():
            if mount["Type"] == "bind" and mount["Destination"].startswith("/run/secrets/"):
                secret_files.append(mount["Source"])
        config = container["Config"]
        for line in config.get("Env") or ():
            name, _, value = line.partition("=")
            variables.append(Variable(name, value, line in image_lines.get(container["Image"], ())))
        words += [container.get("Path") or "", *(container.get("Args") or ())]
        words += (config.get("Healthcheck") or {}).get("Test") or ()
    return variables, words, secret_files


def names_in_settings(
    engine: Engine, container_ids: Collection[str], names: Collection[str]
) -> dict[str, set[str]]:
    """Return, by container id, which of *names* appear in the container's arguments or variable values."""
    mentioned = {}
    for container in engine.inspect("container", sorted(container_ids)):
        values = [line.partition("=")[2] for line in container["Config"].get("Env") or ()]
        text = " ".join([*values, *(container.get("Args") or ())])
        mentioned[container["Id"]] = set(re.findall(r"[\w-]+", text)).intersection(names)
    return mentioned


def commands(engine: Engine, container_ids: Collection[str]) -> dict[str, tuple[str, ...]]:
    """Return each container's entrypoint and arguments, by its id. They may hold secrets."""
    containers = engine.inspect("container", sorted(container_ids))
    return {one["Id"]: (one.get("Path") or "", *(one.get("Args") or ())) for one in containers}
