"""The base model and validated field types of forge.yaml.

Each type checks one value and describes its constraint in the JSON Schema. Errors carry an `explain` code
and never quote a value that may be secret.
"""

import ipaddress
import re
from collections.abc import Callable
from typing import Annotated, Any, LiteralString

from pydantic import (
    AfterValidator,
    BaseModel,
    BeforeValidator,
    ConfigDict,
    Field,
    GetJsonSchemaHandler,
    Strict,
    WithJsonSchema,
    model_validator,
)
from pydantic.alias_generators import to_camel
from pydantic.json_schema import JsonSchemaValue
from pydantic_core import PydanticCustomError

from forge.durations import seconds

DEFAULT_ZONE = "forge.test"
_MAX_POOL = 1024
MAX_ITEMS = 256
"""The maximum number of items that a `for-each` step in forge.yaml may loop over."""


class SpecModel(BaseModel):
    """A frozen model with camelCase keys that rejects unknown ones, except `x-` extensions."""

    model_config = ConfigDict(
        frozen=True,
        extra="forbid",
        alias_generator=to_camel,
        validate_by_alias=True,
        validate_by_name=False,
        defer_build=True,  # the root builds one validator for all: half the start-up time
        json_schema_extra={"patternProperties": {"^x-": {}}},
    )

    @model_validator(mode="before")
    @classmethod
    def _drop_extensions(cls, value: Any) -> Any:
        if isinstance(value, dict):
            return {key: inner for key, inner in value.items() if not str(key).startswith("x-")}
        return value


_DNS_LABEL = r"[a-z0-9](?:[a-z0-9-]{0,61}[a-z0-9])?"


def field_error(code: LiteralString, message: str, help: str = "") -> PydanticCustomError:  # noqa: A002 - matches Problem.help
    """Build a validation error with a code, a message and a hint."""
    return PydanticCustomError(code, "{text}", {"text": message, "help": help})


def missing_field_error(code: LiteralString, message: str, help: str = "") -> PydanticCustomError:  # noqa: A002
    """Like `field_error`, for a model that lacks a field. It is not reported if that field is invalid."""
    return PydanticCustomError(code, "{text}", {"text": message, "help": help, "missing": True})


def or_string(schema: JsonSchemaValue, handler: GetJsonSchemaHandler, description: str) -> JsonSchemaValue:
    """Extend a model's JSON Schema so that it also accepts a plain string as a short form."""
    target = handler.resolve_ref_schema(schema)
    keys = ("type", "properties", "patternProperties", "required", "additionalProperties")
    full = {key: target.pop(key) for key in keys if key in target}
    target["anyOf"] = [{"type": "string", "description": description}, full]
    return schema


def _label(value: str) -> str:
    if not value:
        raise field_error("FG0110", "a name must not be empty")
    if len(value) > 63:
        raise field_error(
            "FG0110", f'"{value[:70]}" is {len(value)} characters long; names are limited to 63'
        )
    if not re.fullmatch(r"[a-z0-9-]+", value):
        better = re.sub(r"[^a-z0-9-]+", "-", value.lower()).strip("-")
        help_ = f'try "{better}"' if better else ""
        if "{{" in value:
            help_ = "this name can read only spec.lists and the variable of a `repeat` around it"
        raise field_error(
            "FG0110", f'"{value}" is not a valid name: only a-z, 0-9 and hyphens are allowed', help_
        )
    if value[0] == "-" or value[-1] == "-":
        raise field_error("FG0110", f'"{value}" must not begin or end with a hyphen')
    return value


def _object_name(value: str) -> str:
    """Validate a Kubernetes object name (an RFC 1123 DNS subdomain)."""
    if len(value) > 253 or not re.fullmatch(rf"{_DNS_LABEL}(?:\.{_DNS_LABEL})*", value):
        raise field_error(
            "FG0110", f'"{value[:64]}" is not a valid name: only a-z, 0-9, hyphens and dots are allowed'
        )
    return value


def _or_template(check: Callable[[str], str]) -> AfterValidator:
    """Return a validator that leaves a template alone. The step is validated again once it is rendered."""
    return AfterValidator(lambda value: value if "{{" in value else check(value))


def _data_key(value: str) -> str:
    if not re.fullmatch(r"[-._a-zA-Z0-9]{1,253}", value) or value in (".", ".."):
        raise field_error(
            "FG0104", "invalid ConfigMap or Secret key", "use letters, digits, dots, _ and hyphens"
        )
    return value


def _secret_name(value: str) -> str:
    """Validate a secret's name. The error omits the text, in case the user wrote the secret's value."""
    try:
        return _label(value)
    except PydanticCustomError:
        raise field_error(
            "FG0110", "invalid secret name", "use a name from spec.secrets, not the secret's value"
        ) from None


def _non_blank(value: str) -> str:
    if not value.strip():
        raise field_error("FG0104", "must not be blank")
    return value


def _image(value: str) -> str:
    _non_blank(value)
    if len(value) > 512:
        raise field_error("FG0104", f"is {len(value)} characters long; image references are limited to 512")
    if re.search(r"\s", value):
        raise field_error("FG0104", "an image reference must not contain spaces")
    return value


_DURATION = re.compile(r"(?:[0-9]{1,9}(?:\.[0-9]{1,3})?(?:ms|s|m|h|d))+")
_LONGEST_S = 100 * 365 * 86400.0  # anything longer is a typo; the limit also keeps float sums accurate


def _not_a_number(value: object) -> object:
    if type(value) in (int, float):
        raise field_error("FG0104", "expected a duration, got a number", "add a unit, as in 40ms, 2s or 5m")
    return value


def _duration_or_zero(value: str) -> str:
    found = _DURATION.fullmatch(value)
    if not found:
        raise field_error("FG0111", "not a duration", "write a number and a unit: 500ms, 2s, 5m, 1h or 90d")
    if seconds(value) > _LONGEST_S:
        raise field_error("FG0111", "must be at most 100 years")
    return value


def _duration(value: str) -> str:
    if seconds(_duration_or_zero(value)) == 0:
        raise field_error("FG0111", "must be greater than zero")
    return value


def _path(value: str) -> str:
    if not value.strip():
        raise field_error("FG0112", "a path must not be blank")
    if value.startswith("/"):
        raise field_error(
            "FG0112",
            "must be relative to the configuration file",
            "use a relative path; set spec.root to allow parent directories",
        )
    return value


def _mount_source(value: str) -> str:
    return value if value.startswith("/") else _path(value)


def _absolute(value: str) -> str:
    if not value.startswith("/"):
        raise field_error("FG0112", "must be an absolute path inside the service")
    return value


def _variable(value: str) -> str:
    if not re.fullmatch(r"[A-Za-z_][A-Za-z0-9_]{0,255}", value):
        raise field_error("FG0113", "invalid environment variable name", "use letters, digits and _")
    return value


def size_in_bytes(value: object) -> object:
    """Convert a size such as `256m` or `1Gi` to bytes. A value that is not a string is returned unchanged.

    Every unit is a power of 1,024, as in Docker.
    """
    if not isinstance(value, str):
        return value
    match = re.fullmatch(r"([0-9]{1,15}(?:\.[0-9]{1,6})?) ?(?:([kmgt])i?)?b?", value.lower())
    if match is None:
        raise field_error("FG0104", "not a size", "write a number and a unit, such as 256m or 1g")
    return int(float(match[1]) * 1024 ** " kmgt".index(match[2] or " "))


def _unquoted(value: object) -> object:
    return int(value) if isinstance(value, str) and re.fullmatch(r"[0-9]{1,9}", value) else value


def _quoted(value: object) -> object:
    return str(value) if type(value) is int else value


def _container_variable(value: str) -> str:
    """Validate a container variable's name by the rules of Docker's env files.

    They allow names such as `discovery.type`.
    """
    if not re.fullmatch(r"[^\s=#][^\s=]{0,255}", value) or not value.isprintable():
        raise field_error("FG0113", "invalid environment variable name", "use no spaces and no =")
    return value


def _address(value: str) -> str:
    try:
        ipaddress.ip_address(value)
    except ValueError:
        raise field_error("FG0114", f'"{value[:64]}" is not an IP address', "for example 127.0.0.1") from None
    return value


def _subnet(value: str) -> str:
    help_ = "for example 172.30.0.0/16"
    try:
        network = ipaddress.IPv4Network(value)
    except ValueError:
        raise field_error("FG0114", f'"{value[:64]}" is not an IPv4 subnet', help_) from None
    if "/" not in value or network.prefixlen > 28:
        raise field_error("FG0114", f'"{value}" is too small: at least a /28 is needed', help_)
    return value


def _address_range(value: str) -> str:
    """Return a range of IPv4 addresses as `first-last`. A CIDR loses its first and last address."""
    help_ = "for example 172.30.200.1-172.30.200.40, or 172.30.200.0/24"
    try:
        if "/" in value:
            network = ipaddress.IPv4Network(value)
            first, last = network[1], network[-2]
        else:
            first, last = (ipaddress.IPv4Address(end.strip()) for end in value.split("-"))
    except ValueError, IndexError:
        raise field_error("FG0114", f'"{value[:64]}" is not a range of IPv4 addresses', help_) from None
    if not 0 <= int(last) - int(first) < _MAX_POOL:
        raise field_error("FG0114", f'"{value}" must have 1 to {_MAX_POOL} addresses', help_)
    return f"{first}-{last}"


def _zone(value: str) -> str:
    if len(value) > 253 or not re.fullmatch(rf"{_DNS_LABEL}(?:\.{_DNS_LABEL})+", value):
        raise field_error("FG0114", f'"{value[:64]}" is not a DNS zone', "for example lab.test")
    return value


def _any_zone(value: str) -> str:
    if len(value) > 253 or not re.fullmatch(rf"{_DNS_LABEL}(?:\.{_DNS_LABEL})*", value):
        raise field_error("FG0114", f'"{value[:64]}" is not a DNS zone', "for example lab.test")
    return value


def _upstream(value: str) -> str:
    """Validate the `host` or `host:port` of a DNS server to which CoreDNS forwards queries.

    The value is written into the Corefile, so other text must not get through.
    """
    bracketed = re.fullmatch(r"\[([0-9A-Fa-f:.]+)\](?::([0-9]{1,5}))?", value)
    named = re.fullmatch(r"([^:\s]+)(?::([0-9]{1,5}))?", value)
    found = bracketed or named
    host, port = (found[1], found[2]) if found else (value, None)
    if len(value) > 253 or not _is_host(host) or (port is not None and not 1 <= int(port) <= 65535):
        raise field_error("FG0114", f'"{value[:64]}" is not host or host:port', "for example 10.0.0.2:53")
    return value


def _is_host(text: str) -> bool:
    try:
        ipaddress.ip_address(text)
    except ValueError:
        starts_as_a_number = text[:1].isdigit()
        return not starts_as_a_number and bool(
            re.fullmatch(rf"{_DNS_LABEL}(?:\.{_DNS_LABEL})*", text.lower())
        )
    # Python accepts almost any text as the zone of an IPv6 address, even braces and line breaks.
    return "%" not in text or bool(re.fullmatch(r"[^%]+%[A-Za-z0-9_.-]+", text))


def _https(value: str) -> str:
    if not value.startswith("https://") or value == "https://":
        raise field_error("FG0104", "must be an https:// URL")
    return value


def _sha256(value: str) -> str:
    if re.fullmatch(r"\{\{[^{}]*\}\}", value.strip()) or re.fullmatch(r"[0-9a-fA-F]{64}", value):
        return value
    raise field_error("FG0104", "invalid SHA-256: expected 64 hex digits or a single {{ template }}")


_LABEL_PATTERN = r"^[a-z0-9]([a-z0-9-]{0,61}[a-z0-9])?$"
_DURATION_PATTERN = r"^([0-9]+(\.[0-9]+)?(ms|s|m|h|d))+$"


def _schema(**words: object) -> object:
    return Field(json_schema_extra=words)  # type: ignore[arg-type]  # the values are JSON


Text = Annotated[str, Strict()]
EnvValue = Annotated[Text, WithJsonSchema({"anyOf": [{"type": t} for t in ("string", "number", "boolean")]})]
Flag = Annotated[bool, Strict()]
Integer = Annotated[int, Strict()]
Label = Annotated[Text, AfterValidator(_label), _schema(pattern=_LABEL_PATTERN)]
OptionalLabel = Annotated[
    Text, AfterValidator(lambda value: value and _label(value)), _schema(pattern=f"^$|{_LABEL_PATTERN}")
]
ObjectName = Annotated[Text, AfterValidator(_object_name)]
StepLabel = Annotated[Text, _or_template(_label), _schema(pattern=rf"\{{\{{|{_LABEL_PATTERN}")]
StepObjectName = Annotated[Text, _or_template(_object_name)]
DataKey = Annotated[Text, AfterValidator(_data_key)]
SecretName = Annotated[Text, AfterValidator(_secret_name), _schema(pattern=_LABEL_PATTERN)]
NonBlank = Annotated[Text, AfterValidator(_non_blank), _schema(pattern=r"\S")]
ImageName = Annotated[Text, AfterValidator(_image), _schema(pattern=r"^\S{1,512}$")]
_WithUnit = Annotated[Text, BeforeValidator(_not_a_number)]
Duration = Annotated[_WithUnit, AfterValidator(_duration), _schema(pattern=_DURATION_PATTERN)]
DurationOrZero = Annotated[_WithUnit, AfterValidator(_duration_or_zero), _schema(pattern=_DURATION_PATTERN)]
RelativePath = Annotated[Text, AfterValidator(_path), _schema(pattern=r"^[^/]")]
MountSource = Annotated[Text, AfterValidator(_mount_source)]
AbsolutePath = Annotated[Text, AfterValidator(_absolute), _schema(pattern="^/")]
Variable = Annotated[Text, AfterValidator(_variable)]
Address = Annotated[Text, AfterValidator(_address)]
Subnet = Annotated[Text, AfterValidator(_subnet)]
AddressRange = Annotated[Text, AfterValidator(_address_range)]
Zone = Annotated[Text, AfterValidator(_zone)]
AnyZone = Annotated[Text, AfterValidator(_any_zone)]
Upstream = Annotated[Text, AfterValidator(_upstream)]
HttpsUrl = Annotated[Text, AfterValidator(_https), _schema(pattern="^https://")]
Sha256 = Annotated[Text, AfterValidator(_sha256)]
QUOTED_NUMBER = BeforeValidator(_unquoted)
Port = Annotated[Integer, Field(ge=1, le=65535), QUOTED_NUMBER]
Size = Annotated[
    Integer, Field(ge=1, le=2**50), BeforeValidator(size_in_bytes, json_schema_input_type=str | int)
]
TextOrNumber = Annotated[Text, BeforeValidator(_quoted, json_schema_input_type=str | int)]
ContainerVariable = Annotated[Text, AfterValidator(_container_variable)]
