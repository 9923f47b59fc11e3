"""Round-trip a JSON document through its Go struct type, as kube-apiserver does for built-in kinds.

Unknown fields are dropped and reported, empty `omitempty` fields are omitted, and other missing fields get
their zero value. Type errors use the messages of Go's decoder. Struct definitions come from `openapi.data`.
"""

import base64
import binascii
import re
from collections.abc import Callable
from functools import cache
from typing import Any

from forge.embedded.api.machinery import quantity
from forge.embedded.api.machinery.values import Json
from forge.embedded.api.openapi import data

_INTEGERS = {"int", "int32", "int64", "uint32", "uint64", "byte", "uint8"}
_SCALARS = {"string", "bool", "float64"} | _INTEGERS
_APIEXTENSIONS = "io.k8s.apiextensions-apiserver.pkg.apis.apiextensions.v1"
_PROPS = f"{_APIEXTENSIONS}.JSONSchemaProps"
_TIME = re.compile(r"\d{4}-\d\d-\d\dT\d\d:\d\d:\d\d(\.\d+)?(Z|[+-]\d\d:\d\d)")
_MICRO_TIME = re.compile(r"\d{4}-\d\d-\d\dT\d\d:\d\d:\d\d\.\d{6}(Z|[+-]\d\d:\d\d)")


class GoTypeError(ValueError):
    """A value does not match its struct field's type. The message is Go's."""


class _DecodeState:
    """The decoder's current position and the unknown fields found so far."""

    __slots__ = ("fields", "struct", "unknown")

    def __init__(self, struct: str) -> None:
        self.unknown: list[str] = []
        self.fields: list[str] = []
        self.struct = struct

    def type_error(self, value: Any, go_type: str) -> GoTypeError:
        message = json_type(value)
        if message == "number" and go_type in _INTEGERS:
            message = f"number {value}"
        if not self.fields:
            return GoTypeError(f"json: cannot unmarshal {message} into Go value of type {go_type}")
        location = f"{self.struct}.{'.'.join(self.fields)}"
        return GoTypeError(
            f"json: cannot unmarshal {message} into Go struct field {location} of type {go_type}"
        )


type Decoder = Callable[[Any, _DecodeState, str], Any]


def read(name: str, document: Json) -> tuple[Json, list[str]]:
    """Decode *document* as kube-apiserver would into the Go struct *name*, and encode it again.

    *name* is an OpenAPI definition name, such as `io.k8s.api.core.v1.Pod`. Returns the normalized document
    and the paths of unknown fields. Raises GoTypeError.
    """
    state = _DecodeState(name.rsplit(".", 1)[-1])
    found: Json = _struct(name)(document, state, "")
    return found, state.unknown


def empty(name: str) -> Json:
    """Return the JSON for the zero value of the struct *name*."""
    return _marshal(_members(name), {})


def json_type(value: Any) -> str:
    if isinstance(value, bool):
        return "bool"
    if isinstance(value, (int, float)):
        return "number"
    for kind, word in ((str, "string"), (list, "array"), (dict, "object")):
        if isinstance(value, kind):
            return word
    return "null"


def go_name(go_type: str) -> str:
    """Shorten a Go type to the form in Go's error messages, such as `[]v1.Container`. `*` is dropped."""
    for prefix in ("*", "[]", "map[string]"):
        if go_type.startswith(prefix):
            return ("" if prefix == "*" else prefix) + go_name(go_type[len(prefix) :])
    return ".".join(go_type.split(".")[-2:]) if "." in go_type else {"byte": "uint8"}.get(go_type, go_type)


@cache
def _reader(go_type: str) -> Decoder:
    go_type = go_type.removeprefix("*")
    if go_type == "[]byte":
        return _bytes
    if go_type.startswith("[]"):
        return _list(go_type)
    if go_type.startswith("map[string]"):
        return _map(go_type)
    if go_type in _SCALARS:
        return _scalar(go_type)
    return _SPECIAL.get(go_type) or _struct(go_type)


def _scalar(go_type: str) -> Decoder:
    zero = _zero(go_type)

    def scalar(value: Any, state: _DecodeState, _path: str) -> Any:
        if value is None:
            return zero
        kind = json_type(value)
        if go_type == "string" and kind == "string":
            return value
        if go_type == "bool" and kind == "bool":
            return value
        if go_type == "float64" and kind == "number":
            return value
        if go_type in _INTEGERS and kind == "number" and isinstance(value, int):
            return value
        raise state.type_error(value, go_type)

    return scalar


def _bytes(value: Any, state: _DecodeState, _path: str) -> Any:
    if value is None:
        return None
    if not isinstance(value, str):
        raise state.type_error(value, "[]uint8")
    # Go ignores line breaks when it decodes base64, and writes none when it encodes the bytes again.
    unwrapped = value.replace("\r", "").replace("\n", "")
    try:
        base64.b64decode(unwrapped, validate=True)
    except binascii.Error, ValueError:
        bad = re.search(r"[^A-Za-z0-9+/=\r\n]", value)
        location = bad.start() if bad else len(value)
        raise GoTypeError(f"illegal base64 data at input byte {location}") from None
    return unwrapped


def _list(go_type: str) -> Decoder:
    inner = go_type[2:]

    def items(value: Any, state: _DecodeState, path: str) -> Any:
        if value is None:
            return None
        if not isinstance(value, list):
            raise state.type_error(value, go_name(go_type))
        return [_reader(inner)(item, state, f"{path}[{index}]") for index, item in enumerate(value)]

    return items


def _map(go_type: str) -> Decoder:
    inner = go_type[len("map[string]") :]

    def members(value: Any, state: _DecodeState, path: str) -> Any:
        if value is None:
            return None
        if not isinstance(value, dict):
            raise state.type_error(value, go_name(go_type))
        return {key: _reader(inner)(item, state, f"{path}.{key}") for key, item in value.items()}

    return members


@cache
def _members(name: str) -> dict[str, tuple[str, bool]]:
    """Map each JSON field of the Go struct *name* to its Go type, and whether it is omitted when empty."""
    return {e["n"]: (e["t"], bool(e.get("o")) and _may_omit(e["t"])) for e in data.fields_of(name)}


def _may_omit(go_type: str) -> bool:
    # Go's `omitempty` never omits a struct value, which is why objects show `status: {}`.
    return go_type.startswith(("*", "[]", "map[")) or go_type in _SCALARS


def _struct(name: str) -> Decoder:
    short = name.rsplit(".", 1)[-1]

    def struct(value: Any, state: _DecodeState, path: str) -> Any:
        if value is None:
            value = {}
        if not isinstance(value, dict):
            raise state.type_error(value, go_name(name))
        members = _members(name)
        outer, state.struct = state.struct, short
        given: dict[str, Any] = {}
        for key, item in value.items():
            where = f"{path}.{key}" if path else key
            if key not in members:
                state.unknown.append(where)
            elif item is not None or not members[key][0].startswith("*"):
                state.fields.append(key)
                given[key] = _reader(members[key][0])(item, state, where)
                state.fields.pop()
        state.struct = outer
        return _marshal(members, given)

    return struct


def _marshal(members: dict[str, tuple[str, bool]], given: dict[str, Any]) -> Json:
    """Build a Go struct's JSON object from the *given* field values, in the struct's field order.

    An empty `omitempty` field is left out. Any other missing field gets its zero value.
    """
    found = {}
    for key, (go_type, omit) in members.items():
        if key in given:
            value = given[key]
            if omit and (value is None or (not go_type.startswith("*") and not value)):
                continue
            found[key] = value
        elif not omit:
            found[key] = _zero(go_type)
    return found


def _zero(go_type: str) -> Any:
    if go_type == "string":
        return ""
    if go_type == "bool":
        return False
    if go_type in _INTEGERS or go_type == "float64":
        return 0
    if go_type.startswith(("*", "[]", "map[")):
        return None
    if go_type in _SPECIAL:
        return "0" if go_type.endswith("Quantity") else 0 if go_type.endswith("IntOrString") else None
    return _marshal(_members(go_type), {})


def _time(pattern: re.Pattern[str], layout: str) -> Decoder:
    def time(value: Any, state: _DecodeState, _path: str) -> Any:
        if value is None:
            return None
        if not isinstance(value, str):
            raise state.type_error(value, "string")
        if not pattern.fullmatch(value):
            raise GoTypeError(_time_error(value, layout))
        return value

    return time


def _time_error(value: str, layout: str) -> str:
    whole = re.match(r"\d{4}-\d\d-\d\dT\d\d:\d\d:\d\d", value)
    rest, wanted = (value[whole.end() :], ".000000") if whole else (value, "2006")
    return f'parsing time "{value}" as "{layout}": cannot parse "{rest}" as "{wanted}"'


def _quantity(value: Any, state: _DecodeState, _path: str) -> Any:
    if value is None:
        return "0"
    if isinstance(value, bool) or not isinstance(value, (str, int, float)):
        raise state.type_error(value, "string")
    try:
        return quantity.canonical(str(value))
    except ValueError as error:
        raise GoTypeError(str(error)) from None


def _int_or_string(value: Any, state: _DecodeState, _path: str) -> Any:
    if value is None:
        return 0
    if isinstance(value, bool) or not isinstance(value, (str, int)):
        raise state.type_error(value, "int32" if isinstance(value, float) else "string")
    return value


def _anything(value: Any, _reading: _DecodeState, _path: str) -> Any:
    return value


def _props_or_list(value: Any, state: _DecodeState, path: str) -> Any:
    """Decode a CRD schema (JSONSchemaProps) or a list of schemas. Like Go, treat anything else as null."""
    if isinstance(value, list):
        return _list(f"[]{_PROPS}")(value, state, path)
    return _struct(_PROPS)(value, state, path) if isinstance(value, dict) else None


def _props_or_bool(value: Any, state: _DecodeState, path: str) -> Any:
    if not isinstance(value, (dict, bool)):
        raise GoTypeError("boolean or JSON schema expected")
    return _struct(_PROPS)(value, state, path) if isinstance(value, dict) else value


def _props_or_strings(value: Any, state: _DecodeState, path: str) -> Any:
    if isinstance(value, list):
        return _list("[]string")(value, state, path)
    return _struct(_PROPS)(value, state, path) if isinstance(value, dict) else None


_MACHINERY = "io.k8s.apimachinery.pkg"
_SPECIAL: dict[str, Decoder] = {
    f"{data.META}.Time": _time(_TIME, "2006-01-02T15:04:05Z07:00"),
    f"{data.META}.MicroTime": _time(_MICRO_TIME, "2006-01-02T15:04:05.000000Z07:00"),
    f"{data.META}.Duration": _anything,
    f"{data.META}.FieldsV1": _anything,
    f"{_MACHINERY}.api.resource.Quantity": _quantity,
    f"{_MACHINERY}.util.intstr.IntOrString": _int_or_string,
    f"{_MACHINERY}.runtime.RawExtension": _anything,
    f"{_APIEXTENSIONS}.JSON": _anything,
    f"{_APIEXTENSIONS}.JSONSchemaPropsOrArray": _props_or_list,
    f"{_APIEXTENSIONS}.JSONSchemaPropsOrBool": _props_or_bool,
    f"{_APIEXTENSIONS}.JSONSchemaPropsOrStringArray": _props_or_strings,
}
