"""Move Kubernetes objects between a Helm release and other steps without deleting them.

By itself, helm would refuse to adopt an existing object, and would delete one that its chart has dropped.
"""

from collections.abc import Collection

from forge.plan.data_safety.ownership import annotation, is_owned
from forge.plan.interfaces.kube import Kube
from forge.plan.interfaces.resource_kind import ApplyContext, ApplyIntent
from forge.plan.objects import HelmRelease, Object, ObjectRef
from forge.plan.resources import StepResource
from forge.plan.values import Owner
from forge.stack.helm.fields import reapply
from forge.stack.helm.storage import decode, release_objects, without_objects
from forge.stack.objects.cluster_view import ClusterView
from forge.stack.objects.handover import HELM_MANAGER, has_forge_fields, release_of, to_forge, to_helm
from forge.stack.objects.inventory import identities
from forge.stack.objects.other_labs import lab_of_release, revisions
from forge.stack.objects.string_data import data_claim, with_data_only
from forge.stack.task import StepTask


class ReleaseObjects:
    """Holds a Helm release's live objects, and moves them between the release and other steps.

    It covers the newest revisions, back to and including the last one that was superseded.
    """

    def __init__(self, release: HelmRelease, kube: Kube) -> None:
        self.release = release
        self._kube = kube
        self._revisions = []
        for secret in revisions(release, kube):
            self._revisions.append(secret)
            if secret["metadata"]["labels"]["status"] == "superseded":
                break
        refs = {ref for s in self._revisions for ref in release_objects(decode(s["data"]["release"]))}
        self.live = {ref: live for ref in refs if (live := kube.get(*ref.address))}

    def offer(
        self, view: ClusterView, step: StepResource, key: str, context: ApplyContext
    ) -> list[ObjectRef]:
        """Make Forge the owner of the objects that move from this release's chart to another step.

        Helm's upgrade would otherwise delete them. Returns references to those objects.
        """
        later, offered = view.releases_after(step), []
        for stored, live in self.live.items():
            ref = ObjectRef.of(live)
            declared = view.inventory.has(ref)
            leaves = (
                release_of(live) == self.release and (declared or later) and view.has_left(ref, self.release)
            )
            if leaves and (declared or ref.identity in view.charted(later)):
                context.intend(ApplyIntent(self._kube.identity(), (ref,)))
                self.live[stored] = self._kube.patch(*ref.address, to_forge(live, context.owner, key))
                offered.append(ref)
        return offered

    def detach_moved(self, owner: Owner) -> None:
        """Drop objects that have a new owner from helm's stored manifests, which decide what it deletes."""
        moved = [
            ref
            for ref, live in self.live.items()
            if release_of(live) != self.release and (release_of(live) or is_owned(live, owner))
        ]
        for secret in self._revisions if moved else ():
            change = {"data": {"release": without_objects(secret["data"]["release"], moved)}}
            self._kube.patch(*ObjectRef.of(secret).address, change)

    def reclaim_fields(self, view: ClusterView) -> None:
        """Give helm the ownership of fields that Forge once applied to the release's objects.

        This happens for the objects that no step declares any more. Helm also gets the Secret keys that it
        wrote as `stringData`, so that it can remove them.
        """
        for ref, live in self.live.items():
            is_modified = release_of(live) == self.release and has_forge_fields(live)
            if is_modified and not view.inventory.has(ObjectRef.of(live)):
                self._kube.patch(*ref.address, to_helm(live, self.release))
            elif claim := data_claim(live, HELM_MANAGER):
                self._kube.patch(*ref.address, claim)

    def strays(self, current: Collection[ObjectRef]) -> list[ObjectRef]:
        """Return the release's live objects that are not in *current*, except `resource-policy: keep` ones.

        Helm itself overlooks the objects of a failed revision, and would leave them behind.
        """
        kept = identities(current)
        return [
            ref
            for live in self.live.values()
            if (ref := ObjectRef.of(live)).identity not in kept
            and release_of(live) == self.release
            and annotation(live, "helm.sh/resource-policy") != "keep"
        ]


def take_from_chart(task: StepTask, ref: ObjectRef, manifest: Object, live: Object) -> Object:
    """Move a live object from one of the lab's Helm releases to this step, if the chart has dropped it.

    Returns the object as it is afterwards, changed or not.
    """
    release = release_of(live)
    if release is None or release_of(manifest):
        return live
    was_offered = is_owned(live, task.context.owner) and not has_forge_fields(live)
    if (was_offered or is_known(task, release)) and task.view.has_left(ref, release):
        return task.kube.patch(*ref.address, to_forge(live, task.context.owner, task.key))
    return live


def take_into_chart(task: StepTask, release: HelmRelease) -> bool:
    """Hand the lab's existing objects that a chart declares to its Helm release, for helm to adopt.

    An object stays where it is if an earlier step declares it, or if another release's chart still has it.
    Returns True if any object was handed over.
    """
    adopted, earlier = False, task.view.inventory_before(task.resource)
    for manifest in task.view.chart(release) or ():
        live = task.kube.get(*ObjectRef.of(manifest).address)
        if live is None or (holder := release_of(live)) == release:
            continue
        ref = ObjectRef.of(live)
        if holder is not None:
            task.context.intend(ApplyIntent(task.identity, (ref,)))
            live = take_from_chart(task, ref, {}, live)
        if release_of(live) is None and is_owned(live, task.context.owner) and not earlier.has(ref):
            task.context.progress(f"moving {ref} into release {release.name}")
            task.kube.patch(*ref.address, to_helm(live, release))
            adopted = True
    return adopted


def reset_adopted(task: StepTask, release: HelmRelease, errors: str) -> bool:
    """Apply the chart's version of each adopted object that helm failed to patch.

    Returns True if any object was reset. Helm 3 merges an adopted object's lists with the chart's, which can
    be invalid. The other objects are left to helm, because a chart may `lookup` their values.
    """
    is_reset = False
    for manifest in task.view.chart(release) or ():
        ref = ObjectRef.of(manifest)
        if f'cannot patch "{ref.name}" with kind {ref.kind}:' not in errors:
            continue
        live = task.kube.get(*ref.address)
        if live and release_of(live) == release and is_owned(live, task.context.owner):
            is_reset |= reapply(with_data_only(manifest), live, release, (), task.kube) is not live
    return is_reset


def is_known(task: StepTask, release: HelmRelease) -> bool:
    """Whether the lab installed the release, according to its records or else to the release's label."""
    if release in map(task.view.namespaces.recorded, task.context.known):
        return True
    lab = lab_of_release(release, task.kube)
    return lab is not None and lab.environment_id == task.context.owner.environment_id
