"""List the objects of a release that helm has just written, to check their readiness and drift."""

from forge.plan.data_safety.ownership import is_owned
from forge.plan.interfaces.kube import Kube
from forge.plan.objects import HelmRelease, Object, ObjectRef
from forge.stack.helm.fields import reapply
from forge.stack.helm.storage import located_objects, record_ref
from forge.stack.objects.drift import foreign_ref, in_parallel, tracked_ref
from forge.stack.objects.handover import has_forge_fields, without_forge_marks
from forge.stack.objects.string_data import with_data_only
from forge.stack.task import StepTask


def track_own(
    task: StepTask, release: HelmRelease, status: Object, crds: list[Object]
) -> tuple[ObjectRef, ...]:
    """Return references for drift checks to the objects of a Helm release that the lab installed.

    They include the Secret that stores the revision, and the CRDs in *crds*. This also changes the cluster:
    objects that helm only patched are applied again, server-side, and objects that the release has adopted
    lose Forge's labels.
    """
    owner, kube = task.context.owner, task.kube

    def track(manifest: Object, *, is_patched: bool = False) -> ObjectRef | None:
        ref = ObjectRef.of(manifest)
        if (live := kube.get(*ref.address)) is None:
            return _finished_job(manifest)
        ignored, folded = task.step.ignored_fields(ref), with_data_only(manifest)
        if is_patched or folded is not manifest:
            live = reapply(folded, live, release, ignored, kube)
        if is_owned(live, owner) and not has_forge_fields(live):
            live = kube.patch(*ref.address, without_forge_marks(owner))
        return tracked_ref(folded, live, ignored, by_helm=True)

    record = kube.get(*record_ref(status).address)
    objects = located_objects(status.get("manifest") or "", release.namespace)
    refs = (
        tracked_ref({}, record, (), by_helm=True) if record else None,
        *in_parallel(lambda one: track(one, is_patched=status.get("apply_method") != "ssa"), objects),
        *in_parallel(track, crds),
    )
    return tuple(filter(None, refs))


def track_foreign(status: Object, kube: Kube) -> tuple[ObjectRef, ...]:
    """Return references to the objects of a release that the lab did not install. Changes nothing."""

    def track(manifest: Object) -> ObjectRef | None:
        live = kube.get(*ObjectRef.of(manifest).address)
        return foreign_ref(live) if live else _finished_job(manifest)

    record = kube.get(*record_ref(status).address)
    objects = located_objects(status.get("manifest") or "", status["namespace"])
    refs = (foreign_ref(record) if record else None, *in_parallel(track, objects))
    return tuple(filter(None, refs))


def _finished_job(manifest: Object) -> ObjectRef | None:
    """Return a reference to a missing object if it is a Job that deletes itself, or else None."""
    ref = ObjectRef.of(manifest).with_ttl_of(manifest)
    return ref if ref.is_self_deleting else None
