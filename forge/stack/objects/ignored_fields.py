"""Find the fields of an object that Forge leaves to other writers, and does not count as drift.

These are the fields in a step's `ignoreDifferences`, and placeholders that a controller fills in: an empty
string or list, a `caBundle`, or the rules of an aggregated role.
"""

import re
from collections.abc import Collection, Iterable
from copy import deepcopy
from operator import not_
from typing import Annotated

from jsonpointer import unescape
from pydantic import AfterValidator, Field

from forge.plan.objects import FIELD_MANAGER, Object, ObjectRef
from forge.spec.fields import Label, NonBlank, SpecModel, Text, field_error
from forge.stack.objects.field_sets import (
    MISSING,
    FieldPath,
    owned_fields,
    pointer_to,
    remove_field,
    value_at,
)
from forge.stack.objects.handover import HELM_MANAGER, is_written_by
from forge.stack.step import StepType


def _pointer(value: str) -> str:
    if not re.fullmatch(r"(/([^/~]|~[01])+)+", value):
        raise field_error("FG0104", "not a JSON Pointer", "write /spec/replicas, with ~1 for a / in a key")
    return value


class IgnoredFields(SpecModel):
    """Fields that others may change in a step's objects. An object must match every filter that is set."""

    group: Text | None = Field(default=None, description="Only this API group; empty for the core group.")
    kind: NonBlank | None = Field(default=None, description="Only this kind, such as Deployment.")
    namespace: Label | None = Field(default=None, description="Only this namespace.")
    name: NonBlank | None = Field(default=None, description="Only this name.")
    json_pointers: tuple[Annotated[Text, AfterValidator(_pointer)], ...] = Field(
        min_length=1, description="The fields, such as /spec/replicas; `*` matches any key or list item."
    )


class DriftCheckedStep(StepType):
    """A step whose objects are checked for drift."""

    ignore_differences: tuple[IgnoredFields, ...] = Field(
        default=(), exclude_if=not_, description="Fields whose changes in the cluster are not drift."
    )

    def ignored_fields(self, ref: ObjectRef) -> tuple[str, ...]:
        pointers = (
            re.sub(r"^/stringData\b", "/data", pointer)
            for rule in self.ignore_differences
            if _selects(rule, ref)
            for pointer in rule.json_pointers
        )
        return tuple(pointers)


def _selects(rule: IgnoredFields, ref: ObjectRef) -> bool:
    filters = (rule.group, rule.kind, rule.namespace, rule.name)
    return all(wanted in (None, actual) for wanted, actual in zip(filters, ref.identity, strict=True))


def may_have_placeholders(value: object) -> bool:
    """Whether a manifest has a field that a controller may fill in, such as `caBundle` or an empty list.

    If it has none, its live object need not be read.
    """
    if isinstance(value, list):
        return any(map(may_have_placeholders, value))
    return isinstance(value, dict) and any(
        _is_placeholder(value, name) or may_have_placeholders(inner)
        for name, inner in value.items()
        if name not in ("status", "openAPIV3Schema")
    )


def placeholders(manifest: Object, live: Object) -> tuple[str, ...]:
    """Return the JSON Pointers of the manifest's fields that a controller may fill in, such as `caBundle`."""
    paths = (
        path
        for path in owned_fields(live, lambda entry: entry.get("subresource") != "status")
        if path[-1].startswith("f:") and value_at(manifest, path) is not MISSING
        if _is_placeholder(value_at(manifest, path[:-1]), path[-1][2:])
    )
    return tuple(sorted(pointer_to(live, path) for path in paths))


def _is_placeholder(parent: Object, name: str) -> bool:
    return parent[name] in ("", []) or name == "caBundle" or (name == "rules" and "aggregationRule" in parent)


def watched_fields(live: Object, ref: ObjectRef, manager: str) -> list[FieldPath]:
    """Return the paths of the fields that *manager* owns in a live object, for the drift hash.

    Ignored fields are left out. A placeholder that a controller has filled in still counts, so that this is
    not drift.
    """
    paths = owned_fields(live, lambda entry: is_written_by(entry, manager))
    paths |= {p for p in owned_fields(live, _is_controller) if pointer_to(live, p) in ref.placeholders}
    return sorted(path for path in paths if not is_ignored(pointer_to(live, path), ref.ignored))


def without_ceded_fields(
    manifest: Object, live: Object, ignored: Collection[str], manager: str, *, cede_all: bool = False
) -> Object:
    """Return a copy of the manifest without the fields that an apply must leave to another writer.

    A field is left out only if *manager* does not own it in *live*, and it is either *ignored* or a
    placeholder, such as `caBundle`, that a controller has filled in. With *cede_all*, any field that a
    controller has taken over is left out.
    """
    everything, filled = owned_fields(live), placeholders(manifest, live)
    parents = {path[:length] for path in everything for length in range(len(path))}
    by_controllers, result = owned_fields(live, _is_controller), deepcopy(manifest)
    leaves = everything - parents
    # Scaling to zero leaves `replicas` without an owner.
    for path in (tuple(f"f:{unescape(token)}" for token in one.split("/")[1:]) for one in ignored):
        if isinstance(value_at(live, path), int) and leaves.isdisjoint(path[:n] for n in range(len(path))):
            leaves.add(path)
    for path in leaves - owned_fields(live, lambda entry: is_written_by(entry, manager)):
        pointer = pointer_to(live, path)
        if is_ignored(pointer, ignored) or (path in by_controllers and (cede_all or pointer in filled)):
            remove_field(result, path)
    return result


def _is_controller(entry: Object) -> bool:
    return not str(entry.get("manager")).startswith(("kubectl", HELM_MANAGER, FIELD_MANAGER))


def is_ignored(pointer: str, ignored: Iterable[str]) -> bool:
    """Whether the field at *pointer* matches an *ignored* pointer, or lies inside or around one.

    A field that contains an ignored field counts too, because some lists are tracked as a whole.
    """
    tokens = pointer.split("/")
    return any(
        all(wanted in ("*", token) for wanted, token in zip(one.split("/"), tokens, strict=False))
        for one in ignored
    )
