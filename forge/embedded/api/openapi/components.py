"""OpenAPI v3 component schemas for built-in types and custom resources."""

from collections.abc import Iterable, Iterator, Mapping
from typing import Any, Final

from forge.embedded.api.openapi.data import META, docs, fields_of, types
from forge.embedded.api.schema.model import JSON

REF: Final = "#/components/schemas/"
RUNTIME: Final = "io.k8s.apimachinery.pkg.runtime.RawExtension"
QUANTITY: Final = "io.k8s.apimachinery.pkg.api.resource.Quantity"
INT_OR_STRING: Final = "io.k8s.apimachinery.pkg.util.intstr.IntOrString"
EXTENSIONS: Final = "io.k8s.apiextensions-apiserver.pkg.apis.apiextensions.v1"
PRIMITIVES: Final[dict[str, JSON]] = {
    "string": {"type": "string"},
    "bool": {"type": "boolean"},
    "int": {"type": "integer", "format": "int32"},
    "int32": {"type": "integer", "format": "int32"},
    "int64": {"type": "integer", "format": "int64"},
    "uint32": {"type": "integer", "format": "int64"},
    "uint64": {"type": "integer", "format": "int64"},
    "float64": {"type": "number", "format": "double"},
    "byte": {"type": "integer", "format": "byte"},
    "uint8": {"type": "integer", "format": "byte"},
}
ZERO: Final = {"string": "", "bool": False}
SPECIAL: Final[dict[str, JSON]] = {
    f"{META}.Time": {"type": "string", "format": "date-time"},
    f"{META}.MicroTime": {"type": "string", "format": "date-time"},
    f"{META}.Duration": {"type": "string"},
    f"{META}.FieldsV1": {"type": "object"},
    QUANTITY: {"oneOf": [{"type": "string"}, {"type": "number"}]},
    INT_OR_STRING: {"oneOf": [{"type": "integer"}, {"type": "string"}], "format": "int-or-string"},
    RUNTIME: {"type": "object"},
    f"{EXTENSIONS}.JSON": {},
    f"{EXTENSIONS}.JSONSchemaPropsOrArray": {},
    f"{EXTENSIONS}.JSONSchemaPropsOrBool": {},
    f"{EXTENSIONS}.JSONSchemaPropsOrStringArray": {},
}
LIST_DOC: Final = (
    "Standard list metadata. More info:"
    " https://git.k8s.io/community/contributors/devel/sig-architecture/api-conventions.md#types-kinds"
)
OBJECT_DOC: Final = (
    "Standard object's metadata. More info:"
    " https://git.k8s.io/community/contributors/devel/sig-architecture/api-conventions.md#metadata"
)
ITEMS_DOC: Final = (
    "List of {}. More info:"
    " https://git.k8s.io/community/contributors/devel/sig-architecture/api-conventions.md"
)


def reference(name: str) -> JSON:
    return {"$ref": REF + name}


def kind_of(group: str, version: str, kind: str) -> JSON:
    """Build an x-kubernetes-group-version-kind entry."""
    return {"group": group, "kind": kind, "version": version}


def reachable_types(names: Iterable[str]) -> list[str]:
    """Return the sorted names of the given built-in types and of all types that their fields refer to."""
    waiting, seen = list(names), set[str]()
    while waiting:
        name = waiting.pop()
        if name in seen or (name not in types() and name not in SPECIAL):
            continue
        seen.add(name)
        if name in types() and name not in SPECIAL:
            waiting += (_leaf(entry["t"]) for entry in fields_of(name))
    return sorted(seen)


def component(name: str, kinds: list[JSON]) -> JSON:
    """Build the OpenAPI v3 schema of the built-in type *name*.

    *kinds* becomes its x-kubernetes-group-version-kind list.
    """
    text = docs().get(name, {})
    described: JSON = {"description": text[""]} if text.get("") else {}
    if name in SPECIAL:
        return {**described, **SPECIAL[name]}
    result: JSON = {**described, "type": "object"}
    entries = fields_of(name)
    if needed := [e["n"] for e in entries if e.get("r")]:
        result["required"] = needed
    properties = {
        e["n"]: _property(e, _description(name, e["n"])) for e in sorted(entries, key=lambda e: e["n"])
    }
    if properties:
        result["properties"] = properties
    if kinds:
        result["x-kubernetes-group-version-kind"] = kinds
    if types()[name].get("a"):
        result["x-kubernetes-map-type"] = "atomic"
    return result


def _description(name: str, field: str) -> str:
    """Look up a field's description, searching inlined structs too."""
    found = docs().get(name, {}).get(field)
    if found is not None:
        return found
    inlined = (e["t"].removeprefix("*") for e in types()[name]["f"] if e.get("i"))
    return next((description for inner in inlined if (description := _description(inner, field))), "")


def _property(entry: Mapping[str, Any], description: str) -> JSON:
    result: JSON = {"description": description} if description else {}
    shape = _type_schema(entry["t"], zero=not entry.get("o"))
    if "$ref" in shape and description:
        shape = {"allOf": [shape]}
    result.update(shape)
    if "d" in entry:
        result["default"] = entry["d"]
    if values := entry.get("e"):
        (result["items"] if result.get("type") == "array" else result)["enum"] = values
    return result | dict(_extensions(entry))


def _type_schema(go_type: str, *, zero: bool) -> JSON:
    """Build the OpenAPI schema of a Go type expression such as `[]string`.

    With *zero*, a primitive type gets its Go zero value as the default.
    """
    if go_type == "[]byte":
        return {"type": "string", "format": "byte"}
    if go_type.startswith("*"):
        inner = go_type[1:]
        return (
            _type_schema(inner, zero=False) if inner in PRIMITIVES or inner in SPECIAL else reference(inner)
        )
    if go_type.startswith("[]"):
        return {"type": "array", "items": _type_schema(go_type[2:], zero=True)}
    if go_type.startswith("map[string]"):
        return {"type": "object", "additionalProperties": _type_schema(go_type[11:], zero=True)}
    if go_type in PRIMITIVES:
        return {**PRIMITIVES[go_type], "default": ZERO.get(go_type, 0)} if zero else dict(PRIMITIVES[go_type])
    if go_type in SPECIAL:
        return reference(go_type)
    return {"default": {}, "allOf": [reference(go_type)]}


def _extensions(entry: Mapping[str, Any]) -> Iterator[tuple[str, Any]]:
    if "k" in entry:
        yield "x-kubernetes-list-map-keys", entry["k"]
    if "l" in entry:
        yield "x-kubernetes-list-type", entry["l"]
    if "m" in entry:
        yield "x-kubernetes-map-type", entry["m"]
    if "mk" in entry:
        yield "x-kubernetes-patch-merge-key", entry["mk"]
    if "s" in entry:
        yield "x-kubernetes-patch-strategy", entry["s"]


def _leaf(go_type: str) -> str:
    return go_type.rpartition("]")[2].removeprefix("*")


def custom_name(group: str, version: str, kind: str) -> str:
    """Return a custom kind's schema name, which starts with its group in reverse-DNS order."""
    return ".".join([*reversed(group.split(".")), version, kind])


def custom(
    openapi: Mapping[str, Any], group: str, version: str, kind: str, selectable: Iterable[str] = ()
) -> JSON:
    """Build the OpenAPI v3 schema to publish for a custom resource, from its CRD's schema *openapi*.

    It adds the properties apiVersion, kind and metadata, and lists the kind's selectable fields.
    """
    type_meta = docs()[f"{META}.TypeMeta"]
    known: JSON = {
        "apiVersion": {"description": type_meta["apiVersion"], "type": "string"},
        "kind": {"description": type_meta["kind"], "type": "string"},
        "metadata": {"description": OBJECT_DOC, "allOf": [reference(f"{META}.ObjectMeta")]},
    }
    body: JSON = _publish(openapi)
    body["properties"] = {**(body.get("properties") or {}), **known}
    body["x-kubernetes-group-version-kind"] = [kind_of(group, version, kind)]
    body["x-kubernetes-selectable-fields"] = [{"fieldPath": path.removeprefix(".")} for path in selectable]
    return body


def _publish(level: Any) -> Any:
    """Copy a CRD schema for publishing, expanding int-or-string into `anyOf`."""
    if isinstance(level, Mapping):
        result = {k: _publish(v) if k != "default" else v for k, v in level.items()}
        if result.get("x-kubernetes-int-or-string") is True:
            result.setdefault("anyOf", [{"type": "integer"}, {"type": "string"}])
        return result
    return [_publish(v) for v in level] if isinstance(level, list) else level


def custom_list(group: str, version: str, kind: str, list_kind: str, plural: str) -> JSON:
    type_meta = docs()[f"{META}.TypeMeta"]
    item = reference(custom_name(group, version, kind))
    return {
        "description": f"{list_kind} is a list of {kind}",
        "type": "object",
        "required": ["items"],
        "properties": {
            "apiVersion": {"description": type_meta["apiVersion"], "type": "string"},
            "items": {"description": ITEMS_DOC.format(plural), "type": "array", "items": item},
            "kind": {"description": type_meta["kind"], "type": "string"},
            "metadata": {"description": LIST_DOC, "allOf": [reference(f"{META}.ListMeta")]},
        },
        "x-kubernetes-group-version-kind": [kind_of(group, version, list_kind)],
        "x-kubernetes-selectable-fields": [],
    }
