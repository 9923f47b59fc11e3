"""Schema of spec.services."""

from __future__ import annotations

import re
import shlex
from collections.abc import Mapping
from operator import not_
from typing import Annotated, Any, Literal, Self

from pydantic import AfterValidator, BeforeValidator, Field, GetJsonSchemaHandler, model_validator
from pydantic.json_schema import JsonSchemaValue
from pydantic_core import CoreSchema

from forge.spec.container_settings import ContainerSettings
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
    seconds,
)
from forge.spec.port_ranges import MAX_RANGE_PORTS

Condition = Literal["started", "healthy", "completed"]


_SHORT_VOLUME = re.compile(r"([^:]+):([^:]+)(?::(ro|rw))?")
_SHORT_PORT = re.compile(r"(?:(?:\[?(.+?)\]?:)?([0-9]{0,9}):)?([0-9]{1,9})(?:/(\w+))?")
_LONG_PORT = {"target": "container", "published": "host", "host_ip": "bindAddress"}
_PORT_NOTES = ("name", "mode", "app_protocol")
"""The keys of Compose's long form that change nothing on one machine."""
MountOption = Literal["z", "Z", "nocopy", "shared", "slave", "private", "rshared", "rslave", "rprivate"]


def _split_command(value: object) -> object:
    try:
        return shlex.split(value) if isinstance(value, str) else value
    except ValueError:
        raise field_error("FG0104", "the command has an unclosed quote", "write it as a list") from None


_COMMAND_STRING = BeforeValidator(_split_command, json_schema_input_type=str | list[str])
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


def _or_string(schema: JsonSchemaValue, handler: GetJsonSchemaHandler, description: str) -> JsonSchemaValue:
    """Extend a model's JSON Schema with its short form."""
    target = handler.resolve_ref_schema(schema)
    keys = ("type", "properties", "patternProperties", "required", "additionalProperties")
    full = {key: target.pop(key) for key in keys if key in target}
    target["anyOf"] = [{"type": "string", "description": description}, full]
    return schema


class Dependency(SpecModel):
    """A service this one waits for. A plain name is short for an object with only that name."""

    name: Label = Field(description="The service to wait for.")
    condition: Condition | None = Field(
        default=None,
        description=(
            "State to wait for: started, healthy (its health check passes) or completed (it exited with"
            " 0). Defaults to healthy if the service has a health check and healthGate, otherwise "
            "started."
        ),
    )

    @model_validator(mode="before")
    @classmethod
    def _from_name(cls, value: Any) -> Any:
        return {"name": value} if isinstance(value, str) else value

    @classmethod
    def __get_pydantic_json_schema__(cls, core: CoreSchema, handler: GetJsonSchemaHandler) -> JsonSchemaValue:
        return _or_string(handler(core), handler, "The service to wait for.")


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
        if re.search("[0-9]-[0-9]", value):  # a valid range has been expanded by now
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
        schema = _or_string(handler(core), handler, "[[ADDRESS:][HOST]:]CONTAINER[/udp]; ports may be ranges")
        handler.resolve_ref_schema(schema)["anyOf"] += [
            {"type": "integer", "description": "The port in the container."},
            {"type": "object", "required": ["target"], "description": "Compose's long form."},
        ]
        return schema


class NamedVolume(SpecModel):
    """Storage that services mount by name. It survives every replacement of a service."""

    name: Label = Field(description="Name, unique in the file. On the engine it is <environment>_<name>.")
    keep: Flag = Field(default=False, description="Whether it outlives `down`, for the next `up` to reuse.")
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
        return _or_string(handler(core), handler, "NAME:TARGET[:ro], ./PATH:TARGET[:ro] or /PATH:TARGET[:ro]")

    @model_validator(mode="after")
    def _has_one_source(self) -> Self:
        if (self.source is None) == (self.name is None):
            raise field_error("FG0105", "a volume needs either a source or a name")
        if self.name is not None and self.restart_on_change:
            raise field_error("FG0104", "restartOnChange needs a source", "remove it from the named volume")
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
    command: tuple[Text, ...] = Field(default=(), description="Command and arguments; for exec.")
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
            raise field_error("FG0105", "an exec health check needs a command")
        if self.type == "image" and (self.command or self.port):
            raise field_error("FG0104", "an image's health check has its own command", "use type: exec")
        if self.type in ("tcp", "http") and self.port is None:
            raise field_error("FG0105", f"a {self.type} health check needs a port")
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
    """The fields of a service on every runtime. As the last base class, it comes first in the schema."""

    name: Label = Field(description="Name, unique in the file. Its container is <environment>-<name>.")
    image: ImageName = Field(description="Image reference; spec.images can build it or map it to a command.")
    auto_start: Flag = Field(default=True, description="Whether `up` starts it.")
    network: Literal["environment", "host", "none"] = Field(
        default="none",
        description="environment: the lab's own network. host: this machine's. none: the engine's default.",
    )
    depends_on: tuple[Dependency, ...] = Field(default=(), description="Services to start first.")
    ports: tuple[PortMapping, ...] = Field(default=(), description="Ports published on this machine.")
    volumes: tuple[Volume, ...] = Field(default=(), description="Files, directories and volumes to mount.")
    env: Mapping[ContainerVariable, EnvValue] = Field(
        default_factory=dict, repr=False, description="Environment variables; values may use templates."
    )
    env_file: Annotated[tuple[RelativePath, ...], _SINGLE_PATH] = Field(
        default=(), description="Files of NAME=value lines. Later files win, and `env` wins over all."
    )
    secrets: Mapping[ContainerVariable, SecretName] = Field(
        default_factory=dict, description="Variables that receive the value of an entry in spec.secrets."
    )
    entrypoint: Annotated[tuple[Text, ...], _COMMAND_STRING] | None = Field(
        default=None, repr=False, description="Replaces the image's entrypoint; on embedded, its `process`."
    )
    user: Annotated[Text, Field(pattern=r"^\w[\w.-]*(:\w[\w.-]*)?$"), _NUMERIC_ID] | None = Field(
        default=None, description="USER[:GROUP] of the container, as names or ids."
    )
    working_dir: AbsolutePath | None = Field(
        default=None, description="Directory in which it starts. Defaults to the image's."
    )
    shm_size: Size | None = Field(
        default=None,
        description="Size of /dev/shm in bytes, or as 256m or 1g. Embedded services share this machine's.",
    )
    args: Annotated[tuple[Annotated[Text, Field(max_length=131_071)], ...], Field(max_length=1024)] = Field(
        default=(), repr=False, description="Arguments; may use templates."
    )
    restart: Literal["no", "on-failure", "always", "unless-stopped"] = Field(
        default="no", description="Restart policy."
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

    @model_validator(mode="after")
    def _settings_take_effect(self) -> Self:
        if self.max_restarts and self.restart != "on-failure":
            raise field_error("FG0104", "maxRestarts needs restart: on-failure")
        if (self.aliases or self.address) and self.network != "environment":
            raise field_error("FG0104", "a service with aliases or an address needs network: environment")
        return self

    @property
    def bind_sources(self) -> dict[int, str]:
        """The host paths that it mounts, by position in `volumes`."""
        return {index: volume.source for index, volume in enumerate(self.volumes) if volume.source}

    @property
    def is_server(self) -> bool:
        """Whether it is meant to keep running, so that an exit with 0 does not mean that its work is done."""
        return self.restart in ("always", "unless-stopped") or bool(self.health_check or self.ports)

    def condition_for(self, dependency: Dependency, target: Service) -> Condition:
        """Return the dependency's condition, or the default one for *target*."""
        if dependency.condition:
            return dependency.condition
        return "healthy" if target.health_check and target.health_gate else "started"
