"""The desired settings of services outside the clusters: ports, mounts, health checks and volumes."""

from collections.abc import Mapping
from dataclasses import field
from enum import StrEnum

from forge.plan.resources.fields import HASHED_AS_EMPTY, HASHED_IF_SET, NOT_HASHED, Secret, made_from
from forge.plan.resources.images import (
    PullPolicy,
)
from praxis_frozen import Frozen


class NetworkMode(StrEnum):
    """The network that a service joins.

    ENVIRONMENT is the lab network, HOST is the host's own network, and NONE is the engine's default network.
    """

    ENVIRONMENT = "environment"
    HOST = "host"
    NONE = "none"


class RestartPolicy(StrEnum):
    """When a service that has exited is started again, as in Docker."""

    NO = "no"
    ON_FAILURE = "on-failure"
    ALWAYS = "always"
    UNLESS_STOPPED = "unless-stopped"


class PortBinding(Frozen):
    """A published port. `bind` is an IPv4 or IPv6 host address, 0.0.0.0 by default."""

    bind: str
    host: int
    container: int
    protocol: str = field(default="tcp", metadata=HASHED_IF_SET)

    @property
    def endpoint(self) -> str:
        """The host side as ADDRESS:PORT."""
        return f"[{self.bind}]:{self.host}" if ":" in self.bind else f"{self.bind}:{self.host}"

    @property
    def target(self) -> str:
        """The container side: `80` or `53/udp`."""
        return str(self.container) if self.protocol == "tcp" else f"{self.container}/{self.protocol}"


class Mount(Frozen):
    """A bind mount or volume mount of a service.

    Attributes:
        create: If True, Forge creates a missing source as a directory.
        volume: True if the source is a volume of the container engine, and not a path.
        is_foreign: True if the source is outside the lab, such as a socket. Such a mount does not change the
            user that the container runs as.
        engine_creates: If True, the container engine creates a missing source, which root then owns.
        options: Further mount options, as in Docker's `--volume`.
    """

    source: str
    target: str
    read_only: bool = False
    create: bool = False
    volume: bool = False
    is_foreign: bool = False
    engine_creates: bool = False
    options: tuple[str, ...] = ()


class CopiedFile(Frozen):
    """A file that is copied into a container before it starts."""

    target: str
    content: Secret
    mode: int
    uid: int
    gid: int


class ProbeType(StrEnum):
    """How a health check tests a service. IMAGE uses the image's own HEALTHCHECK."""

    TCP = "tcp"
    HTTP = "http"
    EXEC = "exec"
    IMAGE = "image"


class HealthCheck(Frozen):
    """A service's health check.

    `port` is the container port. HTTP passes on status 200 to 399, exec on exit code 0. The service is
    unhealthy after `retries` consecutive failures past `start_period_s`.
    """

    type: ProbeType
    port: int = 0
    path: str = "/"
    command: tuple[str, ...] = ()
    interval_s: float = 1.0
    timeout_s: float = 1.0
    retries: int = 3
    start_period_s: float = 0.0


class ServiceResource(Frozen):
    """A standalone service.

    Attributes:
        container: The name of the service's container on the engine.
        process: The command that runs in place of the image on the embedded runtime; see `ImageResource`.
        network_name: The engine's name for the lab network, set only if `network` is ENVIRONMENT.
        address: The service's IP address, if it joins the lab network. On the embedded runtime, it always has
            one.
        inherit_host_group: Add the state directory's group to the process.
        hostname: None means the service's name. That default is not hashed, so existing containers
            are not replaced.
        flags: Further flags for `docker create`.
        peers: The lab's host names and IP addresses, which are exempted from an HTTP proxy.
        folder: The lab's folder, in which a service without an image runs. Forge never clears it.
        is_job: True if the service is known to be a job. This is left out of the fingerprint, or adding `job:
            true` would repeat the job.
        unset_env: Variables of the image to remove. Not hashed, so that existing containers stay.
    """

    name: str
    container: str
    image: str
    process: tuple[str, ...] | None = None
    pull: PullPolicy = field(default=PullPolicy.MISSING, metadata=HASHED_AS_EMPTY)
    args: tuple[str, ...] = field(default=(), metadata=made_from("command", "args"))
    env: Mapping[str, Secret] = field(default_factory=dict, metadata=made_from("env", "secrets"))
    mounts: tuple[Mount, ...] = field(default=(), metadata=made_from("volumes"))
    ports: tuple[PortBinding, ...] = ()
    network: NetworkMode = NetworkMode.NONE
    network_name: str | None = None
    address: str | None = None
    restart: RestartPolicy = RestartPolicy.NO
    health: HealthCheck | None = field(default=None, metadata=HASHED_AS_EMPTY)
    inherit_host_group: bool = False
    entrypoint: tuple[str, ...] | None = field(default=None, metadata=HASHED_IF_SET)
    user: str | None = field(default=None, metadata=HASHED_IF_SET)
    working_dir: str | None = field(default=None, metadata=HASHED_IF_SET)
    shm_bytes: int | None = field(default=None, metadata=HASHED_IF_SET | made_from("shm_size"))
    hostname: str | None = field(default=None, metadata=HASHED_IF_SET)
    aliases: tuple[str, ...] = field(default=(), metadata=HASHED_IF_SET)
    max_restarts: int | None = field(default=None, metadata=HASHED_IF_SET)
    tmpfs: tuple[str, ...] = field(default=(), metadata=HASHED_IF_SET)
    anonymous_volumes: tuple[str, ...] = field(default=(), metadata=HASHED_IF_SET)
    files: tuple[CopiedFile, ...] = field(default=(), metadata=HASHED_IF_SET)
    flags: tuple[str, ...] = field(default=(), repr=False, metadata=HASHED_IF_SET)
    compose_defaults: bool = field(default=False, metadata=HASHED_IF_SET)
    peers: tuple[str, ...] = field(default=(), repr=False, compare=False, metadata=NOT_HASHED)
    folder: str | None = field(default=None, metadata=HASHED_IF_SET)
    is_job: bool = field(default=False, metadata=NOT_HASHED)
    unset_env: tuple[str, ...] = field(default=(), metadata=NOT_HASHED)

    @property
    def platform(self) -> str | None:
        """The value of the `--platform` flag, or None for the engine's own platform."""
        return self.flag("--platform")

    def flag(self, name: str) -> str | None:
        """Return the value of one of the service's `docker create` flags, or None if it is not set."""
        for flag in self.flags:
            if flag.startswith(f"{name}="):
                return flag.removeprefix(f"{name}=")
        return None

    @property
    def tcp_ports(self) -> tuple[PortBinding, ...]:
        return tuple(port for port in self.ports if port.protocol == "tcp")


class DiskResource(Frozen):
    """The settings of a named volume.

    Attributes:
        size: In bytes, or 0 for a plain volume.
        tmpfs: The mount options of a volume in memory.
        compose_name: For a volume of a Compose file, the name that Compose would give it on the engine.
    """

    size: int
    tmpfs: str | None = None
    compose_name: str = ""
