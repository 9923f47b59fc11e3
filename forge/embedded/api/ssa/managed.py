"""Decode, encode and compact metadata.managedFields."""

import re
from collections.abc import Iterable, Mapping
from dataclasses import dataclass, replace
from datetime import datetime
from typing import Any, Final

from forge.embedded.api.ssa.fieldset import FieldSet, FieldsV1Error, of, parse
from praxis_frozen import Frozen

APPLY: Final = "Apply"
UPDATE: Final = "Update"
MAX_UPDATERS: Final = 10
OLDEST: Final = "ancient-changes"
# Fields that no manager can own.
UNOWNED: Final = of(
    ("f:apiVersion",),
    ("f:kind",),
    ("f:metadata",),
    *(
        ("f:metadata", f"f:{name}")
        for name in (
            "name", "namespace", "creationTimestamp", "selfLink", "uid", "clusterName", "generation",
            "managedFields", "resourceVersion",
        )
    ),
)  # fmt: skip
TIME: Final = re.compile(r"^\d{4}-\d\d-\d\dT\d\d:\d\d:\d\d(\.\d+)?(Z|[+-]\d\d:\d\d)$")


@dataclass(frozen=True, slots=True, order=True)
class ManagerId:
    """The key of a managedFields entry. `version` is empty for Apply, which spans API versions."""

    manager: str
    operation: str
    version: str = ""
    subresource: str = ""

    def __str__(self) -> str:
        """Format the manager for conflict messages."""
        text = f'"{self.manager}"'
        if self.subresource:
            text += f' with subresource "{self.subresource}"'
        return text + (f" using {self.version}" if self.operation == UPDATE else "")


class OwnedFields(Frozen):
    """The fields of an object that one field manager owns, as recorded in managedFields.

    `version` is the API version in which they were written. `at` is the RFC 3339 time of the manager's last
    change, or empty.
    """

    fields: FieldSet
    version: str
    at: str = ""


type Managers = dict[ManagerId, OwnedFields]


def manager_id(manager: str, operation: str, version: str, subresource: str) -> ManagerId:
    """Build the key of a managedFields entry."""
    return ManagerId(manager, operation, version if operation == UPDATE else "", subresource)


def decode(entries: Any) -> Managers | None:
    """Decode managedFields. Returns None if they are malformed, which kube-apiserver ignores."""
    if entries is None:
        return {}
    if not isinstance(entries, list):
        return None
    found: Managers = {}
    for entry in entries:
        decoded = _entry(entry)
        if decoded is None:
            return None
        key, current = decoded
        found[key] = (
            replace(current, fields=current.fields.union(found[key].fields)) if key in found else current
        )
    return found


def _entry(entry: Any) -> tuple[ManagerId, OwnedFields] | None:
    if not isinstance(entry, Mapping):
        return None
    operation, version = entry.get("operation"), entry.get("apiVersion", "")
    names = (entry.get("manager", ""), version, entry.get("subresource", ""), entry.get("time") or "")
    if operation not in (APPLY, UPDATE) or not all(isinstance(n, str) for n in names):
        return None
    if not version or (names[3] and not TIME.match(names[3])):
        return None
    try:
        fields = parse(entry.get("fieldsV1") or {})
    except FieldsV1Error, RecursionError:
        return None
    return manager_id(names[0], operation, version, names[2]), OwnedFields(fields, version, names[3])


def well_formed(entries: Any) -> list[dict[str, Any]]:
    """Return *entries* if it is a list of objects, otherwise []."""
    fits = isinstance(entries, list) and all(isinstance(e, dict) for e in entries)
    return entries if fits else []


def is_reset(entries: Any) -> bool:
    """Return whether a request clears managedFields by sending one empty entry."""
    return isinstance(entries, list) and len(entries) == 1 and entries[0] == {}


def encode(managers: Managers) -> list[dict[str, Any]]:
    """Encode managedFields in kube-apiserver's order."""
    ordered = sorted(managers.items(), key=lambda e: _order(*e))
    return [
        _encode_entry(key, current) for key, current in ordered if current.fields or key.operation == APPLY
    ]


def _order(key: ManagerId, current: OwnedFields) -> tuple[str, float, str, str, str]:
    return key.operation, _second(current.at), key.manager, current.version, key.subresource


def _second(at: str) -> float:
    """Convert a timestamp to whole Unix seconds. A missing or invalid one sorts first."""
    if not at:
        return float("-inf")
    try:
        return int(datetime.fromisoformat(at).timestamp())
    except ValueError, OverflowError:
        return float("-inf")


def _encode_entry(key: ManagerId, current: OwnedFields) -> dict[str, Any]:
    entry = {"manager": key.manager, "operation": key.operation, "apiVersion": current.version}
    if current.at:
        entry["time"] = current.at
    document: dict[str, Any] = {**entry, "fieldsType": "FieldsV1", "fieldsV1": current.fields.as_json()}
    if key.subresource:
        document["subresource"] = key.subresource
    return document


def strip_unowned(fields: FieldSet) -> FieldSet:
    """Return *fields* without those that no field manager can own, such as kind and metadata.name."""
    return fields.difference(UNOWNED)


def prune(managers: Managers) -> Managers:
    """Drop fields that cannot be owned, such as metadata.name, and then managers that own nothing."""
    kept = {key: replace(current, fields=strip_unowned(current.fields)) for key, current in managers.items()}
    return {key: current for key, current in kept.items() if current.fields}


def cap_updaters(managers: Managers) -> Managers:
    """Reduce the managedFields entries of operation Update towards ten, as kube-apiserver does.

    The oldest entries are merged into one `ancient-changes` entry per API version. Entries of different API
    versions are never merged.
    """
    updaters = sorted(
        (k for k in managers if k.operation == UPDATE), key=lambda k: (_second(managers[k].at), _json(k))
    )
    surplus = len(updaters) - MAX_UPDATERS
    kept, first = dict(managers), dict[str, ManagerId]()
    for key in updaters:
        if surplus <= 0:
            break
        version = key.version
        if version not in first:
            first[version] = key
            continue
        bucket = ManagerId(OLDEST, UPDATE, version)
        if bucket not in kept:
            kept[bucket] = kept.pop(first[version])
        current = kept.pop(key)
        kept[bucket] = replace(current, fields=current.fields.union(kept[bucket].fields))
        surplus -= 1
    return kept


def _json(key: ManagerId) -> str:
    """Return a managedFields entry's sort key for equal timestamps, which imitates kube-apiserver's JSON."""
    return f'{{"manager":"{key.manager}","operation":"Update","apiVersion":"{key.version}"{key.subresource}'


def equal_ignoring_times(left: Iterable[Mapping[str, Any]], right: Iterable[Mapping[str, Any]]) -> bool:
    """Compare managedFields, ignoring timestamps and order."""

    def bare(entries: Iterable[Mapping[str, Any]]) -> list[str]:
        timeless = ({k: v for k, v in e.items() if k != "time"} for e in entries)
        return sorted(repr(sorted(e.items())) for e in timeless)

    return bare(left) == bare(right)
