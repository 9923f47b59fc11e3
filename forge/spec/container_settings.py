"""Schema of a service's container options, such as capabilities, DNS settings and resource limits."""

from collections.abc import Mapping
from typing import Annotated, Any, Literal

from pydantic import AfterValidator, BeforeValidator, Field

from forge.spec.fields import (
    AbsolutePath,
    Address,
    DurationOrZero,
    Flag,
    Integer,
    NonBlank,
    Size,
    SpecModel,
    Text,
    TextOrNumber,
    field_error,
    size_in_bytes,
)

_RESERVED_LABELS = ("dev.praxis.forge/", "com.docker.compose.", "io.x-k8s.kind.")


def _label_name(name: str) -> str:
    if name.startswith(_RESERVED_LABELS):
        raise field_error("FG0104", "this label says which tool owns a container", "choose another name")
    return name


def _swap_size(value: object) -> object:
    return -1 if value == "-1" else size_in_bytes(value)


def _soft_and_hard(value: Any) -> Any:
    return {"soft": value, "hard": value} if type(value) is int else value


class Ulimit(SpecModel):
    """A resource limit. A plain number sets both values, and -1 is unlimited."""

    soft: Annotated[Integer, Field(ge=-1)] = Field(description="The limit at the start.")
    hard: Annotated[Integer, Field(ge=-1)] = Field(description="The most to which a process may raise it.")


class InlineFile(SpecModel):
    """A file that is copied into the container before it starts."""

    target: AbsolutePath = Field(description="Absolute path inside the service.")
    content: Text = Field(repr=False, description="The file's text, which is masked like `env`.")
    mode: Text = Field(default="0444", pattern=r"^0?[0-7]{1,4}$", description="Permissions, in octal.")
    uid: Annotated[Integer, Field(ge=0, lt=2**32)] = Field(default=0, description="Its owner.")
    gid: Annotated[Integer, Field(ge=0, lt=2**32)] = Field(default=0, description="Its group.")


_HostName = Annotated[Text, Field(pattern=r"^[^\s,=]{1,253}$")]
_Limit = Annotated[Ulimit, BeforeValidator(_soft_and_hard, json_schema_input_type=int | Ulimit)]
_Swap = Annotated[Integer, Field(ge=-1), BeforeValidator(_swap_size, json_schema_input_type=str | int)]


class ContainerSettings(SpecModel):
    """A service's options for `docker create`. The embedded runtime ignores most of them, and warns."""

    hostname: _HostName | None = Field(default=None, description="Host name. Defaults to the service's name.")
    domain_name: _HostName | None = Field(default=None, description="Domain of the host name.")
    aliases: tuple[_HostName, ...] | None = Field(
        default=None, description="Further names on the lab's network. Several services may share a name."
    )
    address: Address | None = Field(
        default=None, description="Fixed address in spec.network.subnet. Defaults to a free one."
    )
    extra_hosts: tuple[Annotated[Text, Field(pattern=r"^[^\s:]+:\S+$")], ...] | None = Field(
        default=None, description="Lines for /etc/hosts, as NAME:ADDRESS or NAME:host-gateway."
    )
    dns: tuple[Address, ...] | None = Field(
        default=None, description="Name servers for names outside the lab."
    )
    dns_search: tuple[NonBlank, ...] | None = Field(default=None, description="DNS search domains.")
    dns_options: tuple[NonBlank, ...] | None = Field(default=None, description="Options of resolv.conf.")
    expose: tuple[TextOrNumber, ...] | None = Field(
        default=None, description="Ports to declare without publishing them, for tools that ask the engine."
    )
    labels: Mapping[Annotated[NonBlank, AfterValidator(_label_name)], TextOrNumber] | None = Field(
        default=None, repr=False, description="Labels of the container."
    )
    init: Flag | None = Field(default=None, description="Whether an init process runs as PID 1.")
    tty: Flag | None = Field(default=None, description="Whether it gets a terminal.")
    stdin_open: Flag | None = Field(default=None, description="Whether its standard input stays open.")
    stop_signal: TextOrNumber | None = Field(
        default=None, description="Signal that stops it, such as SIGINT. Defaults to the image's."
    )
    stop_grace_period: DurationOrZero | None = Field(
        default=None, description="Time that `up`, `stop` and `down` wait before SIGKILL. Defaults to 10s."
    )
    max_restarts: Annotated[Integer, Field(ge=1)] | None = Field(
        default=None, description="Limit for `restart: on-failure`. Defaults to none."
    )
    read_only: Flag | None = Field(default=None, description="Whether the root file system is read-only.")
    tmpfs: tuple[AbsolutePath, ...] | None = Field(
        default=None, description="Directories in memory, as PATH or PATH:OPTIONS. A restart empties them."
    )
    anonymous_volumes: tuple[AbsolutePath, ...] | None = Field(
        default=None, description="Paths that each get a volume, which lasts until `down`."
    )
    files: tuple[InlineFile, ...] | None = Field(default=None, description="Files to copy into it.")
    devices: tuple[NonBlank, ...] | None = Field(
        default=None, description="Devices of the host, as SOURCE[:TARGET[:PERMISSIONS]]."
    )
    group_add: tuple[TextOrNumber, ...] | None = Field(
        default=None, description="Further groups of its user."
    )
    cap_add: tuple[NonBlank, ...] | None = Field(default=None, description="Linux capabilities to add.")
    cap_drop: tuple[NonBlank, ...] | None = Field(default=None, description="Linux capabilities to drop.")
    privileged: Flag | None = Field(default=None, description="Whether it has all capabilities and devices.")
    security_options: tuple[NonBlank, ...] | None = Field(
        default=None, description="Values of --security-opt, such as no-new-privileges."
    )
    ipc: Literal["host", "private", "shareable", "none"] | None = Field(
        default=None, description="IPC namespace. Defaults to the engine's choice."
    )
    pid: Literal["host"] | None = Field(default=None, description="host: it sees this machine's processes.")
    cgroup: Literal["host", "private"] | None = Field(
        default=None, description="cgroup namespace. Defaults to the engine's choice."
    )
    oci_runtime: NonBlank | None = Field(default=None, description="A runtime of the engine, such as runsc.")
    sysctls: Mapping[NonBlank, TextOrNumber] | None = Field(
        default=None, description="Kernel parameters of its namespaces."
    )
    ulimits: Mapping[NonBlank, _Limit] | None = Field(default=None, description="Limits, such as nofile.")
    memory: Size | None = Field(default=None, description="Memory limit in bytes, or as 256m or 1g.")
    memory_reservation: Size | None = Field(default=None, description="Soft memory limit, in the same form.")
    memory_swap: _Swap | None = Field(default=None, description="Limit of memory plus swap; -1 for none.")
    cpus: Annotated[float, Field(gt=0, le=4096)] | None = Field(
        default=None, description="CPU limit in cores, such as 0.5."
    )
    cpu_shares: Annotated[Integer, Field(ge=0)] | None = Field(
        default=None, description="CPU weight, relative to the default of 1024."
    )
    cpuset: TextOrNumber | None = Field(default=None, description="CPUs on which it may run, such as 0-3.")
    pids_limit: Annotated[Integer, Field(ge=-1)] | None = Field(
        default=None, description="Limit of processes and threads; -1 for none."
    )
    oom_score_adj: Annotated[Integer, Field(ge=-1000, le=1000)] | None = Field(
        default=None, description="How readily the kernel kills it for lack of memory, -1000 to 1000."
    )
