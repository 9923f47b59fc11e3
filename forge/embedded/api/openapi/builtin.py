"""Build the Schemas of built-in kinds from the Kubernetes type definitions that ship with Forge.

Types are recursive, so properties are resolved lazily and cached.
"""

from collections.abc import Callable, Iterator, Mapping
from dataclasses import replace
from functools import cache
from typing import Any, Final

from forge.embedded.api.openapi.data import META, fields_of, full_name, types
from forge.embedded.api.schema.model import ABSENT, Schema

PRIMITIVES: Final = {
    "string": "string",
    "bool": "boolean",
    "float64": "number",
    "int": "integer",
    "int32": "integer",
    "int64": "integer",
    "uint32": "integer",
    "uint64": "integer",
    "byte": "integer",
    "uint8": "integer",
}
APIEXTENSIONS: Final = "io.k8s.apiextensions-apiserver.pkg.apis.apiextensions.v1"
SCHEMA_PROPS: Final = f"{APIEXTENSIONS}.JSONSchemaProps"


def _schema_props() -> Schema:
    """Return the schema of the Go type JSONSchemaProps, which describes one level of a CRD's schema.

    It is also used for fields that hold either a JSONSchemaProps or a list or boolean.
    """
    return struct(SCHEMA_PROPS)


# Types with custom JSON marshalling.
SPECIAL: Final[dict[str, Callable[[], Schema]]] = {
    f"{META}.Time": lambda: Schema(type="string", go="v1.Time", raw={"format": "date-time"}),
    f"{META}.MicroTime": lambda: Schema(type="string", go="v1.MicroTime", raw={"format": "date-time"}),
    f"{META}.Duration": lambda: Schema(type="string", go="v1.Duration"),
    f"{META}.FieldsV1": lambda: Schema(type="object", preserve=True, go="v1.FieldsV1"),
    "io.k8s.apimachinery.pkg.api.resource.Quantity": lambda: Schema(
        int_or_string=True, go="resource.Quantity"
    ),
    "io.k8s.apimachinery.pkg.util.intstr.IntOrString": lambda: Schema(
        int_or_string=True, go="intstr.IntOrString"
    ),
    "io.k8s.apimachinery.pkg.runtime.RawExtension": lambda: Schema(
        type="object", preserve=True, go="runtime.RawExtension"
    ),
    f"{APIEXTENSIONS}.JSON": lambda: Schema(preserve=True, go="v1.JSON"),
    f"{APIEXTENSIONS}.JSONSchemaPropsOrArray": _schema_props,
    f"{APIEXTENSIONS}.JSONSchemaPropsOrBool": _schema_props,
    f"{APIEXTENSIONS}.JSONSchemaPropsOrStringArray": _schema_props,
}


class LazyProperties(Mapping[str, Schema]):
    """A mapping from the JSON field names of a Kubernetes Go struct to their Schemas, built on first use."""

    __slots__ = ("_cache", "_entries")

    def __init__(self, name: str) -> None:
        self._entries = {entry["n"]: entry for entry in fields_of(name)}
        self._cache: dict[str, Schema] = {}

    def __getitem__(self, key: str) -> Schema:
        if key not in self._cache:
            self._cache[key] = _field(self._entries[key])
        return self._cache[key]

    def __contains__(self, key: object) -> bool:
        return key in self._entries

    def __iter__(self) -> Iterator[str]:
        return iter(self._entries)

    def __len__(self) -> int:
        return len(self._entries)


def builtin(group: str, version: str, kind: str) -> Schema | None:
    """Return the Schema of a built-in kind, or None if Forge ships no definition of it.

    The core group is "".
    """
    name = full_name(group, version, kind)
    return struct(name) if name else None


def object_meta() -> Schema:
    return struct(f"{META}.ObjectMeta")


@cache
def struct(name: str) -> Schema:
    """Return the Schema of a Kubernetes Go struct, such as `io.k8s.api.core.v1.Pod`. Raises KeyError."""
    package, short = name.split(".")[-2:]
    return Schema(
        type="object",
        properties=LazyProperties(name),
        map_type="atomic" if types()[name].get("a") else "",
        go=f"{package}.{short}",
    )


def _field(entry: Mapping[str, Any]) -> Schema:
    strategy = entry.get("s", "").split(",")
    keys = tuple(entry.get("k", ()))
    list_type = entry.get("l", "")
    if not list_type and "merge" in strategy:
        # Without an explicit list type, field ownership follows the patch merge key.
        list_type, keys = ("map", (entry["mk"],)) if "mk" in entry else ("set", ())
    pointer = entry["t"].startswith(("*", "[]", "map["))
    return _type_schema(
        entry["t"],
        list_type=list_type,
        list_keys=keys,
        map_type=entry.get("m", ""),
        default=entry.get("d", ABSENT),
        merge="merge" in strategy,
        merge_key=entry.get("mk", ""),
        retain="retainKeys" in strategy,
        # Go's `omitempty` never omits a non-pointer struct.
        omit=bool(entry.get("o")) and (pointer or entry["t"] in PRIMITIVES),
    )


def _type_schema(go_type: str, **known: Any) -> Schema:
    """Build the Schema of a type expression such as `[]*io.k8s.api.core.v1.Container`."""
    go_type = go_type.removeprefix("*")
    if go_type == "[]byte":
        return replace(Schema(type="string", go="[]uint8", raw={"format": "byte"}), **known)
    if go_type.startswith("[]"):
        inner = _type_schema(go_type[2:])
        return replace(Schema(type="array", items=inner, go=f"[]{inner.go}"), **known)
    if go_type.startswith("map[string]"):
        inner = _type_schema(go_type[11:])
        return replace(Schema(type="object", additional=inner, go=f"map[string]{inner.go}"), **known)
    if go_type in PRIMITIVES:
        return replace(Schema(type=PRIMITIVES[go_type], go=go_type), **known)
    result = SPECIAL[go_type]() if go_type in SPECIAL else struct(go_type)
    given = {k: v for k, v in known.items() if k != "map_type" or v}
    return replace(result, **given)
