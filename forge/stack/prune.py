"""Delete what a step no longer declares, unless it is moving to another step."""

from __future__ import annotations

from collections.abc import Collection, Iterable
from dataclasses import replace

from forge import delete
from forge.plan.interfaces.kube import Kube
from forge.plan.interfaces.resource_kind import ApplyContext, ApplyIntent
from forge.plan.objects import ObjectRef, StepOutput
from forge.plan.ownership import APPLIED_BY, annotation, is_owned
from forge.plan.resources import StepResource
from forge.plan.values import Key, RecordPhase
from forge.stack.cluster_view import ClusterView
from forge.stack.coredns import remove_zone
from forge.stack.handover import without_forge_marks
from forge.stack.helm.client import uninstall
from forge.stack.helm.handover import ReleaseObjects
from forge.stack.other_labs import lab_of, other_lab, others_in
from forge.stack.undo import run_undos


def prune(
    key: Key, dropped: ApplyIntent, step: StepResource, view: ClusterView, context: ApplyContext
) -> ApplyIntent | None:
    """Remove what no step can claim, and return the rest. `step` is the last one that has run."""
    objects = _applied_by(key, dropped.objects, view.kube, context)
    outputs = _unshared(key, dropped.outputs, context)
    if not (objects or outputs or dropped.releases):
        return None
    declared = view.inventory
    unclaimed = [ref for ref in objects if not declared.has(ref)]
    later = view.releases_after(step) if unclaimed else []
    if not declared.is_complete or any(view.chart(release) is None for release in later):
        return dropped
    charted = view.charted(later)
    unclaimed = [ref for ref in unclaimed if ref.identity not in charted]
    _delete(unclaimed, step.cluster, context)
    _remove_outputs(key, [one for one in outputs if one not in declared.outputs], view.kube, context)
    releases = []
    for recorded in dropped.releases:
        if (release := view.namespaces.recorded(recorded)) in declared.releases:
            releases.append(recorded)
        elif not other_lab(release, view.kube, context.owner):
            objects += ReleaseObjects(release, view.kube).offer(view, step, str(key), context)
            uninstall(release, step.cluster, context)
    gone = set(unclaimed)
    left = ApplyIntent(
        dropped.cluster,
        tuple(ref for ref in objects if ref not in gone),
        tuple(releases),
        tuple(one for one in outputs if one in declared.outputs),
    )
    return left if left.objects or left.releases or left.outputs else None


def remove_all(key: Key, dropped: ApplyIntent, context: ApplyContext) -> None:
    """Remove whatever no other step has taken over."""
    run_undos(_unshared(key, dropped.outputs, context), context)
    for release in dropped.releases:
        uninstall(release, str(key.cluster), context)
    if dropped.objects or dropped.outputs:
        kube = context.kube(str(key.cluster))
        _delete(_applied_by(key, dropped.objects, kube, context), str(key.cluster), context)
        _remove_outputs(key, _unshared(key, dropped.outputs, context), kube, context)


def _applied_by(key: Key, refs: Iterable[ObjectRef], kube: Kube, context: ApplyContext) -> list[ObjectRef]:
    """Return the lab's objects that the step was the last to apply. Those of no lab lose its annotation."""
    owned = []
    for ref in {ref.identity: ref for ref in refs}.values():
        live = kube.get(*ref.address)
        if live is not None and annotation(live, APPLIED_BY) == str(key):
            if is_owned(live, context.owner):
                owned.append(replace(ref, uid=live["metadata"]["uid"]))
            elif lab_of(live) is None:  # a copy of the lab has the same step keys
                kube.patch(*ref.address, {"metadata": {"annotations": {APPLIED_BY: None}}})
    return owned


def _delete(refs: Collection[ObjectRef], cluster: str, context: ApplyContext) -> None:
    kube = context.kube(cluster)
    for ref in tuple(refs):
        if ref.identity[:2] == ("", "Namespace") and (theirs := others_in(ref.name, kube, context.owner)):
            context.progress(f"keeping {ref}: another lab has {theirs[0]} in it")
            kube.patch(*ref.address, without_forge_marks(context.owner))
            refs = [other for other in refs if other != ref]
    if refs:
        count = "an object that is" if len(refs) == 1 else f"{len(refs)} objects that are"
        context.progress(f"removing {count} no longer declared")
        delete.own_objects(refs, cluster, context)


def _unshared(key: Key, outputs: Collection[StepOutput], context: ApplyContext) -> list[StepOutput]:
    """Return the outputs that no other step has recorded. A zone belongs to a cluster, a file to the lab."""
    shared = {
        output
        for record in (context.records().values() if outputs else ())
        if record.key != key and record.phase is not RecordPhase.REMOVING
        for output in record.outputs
        if output.kind == "file" or record.key.cluster == key.cluster
    }
    return [output for output in outputs if output not in shared]


def _remove_outputs(key: Key, outputs: Collection[StepOutput], kube: Kube, context: ApplyContext) -> None:
    run_undos(outputs, context)
    for output in outputs:
        if output.kind == "zone":
            remove_zone(output.name, kube, context)
        elif not output.is_undo:
            delete.step_file(key, output, context)
