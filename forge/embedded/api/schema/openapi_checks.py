"""OpenAPI v3 value validation, with kube-apiserver's messages and order.

When anyOf or oneOf fails, the errors of the closest branch are reported.
"""

from collections.abc import Mapping
from dataclasses import dataclass, field
from typing import Any, Final

from forge.embedded.api.schema.causes import invalid, required, too_many
from forge.embedded.api.schema.field_path import NIL, FieldPath
from forge.embedded.api.schema.model import ABSENT, Cause
from forge.embedded.api.schema.scalar_checks import enum_causes, number_causes, string_causes, type_causes
from forge.embedded.api.ssa.shapes import json_equal

JUNCTORS: Final = frozenset(("allOf", "anyOf", "oneOf", "not"))
type Level = Mapping[str, Any]


@dataclass(slots=True)
class ValidationResult:
    """Validation errors, and the number of checks run, which ranks anyOf and oneOf branches."""

    causes: list[Cause] = field(default_factory=list)
    checks: int = 0

    def merge(self, other: ValidationResult) -> None:
        self.causes += other.causes
        self.checks += other.checks


def check(value: Any, level: Level, location: FieldPath, old: Any = ABSENT) -> ValidationResult:
    """Validate *value* against the OpenAPI schema *level*, and return the errors.

    A value equal to *old*, its value before an update, always passes. Kubernetes calls this ratcheting: it
    keeps objects editable after their CRD's schema became stricter.
    """
    if old is not ABSENT and json_equal(value, old):
        return ValidationResult(checks=1)
    result = ValidationResult(checks=1)
    result.causes += type_causes(value, level, location)
    result.checks += 1
    if value is None:
        result.causes += enum_causes(value, level, location)
        return result
    if not JUNCTORS.isdisjoint(level):
        result.merge(_junctors(value, level, location))
    if isinstance(value, str):
        result.causes += string_causes(value, level, location)
        result.checks += 1
    elif isinstance(value, (int, float)) and not isinstance(value, bool):
        result.causes += number_causes(value, level, location)
        result.checks += 1
    elif isinstance(value, list):
        result.merge(_array(value, level, location, old))
    result.causes += enum_causes(value, level, location)
    if isinstance(value, dict):
        result.merge(_object(value, level, location, old))
    return result


def _array(value: list[Any], level: Level, location: FieldPath, old: Any) -> ValidationResult:
    result = ValidationResult(checks=1)
    items = level.get("items")
    if isinstance(items, Mapping):
        before = _old_items(value, level, old)
        for index, item in enumerate(value):
            result.merge(check(item, items, location.index(index), before[index]))
    most, least = level.get("maxItems"), level.get("minItems")
    if least is not None and len(value) < least:
        detail = f"{location.name} in body should have at least {least} items"
        result.causes.append(invalid(location.field, len(value), detail))
    if most is not None and len(value) > most:
        result.causes.append(too_many(location.field, len(value), most))
    return result


def _old_items(value: list[Any], level: Level, old: Any) -> list[Any]:
    """Return, for each item of the list *value*, the item with the same keys in the *old* list.

    The entry is ABSENT if there is no such item, or if the list's x-kubernetes-list-type is not `map`.
    """
    keys = level.get("x-kubernetes-list-map-keys") or ()
    if level.get("x-kubernetes-list-type") != "map" or not isinstance(old, list):
        return [ABSENT] * len(value)

    def name(item: Any) -> str | None:
        return repr([item.get(k) for k in keys]) if isinstance(item, dict) else None

    before = {name(item): item for item in old}
    return [before.get(name(item), ABSENT) if name(item) else ABSENT for item in value]


def _object(value: dict[str, Any], level: Level, location: FieldPath, old: Any) -> ValidationResult:
    result = ValidationResult(checks=1)
    least, most = level.get("minProperties"), level.get("maxProperties")
    if least is not None and len(value) < least:
        detail = f"{location.name} in body should have at least {least} properties"
        result.causes.append(invalid(location.field, len(value), detail))
        return result
    if most is not None and len(value) > most:
        result.causes.append(too_many(location.field, len(value), most))
        return result
    before = old if isinstance(old, dict) else {}
    known = level.get("properties") or {}
    additional = level.get("additionalProperties")
    if isinstance(additional, Mapping):
        for key in sorted(k for k in value if k not in known):
            result.merge(check(value[key], additional, location.key(key), before.get(key, ABSENT)))
    for key, below in known.items():
        if key in value:
            result.merge(check(value[key], below, location.key(key), before.get(key, ABSENT)))
    for key in level.get("required") or ():
        if key not in value:
            result.causes.append(required(location.key(key).field))
    return result


def _junctors(value: Any, level: Level, location: FieldPath) -> ValidationResult:
    result = ValidationResult()
    for validator in (_any_of, _one_of, _all_of, _not):
        result.merge(validator(value, level, location))
    return result


def _branches(value: Any, level: Level, key: str, location: FieldPath) -> list[ValidationResult]:
    return [check(value, branch, location) for branch in level.get(key) or ()]


def _junctor_error(location: FieldPath, detail: str) -> Cause:
    return invalid(location.base or NIL, "", f'"{location.name}" {detail}')


def _closest(branches: list[ValidationResult]) -> ValidationResult:
    """Return the result of the anyOf or oneOf branch that came closest to matching.

    That is the failed branch that ran the most checks, or the first of them in a tie.
    """
    failed = [b for b in branches if b.causes]
    return max(failed, key=lambda b: b.checks) if failed else ValidationResult()


def _any_of(value: Any, level: Level, location: FieldPath) -> ValidationResult:
    branches = _branches(value, level, "anyOf", location)
    if not branches or any(not b.causes for b in branches):
        return ValidationResult()
    result = ValidationResult([_junctor_error(location, "must validate at least one schema (anyOf)")])
    result.merge(_closest(branches))
    return result


def _one_of(value: Any, level: Level, location: FieldPath) -> ValidationResult:
    branches = _branches(value, level, "oneOf", location)
    valid = sum(not b.causes for b in branches)
    if not branches or valid == 1:
        return ValidationResult()
    found = f"Found {valid} valid alternatives" if valid else "Found none valid"
    result = ValidationResult(
        [_junctor_error(location, f"must validate one and only one schema (oneOf). {found}")]
    )
    if not valid:
        result.merge(_closest(branches))
    return result


def _all_of(value: Any, level: Level, location: FieldPath) -> ValidationResult:
    branches = _branches(value, level, "allOf", location)
    valid = sum(not b.causes for b in branches)
    result = ValidationResult()
    for branch in branches:
        result.merge(branch)
    if valid != len(branches):
        none = "" if valid else ". None validated"
        result.causes.append(_junctor_error(location, f"must validate all the schemas (allOf){none}"))
    return result


def _not(value: Any, level: Level, location: FieldPath) -> ValidationResult:
    forbidden = level.get("not")
    if not isinstance(forbidden, Mapping) or check(value, forbidden, location).causes:
        return ValidationResult()
    return ValidationResult([_junctor_error(location, "must not validate the schema (not)")])
