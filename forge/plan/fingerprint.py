"""Hash the fields that Forge sets on a resource, to detect configuration changes.

The hash is stored in a label. Live resources are never compared field by field: engines and images add
fields, and a false difference would replace a running resource. Pull policy, health checks and dependencies
are excluded because they do not affect what is created.

A plain hash confirms a guess at a password, so hashes that may cover a password are keyed with the lab's
random key.
The HMAC is taken of the plain hash. So a plain hash in a label or a state converts without its inputs.
"""

import hashlib
import hmac
import json
import re
from collections.abc import Iterator, Mapping
from dataclasses import Field, fields, is_dataclass, replace
from typing import Any

from forge.plan.resources import (
    HASHED_AS_EMPTY,
    HASHED_IF_SET,
    NOT_HASHED,
    LabResource,
    Mount,
    Resource,
    Secret,
)
from forge.plan.values import Desired, Observed, Recorded

LENGTH = 32
"""The number of hex digits in a fingerprint: 128 bits, and short enough to read in a label."""
_PLAIN = re.compile(r"[0-9a-f]{32,64}")


def fingerprint(resource: Resource | LabResource) -> str:
    """Return the hash of a resource's settings, with which `up` detects edits of forge.yaml.

    Class and field names are part of the hash, so renaming one in Forge's code replaces running resources.
    """
    text = json.dumps(_plain(resource), sort_keys=True, separators=(",", ":"), ensure_ascii=False)
    return hashlib.sha256(text.encode()).hexdigest()[:LENGTH]


def hashed_settings(resource: Resource | LabResource) -> set[str]:
    """Return the names of the settings of forge.yaml that can change a resource's fingerprint."""
    names: set[str] = set()
    for field in fields(resource):
        if not (_has(field, NOT_HASHED) or _has(field, HASHED_AS_EMPTY)):
            names.update(field.metadata.get("settings", [field.name]))
    return names


def keyed[T: (Desired, Observed, Recorded)](item: T, key: bytes) -> T:
    """Return *item* with an HMAC in place of each plain hash that may cover a secret."""
    if item.key.traits.keyed_field == "fingerprint" and item.fingerprint:
        return replace(item, fingerprint=keyed_hash(item.fingerprint, key))
    if item.key.traits.keyed_field == "id" and not isinstance(item, Desired):
        return replace(item, id=keyed_hash(item.id, key))
    return item


def has_other_key(item: Observed | Recorded | None, key: bytes) -> bool:
    """Return True if a resource's stored hash is an HMAC made with another key than *key*.

    That happens when the lab's random key was lost. Such a hash cannot be compared with a new one.
    """
    value = None if item is None else item.id if item.key.traits.keyed_field == "id" else item.fingerprint
    return value is not None and "-" in value and not value.startswith(_prefix(key))


def keyed_hash(value: str, key: bytes) -> str:
    if not key or not _PLAIN.fullmatch(value):
        return value
    return _prefix(key) + hmac.digest(key, value.encode(), "sha256").hex()[:LENGTH]


def _prefix(key: bytes) -> str:
    return hmac.digest(key, b"id", "sha256").hex()[:8] + "-"


def _has(field: Field[Any], rule: Mapping[str, object]) -> bool:
    return rule.items() <= field.metadata.items()


def _hashed_fields(record: Any) -> Iterator[tuple[str, object]]:
    for field in fields(record):
        value = getattr(record, field.name)
        if _has(field, NOT_HASHED) or (_has(field, HASHED_IF_SET) and value == field.default):
            continue
        if _has(field, HASHED_AS_EMPTY):
            value = {} if isinstance(value, Mapping) else None
        yield field.name, value


def _plain(value: Any) -> Any:
    match value:
        case Secret():
            return value.reveal()
        case Mount():
            return [value.source, value.target, value.read_only, *value.options]
        case Mapping():
            return {str(k): _plain(v) for k, v in value.items()}
        case tuple() | list():
            return [_plain(v) for v in value]
        case _ if is_dataclass(value):
            named = {name: _plain(inner) for name, inner in _hashed_fields(value)}
            return {"": type(value).__name__, **named}
        case _:
            return value
