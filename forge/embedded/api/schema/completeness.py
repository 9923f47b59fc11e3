"""The second pass of CRD schema validation: structural rules, defaults and CEL compilation.

A schema is structural if every level has a type, and allOf, anyOf, oneOf and not only constrain fields
declared outside them.
"""

from collections.abc import Iterator, Mapping
from typing import Any, Final

from forge.embedded.api.schema.causes import forbidden, go_repr, invalid, required
from forge.embedded.api.schema.model import ABSENT, Cause, Schema
from forge.embedded.api.schema.prune import prune_value
from forge.embedded.api.schema.rules import validate_rules
from forge.embedded.api.schema.validate import validate_default

type Level = Mapping[str, Any]
JUNCTORS: Final = ("allOf", "anyOf", "oneOf")
OUTSIDE_ONLY: Final = (
    "description", "type", "title", "default", "nullable", "additionalProperties",
    "x-kubernetes-preserve-unknown-fields", "x-kubernetes-embedded-resource", "x-kubernetes-int-or-string",
    "x-kubernetes-list-map-keys", "x-kubernetes-list-type", "x-kubernetes-map-type",
    "x-kubernetes-validations",
)  # fmt: skip


def check(root: Level, schema: Schema, path: str) -> list[Cause]:
    """Return a CRD schema's errors in structure, defaults and CEL rules, in that order.

    Defaults are checked only if the structure is valid.
    """
    causes = list(_structure(root, path, ""))
    if not causes:
        causes = list(_defaults(schema, path, root=True))
    return causes + list(_rules(schema, path, root=True))


def _structure(level: Level, path: str, missing: str) -> Iterator[Cause]:
    yield from _check_type(level, path, missing)
    yield from _junctors(level, path, level, path)
    for name, below in (level.get("properties") or {}).items():
        yield from _structure(
            below, f"{path}.properties[{name}]", "must not be empty for specified object fields"
        )
    if isinstance(level.get("additionalProperties"), Mapping):
        below = level["additionalProperties"]
        yield from _structure(
            below, f"{path}.additionalProperties", "must not be empty for specified object fields"
        )
    if isinstance(level.get("items"), Mapping):
        yield from _structure(level["items"], f"{path}.items", "must not be empty for specified array items")


def _check_type(level: Level, path: str, missing: str) -> Iterator[Cause]:
    kind = level.get("type") or ""
    anything = level.get("x-kubernetes-int-or-string") or level.get("x-kubernetes-preserve-unknown-fields")
    if not kind and not anything:
        yield required(f"{path}.type", missing)
    if level.get("x-kubernetes-embedded-resource"):
        if kind != "object":
            detail = "must be object if x-kubernetes-embedded-resource is true"
            yield invalid(f"{path}.type", kind, detail) if kind else required(f"{path}.type", detail)
        if not level.get("properties") and not level.get("x-kubernetes-preserve-unknown-fields"):
            yield required(
                f"{path}.properties",
                "must not be empty if x-kubernetes-embedded-resource is true without"
                " x-kubernetes-preserve-unknown-fields",
            )
    if level.get("x-kubernetes-embedded-resource") or not missing:
        yield from _common(level.get("properties") or {}, path)


def _common(properties: Level, path: str) -> Iterator[Cause]:
    """Validate a schema's declarations of apiVersion, kind and metadata."""
    for name, text in (("apiVersion", "string"), ("kind", "string"), ("metadata", "object")):
        given = properties.get(name)
        if given is not None and given.get("type") not in (None, text):
            yield invalid(f"{path}.properties[{name}].type", given.get("type"), f"must be {text}")
    metadata = properties.get("metadata") or {}
    restricted = set(metadata.get("properties") or ()) - {"name", "generateName"}
    if restricted or set(metadata) - {"type", "description", "properties"}:
        yield forbidden(
            f"{path}.properties[metadata]",
            "must not specify anything other than name and generateName,"
            " but metadata is implicitly specified",
        )


def _junctors(level: Level, path: str, outside: Level, outside_path: str) -> Iterator[Cause]:
    if level.get("x-kubernetes-int-or-string") and level is outside:
        return
    for junctor in JUNCTORS:
        for index, branch in enumerate(level.get(junctor) or ()):
            yield from _branch(branch, f"{path}.{junctor}[{index}]", outside, outside_path)
    if isinstance(level.get("not"), Mapping):
        yield from _branch(level["not"], f"{path}.not", outside, outside_path)


def _branch(branch: Level, path: str, outside: Level, outside_path: str) -> Iterator[Cause]:
    """Validate a schema within `allOf`, `anyOf`, `oneOf` or `not`.

    *outside* is the schema of the same field outside those keywords, which must declare every property that
    *branch* mentions.
    """
    for key in OUTSIDE_ONLY:
        if branch.get(key):
            yield forbidden(f"{path}.{key}", "must be empty to be structural")
    for name, below in (branch.get("properties") or {}).items():
        step = f".properties[{name}]"
        declared = (outside.get("properties") or {}).get(name)
        if declared is None:
            rendered = path.replace("spec.validation.openAPIV3Schema.", "", 1)
            yield required(outside_path + step, f"because it is defined in {rendered}{step}")
        else:
            yield from _branch(below, path + step, declared, outside_path + step)
    if isinstance(branch.get("items"), Mapping) and isinstance(outside.get("items"), Mapping):
        yield from _branch(branch["items"], f"{path}.items", outside["items"], f"{outside_path}.items")
    yield from _junctors({**branch, "x-kubernetes-int-or-string": False}, path, outside, outside_path)


def _defaults(schema: Schema, path: str, *, root: bool = False) -> Iterator[Cause]:
    if schema.default is not ABSENT:
        where = f"{path}.default"
        pruned, unknown = prune_value(schema.default, schema)
        if schema.default is None and not schema.nullable:
            yield required(where, "must not be null")
        elif unknown:
            field, detail = where, "must not have unknown fields"
            yield Cause(field, "FieldValueInvalid", f"Invalid value: {go_repr(schema.default)}: {detail}")
        else:
            yield from validate_default(pruned, schema, where)
    for where, below in _children(schema, path, root=root):
        yield from _defaults(below, where)


def _rules(schema: Schema, path: str, within: str = "", *, root: bool = False) -> Iterator[Cause]:
    yield from validate_rules(schema, path, within)
    for where, below in _children(schema, path, root=root):
        unordered = below is schema.items and schema.list_type != "map"
        yield from _rules(below, where, within or (path if unordered else ""))


def _children(schema: Schema, path: str, *, root: bool) -> Iterator[tuple[str, Schema]]:
    if schema.items is not None:
        yield f"{path}.items", schema.items
    if schema.additional is not None:
        yield f"{path}.additionalProperties", schema.additional
    for name, below in schema.properties.items():
        if not ((root or schema.embedded) and name in ("apiVersion", "kind", "metadata")):
            yield f"{path}.properties[{name}]", below
