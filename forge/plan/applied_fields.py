"""Record a resource's settings field by field, so that a later plan can name the field that has changed.

The fingerprint alone decides whether a resource has changed. A value that may be secret is recorded as a
keyed hash, and a plan says only that it has changed.
"""

import hmac
import json
from collections.abc import Mapping
from typing import NamedTuple

from praxis_frozen import Frozen


class Hidden(NamedTuple):
    """The keyed hash of a value that must not be stored."""

    digest: str


type Fields = Mapping[str, object]
"""Each setting's value or `Hidden` hash, by its path in forge.yaml, such as `nodes.workers`."""


class FieldEdit(Frozen):
    """One changed setting. `before` or `after` is None if the field is absent on that side."""

    path: str
    before: object
    after: object

    @property
    def is_hidden(self) -> bool:
        return isinstance(self.before, Hidden) or isinstance(self.after, Hidden)


def hidden(value: object, key: bytes) -> Hidden:
    if isinstance(value, Hidden):
        return value
    return Hidden(hmac.digest(key, json.dumps(value).encode(), "sha256").hex()[:16])


def edits(before: Fields, after: Fields, key: bytes) -> tuple[FieldEdit, ...]:
    """Return the fields that differ. A value is the same whether or not it was hidden."""
    found = []
    for path in dict.fromkeys([*after, *before]):
        old, new = before.get(path), after.get(path)
        if hidden(old, key) != hidden(new, key):
            found.append(FieldEdit(path, old, new))
    return tuple(found)


def fields_json(fields: Fields) -> dict[str, object]:
    return {path: {"hmac": one.digest} if isinstance(one, Hidden) else one for path, one in fields.items()}


def parse_fields(document: Mapping[str, object]) -> Fields:
    return {path: Hidden(one["hmac"]) if isinstance(one, dict) else one for path, one in document.items()}
