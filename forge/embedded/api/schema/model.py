"""The Schema model shared by pruning, defaulting, validation, server-side apply and strategic merge.

`structural` builds it from a CRD, and `openapi.builtin` from the packaged definitions.
"""

from collections.abc import Mapping
from dataclasses import dataclass, field
from typing import Any, Final

from praxis_frozen import Frozen

JSON = dict[str, Any]


class _Absent:
    """A sentinel for a missing value, distinct from JSON null."""

    def __repr__(self) -> str:
        return "ABSENT"


ABSENT: Final = _Absent()


class ValidationRule(Frozen):
    """An x-kubernetes-validations entry.

    `field_path` is relative to the validated value. With `optional_old`, oldSelf is optional and the rule
    also runs on create.
    """

    rule: str
    message: str = ""
    message_expression: str = ""
    reason: str = "FieldValueInvalid"
    field_path: str = ""
    optional_old: bool = False


@dataclass(frozen=True, slots=True, eq=False)
class Schema:
    """The schema of one value.

    type: an OpenAPI type, or "" for any.
    additional: the schema of additionalProperties.
    default: the value's default, or ABSENT if there is none.
    preserve, int_or_string, embedded, list_type, list_keys, map_type: the x-kubernetes-* extensions.
    merge, merge_key, retain: the strategic merge patch strategy.
    omit: true if Go's omitempty leaves out the field when it is empty.
    go: the Go type name for messages; empty for custom resources.
    raw: the source OpenAPI, used for value validations.
    """

    type: str = ""
    properties: Mapping[str, Schema] = field(default_factory=dict)
    additional: Schema | None = None
    items: Schema | None = None
    default: Any = ABSENT
    nullable: bool = False
    preserve: bool = False
    int_or_string: bool = False
    embedded: bool = False
    list_type: str = ""
    list_keys: tuple[str, ...] = ()
    map_type: str = ""
    merge: bool = False
    merge_key: str = ""
    retain: bool = False
    omit: bool = True
    go: str = ""
    rules: tuple[ValidationRule, ...] = ()
    raw: Mapping[str, Any] = field(default_factory=dict)

    @property
    def list_atomic(self) -> bool:
        """Whether the list is replaced as a whole, which is the default."""
        return self.list_type not in ("set", "map")

    def child(self, key: str) -> Schema | None:
        """Return the schema of the property *key*, falling back to that of additionalProperties.

        Returns None if there is neither.
        """
        found = self.properties.get(key)
        return self.additional if found is None else found


class Cause(Frozen):
    """A validation error in a Status: a field path, a FieldValue* reason and a message."""

    field: str
    reason: str
    message: str

    def as_json(self) -> JSON:
        """Return this error as an entry of `details.causes` in a Kubernetes Status."""
        return {"reason": self.reason, "message": self.message, "field": self.field}
