"""Validate a custom resource against its schema.

The passes follow kube-apiserver: OpenAPI, embedded resources, list uniqueness, then CEL rules unless an
earlier error blocks them. Values that an update leaves unchanged skip the OpenAPI checks and the CEL rules
that do not use oldSelf (ratcheting).
"""

from collections.abc import Iterator
from typing import Any, Final

from forge.embedded.api.machinery import names
from forge.embedded.api.schema.causes import duplicate, invalid, required
from forge.embedded.api.schema.field_path import NIL, FieldPath
from forge.embedded.api.schema.model import ABSENT, JSON, Cause, Schema
from forge.embedded.api.schema.openapi_checks import check
from forge.embedded.api.schema.rules import has_rules, run_rules
from forge.embedded.api.ssa.fieldset import compact

BLOCKING: Final = {
    "FieldValueNotSupported",
    "FieldValueRequired",
    "FieldValueTooLong",
    "FieldValueTooMany",
    "FieldValueTypeInvalid",
}
UNCHECKED: Final = (
    "some validation rules were not checked because the object was invalid;"
    " correct the existing errors to complete validation"
)


def validate(obj: JSON, schema: Schema, old: JSON | None = None) -> list[Cause]:
    """Return the schema errors of a pruned and defaulted custom resource. *old* is None on create.

    The standard ObjectMeta checks are not part of this.
    """
    location = FieldPath()
    causes = check(obj, schema.raw, location, ABSENT if old is None else old).causes
    causes += _walk(obj, schema, location, _check_embedded, root=True)
    causes += _walk(obj, schema, location, _check_unique, root=True)
    # CEL rules assume that values have their declared types and sizes, so kube-apiserver does not run them
    # after such an error.
    if any(c.reason in BLOCKING for c in causes):
        return [*causes, invalid(NIL, None, UNCHECKED)] if has_rules(schema) else causes
    return causes + list(run_rules(obj, schema, old))


def validate_default(value: Any, schema: Schema, path: str) -> list[Cause]:
    """Validate a default *value* in a CRD against its field's schema. *path* prefixes the errors."""
    location = FieldPath("", path)
    causes = check(value, schema.raw, location).causes
    causes += _walk(value, schema, location, _check_embedded)
    return causes + list(_walk(value, schema, location, _check_unique))


def _walk(
    value: Any, schema: Schema, location: FieldPath, validator: Any, *, root: bool = False
) -> Iterator[Cause]:
    """Yield the errors that *validator* finds at each level of *value*, outermost first.

    With *root*, the top level and its metadata are skipped.
    """
    if not root:
        yield from validator(value, schema, location)
    if isinstance(value, list) and schema.items is not None:
        for index, item in enumerate(value):
            yield from _walk(item, schema.items, location.index(index), validator)
    if isinstance(value, dict):
        for key in sorted(value):
            below = schema.child(key)
            if below is not None and not (key == "metadata" and (root or schema.embedded)):
                yield from _walk(value[key], below, location.key(key), validator)


def _check_embedded(value: Any, schema: Schema, location: FieldPath) -> Iterator[Cause]:
    if not schema.embedded or not isinstance(value, dict):
        return
    for key in ("apiVersion", "kind"):
        if not value.get(key):
            yield required(location.key(key).field, "must not be empty")
    metadata = value.get("metadata")
    if isinstance(metadata, dict):
        yield from _labels(metadata.get("labels"), location.key("metadata").key("labels").field)


def _labels(labels: Any, field: str) -> Iterator[Cause]:
    for key, value in sorted((labels or {}).items() if isinstance(labels, dict) else ()):
        for error in names.qualified_name(key):
            yield invalid(field, key, error)
        for error in names.label_value(value) if isinstance(value, str) else ():
            yield invalid(field, value, error)


def _check_unique(value: Any, schema: Schema, location: FieldPath) -> Iterator[Cause]:
    if not isinstance(value, list) or schema.list_atomic:
        return
    seen = set()
    for index, item in enumerate(value):
        identity = item
        if schema.list_type == "map":
            if not isinstance(item, dict):
                continue
            identity = {key: item[key] for key in schema.list_keys if key in item}
        name = compact(identity)
        if name in seen:
            yield duplicate(location.index(index).field, identity)
        seen.add(name)
