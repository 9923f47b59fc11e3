"""Server-side apply, and managedFields tracking for other writes.

An apply owns the fields that it sets. Fields that it stops setting are removed unless another manager owns
them. Changing another manager's field is a conflict unless forced. Any other write owns the fields that it
changes.

The rules follow Kubernetes' structured-merge-diff and recorded kube-apiserver responses.
"""

from collections.abc import Mapping
from dataclasses import field, replace
from typing import Any, Final

from forge.embedded.api.schema.model import JSON, Schema
from forge.embedded.api.ssa import last_applied, managed
from forge.embedded.api.ssa.compare import FieldDiff, compare
from forge.embedded.api.ssa.fieldset import FieldSet
from forge.embedded.api.ssa.managed import APPLY, UPDATE, ManagerId, Managers, OwnedFields
from forge.embedded.api.ssa.merge import merge, remove
from forge.embedded.api.ssa.outcome import ApplyConflicts, ApplyRejected, ApplyResult, FieldConflict
from forge.embedded.api.ssa.shapes import json_equal
from forge.embedded.api.ssa.typed import collapse_atomic, fields, type_errors, with_named_parents
from praxis_frozen import Frozen

__all__ = ["ApplyConflicts", "ApplyRejected", "ApplyResult", "WriteContext", "apply", "track_update"]

KUBECTL: Final = "kubectl"
BEFORE_FIRST: Final = "before-first-apply"
CURRENT: Final = ManagerId("current-operation", UPDATE, "")


class WriteContext(Frozen):
    """The facts about one API write that field ownership needs, such as its field manager and schema.

    `now` is an RFC 3339 time. `reset` holds the fields that the write ignores, such as `status` in a write to
    the main resource.
    """

    manager: str
    schema: Schema
    api_version: str
    now: str
    subresource: str = ""
    reset: FieldSet = field(default_factory=FieldSet)

    @property
    def at(self) -> str:
        """The managedFields timestamp, which kube-apiserver omits for the scale subresource."""
        return "" if self.subresource == "scale" else self.now


def apply(
    live: JSON | None, applied: JSON, write: WriteContext, *, force: bool = False
) -> ApplyResult | ApplyConflicts:
    """Server-side apply *applied* to *live* (None on create), without modifying either.

    Returns the merged object with its managedFields, or the conflicts with other field managers unless
    *force* is set. Raises ApplyRejected for a schema mismatch or excessive nesting.
    """
    try:
        return _decide(live, applied, write, force=force)
    except RecursionError:
        raise ApplyRejected("error decoding YAML: exceeded max depth", 400) from None


def _decide(
    live: JSON | None, applied: JSON, write: WriteContext, *, force: bool
) -> ApplyResult | ApplyConflicts:
    config = _without_managed(applied)
    if errors := type_errors(config, write.schema):
        message = errors[0] if len(errors) == 1 else "errors:\n" + "\n".join(f"  {w}" for w in errors)
        raise ApplyRejected(f"failed to create typed patch object ({_describe(applied, write)}): {message}")
    before = live or {}
    managers = _reconcile_managers(managed.decode(_entries(before)) or {}, write.schema)
    if live is not None and not managers:
        managers = _before_first(before, write)
    outcome = _apply(_without_managed(before), config, managers, write, force=force)
    if isinstance(outcome, ApplyConflicts) and write.manager == KUBECTL and not force:
        outcome = _retry_over_last_applied(before, config, managers, write, outcome)
    if isinstance(outcome, ApplyConflicts):
        return outcome
    return ApplyResult(_finalize(before, config, outcome, write))


def _apply(
    before: JSON, config: JSON, managers: Managers, write: WriteContext, *, force: bool
) -> tuple[JSON, Managers] | ApplyConflicts:
    me = managed.manager_id(write.manager, APPLY, write.api_version, write.subresource)
    last = managers.get(me)
    merged = merge(before, config, write.schema)
    mine = OwnedFields(
        fields(config, write.schema).without(write.reset), write.api_version, last.at if last else ""
    )
    managers = {**managers, me: mine}
    if last is not None and last.fields:
        merged = _remove_unowned(merged, last.fields, managers, write.schema)
    changed = compare(before, merged, write.schema).without(write.reset)
    found = _transfer_ownership(managers, me, changed, force=force)
    if isinstance(found, ApplyConflicts):
        return found
    kept = managed.prune(found)
    if me in kept and not json_equal(before, merged):
        kept[me] = replace(kept[me], at=write.now)
    return merged, kept


def _remove_unowned(merged: JSON, last: FieldSet, managers: Managers, schema: Schema) -> JSON:
    """Return *merged* without the fields that the applier has stopped setting and no one else owns.

    *last* holds the fields of that field manager's previous server-side apply.
    """
    last = with_named_parents(last, schema)
    pruned: JSON = remove(merged, last, schema)
    everything = with_named_parents(fields(merged, schema), schema)
    remaining = with_named_parents(fields(pruned, schema), schema)
    for current in managers.values():
        remaining = remaining.union(with_named_parents(current.fields, schema))
    pruned = remove(merged, everything.difference(remaining), schema)
    left = with_named_parents(fields(pruned, schema), schema)
    # Keep children of a removed field that this manager never set.
    kept: JSON = remove(merged, everything.difference(left).intersection(last), schema)
    return kept


def _transfer_ownership(
    managers: Managers, me: ManagerId, changed: FieldDiff, *, force: bool
) -> Managers | ApplyConflicts:
    """Return the field managers after the others have lost the fields that *me* changed or removed.

    *me* is the manager that writes. Its own fields are not changed, and any manager with no fields left is
    dropped. If another manager owns an added or modified field and *force* is not set, the conflicts are
    returned instead.
    """
    touched = changed.modified.union(changed.added)
    kept: Managers = {}
    found: list[FieldConflict] = []
    for key, current in managers.items():
        if key == me:
            kept[key] = current
            continue
        contested = current.fields.intersection(touched)
        found += [FieldConflict(path, key) for path in contested]
        kept[key] = replace(current, fields=current.fields.difference(contested).difference(changed.removed))
    if found and not force:
        return ApplyConflicts(tuple(sorted(found, key=lambda c: str(c.manager))))
    return {key: current for key, current in kept.items() if current.fields}


def _before_first(before: JSON, write: WriteContext) -> Managers:
    """Assign the fields of an object without managedFields to the `before-first-apply` manager."""
    first = replace(write, manager=BEFORE_FIRST, reset=FieldSet())
    return _track({}, _without_managed(before), {}, first)


def _finalize(before: JSON, config: JSON, outcome: tuple[JSON, Managers], write: WriteContext) -> JSON:
    merged, managers = outcome
    entries = managed.encode(managers)
    stored = managed.well_formed(_entries(before))
    if managed.equal_ignoring_times(entries, stored) and json_equal(merged, _without_managed(before)):
        entries = stored
    result = _with_managed(merged, entries)
    return last_applied.refresh(result, config) if write.manager == KUBECTL else result


def _retry_over_last_applied(
    before: JSON, config: JSON, managers: Managers, write: WriteContext, found: ApplyConflicts
) -> tuple[JSON, Managers] | ApplyConflicts:
    """Retry kubectl's apply with force if only fields that it applied client-side conflict.

    These are the fields in the last-applied annotation. If other fields conflict, those conflicts are
    returned.
    """
    allowed = last_applied.field_paths(before, write.schema)
    left = tuple(c for c in found.conflicts if c.path not in allowed)
    if left:
        return ApplyConflicts(left)
    return _apply(_without_managed(before), config, managers, write, force=True)


def track_update(
    old: JSON | None, new: JSON, write: WriteContext, *, blank: JSON | None = None
) -> list[dict[str, Any]]:
    """Return the managedFields entries after a write that is not a server-side apply.

    *old* is None on create, when the new object is compared with *blank*, the kind's empty object. On the
    main resource, entries in the request replace the stored ones, and a single empty entry disables tracking
    until the next apply.
    """
    before, sent = old or blank or {}, _entries(new)
    managers = managed.decode(_entries(before)) or {}
    if not write.subresource:
        if managed.is_reset(sent):
            return []
        managers = managed.decode(sent) or managers
    if not managers and old is not None:
        return []
    try:
        return _entries_after(before, new, managers, write)
    except RecursionError:
        # Too deep to compare. kube-apiserver also stores an object untracked if tracking fails.
        return []


def _entries_after(before: JSON, new: JSON, managers: Managers, write: WriteContext) -> list[dict[str, Any]]:
    managers = _reconcile_managers(managers, write.schema)
    tracked = _track(_without_managed(before), _without_managed(new), managers, write)
    entries = managed.encode(tracked)
    stored = managed.well_formed(_entries(before))
    same_objects = json_equal(_without_managed(before), _without_managed(new))
    return stored if same_objects and managed.equal_ignoring_times(entries, stored) else entries


def _reconcile_managers(managers: Managers, schema: Schema) -> Managers:
    return {
        key: replace(current, fields=collapse_atomic(current.fields, schema))
        for key, current in managers.items()
    }


def _track(before: JSON, after: JSON, managers: Managers, write: WriteContext) -> Managers:
    changed = compare(before, after, write.schema).without(write.reset)
    settled = _transfer_ownership(managers, CURRENT, changed, force=True)
    assert not isinstance(settled, ApplyConflicts)  # noqa: S101 - a forced write cannot conflict
    kept = managed.prune(settled)
    took = managed.strip_unowned(changed.modified.union(changed.added))
    if took:
        me = managed.manager_id(write.manager, UPDATE, write.api_version, write.subresource)
        mine = took.union(kept[me].fields) if me in kept else took
        kept[me] = OwnedFields(mine, write.api_version, write.at)
    return managed.cap_updaters(kept)


def _entries(obj: Mapping[str, Any]) -> Any:
    metadata = obj.get("metadata")
    return metadata.get("managedFields") if isinstance(metadata, dict) else None


def _without_managed(obj: JSON) -> JSON:
    metadata = obj.get("metadata")
    if not isinstance(metadata, dict) or "managedFields" not in metadata:
        return obj
    return {**obj, "metadata": {k: v for k, v in metadata.items() if k != "managedFields"}}


def _with_managed(obj: JSON, entries: list[dict[str, Any]]) -> JSON:
    metadata = {**(obj.get("metadata") or {})}
    if entries:
        metadata["managedFields"] = entries
    return {**obj, "metadata": metadata}


def _describe(applied: JSON, write: WriteContext) -> str:
    metadata = applied.get("metadata") or {}
    group_version, kind = applied.get("apiVersion", write.api_version), applied.get("kind", "")
    full = group_version if "/" in group_version else f"/{group_version}"
    return f"{metadata.get('namespace', '')}/{metadata.get('name', '')}; {full}, Kind={kind}"
