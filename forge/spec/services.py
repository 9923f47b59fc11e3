"""Schema of spec.services."""

import re
from collections.abc import Callable, Mapping
from operator import not_
from typing import Annotated, Any, Literal, Self

from pydantic import (
    AfterValidator,
    BeforeValidator,
    Field,
    GetJsonSchemaHandler,
    ValidationInfo,
    field_validator,
    model_validator,
)
from pydantic.json_schema import JsonSchemaValue
from pydantic_core import CoreSchema

from forge.durations import seconds
from forge.spec.commands import Arguments, Command, Entrypoint
from forge.spec.container_settings import ContainerSettings
from forge.spec.dependencies import Condition, Dependencies, Dependency
from forge.spec.fields import (
    QUOTED_NUMBER,
    AbsolutePath,
    Address,
    ContainerVariable,
    Duration,
    DurationOrZero,
    EnvValue,
    Flag,
    ImageName,
    Integer,
    Label,
    MountSource,
    Port,
    RelativePath,
    SecretName,
    Size,
    SpecModel,
    Text,
    field_error,
    missing_field_error,
    or_string,
)
from forge.spec.lifetime import Lifetime
from forge.spec.port_ranges import MAX_RANGE_PORTS

_NO_IMAGE = object()
"""A sentinel for a service whose `image` is omitted, as opposed to an empty string.

A service without an image runs its command on this machine. An image that is empty by accident, as from an
input, must not do that.
"""
_SHORT_VOLUME = re.compile(r"([^:]+):([^:]+)(?::(ro|rw))?")
_SHORT_PORT = re.compile(r"(?:(?:\[?(.+?)\]?:)?([0-9]{0,9}):)?([0-9]{1,9})(?:/(\w+))?")
_LONG_PORT = {"target": "container", "published": "host", "host_ip": "bindAddress"}
_PORT_NOTES = ("name", "mode", "app_protocol")
"""The keys of Compose's long port syntax that Forge accepts in `ports` and ignores."""
MountOption = Literal["z", "Z", "nocopy", "shared", "slave", "private", "rshared", "rslave", "rprivate"]


_SINGLE_PATH = BeforeValidator(
    lambda v: [v] if isinstance(v, str) else v, json_schema_input_type=str | list[str]
)
_NUMERIC_ID = BeforeValidator(lambda v: str(v) if type(v) is int else v, json_schema_input_type=str | int)


def _disk_size(size: int) -> int:
    if size < 16 * 2**20:  # room for ext4 and its journal
        raise field_error(
            "FG0104", "a volume's size must be at least 16m", "write it with a unit, such as 256m"
        )
    return size


class PortMapping(SpecModel):
    """A container port published on the host."""

    bind_address: Address | None = Field(
        default=None, description="Host address to listen on. Defaults to all (0.0.0.0)."
    )
    host: Annotated[Integer, Field(ge=0, le=65535), QUOTED_NUMBER] = Field(
        default=0, description="Port on this machine, up to 65535. With 0, Forge picks a free one."
    )
    container: Port = Field(description="Port in the container, 1 to 65535.")
    protocol: Literal["tcp", "udp"] = Field(default="tcp", description="tcp or udp.")

    @model_validator(mode="before")
    @classmethod
    def _from_string(cls, value: Any) -> Any:
        if type(value) is int:
            return {"container": value}
        if isinstance(value, dict) and "target" in value and value.keys().isdisjoint(_LONG_PORT.values()):
            return {_LONG_PORT.get(key, key): inner for key, inner in value.items() if key not in _PORT_NOTES}
        if not isinstance(value, str):
            return value
        # `expand_port_ranges` has already replaced every valid range, so a range that is still here is
        # invalid.
        if re.search("[0-9]-[0-9]", value):
            help_ = f'write two of one length, as in "9000-9002:8000-8002"; at most {MAX_RANGE_PORTS} ports'
            raise field_error("FG0104", "invalid port range", help_)
        if (match := _SHORT_PORT.fullmatch(value)) is None:
            raise field_error("FG0104", "invalid port mapping", 'write "8080:80" or "127.0.0.1:8080:80"')
        bind, host, container, protocol = match.groups()
        return {
            "bindAddress": bind,
            "host": int(host or 0),
            "container": int(container),
            "protocol": protocol or "tcp",
        }

    @classmethod
    def __get_pydantic_json_schema__(cls, core: CoreSchema, handler: GetJsonSchemaHandler) -> JsonSchemaValue:
        schema = or_string(handler(core), handler, "[[ADDRESS:][HOST]:]CONTAINER[/udp]; ports may be ranges")
        handler.resolve_ref_schema(schema)["anyOf"] += [
            {"type": "integer", "description": "The port in the container."},
            {"type": "object", "required": ["target"], "description": "Compose's long form."},
        ]
        return schema


class NamedVolume(SpecModel):
    """Storage that services mount by name. It survives every replacement of a service."""

    name: Label = Field(description="Name, unique in the file. On the engine it is <environment>_<name>.")
    keep: Flag | None = Field(
        default=None,
        description="By default, `down` keeps it and `down -v` deletes it. With true, it outlives "
        "`down -v` too, and tests use it. With false, `down` deletes it.",
    )
    size: Annotated[Size, AfterValidator(_disk_size)] | None = Field(
        default=None,
        description="Makes it an ext4 disk of this size, such as 256m or 1g, for `fault power-loss` and "
        "`fault disk-full`. At least 16m, and fixed once it exists. Needs a rootful engine, or root.",
    )
    suffix: Label | None = Field(
        default=None,
        description="Makes its name on the engine <environment>_<name>.<suffix>, apart from a Compose "
        "project's volume. Set it before the first `up`.",
    )
    tmpfs: str | None = Field(
        default=None,
        exclude_if=not_,
        description="Mount options, such as size=64m or rw, that make a new volume without `size` a tmpfs on "
        "the engine. It is emptied whenever no service that mounts it runs.",
    )


class Volume(SpecModel):
    """A host file, a host directory or a named volume mounted into the service."""

    source: MountSource | None = Field(
        default=None,
        description="Path relative to this file, or an absolute one; .forge/ refers to the state directory.",
    )
    name: Label | None = Field(default=None, description="An entry of spec.volumes, instead of `source`.")
    target: AbsolutePath = Field(description="Absolute path inside the service.")
    read_only: Flag = Field(default=False, description="Whether the mount is read-only.")
    restart_on_change: Flag = Field(
        default=False,
        description="Whether `up` replaces the service when these files changed after it started.",
    )
    create_source: Flag = Field(
        default=False, exclude_if=not_, description="Whether the engine creates a missing source directory."
    )
    options: tuple[MountOption, ...] = Field(
        default=(), exclude_if=not_, description="Options of `docker create --volume`, such as z or rslave."
    )

    @model_validator(mode="before")
    @classmethod
    def _from_string(cls, value: Any) -> Any:
        if not isinstance(value, str):
            return value
        if (match := _SHORT_VOLUME.fullmatch(value)) is None:
            raise field_error("FG0104", "invalid mount", 'write "NAME:/target" or "./path:/target:ro"')
        origin, target, mode = match.groups()
        is_path = origin.startswith(".") or "/" in origin
        return {"source" if is_path else "name": origin, "target": target, "readOnly": mode == "ro"}

    @classmethod
    def __get_pydantic_json_schema__(cls, core: CoreSchema, handler: GetJsonSchemaHandler) -> JsonSchemaValue:
        return or_string(handler(core), handler, "NAME:TARGET[:ro], ./PATH:TARGET[:ro] or /PATH:TARGET[:ro]")

    @model_validator(mode="after")
    def _has_one_source(self) -> Self:
        if (self.source is None) == (self.name is None):
            raise missing_field_error("FG0105", "a volume needs either a source or a name")
        if self.name is not None and self.restart_on_change:
            raise missing_field_error(
                "FG0104", "restartOnChange needs a source", "remove it from the named volume"
            )
        return self


class HealthCheck(SpecModel):
    """A service's health check. Times are durations such as 500ms or 2s."""

    type: Literal["tcp", "http", "exec", "image"] = Field(
        description=(
            "tcp: a connection opens. http: GET returns 200 to 399. exec: a command exits with 0. "
            "image: the image's HEALTHCHECK passes, in the time that the image allows."
        )
    )
    port: Port | None = Field(default=None, description="Port inside the service; for tcp and http.")
    path: Text = Field(default="/", pattern="^/", description="Request path, starting with /; for http.")
    command: tuple[EnvValue, ...] = Field(default=(), description="Command and arguments; for exec.")
    interval: Duration = Field(default="1s", description="Time between two checks.")
    timeout: Duration = Field(default="1s", description="Time one check may take.")
    retries: Annotated[Integer, Field(ge=1, le=300)] = Field(
        default=3, description="Failures in a row that make it unhealthy, 1 to 300."
    )
    start_period: DurationOrZero = Field(
        default="0s", description="Time after the start in which failures do not count."
    )

    @model_validator(mode="after")
    def _complete(self) -> Self:
        if self.type == "exec" and not (self.command and self.command[0].strip()):
            raise missing_field_error("FG0105", "an exec health check needs a command")
        if self.type == "image" and (self.command or self.port):
            raise field_error("FG0104", "an image's health check has its own command", "use type: exec")
        if self.type in ("tcp", "http") and self.port is None:
            raise missing_field_error("FG0105", f"a {self.type} health check needs a port")
        return self

    @property
    def interval_s(self) -> float:
        return seconds(self.interval)

    @property
    def timeout_s(self) -> float:
        return seconds(self.timeout)

    @property
    def start_period_s(self) -> float:
        return seconds(self.start_period)


class _CommonSettings(SpecModel):
    """The fields of a service that are not in `ContainerSettings`, such as its name, image and ports.

    It is the last base class of `Service`, so that these fields come first in the JSON Schema.
    """

    name: Label = Field(description="Name, unique in the file. Its container is <environment>-<name>.")
    image: ImageName = Field(
        exclude_if=not_,
        description="Image reference; spec.images can build it or map it to a command. "
        "Without one, `command` runs as a process on this machine.",
    )
    command: Command = Field(
        default=(),
        repr=False,
        exclude_if=not_,
        description="A list, or a string that is split into words without a shell; may use templates. "
        "With an image, it replaces the image's command, as in Compose.",
    )
    auto_start: Flag = Field(default=True, description="Whether `up` starts it.")
    job: Flag | None = Field(
        default=None,
        description="true: it runs once, and `up` waits for its end. false: it must keep running, "
        "so even an exit with 0 is a failure.",
    )
    network: Literal["environment", "host", "none"] = Field(
        default="none",
        description="environment: the lab's own network. host: this machine's. none: the engine's default. "
        "With `command`, the default is environment.",
    )
    depends_on: Dependencies = Field(
        default=(), description="Services to start first: a list, one name, or a mapping as in Compose."
    )
    ports: tuple[PortMapping, ...] = Field(default=(), description="Ports published on this machine.")
    volumes: tuple[Volume, ...] = Field(default=(), description="Files, directories and volumes to mount.")
    env: Mapping[ContainerVariable, EnvValue] = Field(
        default_factory=dict, repr=False, description="Environment variables; values may use templates."
    )
    unset_env: tuple[ContainerVariable, ...] = Field(
        default=(),
        exclude_if=not_,
        description="Variables of the image that a new container does not get, unless `env` sets them.",
    )
    env_file: Annotated[tuple[RelativePath, ...], _SINGLE_PATH] = Field(
        default=(), description="Files of NAME=value lines. Later files win, and `env` wins over all."
    )
    secrets: Mapping[ContainerVariable, SecretName] = Field(
        default_factory=dict, description="Variables that receive the value of an entry in spec.secrets."
    )
    entrypoint: Entrypoint | None = Field(
        default=None, repr=False, description="Replaces the image's entrypoint; on embedded, its `process`."
    )
    user: Annotated[Text, Field(pattern=r"^\w[\w.-]*(:\w[\w.-]*)?$"), _NUMERIC_ID] | None = Field(
        default=None, description="USER[:GROUP] of the container, as names or ids."
    )
    working_dir: MountSource | None = Field(
        default=None,
        description="Directory in which it starts. Defaults to the image's. "
        "Without an image, it defaults to the lab's folder, and may be relative.",
    )
    shm_size: Size | None = Field(
        default=None,
        description="Size of /dev/shm in bytes, or as 256m or 1g. Embedded services share this machine's.",
    )
    args: Arguments = Field(default=(), repr=False, description="Arguments for the image; may use templates.")
    restart: Literal["no", "on-failure", "always", "unless-stopped"] = Field(
        default="no", description="Restart policy."
    )
    restart_on_change: Annotated[tuple[MountSource, ...], _SINGLE_PATH] | None = Field(
        default=None,
        exclude_if=lambda sources: sources is None,
        description="The service's source files and folders, relative to this file. `up` replaces the "
        "service after an edit there. An empty list says that it reloads itself, "
        "or that a job reads only the files that its command names.",
    )
    inherit_host_group: Flag = Field(
        default=False, description="Whether to add the state directory's group to the process."
    )
    health_check: HealthCheck | None = Field(default=None, description="Health check of the service.")
    health_gate: Flag = Field(
        default=True, description="Whether dependents, and `up` itself, wait until it is healthy."
    )
    after: tuple[Annotated[Text, Field(pattern=r"^[a-z0-9-]+/[a-z0-9-]+$")], ...] = Field(
        default=(), description="Stacks that must be applied before it starts, each as <cluster>/<stack>."
    )
    from_cluster: Label | None = Field(
        default=None, description="The cluster that `cluster` means in this service's templates."
    )
    compose_defaults: Flag = Field(
        default=False,
        exclude_if=not_,
        description="Set for included Compose services: mounts never change the image's user or volumes, "
        "`healthCheck` turns the image's check off, and `up` allows more restarts.",
    )


class Service(ContainerSettings, _CommonSettings):
    """A container or process that runs outside the clusters."""

    @model_validator(mode="before")
    @classmethod
    def _defaults_of_a_command(cls, value: Any) -> Any:
        if isinstance(value, dict) and "command" in value:
            return {"image": _NO_IMAGE, "network": "environment", **value}
        return value

    @field_validator("image", mode="wrap")
    @classmethod
    def _omitted_image(cls, value: object, validate: Callable[[object], str]) -> str:
        return "" if value is _NO_IMAGE else validate(value)

    @field_validator("working_dir")
    @classmethod
    def _absolute_in_an_image(cls, value: str | None, info: ValidationInfo) -> str | None:
        if value and info.data.get("image") and not value.startswith("/"):
            raise field_error("FG0112", "must be an absolute path inside the service")
        return value

    @model_validator(mode="after")
    def _settings_take_effect(self) -> Self:
        if not (self.image or self.command):
            raise field_error("FG0105", "the command is empty", "name a program, or add an image")
        if self.command and self.args:
            help_ = "move the args to the end of command; `args: null` removes inherited ones"
            raise field_error("FG0104", "a service takes either command or args", help_)
        if self.job and self._always_restarts:
            help_ = 'set restart: "no" or on-failure, or remove job'
            raise field_error("FG0104", f"a job with restart: {self.restart} would never end", help_)
        if self.max_restarts and self.restart != "on-failure":
            raise missing_field_error("FG0104", "maxRestarts needs restart: on-failure")
        if (self.aliases or self.address) and self.network != "environment":
            raise missing_field_error(
                "FG0104", "a service with aliases or an address needs network: environment"
            )
        return self

    @property
    def arguments(self) -> tuple[str, ...]:
        """The service's `command` or else its `args`: the words that follow any entrypoint."""
        return self.command or self.args

    @property
    def shell_line(self) -> str:
        """The service's `command` as one line. For `sh -c LINE`, as from a Procfile, it is LINE."""
        return self.command[-1] if self.command[1:2] == ("-c",) else " ".join(self.command)

    @property
    def bind_sources(self) -> dict[int, str]:
        """The host paths that the service mounts, by their index in `volumes`."""
        return {index: volume.source for index, volume in enumerate(self.volumes) if volume.source}

    @property
    def is_server(self) -> bool:
        """Whether the service's own fields show that it keeps running, so that an exit with 0 is a problem.

        This ignores that another service may wait for its completion, which `EnvironmentSpec.servers`
        considers.
        """
        return self.lifetime(is_awaited=False) in (Lifetime.SERVER, Lifetime.SERVER_OR_SETUP)

    @property
    def _always_restarts(self) -> bool:
        return self.restart in ("always", "unless-stopped")

    def lifetime(self, *, is_awaited: bool) -> Lifetime:
        """Classify the service as a job or a server.

        *is_awaited* means that another service waits for its completion.
        """
        if self.job is not None:
            return Lifetime.JOB if self.job else Lifetime.SERVER
        if is_awaited:
            return Lifetime.JOB
        if self._always_restarts or self.ports:
            return Lifetime.SERVER
        if self.health_check is None:
            return Lifetime.UNKNOWN
        return Lifetime.SERVER_OR_SETUP if self.compose_defaults else Lifetime.SERVER

    def condition_for(self, dependency: Dependency, target: Service) -> Condition:
        """Return the state that this service waits for in its dependency *target*.

        It is the dependency's own condition. The default is `healthy` if *target* has a health check and
        `healthGate`, and otherwise `started`.
        """
        if dependency.condition:
            return dependency.condition
        return "healthy" if target.health_check and target.health_gate else "started"
