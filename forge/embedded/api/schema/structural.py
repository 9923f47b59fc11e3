"""Parse and validate a CRD version's OpenAPI schema.

Like kube-apiserver, it validates in two passes: `wellformed` checks each level, and if that passes,
`completeness` checks the whole.
"""

from collections.abc import Mapping
from dataclasses import replace
from typing import Any

from forge.embedded.api.openapi import builtin
from forge.embedded.api.schema import completeness, wellformed
from forge.embedded.api.schema.model import ABSENT, JSON, Cause, Schema, ValidationRule

ROOT = "spec.validation.openAPIV3Schema"


class SchemaInvalid(Exception):
    """An invalid CRD schema. `causes` are in kube-apiserver's order."""

    def __init__(self, causes: list[Cause]) -> None:
        super().__init__("; ".join(f"{c.field}: {c.message}" for c in causes))
        self.causes = causes


def parse(openapi: Mapping[str, Any], *, path: str = ROOT) -> Schema:
    """Validate and parse a CRD schema, adding apiVersion, kind and metadata.

    *path* prefixes the field paths in errors. Raises SchemaInvalid.
    """
    causes = wellformed.check(openapi, path)
    if causes:
        raise SchemaInvalid(causes)
    schema = read_root(openapi)
    causes = completeness.check(openapi, schema, path)
    if causes:
        raise SchemaInvalid(causes)
    return schema


def read_root(openapi: Mapping[str, Any]) -> Schema:
    """Convert a stored CRD's OpenAPI schema to a Schema, adding apiVersion, kind and metadata.

    The schema is not validated.
    """
    return _embed(read(openapi))


def read(openapi: Mapping[str, Any]) -> Schema:
    """Convert an OpenAPI schema and its subschemas to a Schema, without validating them."""
    additional = openapi.get("additionalProperties")
    items = openapi.get("items")
    embedded = openapi.get("x-kubernetes-embedded-resource") is True
    schema = Schema(
        type=openapi.get("type") or "",
        properties={name: read(sub) for name, sub in (openapi.get("properties") or {}).items()},
        additional=_additional(additional),
        items=read(items) if isinstance(items, Mapping) else None,
        default=openapi.get("default", ABSENT),
        nullable=openapi.get("nullable") is True,
        preserve=openapi.get("x-kubernetes-preserve-unknown-fields") is True,
        int_or_string=openapi.get("x-kubernetes-int-or-string") is True,
        embedded=embedded,
        list_type=openapi.get("x-kubernetes-list-type") or "",
        list_keys=tuple(openapi.get("x-kubernetes-list-map-keys") or ()),
        map_type=openapi.get("x-kubernetes-map-type") or "",
        rules=tuple(_rule(r) for r in openapi.get("x-kubernetes-validations") or ()),
        raw=openapi,
    )
    return _embed(schema) if embedded else schema


def _additional(given: Any) -> Schema | None:
    if isinstance(given, Mapping):
        return read(given)
    return Schema(preserve=True) if given is True else None


def _rule(given: JSON) -> ValidationRule:
    return ValidationRule(
        rule=given.get("rule", ""),
        message=given.get("message", ""),
        message_expression=given.get("messageExpression", ""),
        reason=given.get("reason") or "FieldValueInvalid",
        field_path=given.get("fieldPath", ""),
        optional_old=given.get("optionalOldSelf") is True,
    )


def _embed(schema: Schema) -> Schema:
    """Add apiVersion, kind and ObjectMeta to *schema*, overriding its own declarations."""
    text = Schema(type="string")
    known = {"apiVersion": text, "kind": text, "metadata": builtin.object_meta()}
    return replace(schema, properties={**schema.properties, **known})
