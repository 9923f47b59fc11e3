"""Keep the saved patches of a cluster true as other steps run, and take a patch back when its step goes."""

from collections.abc import Collection, Iterable, Iterator, Sequence
from dataclasses import replace

from forge import delete
from forge.errors import OperationFailed
from forge.notes import WarningNote
from forge.plan.interfaces.files import Files
from forge.plan.interfaces.kube import Kube
from forge.plan.interfaces.resource_kind import ApplyContext
from forge.plan.objects import Object, ObjectRef, StepOutput
from forge.stack.objects.inventory import Identity
from forge.stack.patches import saved
from forge.stack.patches.added_items import AddedItem, still_in
from forge.stack.patches.overwrites import Overwrite, patchable, restored, value_at
from forge.stack.patches.saved import PatchedObject, SavedPatch
from forge.stack.patches.writing import pending_overwrites, write_originals

type Pending = dict[tuple[StepOutput, str], list[Overwrite]]
"""The fields that differ from each patch, by the patch's file and the object's UID."""


def note_originals(
    entry: PatchedObject, before: Object, changes: Sequence[Overwrite], others: Collection[PatchedObject]
) -> None:
    """Add a patch's changes to *entry*, each with the value that its field had before any patch.

    *others* has what the lab's patches, this one included, have overwritten in the object so far.
    """
    original = patchable(before)
    for other in others:
        original = restored(original, other.overwrites)
    for change in changes:
        entry.covered = [one for one in entry.covered if one.path != change.path]
        if any(_has_written(other, change) for other in others if other is not entry):
            entry.covered.append(change)
        covering = [one for one in entry.overwrites if list(change.path[: len(one.path)]) == list(one.path)]
        if not covering:
            is_item = isinstance(change.path[-1], dict) and "items" in change.path[-1]
            entry.overwrites.append(
                change if is_item else replace(change, old=value_at(original, change.path))
            )
        # A value that was set by hand since the first run is no original.
        elif len(covering[0].path) == len(change.path):
            entry.overwrites[entry.overwrites.index(covering[0])] = replace(covering[0], new=change.new)


def _has_written(entry: PatchedObject, change: Overwrite) -> bool:
    """Return True if *change* overwrites a value that another patch, recorded in *entry*, has set."""
    return any(one.path == change.path and one.new == change.old for one in entry.overwrites)


def has_drifted(patch: SavedPatch, objects: Iterable[Object], kube: Kube) -> bool:
    """Whether the patch would change a field of these objects that no later step has set."""
    for live in objects:
        entry = patch.objects.get(live["metadata"]["uid"])
        ceded = [(list(one.path), one.old) for one in entry.ceded] if entry else []
        pending = pending_overwrites(kube, live, patch.body, entry.added if entry else ())
        if any((one.path, one.old) not in ceded for one in pending):
            return True
    return False


def pending_in(
    outputs: Iterable[StepOutput], among: Collection[Identity] | None, kube: Kube, files: Files
) -> Pending:
    """Return the fields that differ from these patches, in the objects *among* or else in all of theirs."""
    found: Pending = {}
    for output in outputs:
        patch = saved.load(output, files)
        if patch is None:
            continue
        for address in {entry.address for entry in patch.objects.values()}:
            live = kube.get(*address) if among is None or ObjectRef(*address).identity in among else None
            if live is None:
                continue
            uid = live["metadata"]["uid"]
            try:
                found[output, uid] = pending_overwrites(kube, live, patch.body, saved.added_to(uid, [patch]))
            except OperationFailed as error:
                if error.is_transient:
                    raise
                continue  # a later step has removed what the patch refers to
            patch.objects.setdefault(uid, PatchedObject(address))
        if any(key[0] == output for key in found):
            saved.save(patch, output, files)
    return found


def cede(after: Pending, before: Pending, files: Files) -> None:
    """Record that a step has set the fields which differ from a patch *after* it, and did not *before*."""
    for (output, uid), fields in after.items():
        patch = saved.load(output, files)
        if patch is None:
            continue
        entry = patch.objects[uid]
        ceded = [one for one in fields if one in entry.ceded or one not in before.get((output, uid), ())]
        if ceded != entry.ceded:
            entry.ceded = ceded
            saved.save(patch, output, files)


def take_back(outputs: Iterable[StepOutput], cluster: str, context: ApplyContext) -> None:
    """Restore what these patches have overwritten, and delete their files. Raises OperationFailed FG0882."""
    for output in outputs:
        patch = saved.load(output, context.files)
        if patch is None:
            continue
        staying = saved.others_in(context.records().values(), cluster, output, context.files)
        for uid, entry in patch.objects.items():
            _uncover(entry, [other.objects[uid] for other in staying.values() if uid in other.objects])
        for address, error in _restore(patch, patch.objects.keys(), context.kube(cluster)):
            what = f"cannot restore what a patch has overwritten in {ObjectRef(*address)}"
            if not context.deletions.is_teardown:
                hint = f"to keep the patched values, delete {context.files.path(output.name)}"
                raise OperationFailed("FG0882", what, why=error.why, hint=hint, changed=None)
            context.note(WarningNote(f"{what}: {error.why}"))
        if any(entry.covered for entry in patch.objects.values()):
            for name, other in staying.items():
                saved.save(other, name, context.files)
        if not context.deletions.is_teardown:
            _save_leftovers(patch, cluster, context)
        delete.saved_undo(output, context)


def _save_leftovers(patch: SavedPatch, cluster: str, context: ApplyContext) -> None:
    """Remember the items that are still there after *patch* was taken back, for its edited successor."""
    output = saved.leftovers_of(cluster)
    for uid, entry in patch.objects.items():
        if items := _remaining_items(entry, context.kube(cluster)):
            left = saved.load(output, context.files) or SavedPatch(None)
            left.objects.setdefault(uid, PatchedObject(entry.address)).added.extend(items)
            saved.save(left, output, context.files)


def inherit_leftovers(patch: SavedPatch, cluster: str, files: Files) -> None:
    """Forget the left-over items that *patch* now has in its own record."""
    output = saved.leftovers_of(cluster)
    left = saved.load(output, files)
    if left is None:
        return
    for uid, entry in left.objects.items():
        own = [(item.path, item.value) for item in saved.added_to(uid, [patch])]
        entry.added = [item for item in entry.added if (item.path, item.value) not in own]
    saved.save(left, output, files)


def _remaining_items(entry: PatchedObject, kube: Kube) -> list[AddedItem]:
    live = kube.get(*entry.address) if entry.added else None
    return still_in(entry.added, live) if live else []


def _uncover(entry: PatchedObject, staying: Collection[PatchedObject]) -> None:
    """Make a patch put back the values of the *staying* patches that it has replaced, not the originals."""
    for change in entry.covered:
        if not any(_has_written(other, change) for other in staying):
            continue
        entry.overwrites = [change if one.path == change.path else one for one in entry.overwrites]
        # Still earlier patches have ceded the field to this one, and now cede it to the uncovered one.
        for other in staying:
            other.ceded = [
                replace(one, old=change.old) if (one.path, one.old) == (change.path, change.new) else one
                for one in other.ceded
            ]


def lift_from(objects: Collection[Identity], outputs: Iterable[StepOutput], kube: Kube, files: Files) -> None:
    """Take the patches off objects whose edited step is about to apply them.

    The edit may change or drop a patched field. The patch then saves the new original when it runs again.
    """
    for output in outputs:
        patch = saved.load(output, files)
        if patch is None:
            continue
        uids = [uid for uid, entry in patch.objects.items() if ObjectRef(*entry.address).identity in objects]
        # A field that cannot go back, such as the size of a claim, keeps its saved original.
        refused = {address for address, _ in _restore(patch, uids, kube)}
        for uid in uids:
            entry = patch.objects[uid]
            if entry.address not in refused:
                patch.objects[uid] = PatchedObject(entry.address, added=_remaining_items(entry, kube))
        if uids:
            saved.save(patch, output, files)


def _restore(
    patch: SavedPatch, uids: Iterable[str], kube: Kube
) -> Iterator[tuple[tuple[str, str, str, str], OperationFailed]]:
    """Restore the objects that still exist, and yield the address of each that the server refuses."""
    for uid in uids:
        entry = patch.objects[uid]
        live = kube.get(*entry.address) if entry.overwrites else None
        if live is None or live["metadata"]["uid"] != uid:
            continue
        try:
            write_originals(kube, live, entry.overwrites)
        except OperationFailed as error:
            if error.is_transient:
                raise
            yield entry.address, error
