"""Snapshots of containers and networks, with the differences between Docker and Podman removed."""

from collections.abc import Mapping
from dataclasses import field
from datetime import datetime
from typing import Any, NamedTuple

from praxis_frozen import Frozen

_PODMAN_STATUS = {
    "stopped": "exited",
    "stopping": "running",
    "configured": "created",
    "initialized": "created",
}
_ALL_ADDRESSES = "0.0.0.0"  # noqa: S104 - the meaning of an empty HostIp
_STOP_TIMEOUT_S = 10.0

DISK_IMAGES = "/dev/praxis-forge"
"""The folder in a service's container at which the disk images of its sized volumes are mounted.

The mounts only keep `docker volume prune` from deleting the images. The service stores no data there.
"""


class PublishedPort(Frozen):
    bind: str
    host: int
    container: int


class ContainerState(NamedTuple):
    """A container's process. Times are Unix seconds, and `health` is the engine's own verdict, or ""."""

    pid: int
    exit_code: int
    error: str
    oom_killed: bool
    started_at: float | None
    finished_at: float | None
    health: str

    @classmethod
    def parse(cls, raw: Mapping[str, Any]) -> ContainerState:
        return cls(
            raw.get("Pid") or 0,
            raw.get("ExitCode") or 0,
            raw.get("Error") or "",
            bool(raw.get("OOMKilled")),
            _unix_time(raw.get("StartedAt")),
            _unix_time(raw.get("FinishedAt")),
            (raw.get("Health") or {}).get("Status") or "",
        )


class NetworkEndpoint(NamedTuple):
    """A container's place on one network. The `fixed` addresses are those that it gets at every start."""

    network_id: str
    mac_address: str
    ip_address: str
    ip_prefix_length: int
    gateway: str
    global_ipv6_address: str
    global_ipv6_prefix_length: int
    ipv6_gateway: str
    fixed_ipv4: str
    fixed_ipv6: str

    @classmethod
    def parse(cls, raw: Mapping[str, Any]) -> NetworkEndpoint:
        fixed = raw.get("IPAMConfig") or {}
        return cls(
            raw.get("NetworkID") or "",
            raw.get("MacAddress") or "",
            raw.get("IPAddress") or "",
            raw.get("IPPrefixLen") or 0,
            raw.get("Gateway") or "",
            raw.get("GlobalIPv6Address") or "",
            raw.get("GlobalIPv6PrefixLen") or 0,
            raw.get("IPv6Gateway") or "",
            fixed.get("IPv4Address") or "",
            fixed.get("IPv6Address") or "",
        )


class ContainerInfo(Frozen):
    """One `container inspect` result, without the environment, which holds secrets.

    Attributes:
        status: The container's status, in Docker's terms.
        stopped_by_user: True if the container was stopped on request. Only Podman reports this.
        networks: The attached networks, by name.
        ports: The TCP ports that are published at present.
        volumes: The volume name for each mount path.
        image: The reference that the container was created from.
        manifest: The (platform, digest) of the manifest that it runs, in the containerd store only.
        mounts: The path of each volume and bind mount.
        health_check: The container's `Config.Healthcheck`, which it usually inherits from its image.
        mount_sources: The path on the engine's machine for each mount path.
        writable_sources: The mount sources that the container can write.
        image_volumes: The paths that its image declares with VOLUME.
        declared_ports: The TCP ports that it publishes whenever it runs. An automatic host port is 0.
        pod: The id of the Podman pod that it is in, or "".
        check_runs: The start and the end of the engine's last few runs of its health check.
    """

    id: str
    name: str
    status: str
    state: ContainerState
    labels: Mapping[str, str]
    image_id: str
    restart_policy: str
    restarts: int
    stopped_by_user: bool
    network_mode: str
    networks: Mapping[str, NetworkEndpoint]
    ports: tuple[PublishedPort, ...]
    volumes: Mapping[str, str] = field(default_factory=dict)
    image: str = ""
    manifest: tuple[str, str] | None = None
    mounts: tuple[str, ...] = ()
    health_check: Mapping[str, Any] = field(default_factory=dict, repr=False)
    mount_sources: Mapping[str, str] = field(default_factory=dict)
    writable_sources: tuple[str, ...] = ()
    tmpfs: tuple[str, ...] = ()
    stop_timeout_s: float = _STOP_TIMEOUT_S
    image_volumes: tuple[str, ...] = ()
    declared_ports: tuple[PublishedPort, ...] = ()
    pod: str = ""
    check_runs: tuple[tuple[float, float], ...] = field(default=(), compare=False)

    @classmethod
    def parse(cls, raw: Mapping[str, Any]) -> ContainerInfo:
        state, settings = raw["State"], raw.get("NetworkSettings") or {}
        status = _PODMAN_STATUS.get(state["Status"], state["Status"])
        published = settings.get("Ports") if status in ("running", "paused") else None
        stop_timeout = raw["Config"].get("StopTimeout")
        return cls(
            id=raw["Id"],
            name=raw["Name"].removeprefix("/"),
            status=status,
            state=ContainerState.parse(state),
            labels=raw["Config"].get("Labels") or {},
            image_id=normalize_image_id(raw.get("Image") or ""),
            restart_policy=_restart_policy(raw["HostConfig"].get("RestartPolicy") or {}),
            restarts=raw.get("RestartCount") or 0,
            stopped_by_user=bool(state.get("StoppedByUser")),
            network_mode=raw["HostConfig"].get("NetworkMode") or "",
            networks={
                name: NetworkEndpoint.parse(n)
                for name, n in (settings.get("Networks") or {}).items()
                if n.get("NetworkID") != "bridge"  # Podman's placeholder for a disconnected container
            },
            ports=_tcp_ports(published or {}),
            declared_ports=_tcp_ports(raw["HostConfig"].get("PortBindings") or {}),
            volumes={m["Destination"]: m["Name"] for m in raw.get("Mounts") or () if _is_data_volume(m)},
            mounts=tuple(m["Destination"] for m in raw.get("Mounts") or ()),
            health_check=raw["Config"].get("Healthcheck") or {},
            mount_sources={m["Destination"]: m.get("Source") or "" for m in raw.get("Mounts") or ()},
            writable_sources=tuple(
                m["Source"] for m in raw.get("Mounts") or () if m.get("RW") and m.get("Source")
            ),
            tmpfs=tuple(raw["HostConfig"].get("Tmpfs") or ()),
            stop_timeout_s=_STOP_TIMEOUT_S if stop_timeout is None else stop_timeout,
            image=raw["Config"].get("Image") or "",
            image_volumes=tuple(raw["Config"].get("Volumes") or ()),
            pod=raw.get("Pod") or "",
            check_runs=_check_runs(state),
            manifest=_manifest(raw.get("ImageManifestDescriptor") or {}),
        )

    @property
    def is_up(self) -> bool:
        return self.status in ("running", "paused")

    @property
    def started_at(self) -> float | None:
        return self.state.started_at

    @property
    def finished_at(self) -> float | None:
        return self.state.finished_at

    @property
    def address(self) -> str | None:
        """The current IP address, or the static one that a stopped container will get again."""
        for network in self.networks.values():
            if address := network.ip_address or network.fixed_ipv4:
                return address
        return None


class ContainerExit(Frozen):
    """One exit of a container: its Unix time in nanoseconds, and its exit code.

    *started_ns* is when that run began, or 0 if the engine has forgotten it.
    """

    at_ns: int
    code: int
    started_ns: int


class NetworkInfo(Frozen):
    """The result of `network inspect` for one container network.

    `endpoints`, which maps container ids to names, `options` and `created_at` are empty on Podman.
    """

    id: str
    name: str
    labels: Mapping[str, str] = field(default_factory=dict)
    subnets: tuple[str, ...] = ()
    endpoints: Mapping[str, str] = field(default_factory=dict)
    options: Mapping[str, str] = field(default_factory=dict)
    created_at: float = 0.0

    @classmethod
    def parse(cls, raw: Mapping[str, Any]) -> NetworkInfo:
        if "id" in raw:  # Podman
            subnets = tuple(entry["subnet"] for entry in raw.get("subnets") or ())
            return cls(raw["id"], raw["name"], raw.get("labels") or {}, subnets)
        subnets = tuple(c["Subnet"] for c in (raw.get("IPAM") or {}).get("Config") or () if c.get("Subnet"))
        endpoints = {key: e.get("Name") or key[:12] for key, e in (raw.get("Containers") or {}).items()}
        labels, options = raw.get("Labels") or {}, raw.get("Options") or {}
        created_at = datetime.fromisoformat(raw["Created"]).timestamp() if raw.get("Created") else 0.0
        return cls(raw["Id"], raw["Name"], labels, subnets, endpoints, options, created_at)


def normalize_image_id(image_id: str) -> str:
    """Add the `sha256:` prefix that Podman omits."""
    return image_id if not image_id or ":" in image_id else f"sha256:{image_id}"


def _tcp_ports(bindings_by_port: Mapping[str, Any]) -> tuple[PublishedPort, ...]:
    ports = []
    for port, bindings in bindings_by_port.items():
        if not port.endswith("/tcp"):
            continue
        for binding in bindings or ():
            host_port = binding["HostPort"]  # until the container runs, it may be empty or a range
            number = int(host_port) if host_port.isdecimal() else 0
            ports.append(
                PublishedPort(binding["HostIp"] or _ALL_ADDRESSES, number, int(port.partition("/")[0]))
            )
    return tuple(ports)


def _restart_policy(policy: Mapping[str, Any]) -> str:
    name: str = policy.get("Name") or "no"
    limit = policy.get("MaximumRetryCount")
    return f"{name}:{limit}" if limit and name == "on-failure" else name


def _check_runs(state: Mapping[str, Any]) -> tuple[tuple[float, float], ...]:
    runs = (state.get("Health") or {}).get("Log") or ()
    return tuple((_unix_time(run.get("Start")) or 0.0, _unix_time(run.get("End")) or 0.0) for run in runs)


def _manifest(descriptor: Mapping[str, Any]) -> tuple[str, str] | None:
    parts = map((descriptor.get("platform") or {}).get, ("os", "architecture", "variant"))
    platform = "/".join(filter(None, parts))
    return (platform, descriptor["digest"]) if platform else None


def _unix_time(text: str | None) -> float | None:
    """Convert an engine's timestamp to Unix time, or to None if it means "never".

    Engines report "never" as Go's zero time, in the year 1.
    """
    return None if not text or text.startswith("0001-") else datetime.fromisoformat(text).timestamp()


def _is_data_volume(mount: Mapping[str, str]) -> bool:
    return mount["Type"] == "volume" and not mount["Destination"].startswith(f"{DISK_IMAGES}/")
