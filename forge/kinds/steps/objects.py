"""The steps that apply or delete Kubernetes objects."""

from __future__ import annotations

from collections.abc import Iterable, Sequence
from dataclasses import replace
from functools import partial

from forge.errors import NotOurs, OperationFailed
from forge.kinds.steps.documents import step_documents
from forge.kinds.steps.helm_handover import take_from_chart
from forge.kinds.steps.recreate import delete_for_recreation
from forge.kinds.steps.task import StepResult, StepTask
from forge.plan import metallb
from forge.plan.interfaces.resource_kind import ApplyIntent
from forge.plan.objects import Object, ObjectRef
from forge.plan.ownership import APPLIED_BY, is_owned
from forge.spec.steps import DeleteStep, MetallbAutoPoolStep, SecretStep, Step, UrlStep
from forge.stack.manifests import ManifestDocument

_UNKNOWN_KIND = "FG0733"
_CRDS_S = 60.0
"""Seconds to wait for MetalLB's CRDs to be served after its installation."""


def apply_objects(task: StepTask, step: Step) -> StepResult:
    if isinstance(step, UrlStep):
        task.context.progress(f"downloading {step.url}")
    documents = step_documents(task.rendered, task.context.lab, task.files, task.deadline, task.name)
    if isinstance(step, MetallbAutoPoolStep):
        if not task.resource.embedded:
            return _apply_when_crds_exist(task, documents)
        _apply(task, [ManifestDocument(one, "MetalLB's CRDs") for one in metallb.definitions()])
    return _apply(task, documents)


def _apply(task: StepTask, documents: Sequence[ManifestDocument]) -> StepResult:
    """Apply the documents, annotated with this step's key."""
    namespaces = task.view.namespaces
    defaulted = {ref.identity for d in documents if (ref := namespaces.ref(ObjectRef.of(d.object))).defaulted}

    def marked(refs: Iterable[ObjectRef]) -> tuple[ObjectRef, ...]:
        return tuple(replace(ref, defaulted=ref.identity in defaulted) for ref in refs)

    refs = task.kube.apply(
        [_annotate(namespaces.manifest(d.object), task.key) for d in documents],
        owner=task.context.owner,
        places=[d.place for d in documents],
        intend=lambda refs: task.context.intend(ApplyIntent(task.identity, marked(refs))),
        on_existing=partial(_prepare_existing, task),
        progress=task.context.progress,
        cancel=task.deadline,
    )
    return StepResult(marked(ref.with_ttl_of(d.object) for ref, d in zip(refs, documents, strict=True)))


def _annotate(manifest: Object, key: str) -> Object:
    meta = manifest["metadata"]
    return {
        **manifest,
        "metadata": {**meta, "annotations": {**(meta.get("annotations") or {}), APPLIED_BY: key}},
    }


def _prepare_existing(task: StepTask, manifest: Object, live: Object) -> Object | None:
    """Take over or delete an object that is about to be applied. Raises FG0776 for a foreign Secret."""
    meta = live["metadata"]
    ref = replace(ObjectRef.of(manifest), namespace=meta.get("namespace", ""), uid=meta["uid"])
    live = take_from_chart(task, ref, manifest, live)
    if is_owned(live, task.context.owner):
        return None if delete_for_recreation(task, ref) else live
    is_protected = isinstance(task.step, SecretStep) and not task.step.overwrite
    if is_protected and all(recorded.uid != ref.uid for recorded in task.context.previous):
        raise NotOurs(
            "FG0776",
            f"{task.name}: {ref} does not belong to this lab",
            why="it already exists, and `down` could not restore its values",
            hint="choose another name, or set `overwrite: true` on the step",
            changed=False,
        )
    return live


def _apply_when_crds_exist(task: StepTask, documents: Sequence[ManifestDocument]) -> StepResult:
    """Apply the documents, retrying while MetalLB's CRDs are not yet served."""
    waited, pause = 0.0, 0.2
    while True:
        try:
            return _apply(task, documents)
        except OperationFailed as error:
            if error.code != _UNKNOWN_KIND or waited > _CRDS_S:
                raise
        task.context.progress("waiting for MetalLB's CRDs")
        if task.deadline.wait(pause):
            raise task.stopped()
        waited, pause = waited + pause, min(pause * 2, 2.0)


def delete(task: StepTask, step: DeleteStep) -> StepResult:
    """Delete the named objects. Missing objects and kinds are not errors."""
    if step.resource is None:
        refs = task.view.targets(step)
    else:
        found = task.kube.find(step.resource, task.view.namespace_for(step.resource, step.namespace))
        refs = [replace(ObjectRef.of(one), uid=one["metadata"]["uid"]) for one in found]
    gone = task.kube.delete(refs, cancel=task.deadline)
    task.context.progress(f"deleted {len(gone)} of {len(refs)} objects" if refs else "nothing to delete")
    return StepResult()
