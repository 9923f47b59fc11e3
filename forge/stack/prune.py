"""Delete the objects, Helm releases and files that a step created and has stopped declaring.

Anything that another step takes over is kept.
"""

from collections.abc import Collection, Iterable
from dataclasses import replace

from forge import delete
from forge.notes import WarningNote
from forge.plan.data_safety.losses import list_files
from forge.plan.data_safety.ownership import APPLIED_BY, annotation, is_owned
from forge.plan.interfaces.kube import Kube
from forge.plan.interfaces.resource_kind import ApplyContext, ApplyIntent
from forge.plan.objects import PATCH, HelmRelease, ObjectRef, StepOutput
from forge.plan.resources import StepResource
from forge.plan.values import Key, RecordPhase
from forge.stack.coredns import remove_zone
from forge.stack.exec.undo import run_undos
from forge.stack.helm.client import uninstall
from forge.stack.helm.handover import ReleaseObjects
from forge.stack.objects import foreign_data
from forge.stack.objects.cluster_view import ClusterView
from forge.stack.objects.handover import without_forge_marks
from forge.stack.objects.other_labs import lab_of, other_lab, others_in
from forge.stack.patches.tracking import take_back


def prune(
    dropped_by: Key, dropped: ApplyIntent, last_run: StepResource, view: ClusterView, context: ApplyContext
) -> ApplyIntent | None:
    """Delete the objects, releases and outputs that a step has stopped declaring.

    Returns those that must stay because another step may take them over, or None if there are none.

    *dropped_by* is the step that dropped these things. *last_run* is the step that this run applied most
    recently, which may be another.

    Nothing goes until it is known what all the cluster's steps declare. A Helm chart may adopt an object too.
    The charts up to *last_run* have already taken theirs, so only later ones can still claim any. They are
    rendered if a dropped object is not declared elsewhere, and pruning waits if one cannot be rendered yet.
    """
    objects = _keep_own_and_unmark_others(dropped_by, dropped.objects, view.kube, context)
    outputs = _unshared(dropped_by, dropped.outputs, context)
    if not (objects or outputs or dropped.releases):
        return None
    declared = view.inventory
    undeclared = [ref for ref in objects if not declared.has(ref)]
    later_releases = view.releases_after(last_run) if undeclared else []
    if not declared.is_complete or any(view.chart(release) is None for release in later_releases):
        return dropped

    in_later_charts = view.charted(later_releases)
    unclaimed = [ref for ref in undeclared if ref.identity not in in_later_charts]
    _delete(unclaimed, last_run.cluster, context)

    kept_outputs = tuple(output for output in outputs if output in declared.outputs)
    unclaimed_outputs = [output for output in outputs if output not in declared.outputs]
    _remove_outputs(dropped_by, unclaimed_outputs, view.kube, context)

    kept_releases, rescued = _prune_releases(dropped_by, dropped.releases, last_run, view, context)

    deleted = set(unclaimed)
    kept_objects = tuple(ref for ref in (*objects, *rescued) if ref not in deleted)
    if not (kept_objects or kept_releases or kept_outputs):
        return None
    return ApplyIntent(dropped.cluster, kept_objects, tuple(kept_releases), kept_outputs)


def _prune_releases(
    key: Key, releases: Iterable[HelmRelease], step: StepResource, view: ClusterView, context: ApplyContext
) -> tuple[list[HelmRelease], list[ObjectRef]]:
    """Uninstall those of a step's dropped Helm releases that no step declares.

    Returns the releases that stay because a step declares them, and the objects that were moved out of an
    uninstalled release because another step or a later chart declares them. A release that now belongs to
    another lab stays installed, and is not returned.
    """
    kept = []
    rescued: list[ObjectRef] = []
    for recorded in releases:
        release = view.namespaces.recorded(recorded)
        if release in view.inventory.releases:
            kept.append(recorded)
        elif not other_lab(release, view.kube, context.owner):
            rescued += ReleaseObjects(release, view.kube).offer(view, step, str(key), context)
            uninstall(release, step.cluster, context)
    return kept, rescued


def remove_all(key: Key, dropped: ApplyIntent, context: ApplyContext) -> None:
    """Remove a step's releases, objects and outputs, and run its undo commands.

    Objects and outputs that another step has taken over stay.
    """
    run_undos(_unshared(key, dropped.outputs, context), context)
    foreign_data.note_stateful_sets(dropped.objects, str(key.cluster), context)
    for release in dropped.releases:
        uninstall(release, str(key.cluster), context)
    if dropped.objects or dropped.outputs:
        kube = context.kube(str(key.cluster))
        objects = _keep_own_and_unmark_others(key, dropped.objects, kube, context)
        _delete(objects, str(key.cluster), context)
        _remove_outputs(key, _unshared(key, dropped.outputs, context), kube, context)


def _keep_own_and_unmark_others(
    key: Key, refs: Iterable[ObjectRef], kube: Kube, context: ApplyContext
) -> list[ObjectRef]:
    """Return those of *refs* that belong to this lab and that step *key* was the last to apply.

    An object that the step applied last but that belongs to no lab is the user's. It is not returned, and the
    step's annotation is removed from it in the cluster.
    """
    owned = []
    for ref in {ref.identity: ref for ref in refs}.values():
        live = kube.get(*ref.address)
        if live is not None and annotation(live, APPLIED_BY) == str(key):
            if is_owned(live, context.owner):
                owned.append(replace(ref, uid=live["metadata"]["uid"]))
            # A copy of the lab on the same cluster has the same step keys. The annotation on one of its
            # objects is that lab's, and must stay.
            elif lab_of(live) is None:
                kube.patch(*ref.address, {"metadata": {"annotations": {APPLIED_BY: None}}})
    return owned


def _delete(refs: Collection[ObjectRef], cluster: str, context: ApplyContext) -> None:
    """Delete the lab's objects, except a Namespace in which another lab has something.

    In an existing cluster, `down` also keeps a Namespace that holds someone else's data.
    """
    kube = context.kube(cluster)
    doomed, kept = [], []
    unlabelled: list[ObjectRef] = []
    for ref in refs:
        is_namespace = ref.identity[:2] == ("", "Namespace")
        theirs = others_in(ref.name, kube, context.owner) if is_namespace else None
        foreign: list[ObjectRef] = []
        if is_namespace and context.deletions.is_teardown and foreign_data.is_shared(cluster, context):
            foreign, own = foreign_data.data_in(ref, kube, context.owner)
            if foreign and not theirs:
                unlabelled += own
        if theirs:
            context.progress(WarningNote(f"keeping {ref}: another lab has {theirs[0]} in it"))
        elif foreign:
            listed = list_files(list(map(str, foreign)))
            context.note(WarningNote(f"keeping {ref}: it holds {listed}, which the lab did not make"))
        if theirs or foreign:
            kept.append(ref)
        else:
            doomed.append(ref)
    if doomed:
        count = "an object that is" if len(doomed) == 1 else f"{len(doomed)} objects that are"
        context.progress(f"removing {count} no longer declared")
        delete.own_objects(doomed, cluster, context)
    if unlabelled:
        delete.known_objects(unlabelled, cluster, context, context.cancel)
    for ref in kept:
        kube.patch(*ref.address, without_forge_marks(context.owner))
        kube.patch(*ref.address, {"metadata": {"annotations": {foreign_data.MADE_BY_STEPS: None}}})


def _unshared(key: Key, outputs: Collection[StepOutput], context: ApplyContext) -> list[StepOutput]:
    """Return those of step *key*'s outputs that no other step has recorded too.

    For a file, the steps of all clusters count. For a DNS zone, only those of the same cluster do. Steps that
    are being removed never count.
    """
    if not outputs:
        return []
    shared = set()
    for record in context.records().values():
        if record.key == key or record.phase is RecordPhase.REMOVING:
            continue
        for output in record.outputs:
            if output.kind == "file" or record.key.cluster == key.cluster:
                shared.add(output)
    return [output for output in outputs if output not in shared]


def _remove_outputs(key: Key, outputs: Collection[StepOutput], kube: Kube, context: ApplyContext) -> None:
    run_undos(outputs, context)
    for output in outputs:
        if output.kind == "zone":
            remove_zone(output.name, kube, context)
        elif output.kind == PATCH:
            take_back([output], str(key.cluster), context)
        elif not output.is_undo:
            delete.step_file(key, output, context)
