"""Distinguish changes that the lab's own commands made to its objects from changes made by hand.

A command is opaque, so the objects of earlier steps are observed before and after it. The differences
are stored in the command's record, and do not count as drift for as long as that record exists.

Drift is usually seen as a change of a field's manager. A field that `kubectl patch` has taken keeps its
manager when someone patches it again, so the record also has a hash of the values of such fields.
"""

import hmac
import json
from collections.abc import Collection, Iterable, Mapping, Sequence

from forge.plan.interfaces.kube import Kube
from forge.plan.objects import CommandEdit, Object, ObjectRef
from forge.plan.values import Desired, Key, Recorded
from forge.stack.objects.drift import observe_objects
from forge.stack.objects.field_sets import MISSING, FieldPath, paths_in, pointer_to, value_at
from forge.stack.objects.ignored_fields import is_ignored
from forge.stack.objects.inventory import Identity
from praxis_frozen import Frozen


def awaited_steps(step: Key, desired: Mapping[Key, Desired]) -> dict[str, list[Key]]:
    """Return the steps that *step* depends on, directly or indirectly, by cluster and in order."""
    awaited: set[Key] = set()
    pending = [step]
    while pending:
        key = pending.pop()
        needed = {need.key for need in desired[key].needs} if key in desired else set()
        pending.extend(needed - awaited)
        awaited |= needed
    found: dict[str, list[Key]] = {}
    for key in desired:
        if key in awaited and key.kind == "step":
            found.setdefault(str(key.cluster), []).append(key)
    return found


def last_edits(records: Iterable[Recorded]) -> dict[tuple[str, Identity], CommandEdit]:
    """Return the latest change that an `exec` step's command made to each Kubernetes object.

    The keys are the step that applied the object, and the object's identity.
    """
    found = {}
    for record in sorted(records, key=lambda record: record.at):
        for edit in record.edits:
            found[edit.applied_by, edit.ref.identity] = edit
    return found


def is_as_edited(
    edit: CommandEdit, applied: ObjectRef, now: ObjectRef | None, kube: Kube, key: bytes
) -> bool:
    """Whether a Kubernetes object is still in the state in which an `exec` step's command left it.

    Without the lab's *key*, field values are not compared.
    """
    if now is None or not edit.ref.uid:
        return now is None and not edit.ref.uid
    # The end of a fault records the present managers as the applied ones.
    if not edit.ref.is_unchanged(now) and not applied.is_unchanged(now):
        return False
    return not key or _digest(kube.get(*now.address) or {}, edit.paths, key) == edit.digest


def awaiting_edits(
    planned: Iterable[Recorded], now: Mapping[Key, Recorded], steps: Collection[Key]
) -> set[str]:
    """Return the UIDs of objects that an `exec` step edited earlier, and may yet edit again in this run.

    Args:
        planned: The state records of the run's steps, as they were when the run began.
        steps: The keys of the steps in forge.yaml. A command that has moved to another key counts as done
            once a later record has an edit of the same object.
    """
    edited_at: dict[str, float] = {}
    for record in sorted(now.values(), key=lambda record: record.at):
        edited_at |= {edit.ref.uid: record.at for edit in record.edits}
    uids = set()
    for record in planned:
        is_to_run = record.key in steps and record.key in now and now[record.key].at == record.at
        for edit in record.edits:
            if is_to_run or edited_at.get(edit.ref.uid, 0.0) <= record.at:
                uids.add(edit.ref.uid)
    return uids


class _Before(Frozen):
    """An object's state before a command ran. `edit` is an earlier command's change to it, if any."""

    applied_by: str
    applied: ObjectRef
    seen: ObjectRef | None
    edit: CommandEdit | None = None


class EditWatch:
    """Records which Kubernetes objects one `exec` step's command changes, so that this is not drift.

    An object that had drifted before the command still counts as drifted.

    Args:
        step: The key of the step that runs the command.
        earlier: The steps that ran before it in the cluster of *kube*, in order. Their objects are watched.
        key: The lab's random HMAC key, for hashing field values.
    """

    def __init__(
        self, kube: Kube, step: Key, earlier: Sequence[Key], records: Mapping[Key, Recorded], key: bytes
    ) -> None:
        self._kube = kube
        self._step = step
        self._key = key
        self._own_edits = records[step].edits if step in records else ()
        steps = [records[one] for one in earlier if one in records]
        applied: dict[Identity, tuple[str, ObjectRef]] = {}
        for record in steps:
            applied |= {ref.identity: (str(record.key), ref) for ref in record.objects}
        now = observe_objects(kube, [ref for _, ref in applied.values()])
        cluster = earlier[0].cluster if earlier else step.cluster
        elsewhere = [one for one in records.values() if one.key.cluster != cluster and one.key != step]
        edits = [*self._own_edits, *last_edits([*steps, *elsewhere]).values()]
        self._before: dict[Identity, _Before] = {}
        for identity, (applied_by, ref) in applied.items():
            seen = now.get(ref)
            known = (one for one in edits if (one.applied_by, one.ref.identity) == (applied_by, identity))
            edit = next((one for one in known if is_as_edited(one, ref, seen, kube, key)), None)
            if edit or (seen and ref.is_unchanged(seen)):
                self._before[identity] = _Before(applied_by, ref, seen, edit)

    def edits(self, own_objects: Iterable[ObjectRef]) -> tuple[CommandEdit, ...]:
        """Return the changes to Kubernetes objects that are attributed to the `exec` step's command.

        These are the changes since this watch was created, and those from the command's earlier runs that
        still hold. *own_objects* are further objects to check: those that the command's own for-each step has
        applied.
        """
        watched = self._before | {ref.identity: _Before(str(self._step), ref, ref) for ref in own_objects}
        now = observe_objects(self._kube, [one.applied for one in watched.values()])
        found = []
        for before in watched.values():
            after = now.get(before.applied)
            if before.edit is None and after and before.applied.is_unchanged(after):
                continue
            edit = self._describe(before, after)
            if before.edit is None or before.edit in self._own_edits or _differ(before.edit, edit):
                found.append(edit)
        return tuple(found)

    def _describe(self, before: _Before, after: ObjectRef | None) -> CommandEdit:
        live = self._kube.get(*before.applied.address)
        if after is None or live is None:
            return CommandEdit(before.applied_by, ObjectRef(*before.applied.address))
        taken = set(before.edit.paths if before.edit else ())
        if before.seen is not None:
            taken |= paths_in(before.seen.field_sets) - paths_in(after.field_sets)
        exempt = before.applied.ignored
        paths = tuple(path for path in sorted(taken) if not is_ignored(pointer_to(live, path), exempt))
        return CommandEdit(before.applied_by, after, paths, _digest(live, paths, self._key))


def _differ(first: CommandEdit, second: CommandEdit) -> bool:
    return first.digest != second.digest or not first.ref.is_unchanged(second.ref)


def _digest(live: Object, paths: Iterable[FieldPath], key: bytes) -> str:
    values = [value_at(live, path) for path in paths]
    text = json.dumps([None if value is MISSING else value for value in values], sort_keys=True)
    return hmac.digest(key, text.encode(), "sha256").hex()[:16]
