"""Decide which recorded resources of a running cluster were modified outside Forge."""

from collections import Counter
from collections.abc import Callable, Collection, Iterable, Iterator, Mapping
from contextlib import suppress
from dataclasses import replace
from functools import cache
from threading import Event

from forge.errors import ForgeError
from forge.plan.details import Detail, Mark, detail_of, reported
from forge.plan.interfaces.files import ANY_ROOT
from forge.plan.interfaces.resource_kind import LabAdapters
from forge.plan.objects import HelmRelease, ObjectRef
from forge.plan.resources import StepResource
from forge.plan.step_traits import deletes_objects
from forge.plan.values import Desired, Key, Recorded, RecordPhase
from forge.stack.changes.command_edits import is_as_edited, last_edits
from forge.stack.expand import expand_resource
from forge.stack.helm.storage import last_revisions
from forge.stack.objects.cluster_view import ClusterView
from forge.stack.objects.drift import is_helm_ref, observe_objects
from forge.stack.objects.inventory import Identity, identities
from forge.stack.objects.namespace_labels import is_namespace, lacks_labels
from forge.stack.objects.other_labs import revisions
from forge.stack.step import StepType


def steps_of(cluster: str, desired: Mapping[Key, Desired]) -> dict[Key, StepResource]:
    """Return the cluster's steps in apply order."""
    return {
        k: d.resource
        for k, d in desired.items()
        if isinstance(d.resource, StepResource) and k.cluster == cluster
    }


def check_drift(  # noqa: PLR0913 - independent options
    cluster: str,
    records: Mapping[Key, Recorded],
    desired: Mapping[Key, Desired],
    lab: LabAdapters,
    held: Collection[str],
    *,
    partial: bool = False,
    all_records: Iterable[Recorded] = (),
    on_change: Callable[[Key, Detail], None] = lambda *_: None,
    on_missing: Callable[[Key, ObjectRef], None] = lambda *_: None,
) -> Iterator[tuple[Key, Recorded]]:
    """Check a cluster's recorded resources for drift, and yield each key with its updated record.

    The fingerprint of a record that has drifted is cleared, so that the plan applies it again. A record is
    left out if all of its objects are gone, and it has no release or output. What a later step or its command
    did is not drift, nor is a change to a workload whose UID is in `held`.

    Args:
        partial: If True, manual edits to files and DNS zones do not count as drift, as for `service start`.
        all_records: The records of the whole lab, because a command may change the objects of another
            cluster.
        on_change: Called with each step that has drifted, and with the cause.
        on_missing: Called with each object that is gone although it should exist, and with its step.
    """
    refs = {ref for record in records.values() for ref in record.objects}
    now = observe_objects(lab.kube(cluster), refs) if refs else {}
    steps = steps_of(cluster, desired)
    position = {key: index for index, key in enumerate(steps)}
    last_writer = {ref.identity: key for key in steps if key in records for ref in records[key].objects}
    elsewhere = [record for record in all_records if record.key.cluster != cluster]
    edits = last_edits([*records.values(), *elsewhere])
    # A run may have applied an object again, and have failed before the command that edits it.
    finished = (one for one in (*records.values(), *elsewhere) if one.phase is RecordPhase.CREATED)
    in_force = last_edits(one for one in finished if not one.pending)

    @cache
    def view() -> ClusterView:
        return ClusterView(next(iter(steps.values())), lab, lab.kube(cluster), records, Event())

    @cache
    def deletions() -> dict[Identity, int]:
        return {one: position[k] for k, s in steps.items() for one in identities(view().deleted_by(s))}

    def is_intact(key: Key, ref: ObjectRef) -> bool:
        live = now.get(ref)
        edit = edits.get((str(key), ref.identity))
        if edit and is_as_edited(edit, ref, live, lab.kube(cluster), steps[key].key if key in steps else b""):
            return True
        if live:
            overwritten = key in steps and last_writer[ref.identity] != key
            is_as_applied = (str(key), ref.identity) not in in_force and ref.is_unchanged(live)
            return overwritten or is_as_applied or live.uid == ref.uid in held
        names = (ref.identity, replace(ref, name="").identity)
        return key in steps and any(deletions().get(name, -1) >= position[key] for name in names)

    counts = Counter(
        ref.identity for record in records.values() for ref in record.objects if is_namespace(ref)
    )
    # A command may have removed a label on purpose.
    shared = {one for one, count in counts.items() if count > 1} - {identity for _, identity in edits}
    files = lab.files.within(ANY_ROOT)
    for key, record in records.items():
        last_written = {ref.identity: ref for ref in record.objects}
        changed = {ref for ref in last_written.values() if not is_intact(key, ref)}
        if any(map(is_helm_ref, changed)) and key in steps:
            changed -= _superseded(record, view().releases_after(steps[key]))
        is_current = not partial and key in steps and desired[key].fingerprint == record.fingerprint
        if is_current:
            last = [ref for one, ref in last_written.items() if one in shared and last_writer[one] == key]
            changed.update(ref for ref in last if lacks_labels(key, ref, view(), records))
        for ref in changed - now.keys():
            on_missing(key, ref)
        intact = not changed
        written = all(files.exists(name) for kind, name in record.outputs if kind != "zone")
        edited = (
            (undone_deletion(key, records, desired, lab) or edit_of(steps[key], lab)) if is_current else ""
        )
        if changed or edited:
            on_change(key, _modified(changed) if changed else reported(edited))
        if key in steps and not partial and _has_untracked_release(record, steps[key], view):
            yield key, replace(record, pending=True)
        elif intact and written and not edited:
            yield key, record
        elif intact or record.releases or record.outputs or any(ref in now for ref in record.objects):
            yield key, replace(record, fingerprint="")


def undone_deletion(
    key: Key, records: Mapping[Key, Recorded], desired: Mapping[Key, Desired], lab: LabAdapters
) -> str:
    """Return why a step must delete again, if an earlier step has brought one of its objects back, or ""."""
    if not deletes_objects(desired[key]):
        return ""
    cluster = str(key.cluster)
    steps = steps_of(cluster, desired)
    kube = lab.kube(cluster)
    deleted = identities(ClusterView(steps[key], lab, kube, records, Event()).deleted_by(steps[key]))
    applied: dict[Identity, ObjectRef] = {}
    is_earlier = True
    for other in steps:
        is_earlier = is_earlier and other != key
        for ref in records[other].objects if other in records else ():
            if not is_earlier:
                applied.pop(ref.identity, None)  # it is applied again on purpose
            elif ref.identity in deleted or replace(ref, name="").identity in deleted:
                applied[ref.identity] = ref
    # `observe_objects` takes a Job that deletes itself for present.
    now = observe_objects(kube, [ref for ref in applied.values() if not ref.is_self_deleting])
    back = [str(ref) for ref, live in now.items() if live.uid == ref.uid]
    return f"{min(back)}, which it deletes, exists again" if back else ""


def _has_untracked_release(record: Recorded, step: StepResource, view: Callable[[], ClusterView]) -> bool:
    """Whether a step's Helm release exists, but has no recorded objects to check for drift.

    Forge 0.8 and older recorded none after upgrading a release that someone else had installed.
    """
    if record.objects or record.releases or not any(leaf.helm_release() for leaf in step.step.leaves()):
        return False
    with suppress(ForgeError):
        releases = view().inventory_of([step]).releases - view().namespaces.releases
        return any(revisions(release, view().kube) for release in releases)
    return False


def _superseded(record: Recorded, upgraded_later: Collection[HelmRelease]) -> set[ObjectRef]:
    """Return a step's recorded Helm objects that are exempt from drift checks, because of a later upgrade.

    They are the objects of a release in *upgraded_later*, and those of a revision that the step itself
    replaced, as a for-each can.
    """
    refs = list(filter(is_helm_ref, record.objects))
    revisions = last_revisions(refs)
    if not revisions:
        return set()  # helm keeps its records elsewhere than in Secrets
    superseded = set(refs)
    for release, objects in revisions.items():
        if release not in upgraded_later:
            superseded.difference_update(objects)
    return superseded


def _modified(refs: Collection[ObjectRef]) -> Detail:
    first, *others = sorted(map(str, refs))
    return detail_of(Mark.OBJECTS_MODIFIED, first + (f" and {len(others)} more" if others else ""))


def edit_of(resource: StepResource, lab: LabAdapters, *, only_rechecked: bool = False) -> str:
    """Like `checked_edit_of`, but returns "" if the check itself fails."""
    with suppress(ForgeError):
        return checked_edit_of(resource, lab, only_rechecked=only_rechecked)
    return ""


def checked_edit_of(resource: StepResource, lab: LabAdapters, *, only_rechecked: bool) -> str:
    """Return why a step's own check finds that it must run again, or "" if it does not. Raises ForgeError.

    A file or DNS zone may differ from what the step writes, or its `unless` command may fail.
    """

    def is_asked(step: StepType) -> bool:
        return step.may_be_edited() and (step.IS_RECHECKED or not only_rechecked)

    if not any(map(is_asked, resource.step.leaves())):
        return ""
    for rendered in expand_resource(resource):
        if is_asked(rendered.step) and rendered.step.is_edited(rendered.sources(resource, lab, Event())):
            return rendered.step.DRIFT
    return ""


def remarks_on_copies(resource: StepResource, lab: LabAdapters) -> list[str]:
    """Return a remark for each copy of a step whose source is missing."""
    remarks = []
    if any(leaf.copied_from() for leaf in resource.step.leaves()):
        with suppress(ForgeError):  # the row of the source's cluster shows that it does not answer
            for rendered in expand_resource(resource):
                remarks.append(rendered.step.remark(rendered.sources(resource, lab, Event())))
    return list(filter(None, remarks))
