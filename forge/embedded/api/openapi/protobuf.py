"""Decode kubectl's protobuf request bodies to JSON.

A body is the `k8s` magic followed by a runtime.Unknown message. Field numbers come from the packaged
definitions, so no generated code is needed. Inlined structs are flattened, and the zero values of `omitempty`
fields are dropped, to match the JSON form.
"""

import base64
import json
from collections.abc import Callable, Mapping
from datetime import UTC, datetime, timedelta
from functools import cache
from typing import Any, Final

from forge.embedded.api.openapi.data import META, full_name, types
from forge.embedded.api.openapi.wire import WireFormatError, double, fields, to_signed
from forge.embedded.api.schema.model import JSON

MAGIC: Final = b"k8s\x00"
MEDIA: Final = "application/vnd.kubernetes.protobuf"
BAD_MAGIC: Final = "provided data does not appear to be a protobuf message, expected prefix [107 56 115 0]"
MAX_DEPTH: Final = 100
ZERO: Final[tuple[Any, ...]] = ("", 0, 0.0, False, None)
type Values = list[int | bytes]


class ProtobufRejected(ValueError):
    """A request body is not valid protobuf, or holds a kind that has no bundled type definition."""


def decode(body: bytes, *, group: str = "", version: str = "", kind: str = "") -> JSON:
    """Decode a Kubernetes protobuf request body to its JSON form. Raises ProtobufRejected.

    *group*, *version* and *kind* are used if the body does not state its own type.
    """
    if not body.startswith(MAGIC):
        raise ProtobufRejected(BAD_MAGIC)
    try:
        return _unwrap(body[len(MAGIC) :], group, version, kind)
    except WireFormatError as error:
        raise ProtobufRejected(str(error)) from None
    except (UnicodeDecodeError, OverflowError, RecursionError) as error:
        raise ProtobufRejected(f"proto: {error}") from None


def _unwrap(message: bytes, group: str, version: str, kind: str) -> JSON:
    unknown = fields(message)
    meta = fields(_bytes(unknown.get(1)))
    api_version, named = _text(meta.get(1)), _text(meta.get(2))
    if api_version:
        group, _, version = api_version.rpartition("/")
    kind = named or kind
    name = full_name(group, version, kind)
    if not name:
        raise ProtobufRejected(f'no kind "{kind}" is registered for version "{api_version}"')
    api_version = api_version or (f"{group}/{version}" if group else version)
    return {"kind": kind, "apiVersion": api_version, **_struct(_bytes(unknown.get(2)), name, 0)}


def _struct(message: bytes, name: str, depth: int) -> JSON:
    if depth > MAX_DEPTH:
        raise ProtobufRejected("proto: nested too deeply")
    found = fields(message)
    result: JSON = {}
    for entry in types()[name]["f"]:
        values = found.get(entry.get("p", 0))
        if not values:
            continue
        if entry.get("i"):
            result.update(_struct(_bytes(values), entry["t"].removeprefix("*"), depth + 1))
            continue
        value = _field(values, entry["t"], depth)
        if not (entry.get("o") and _is_zero(value, entry["t"])):
            result[entry["n"]] = value
    return result


def _is_zero(value: Any, go_type: str) -> bool:
    """Return whether Go's `omitempty` would leave out *value*. A pointer field is always kept."""
    if go_type.startswith("*"):
        return False
    return value in ZERO or value == [] or (value == {} and go_type.startswith("map["))


def _field(values: Values, go_type: str, depth: int) -> Any:
    go_type = go_type.removeprefix("*")
    if go_type == "[]byte":
        return base64.b64encode(_bytes(values)).decode()
    if go_type.startswith("[]"):
        return [_one(value, go_type[2:], depth) for value in values]
    if go_type.startswith("map[string]"):
        return _map(values, go_type[len("map[string]") :], depth)
    return _one(values[-1], go_type, depth)


def _map(values: Values, inner: str, depth: int) -> JSON:
    result = {}
    for entry in values:
        pair = fields(entry if isinstance(entry, bytes) else b"")
        key, value = _text(pair.get(1)), pair.get(2) or [b""]
        if inner.startswith("[]") and inner != "[]byte":
            # A list in a map is wrapped in a message, with its items in field 1.
            result[key] = _field(fields(_bytes(value)).get(1, []), inner, depth)
        else:
            result[key] = _field(value, inner, depth)
    return result


def _one(value: int | bytes, go_type: str, depth: int) -> Any:
    go_type = go_type.removeprefix("*")
    if read := SCALARS.get(go_type):
        return read(value)
    message = value if isinstance(value, bytes) else b""
    if special := _specials().get(go_type):
        return special(fields(message))
    return _struct(message, go_type, depth + 1)


def _int(value: int | bytes) -> int:
    return value if isinstance(value, int) else 0


SCALARS: Final[Mapping[str, Callable[[int | bytes], Any]]] = {
    "string": lambda v: v.decode() if isinstance(v, bytes) else "",
    "bool": lambda v: bool(_int(v)),
    "int": lambda v: to_signed(_int(v)),
    "int32": lambda v: to_signed(_int(v), 32),
    "int64": lambda v: to_signed(_int(v)),
    "uint32": lambda v: _int(v) & 0xFFFF_FFFF,
    "uint64": _int,
    "float64": lambda v: double(_int(v)),
    "byte": _int,
    "uint8": _int,
}


@cache
def _specials() -> dict[str, Callable[[dict[int, Values]], Any]]:
    """Return the protobuf decoders of Go types whose JSON form is special, such as Time and Quantity."""
    return {
        f"{META}.Time": lambda m: _time(m, micros=False),
        f"{META}.MicroTime": lambda m: _time(m, micros=True),
        f"{META}.Duration": lambda m: _duration(to_signed(_int((m.get(1) or [0])[-1]))),
        f"{META}.FieldsV1": lambda m: _raw(m, {}),
        "io.k8s.apimachinery.pkg.api.resource.Quantity": lambda m: _text(m.get(1)),
        "io.k8s.apimachinery.pkg.util.intstr.IntOrString": _int_or_string,
        "io.k8s.apimachinery.pkg.runtime.RawExtension": lambda m: _raw(m, None),
    }


def _time(message: dict[int, Values], *, micros: bool) -> str | None:
    """Decode a timestamp to RFC 3339. An empty message is Go's zero time and yields None."""
    if not message:
        return None
    seconds, nanos = (to_signed(_int((message.get(n) or [0])[-1])) for n in (1, 2))
    at = datetime(1970, 1, 1, tzinfo=UTC) + timedelta(seconds=seconds)
    text = at.strftime("%Y-%m-%dT%H:%M:%S")
    return f"{text}.{nanos // 1000:06d}Z" if micros else f"{text}Z"


def _duration(nanos: int) -> str:
    """Format nanoseconds as a Go duration, as in `1h2m3.5s`. The smallest unit used is the second."""
    if nanos == 0:
        return "0s"
    rest = abs(nanos)
    hours, rest = divmod(rest, 3_600_000_000_000)
    minutes, rest = divmod(rest, 60_000_000_000)
    seconds = f"{rest / 1e9:.9f}".rstrip("0").rstrip(".")
    text = (f"{hours}h" if hours else "") + (f"{minutes}m" if hours or minutes else "") + f"{seconds}s"
    return f"-{text}" if nanos < 0 else text


def _int_or_string(message: dict[int, Values]) -> int | str:
    if _int((message.get(1) or [0])[-1]) == 1:
        return _text(message.get(3))
    return to_signed(_int((message.get(2) or [0])[-1]), 32)


def _raw(message: dict[int, Values], empty: Any) -> Any:
    raw = _bytes(message.get(1))
    try:
        return json.loads(raw) if raw else empty
    except ValueError:
        raise ProtobufRejected("proto: embedded object is not valid JSON") from None


def _bytes(values: Values | None) -> bytes:
    last = (values or [b""])[-1]
    return last if isinstance(last, bytes) else b""


def _text(values: Values | None) -> str:
    return _bytes(values).decode()
